//! Where two views differ, as far as their `Debug` texts tell.
//!
//! A `HashMap` shows its entries in any order, so lines are not compared by their number. Each counts
//! together with the lines that enclose it, which the indentation of `{:#?}` shows.

use std::collections::BTreeMap;
use std::fmt::Debug;

const INDENTATION: usize = 4;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Line<'a> {
    /// The lines that enclose it, the outermost first.
    around: Vec<&'a str>,
    /// For each of those that begins a list or a tuple, the place in that.
    places: Vec<usize>,
    text: &'a str,
}

pub(crate) fn first_difference<T: Debug>(seen: &T, expected: &T) -> String {
    let [seen, expected] = [seen, expected].map(|view| format!("{view:#?}"));

    // One more item moves all later ones, so places count only if nothing else differs.
    let difference = [false, true].into_iter().find_map(|counts_places| {
        describe(&lines(&seen, counts_places), &lines(&expected, counts_places))
    });
    difference.unwrap_or_else(|| "their `Debug` texts have the same lines".into())
}

fn describe(seen: &[Line<'_>], expected: &[Line<'_>]) -> Option<String> {
    let extra = surplus(seen, expected);
    let missing = surplus(expected, seen);

    let (line, difference) = if let Some(&line) = extra.first() {
        let neighbours = || missing.iter().filter(|other| other.around == line.around);
        let same_key = neighbours().find(|other| key(other.text) == key(line.text));
        match same_key.or_else(|| neighbours().next()) {
            Some(other) => (line, format!("`{}` in place of `{}`", line.text, other.text)),
            None => (line, format!("`{}` is extra", line.text)),
        }
    } else {
        let &line = missing.first()?;
        (line, format!("`{}` is missing", line.text))
    };

    let path = Vec::from_iter(line.around.iter().copied().filter_map(key)).join(".");
    let place = if path.is_empty() { path } else { format!(", in `{path}`") };
    Some(format!("the first difference{place}: {difference}"))
}

/// The lines that `others` has less often.
fn surplus<'a, 'b>(lines: &'a [Line<'b>], others: &[Line<'b>]) -> Vec<&'a Line<'b>> {
    let mut counts = BTreeMap::<&Line<'_>, usize>::new();
    for line in others {
        *counts.entry(line).or_default() += 1;
    }

    let mut surplus = Vec::new();
    for line in lines {
        match counts.get_mut(line) {
            Some(left @ 1..) => *left -= 1,
            _ => surplus.push(line),
        }
    }
    surplus
}

fn lines(text: &str, counts_places: bool) -> Vec<Line<'_>> {
    let mut lines = Vec::new();
    // Each line that is not closed yet, with the number of the lines directly in it.
    let mut open = Vec::<(&str, usize)>::new();

    for line in text.lines() {
        let text = line.trim_start();
        open.truncate((line.len() - text.len()) / INDENTATION);
        let text = text.trim_end_matches(',');
        if matches!(text, "}" | "]" | ")") {
            continue;
        }

        if let Some((_, members)) = open.last_mut() {
            *members += 1;
        }
        let around = open.iter().map(|(opening, _)| *opening).collect();
        let ordered = open.iter().filter(|(opening, _)| counts_places && !opening.ends_with('{'));
        let places = ordered.map(|(_, members)| *members).collect();
        lines.push(Line { around, places, text });
        open.push((text, 0));
    }
    lines
}

/// The field or the key of a map with which a line begins.
fn key(line: &str) -> Option<&str> {
    line.split_once(": ").map(|(key, _)| key)
}
