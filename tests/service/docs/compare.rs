//! Compares the output of a command with the page, except for parts that differ in every run.

use std::borrow::Cow;
use std::sync::LazyLock;

use regex::Regex;

/// On a page this stands for omitted text: within a line for some characters, alone for any number
/// of lines.
const LEFT_OUT: char = '…';

/// Patterns for output that differs in every run, so that pages can show one real run.
static VARIES: LazyLock<Vec<(Regex, &str)>> = LazyLock::new(|| {
    let rules = [
        // Positions in the log, and the leader.
        (r#""((?:\w+_)?index|lag_entries|term|node|leader|bytes)":\d+"#, r#""$1":N"#),
        (r"(?i)\b(raft-(?:index|term|node|leader)|id|retry|content-length): \d+", "$1: N"),
        (r"\b(entry|index) \d+", "$1 N"),
        (r"^(raft_\w+) \d+$", "$1 N"),
        (r"in \d+ batches", "in N batches"),
        (r"^ +\d+  (\d+@|term=)", "  N  $1"),
        (r"^date: .+", "date: D"),
        // Measurements of `bench`.
        (
            r#""(acknowledged|answered|on_the_board|\w*seconds|\w+_ms|per_second)":[\d.]+"#,
            r#""$1":N"#,
        ),
        // The ends of the lines of `status` and `members list`.
        (r"(leader  |follower)( +\d+){7} +[0-9a-f]{12} +\S+$", "STATE"),
        (r" +(?:yes +)?(127\S+ +127\S+) +\d+ +\d+ +yes$", " $1 HEALTHY"),
        // The commit of the program.
        (r"(\.\d+)\+\w+$", "$1+COMMIT"),
        // Digests, keys and times.
        (r"[0-9a-f]{12,}", "HEX"),
        (r"\d{4}-\d\d-\d\d(T[\d:.]+Z)?|\d{4}-W\d\d", "TIME"),
        (r"\d+(\.\d+)? (ms|µs|KiB|MiB)\b", "N $2"),
    ];
    rules.map(|(rule, word)| (Regex::new(rule).expect("it is one"), word)).into()
});

/// The lines of an output, without the notes of `status` on this machine's disk, which other tests keep busy.
pub(crate) fn lines_about_cluster(printed: &str) -> Vec<&str> {
    let is_about_machine =
        |line: &str| line.starts_with("note: the disk") && line.contains("a sync");
    printed.trim_end().lines().filter(|line| !is_about_machine(line)).collect()
}

/// Returns the correct lines for the page: its own if they match the output.
pub(crate) fn corrected_lines(page: &[&str], printed: &[&str]) -> Vec<String> {
    if matches_output(page, printed) {
        return page.iter().copied().map(str::to_owned).collect();
    }
    let old = page.iter().copied().map(Some).chain(std::iter::repeat(None));
    let lines = printed.iter().zip(old).map(|(&new, old)| match old {
        Some(old) if old.len() > LEFT_OUT.len_utf8() && line_matches(new, old) => old,
        _ => new,
    });
    lines.map(str::to_owned).collect()
}

/// Whether these lines of a page match the output.
pub(crate) fn matches_output(page: &[&str], printed: &[&str]) -> bool {
    match page {
        [] => printed.is_empty(),
        [first, rest @ ..] if first.trim().chars().eq([LEFT_OUT]) => {
            (0..=printed.len()).any(|skipped| matches_output(rest, &printed[skipped..]))
        }
        [first, rest @ ..] => match printed {
            [] => false,
            [line, lines @ ..] => line_matches(line, first) && matches_output(rest, lines),
        },
    }
}

fn line_matches(printed: &str, page: &str) -> bool {
    let (printed, page) = (normalize(printed), normalize(page));
    let mut pieces = page.split(LEFT_OUT);
    let first = pieces.next().unwrap_or_default();
    let Some(mut left) = printed.strip_prefix(first) else { return false };
    let mut pieces = pieces.peekable();
    if pieces.peek().is_none() {
        return left.is_empty();
    }
    while let Some(piece) = pieces.next() {
        if pieces.peek().is_none() {
            return left.ends_with(piece);
        }
        let Some(at) = left.find(piece) else { return false };
        left = &left[at + piece.len()..];
    }
    true
}

fn normalize(line: &str) -> Cow<'_, str> {
    let mut line = Cow::Borrowed(line);
    for (rule, word) in VARIES.iter() {
        if let Cow::Owned(changed) = rule.replace_all(&line, *word) {
            line = Cow::Owned(changed);
        }
    }
    line
}
