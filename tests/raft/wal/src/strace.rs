//! Parses the output of `strace`: system calls with their beginning and end.
//!
//! `strace` stops a thread before and after each call. So a call had not happened at its recorded
//! beginning, and had happened at its recorded end. The times of several processes are comparable.

use std::path::Path;
use std::process::{Command, Stdio};

/// Why `strace` does not work here, if so.
pub fn skip_reason() -> Option<String> {
    let mut strace = Command::new("strace");
    strace.args(["-f", "-o", "/dev/null", "-e", "trace=fdatasync", "true"]).stdin(Stdio::null());
    match strace.output() {
        Err(error) => Some(format!("needs `strace`: {error}")),
        Ok(output) if output.status.success() => None,
        Ok(output) => {
            let said = String::from_utf8_lossy(&output.stderr);
            Some(format!("`strace` does not work here: {}", said.trim()))
        }
    }
}

/// The command line before the program: it traces these system calls of all threads to a file, with
/// the paths of file descriptors; `options` may inject errors.
pub fn strace_command_line(trace: &Path, calls: &str, options: &[&str]) -> Vec<String> {
    let (trace, calls) = (&trace.to_string_lossy(), format!("trace={calls}"));
    let fixed = ["strace", "-f", "-yy", "-ttt", "-T", "-s", "64", "-o", trace, "-e", &calls];
    fixed.iter().chain(options).map(|&word| word.to_owned()).collect()
}

/// A system call of a trace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    pub name: String,
    /// Everything between the parentheses.
    pub arguments: String,
    /// The return value, if the call returned.
    pub result: Option<i64>,
    /// `strace` made the call fail instead of running it.
    pub injected: bool,
    /// When it began, in microseconds. Nothing of the call had happened before.
    pub began: u64,
    /// When it was seen to return.
    pub ended: u64,
}

impl Call {
    /// The path or connection of the first argument, a file descriptor.
    pub fn fd_path(&self) -> &str {
        let first = self.arguments.split_once('<').map_or("", |(_, rest)| rest);
        // No path here contains a `>`, but connections do: `TCP:[a->b]`.
        let end = first.find(">,").or_else(|| first.rfind('>'));
        end.map_or("", |end| &first[..end])
    }

    /// The file name of the first argument.
    pub fn file_name(&self) -> &str {
        self.fd_path().rsplit('/').next().unwrap_or_default()
    }

    /// The first quoted argument as printed, escapes and all, without the quotes.
    pub fn first_quoted_arg(&self) -> &str {
        self.quoted_arg(0)
    }

    /// The quoted argument with this number. No earlier argument here contains quotes.
    pub fn quoted_arg(&self, number: usize) -> &str {
        self.arguments.split('"').nth(2 * number + 1).unwrap_or_default()
    }
}

/// The calls of a trace, in the order in which they began.
pub fn parse(trace: &str) -> Vec<Call> {
    const UNFINISHED: &str = " <unfinished ...>";
    let mut calls: Vec<Call> = Vec::new();
    // The index of the unfinished call of each thread.
    let mut unfinished = std::collections::BTreeMap::<&str, usize>::new();
    for line in trace.lines() {
        let Some((thread, time, what)) = split_line(line) else { continue };
        if let Some(rest) = what.strip_prefix("<... ") {
            if let (Some(place), Some((_, rest))) =
                (unfinished.remove(thread), rest.split_once(" resumed>"))
            {
                parse_call_end(&mut calls[place], rest);
                calls[place].ended = time;
            }
        } else if let Some((name, rest)) = what.split_once('(')
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
        {
            let mut call = Call {
                name: name.to_owned(),
                arguments: String::new(),
                result: None,
                injected: false,
                began: time,
                ended: u64::MAX,
            };
            if let Some(arguments) = rest.strip_suffix(UNFINISHED) {
                call.arguments = arguments.to_owned();
                unfinished.insert(thread, calls.len());
            } else {
                let took = parse_call_end(&mut call, rest);
                call.ended = time + took;
            }
            calls.push(call);
        }
    }
    calls
}

/// Splits a line into thread, time in microseconds, and event.
fn split_line(line: &str) -> Option<(&str, u64, &str)> {
    let (thread, rest) = line.split_once(' ')?;
    let (time, what) = rest.trim_start().split_once(' ')?;
    Some((thread, parse_micros(time)?, what))
}

/// Parses seconds with six decimals.
fn parse_micros(seconds: &str) -> Option<u64> {
    let (seconds, fraction) = seconds.split_once('.')?;
    Some(seconds.parse::<u64>().ok()? * 1_000_000 + fraction.parse::<u64>().ok()?)
}

/// Adds the rest of a call: missing arguments, and `) = result <time>`. Returns its duration.
fn parse_call_end(call: &mut Call, rest: &str) -> u64 {
    let Some((arguments, result)) = rest.rsplit_once(" = ") else { return 0 };
    call.arguments.push_str(arguments.trim_end().trim_end_matches(')'));
    call.result = result.split(' ').next().and_then(|number| number.parse().ok());
    call.injected = result.contains("(INJECTED)");
    let took =
        result.rsplit_once('<').and_then(|(_, took)| parse_micros(took.trim_end_matches('>')));
    took.unwrap_or(0)
}
