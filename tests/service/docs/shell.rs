//! A shell that runs one command after the other, like a user at a terminal.

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process_group};
use service_tests::Result;
use service_tests::access::{KEY_PATH, LOCAL_KEY};
use service_tests::program::PROGRAM;

/// The timeout for one command.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(5);

/// This character encloses the exit code after the output of a command.
const END: char = '\u{1e}';

/// A shell in its own directory. Its background processes end with it. It ends with this program,
/// because its input closes.
pub(crate) struct Shell {
    sh: Child,
    output: PathBuf,
    /// The number of bytes of the output that were read already.
    seen: usize,
}

/// The result of a command.
pub(crate) struct CommandOutput {
    pub(crate) printed: String,
    pub(crate) exit_code: i32,
}

impl Shell {
    /// Starts the shell in `home`. Its command `leaderboard` uses these endpoints.
    pub(crate) fn start(home: &Path, endpoints: &str) -> Result<Self> {
        let programs = PROGRAM.parent().ok_or("the program is in a directory")?;
        // At a terminal curl shows no progress beside its output.
        fs::write(home.join(".curlrc"), "no-progress-meter\n")?;
        // The key of the cluster that the transcripts use.
        let key = home.join(".local/share").join(KEY_PATH);
        fs::create_dir_all(key.parent().ok_or("the key is in a directory")?)?;
        File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(key)?
            .write_all(LOCAL_KEY.as_bytes())?;
        let output = home.join(".output");
        let to = File::create(&output)?;
        let path = std::env::var("PATH").unwrap_or_default();
        let mut command = Command::new("sh");
        command
            .env_clear()
            .env("PATH", format!("{}:{path}", programs.display()))
            .env("HOME", home)
            .env("LANG", "C.UTF-8")
            .env("LEADERBOARD_ENDPOINTS", endpoints)
            .current_dir(home)
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(to.try_clone()?)
            .stderr(to);
        let mut shell = Self { sh: command.spawn()?, output, seen: 0 };
        // The shell must survive the signal that ends a command.
        shell.send_line("trap 'kill -KILL 0' EXIT; trap : TERM\n")?;
        Ok(shell)
    }

    /// Runs a command to its end, or until `is_enough` accepts its output. Then a signal ends it
    /// like Ctrl-C. It is another signal, because background processes ignore that of Ctrl-C.
    pub(crate) fn run(
        &mut self,
        command: &str,
        is_enough: Option<&dyn Fn(&str) -> bool>,
    ) -> Result<CommandOutput> {
        self.send_line(&format!(
            "{{ {command}\n}} </dev/null\ns=$?; printf '\\036%s\\036' $s; (exit $s)\n"
        ))?;
        let deadline = Instant::now() + COMMAND_TIMEOUT;
        let mut is_interrupted = false;
        loop {
            let output = fs::read(&self.output)?;
            let new = String::from_utf8_lossy(&output[self.seen..]);
            if let [printed, exit_code, _] = new.split(END).collect::<Vec<_>>()[..] {
                self.seen = output.len();
                // A terminal shows no byte order mark.
                let printed = printed.replace('\u{feff}', "");
                return Ok(CommandOutput { printed, exit_code: exit_code.parse()? });
            }
            if Instant::now() > deadline {
                return Err(format!("`{command}` does not end. So far: {new}").into());
            }
            if !is_interrupted && is_enough.is_some_and(|is_enough| is_enough(&new)) {
                let group = Pid::from_child(&self.sh);
                kill_process_group(group, Signal::TERM)?;
                is_interrupted = true;
            }
            std::thread::sleep(POLL);
        }
    }

    fn send_line(&mut self, line: &str) -> Result<()> {
        let input = self.sh.stdin.as_mut().ok_or("its input is closed")?;
        Ok(input.write_all(line.as_bytes())?)
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        let _ = kill_process_group(Pid::from_child(&self.sh), Signal::KILL);
        let _ = self.sh.wait();
    }
}
