//! Options that a question offers with a text from the file.

use leaderboard_app_ops::advice::{self, ShellWord};

/// How a text from the file stands in an offer. Double quotes show where it ends in a sentence.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Quoting {
    #[default]
    Plain,
    /// People paste the offer into a shell.
    Shell,
}

impl Quoting {
    pub(crate) fn option(self, name: &str, value: &str) -> String {
        self.plain(value).map_or_else(|| advice::option(name, value), |it| format!("{name} {it}"))
    }

    pub(crate) fn value(self, text: &str) -> String {
        self.plain(text).unwrap_or_else(|| ShellWord(text).to_string())
    }

    /// The text in double quotes, unless its reader would take that for something else.
    fn plain(self, text: &str) -> Option<String> {
        let plain = format!("{text:?}");
        let is_literal = !text.starts_with('-') && !plain.contains(['$', '`', '!', '\\']);
        (self == Self::Plain || is_literal).then_some(plain)
    }
}
