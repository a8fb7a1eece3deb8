//! Tests the documentation. Each page with console transcripts gets a cluster of real processes,
//! and its commands must print the documented output. Links must lead somewhere, and alerts and
//! dashboards may use only metrics that exist.
//!
//! `tests/service/docs/README.md` explains how to write transcripts.

use std::path::{Path, PathBuf};

use libtest_mimic::{Failed, Trial};

use crate::must_not_skip;
use transcript::{Block, parse_blocks};

mod compare;
mod figures;
mod links;
mod monitoring;
mod reference;
mod routes;
mod run;
mod shell;
mod transcript;
mod trouble;

/// If this variable is set, the test corrects the pages instead of checking them. Golden scripts
/// use the same one.
const UPDATE: &str = "UPDATE_GOLDENFILES";

/// The documentation pages, and transcripts that are only tests.
const PLACES: [&str; 29] = [
    "README.md",
    "ARCHITECTURE.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "benches/availability/README.md",
    "benches/bulk/README.md",
    "benches/jobs/README.md",
    "benches/rivals/README.md",
    "benches/service/README.md",
    "benches/typed/README.md",
    "docs",
    "examples/README.md",
    "examples/mini-leaderboard/README.md",
    "tests/fuzz/README.md",
    "leaderboard-app/README.md",
    "leaderboard-app/crates/score-files/FORMAT.md",
    "raft-core/README.md",
    "raft-grpc/README.md",
    "raft-grpc/src/typed/FORMAT.md",
    "raft-sim/README.md",
    "raft-wal/FORMAT.md",
    "raft-wal/README.md",
    "tests/README.md",
    "tests/service/docs/commands",
    "tests/raft/golden/README.md",
    "tests/raft/search/model/README.md",
    "tests/known-bugs/README.md",
    "tests/service/simulation/README.md",
    "tests/service/upgrade/README.md",
];

/// The quick checks of the pages.
pub(crate) fn trials() -> Vec<Trial> {
    let pages = pages();
    vec![
        Trial::test("docs::skipped_commands_state_reason", {
            let pages = pages.clone();
            move || report_skipped_commands(&pages)
        }),
        Trial::test("docs::link_targets_exist", {
            let pages = pages.clone();
            move || Ok(links::check_all_links(&pages)?)
        }),
        Trial::test("docs::benchmark_figures_are_not_duplicated", {
            let pages = pages.clone();
            move || Ok(figures::check_figures_not_repeated(&pages)?)
        }),
        Trial::test("docs::command_reference_is_up_to_date", || {
            Ok(reference::check_command_reference()?)
        }),
        Trial::test("docs::rust_in_readme_is_from_example", check_rust_in_readme),
        Trial::test("docs::route_table_is_up_to_date", || Ok(routes::check_route_table()?)),
        Trial::test("docs::page_lists_all_alerts", || Ok(monitoring::check_page_lists_alerts()?)),
        Trial::test("docs::alerts_and_dashboard_use_existing_metrics", || {
            Ok(monitoring::check_alerts_and_dashboard()?)
        }),
        Trial::test("docs::problems_of_status_all_have_alerts", || {
            Ok(monitoring::check_causes_have_alerts()?)
        }),
        monitoring::promtool_trial(),
    ]
}

/// The transcripts and the cases of troubleshooting. Each has a cluster of its own.
pub(crate) fn cluster_trials() -> Vec<Trial> {
    let mut trials = trouble::trials();
    let lacks_curl = !must_not_skip() && !supports_json_flag("curl");
    if lacks_curl {
        eprintln!(
            "pages with curl are skipped: curl 7.82 or later is missing (LEADERBOARD_NO_SKIP=1 forbids it)"
        );
    }
    let mut missing = vec!["redis-server", "jq"];
    missing.retain(|tool| {
        !must_not_skip() && std::process::Command::new(tool).arg("--version").output().is_err()
    });
    for tool in &missing {
        eprintln!(
            "pages with {tool} are skipped: it is missing (LEADERBOARD_NO_SKIP=1 forbids it)"
        );
    }
    for page in pages() {
        let text =
            std::fs::read_to_string(repo_root().join(&page)).expect("it was listed just now");
        let blocks = parse_blocks(&text);
        let mut run = blocks.iter().filter(|block| block.not_run.is_none()).peekable();
        if run.peek().is_some() {
            let lacks_tool = run.flat_map(|it| &it.commands).any(|it| {
                (lacks_curl && it.text.contains("curl "))
                    || missing.iter().any(|tool| it.text.contains(&format!("{tool} ")))
            });
            let name = format!("docs::{}", page.display());
            let trial = Trial::test(name, move || Ok(run::check_page(&repo_root().join(&page))?));
            trials.push(crate::skip_if(lacks_tool, trial));
        }
    }
    trials
}

/// The README has no room for a whole program, so it shows lines of one that is compiled.
fn check_rust_in_readme() -> Result<(), Failed> {
    let read = |path| std::fs::read_to_string(repo_root().join(path));
    let (readme, example) = (read("README.md")?, read("examples/counter.rs")?);
    let (_, rust) = readme.split_once("```rust\n").ok_or("the README shows no Rust")?;
    match rust.lines().take_while(|&line| line != "```").find(|it| !example.contains(it.trim())) {
        Some(line) => Err(format!("examples/counter.rs has no `{line}`").into()),
        None => Ok(()),
    }
}

/// Whether this program exists and is new enough for `--json`.
fn supports_json_flag(curl: &str) -> bool {
    let asked = std::process::Command::new(curl).args(["--json", "{}", "--version"]).output();
    asked.is_ok_and(|told| told.status.success())
}

pub(crate) fn repo_root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Checks that a page has the text that was generated for it, or updates it on request.
fn check_generated(page: &str, text: &str) -> service_tests::Result<()> {
    let path = repo_root().join(page);
    if std::fs::read_to_string(&path).unwrap_or_default() == text {
        return Ok(());
    }
    if std::env::var_os(UPDATE).is_some() {
        return Ok(std::fs::write(path, text)?);
    }
    Err(format!("{page} is out of date: `{UPDATE}=1 cargo test --test service docs::` renews it")
        .into())
}

/// All pages, as paths from the root of the repository.
fn pages() -> Vec<PathBuf> {
    let mut found = Vec::new();
    for place in PLACES {
        collect_pages(Path::new(place), &mut found);
    }
    found.sort();
    found
}

fn collect_pages(place: &Path, found: &mut Vec<PathBuf>) {
    if let Ok(files) = std::fs::read_dir(repo_root().join(place)) {
        for file in files {
            let file = file.expect("a directory that opens can be listed");
            collect_pages(&place.join(file.file_name()), found);
        }
    } else if place.extension().is_some_and(|extension| extension == "md") {
        found.push(place.to_owned());
    }
}

/// Lists the commands that are not run, so that nobody believes that they are tested.
fn report_skipped_commands(pages: &[PathBuf]) -> Result<(), Failed> {
    let (mut run, mut not_run) = (0, Vec::new());
    for page in pages {
        let text = std::fs::read_to_string(repo_root().join(page))?;
        for Block { line, commands, not_run: reason } in parse_blocks(&text) {
            let Some(reason) = reason else {
                run += commands.len();
                continue;
            };
            if reason.is_empty() {
                return Err(format!("{}:{line}: say why it is not run", page.display()).into());
            }
            for command in commands {
                let (page, line) = (page.display(), command.line);
                not_run.push(format!("  {page}:{line}: {} ({reason})", command.text));
            }
        }
    }
    println!("{run} commands are run, {} are not:\n{}", not_run.len(), not_run.join("\n"));
    Ok(())
}
