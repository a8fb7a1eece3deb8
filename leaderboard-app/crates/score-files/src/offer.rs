//! Quotes for the options that a message offers, such as `--player-column "Full name"`. The value
//! comes from the file, so it may have any characters.

use leaderboard_app_ops::advice::{self, ShellWord};

/// How the value of an offered option is quoted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Quoting {
    /// Always in double quotes, which show where the value ends in a sentence.
    #[default]
    Plain,
    /// People paste the option into a shell, so double quotes are used only where they are safe.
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

    /// `None` if the text is for a shell and needs more care: the shell would interpret some of its
    /// characters within double quotes, or a leading dash would make it look like an option.
    fn in_double_quotes(self, text: &str) -> Option<String> {
        let quoted = format!("{text:?}");
        let is_safe_in_shell = !text.starts_with('-') && !quoted.contains(['$', '`', '!', '\\']);
        if self == Self::Plain || is_safe_in_shell { Some(quoted) } else { None }
    }
}
