//! Commands that messages suggest. People paste them into a shell, and players choose names in them.

use std::fmt::{self, Display};

use crate::escape::sanitize;

/// An argument of a suggested command.
#[derive(Clone, Copy)]
pub enum Argument<'a> {
    /// An option such as `--board`, and its value.
    Named(&'static str, &'a dyn Display),
    /// An option without a value, such as `--add`.
    Flag(&'static str),
    Positional(&'a dyn Display),
}

/// A line for a POSIX shell: the fixed `words`, the options, and then the positional arguments.
///
/// The line has no backtick, so a message can put it between two. [`sanitize`] does not change it.
pub fn command(words: &'static str, arguments: &[Argument<'_>]) -> String {
    let (mut line, mut positional) = (vec![words.to_owned()], Vec::new());
    for argument in arguments {
        match argument {
            Argument::Named(name, value) => line.push(option(name, &value.to_string())),
            Argument::Flag(name) => line.push((*name).to_owned()),
            Argument::Positional(value) => positional.push(value.to_string()),
        }
    }
    if positional.iter().any(|value| value.starts_with('-')) {
        line.push("--".to_owned());
    }
    line.extend(positional.iter().map(|value| ShellWord(value).to_string()));
    line.join(" ")
}

/// An option with its value, for the user to add to a command.
pub fn option(name: &str, value: &str) -> String {
    // As a word of its own, such a value would be read as another option.
    let separator = if value.starts_with('-') { '=' } else { ' ' };
    format!("{name}{separator}{}", ShellWord(value))
}

/// The command that adds a node, with placeholders for the addresses that are not known.
pub fn add_member(id: u64, raft: Option<&str>, http: Option<&str>) -> String {
    let values: [&dyn Display; 3] = [&id, &raft.unwrap_or("RAFT"), &http.unwrap_or("HTTP")];
    command("leaderboard members add", &values.map(Argument::Positional))
}

pub fn remove_member(id: u64) -> String {
    command("leaderboard members remove", &[Argument::Positional(&id)])
}

/// The advice for an empty node whose number a member with another data directory has. `add` is
/// the [command](add_member) that adds the empty node.
pub fn replace_member(id: u64, add: &str) -> String {
    format!(
        "node {id} is empty, and member {id} has another data directory. Put that directory back. \
         If the cluster was just restored, restore the same backup on this node too. Or, while a \
         node leads, replace the member: run `{}`, then `{add}`",
        remove_member(id)
    )
}

/// Displays a text so that a shell reads it as one word, unchanged.
pub struct ShellWord<'a>(pub &'a str);

impl Display for ShellWord<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.0;
        if text.contains('`') || sanitize(text) != text {
            return write_as_printf(text, f);
        }
        if !text.is_empty() && text.chars().all(|c| c.is_alphanumeric() || "-_.:@/+".contains(c)) {
            return f.write_str(text);
        }
        f.write_str("'")?;
        for c in text.chars() {
            match c {
                // Outside of the quotes, because fish also obeys a backslash inside.
                '\'' | '\\' => write!(f, "'\\{c}'")?,
                _ => write!(f, "{c}")?,
            }
        }
        f.write_str("'")
    }
}

/// Octal escapes of `printf` are the only ones that every `sh` has, in every locale.
fn write_as_printf(text: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let body = text.trim_end_matches('\n');
    f.write_str("\"$(printf '")?;
    for byte in body.bytes() {
        if byte.is_ascii_alphanumeric() || b" _.:/".contains(&byte) {
            write!(f, "{}", char::from(byte))?;
        } else {
            write!(f, "\\{byte:03o}")?;
        }
    }
    // A substitution drops the newlines at its end. The third character of IFS is a newline.
    write!(f, "'){}\"", "${IFS#??}".repeat(text.len() - body.len()))
}
