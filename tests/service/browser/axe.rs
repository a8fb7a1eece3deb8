//! axe-core, which finds accessibility problems of a page. It is not part of this project: the
//! first run takes it from the npm registry into the directory that Cargo keeps for tests.

use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;

const PACKAGE: &str = "axe-core@4.14.2";
const SCRIPT: &str = "node_modules/axe-core/axe.min.js";

/// The script of axe, or why it is missing. Tests that run at the same time wait for one
/// installation.
pub(crate) fn cached_axe_script() -> Result<String, String> {
    static SCRIPT: LazyLock<Result<String, String>> = LazyLock::new(load_axe_script);
    SCRIPT.clone()
}

fn load_axe_script() -> Result<String, String> {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("axe");
    let script = directory.join(SCRIPT);
    if !script.is_file() {
        install(&directory)?;
    }
    std::fs::read_to_string(&script).map_err(|error| format!("{}: {error}", script.display()))
}

fn install(directory: &Path) -> Result<(), String> {
    let mut npm = Command::new("npm");
    npm.args([
        "install",
        "--ignore-scripts",
        "--no-audit",
        "--no-fund",
        "--fetch-retries=1",
        "--fetch-timeout=20000",
    ]);
    let npm = npm.arg("--prefix").arg(directory).arg(PACKAGE).output();
    let output = npm.map_err(|error| format!("npm cannot be run: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let why = String::from_utf8_lossy(&output.stderr);
    Err(format!("npm cannot install {PACKAGE}: {}", why.lines().next().unwrap_or("no reason")))
}
