//! Times of three or four parts, such as `1:23:45`, `1.23.456` and `1'23"45`. The separators do not
//! always tell the units: `1:23:45` may end in seconds or in hundredths. So this module only splits
//! a time, and the caller picks one of the two spellings that the parser of numbers reads.

/// The parts of such a time, as digits.
#[derive(Clone, Copy)]
pub(crate) struct ClockTime<'a> {
    /// The leading part of a time with four parts.
    hours: Option<&'a str>,
    /// `first`, `second` and `last` are the other three parts, in the order of the text. They are
    /// either hours, minutes and seconds, or minutes, seconds and a fraction.
    pub first: &'a str,
    pub second: &'a str,
    pub last: &'a str,
    /// The time has no colon, as `1.23.45` has none.
    pub is_dotted: bool,
    /// The last part may be seconds or hundredths: the time has three parts, both separators are
    /// the same, and the last part has two digits.
    pub is_ambiguous: bool,
}

impl<'a> ClockTime<'a> {
    /// `None` if the text is no such time.
    pub(crate) fn parse(text: &'a str) -> Option<Self> {
        if text.len() > 20 || !text.starts_with(|c: char| c.is_ascii_digit()) {
            return None;
        }
        // Three parts need two separators.
        if text.bytes().filter(|byte| !byte.is_ascii_digit()).count() < 2 {
            return None;
        }

        let separators = text.split(|c: char| c.is_ascii_digit()).filter(|it| !it.is_empty());
        let has_equal_separators = match *separators.collect::<Vec<_>>() {
            [":", ":"] | [".", "."] => true,
            // `1.23,45`, `1'23"45` with any kind of quotes, `1:02:03:45` and `1.02.03,45`.
            [".", ","]
            | ["'" | "’" | "′", "\"" | "''" | "”" | "″" | "." | ","]
            | [":", ":", ":"]
            | [".", ".", "," | "."] => false,
            _ => return None,
        };

        let parts = text.split(|c: char| !c.is_ascii_digit()).filter(|it| !it.is_empty());
        let (hours, first, second, last) = match *parts.collect::<Vec<_>>() {
            [first, second, last] => (None, first, second, last),
            [hours, first, second, last] if is_sexagesimal(first) => {
                (Some(hours), first, second, last)
            }
            _ => return None,
        };
        if !is_sexagesimal(second) || last.len() > 3 || !text.ends_with(last) {
            return None;
        }

        let is_dotted = !text.contains(':');
        let is_ambiguous = has_equal_separators && last.len() == 2;
        Some(Self { hours, first, second, last, is_dotted, is_ambiguous })
    }

    /// Whether four parts can be days, hours, minutes and seconds, as in `1:00:36:02`.
    pub(crate) fn may_have_days(self) -> bool {
        // `first` has two digits here, so it compares as a text just as it would as a number.
        self.hours.is_some() && !self.is_dotted && self.first < "24" && is_sexagesimal(self.last)
    }

    /// The usual spelling if the last part is seconds.
    pub(crate) fn with_seconds_last(self) -> String {
        format!("{}:{}:{}", self.first, self.second, self.last)
    }

    /// The usual spelling if the last part is a fraction.
    pub(crate) fn with_fraction_last(self) -> String {
        let hours = self.hours.map_or_default(|hours| format!("{hours}:"));
        format!("{hours}{}:{}.{}", self.first, self.second, self.last)
    }
}

/// Whether a text is `00` to `59`.
pub(crate) fn is_sexagesimal(text: &str) -> bool {
    matches!(text.as_bytes(), [b'0'..=b'5', b'0'..=b'9'])
}
