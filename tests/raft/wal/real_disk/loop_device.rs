//! An ext4 in a file, whose power can be cut.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// How long an unmount may fail because the file system is busy: a killed process needs a moment to
/// end.
const UNMOUNT_TIMEOUT: Duration = Duration::from_secs(10);

/// Calls `EXT4_IOC_SHUTDOWN` with `EXT4_GOING_FLAGS_NOLOGFLUSH`: from then on neither data nor the
/// journal reach the disk. It is Perl because an `ioctl` needs `unsafe`, which this crate forbids.
const CUT_POWER: &str = r#"
    open(my $directory, "<", $ARGV[0]) or die "open: $!";
    my $flags = pack("L", 2);
    $| = 1;
    print "ready\n";
    exit unless <STDIN>;
    ioctl($directory, 0x8004587D, $flags) or die "ioctl: $!";
"#;

/// Why this machine cannot cut the power of a file system, if so.
pub(crate) fn skip_reason() -> Option<String> {
    if !cfg!(target_os = "linux") {
        return Some("power cuts need Linux".to_owned());
    }
    let attempt = || -> Result<(), String> {
        if command_output("id", &["-u"])? != "0\n" {
            return Err("power cuts need root".to_owned());
        }
        command_output("mkfs.ext4", &["-V"])?;
        command_output("perl", &["-v"])?;
        command_output("unshare", &["--mount", "--propagation", "private", "true"])?;
        command_output("losetup", &["--find"]).map(drop)
    };
    attempt().err()
}

/// The output of a program, or the reason why it failed.
fn command_output(program: &str, arguments: &[&str]) -> Result<String, String> {
    let output = Command::new(program).args(arguments).stdin(Stdio::null()).output();
    let output = output.map_err(|error| format!("power cuts need `{program}`: {error}"))?;
    let Output { status, stdout, stderr } = output;
    if !status.success() {
        let said = String::from_utf8_lossy(&stderr);
        return Err(format!("`{program} {}`: {status}: {}", arguments.join(" "), said.trim()));
    }
    Ok(String::from_utf8_lossy(&stdout).into_owned())
}

fn run_or_panic(program: &str, arguments: &[&str]) {
    command_output(program, arguments).unwrap_or_else(|error| panic!("{error}"));
}

/// An ext4 in a file, mounted from [`FileSystem::mount`] to the next cut or drop.
pub(crate) struct FileSystem {
    image: PathBuf,
    mount_point: PathBuf,
    mounted: bool,
}

impl FileSystem {
    /// Creates a file system of this many bytes in this directory.
    pub(crate) fn create(dir: &Path, bytes: u64) -> Self {
        let (image, mount_point) = (dir.join("image"), dir.join("mounted"));
        fs::create_dir_all(&mount_point).unwrap();
        let _ = fs::remove_file(&image);
        fs::File::create_new(&image).unwrap().set_len(bytes).unwrap();
        run_or_panic("mkfs.ext4", &["-q", "-F", image.to_str().unwrap()]);
        Self { image, mount_point, mounted: false }
    }

    /// Mounts the file system, which replays its journal, and returns the path.
    pub(crate) fn mount(&mut self) -> &Path {
        assert!(!self.mounted);
        let [image, mount_point] = [&self.image, &self.mount_point].map(|p| p.to_str().unwrap());
        // The mount removes its loop device when it ends.
        run_or_panic("mount", &["-t", "ext4", "-o", "loop", image, mount_point]);
        self.mounted = true;
        &self.mount_point
    }

    /// Prepares a power cut of the mounted file system.
    pub(crate) fn power_switch(&self) -> PowerSwitch {
        let mut perl = Command::new("perl");
        perl.args(["-e", CUT_POWER]).arg(&self.mount_point);
        let mut perl = perl.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut ready = String::new();
        BufReader::new(perl.stdout.take().unwrap()).read_line(&mut ready).unwrap();
        assert_eq!(ready, "ready\n", "perl cannot open the file system");
        PowerSwitch(perl)
    }

    /// Unmounts the file system; data not written before a cut is lost. Waits for killed processes
    /// that still hold files.
    pub(crate) fn unmount(&mut self) {
        let deadline = Instant::now() + UNMOUNT_TIMEOUT;
        while let Err(error) = command_output("umount", &[self.mount_point.to_str().unwrap()]) {
            assert!(Instant::now() < deadline, "{error}");
            sleep(Duration::from_millis(1));
        }
        self.mounted = false;
    }
}

impl Drop for FileSystem {
    fn drop(&mut self) {
        if self.mounted {
            // Unmount lazily, because a test that panics may leave files open.
            let _ = command_output("umount", &["--lazy", self.mount_point.to_str().unwrap()]);
        }
    }
}

/// Cuts the power of a file system, within microseconds.
pub(crate) struct PowerSwitch(Child);

impl PowerSwitch {
    /// Returns when the power is off.
    pub(crate) fn cut_power(mut self) {
        self.0.stdin.take().unwrap().write_all(b"\n").unwrap();
        let status = self.0.wait().unwrap();
        assert!(status.success(), "the power could not be cut: {status}");
    }
}
