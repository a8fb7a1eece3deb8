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
        match self.in_double_quotes(value) {
            Some(quoted) => format!("{name} {quoted}"),
            None => advice::option(name, value),
        }
    }

    pub(crate) fn value(self, text: &str) -> String {
        self.in_double_quotes(text).unwrap_or_else(|| ShellWord(text).to_string())
    }

    /// The text in double quotes, unless its reader would take that for something else.
    fn in_double_quotes(self, text: &str) -> Option<String> {
        let quoted = format!("{text:?}");
        let is_safe_in_shell = !text.starts_with('-') && !quoted.contains(['$', '`', '!', '\\']);
        if self == Self::Plain || is_safe_in_shell { Some(quoted) } else { None }
    }
}
