//! A pseudo-terminal, made by the program `script`.

use std::io::{self, Write as _};
use std::process::{Child, Command, Output, Stdio};
use std::sync::LazyLock;

use service_tests::access::DATA_HOME;

/// The arguments of `script` that run `$LINE`: for util-linux, and for macOS and the BSDs.
const DIALECTS: [&[&str]; 2] =
    [&["-qec", "eval \"$LINE\"", "/dev/null"], &["-q", "/dev/null", "sh", "-c", "eval \"$LINE\""]];

/// The dialect that gives a terminal here, and passes on input and exit code.
static DIALECT: LazyLock<Option<&[&str]>> = LazyLock::new(|| {
    DIALECTS.into_iter().find(|dialect| {
        let trial = run_script(dialect, "test -t 0 && read code && exit $code", &[], "7\n");
        trial.is_ok_and(|it| it.status.code() == Some(7))
    })
});

/// Whether a test that needs a terminal must be skipped.
pub(crate) fn is_missing() -> bool {
    if DIALECT.is_some() {
        return false;
    }
    let why = "the program `script` makes no terminal here";
    assert!(std::env::var_os("LEADERBOARD_NO_SKIP").is_none_or(|it| it != "1"), "{why}");
    // The test runner would hide what `eprintln!` prints.
    let _ = writeln!(io::stderr(), "skipped: {why}");
    true
}

/// Runs a line of the shell on a terminal, and types a text.
pub(crate) fn run(line: &str, variables: &[(&str, &str)], typed: &str) -> Output {
    run_script(DIALECT.expect("the test has asked `is_missing`"), line, variables, typed).unwrap()
}

/// Begins a line of the shell on a terminal. The child's pipes are its keyboard and its screen.
pub(crate) fn start(line: &str, variables: &[(&str, &str)]) -> Child {
    start_script(DIALECT.expect("the test has asked `is_missing`"), line, variables).unwrap()
}

fn run_script(
    dialect: &[&str],
    line: &str,
    variables: &[(&str, &str)],
    typed: &str,
) -> io::Result<Output> {
    let mut child = start_script(dialect, line, variables)?;
    let sent = child.stdin.as_mut().unwrap().write_all(typed.as_bytes());
    sent.and(child.wait_with_output())
}

fn start_script(dialect: &[&str], line: &str, variables: &[(&str, &str)]) -> io::Result<Child> {
    let mut script = Command::new("script");
    script.args(dialect).env("SHELL", "/bin/sh").env("LINE", line).envs(variables.iter().copied());
    script.env("XDG_DATA_HOME", &*DATA_HOME);
    script.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()
}
