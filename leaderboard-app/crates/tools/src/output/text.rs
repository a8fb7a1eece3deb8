//! Text for people: escaped for terminals, cut or wrapped, and with readable sizes.

use std::borrow::Cow;

use rustix::termios::tcgetwinsize;

/// The width of the terminal, if standard output is one.
pub(crate) fn terminal_columns() -> Option<usize> {
    let size = tcgetwinsize(std::io::stdout()).ok()?;
    Some(usize::from(size.ws_col)).filter(|columns| *columns >= 20)
}

/// Escapes all characters that are not visible, because files may have any content and any name.
pub(crate) fn escape_unprintable(text: &str) -> Cow<'_, str> {
    if text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '"' | '\'' | '\\' => shown.push(character),
            _ => shown.extend(character.escape_debug()),
        }
    }
    Cow::Owned(shown)
}

/// Cuts a line to `width` characters; the last one shows that there are more.
pub(crate) fn truncate(line: &str, width: usize) -> Cow<'_, str> {
    if line.len() <= width || line.chars().count() <= width {
        return Cow::Borrowed(line);
    }
    let kept: String = line.chars().take(width.saturating_sub(1)).collect();
    Cow::Owned(kept + "…")
}

/// Wraps text at `width` characters, except for longer words. Indents all lines but the first.
pub(crate) fn wrap(first: &str, indent: usize, text: &str, width: usize) -> Vec<String> {
    let mut lines = Vec::new();
    let mut line = format!("{first:<indent$}");
    let mut empty = true;
    for word in text.split_whitespace() {
        if !empty && line.chars().count() + 1 + word.chars().count() > width {
            lines.push(line);
            line = " ".repeat(indent);
            empty = true;
        }
        if !empty {
            line.push(' ');
        }
        line.push_str(word);
        empty = false;
    }
    lines.push(line);
    lines
}

/// `412 B`, `8 KiB`, `1.5 GiB`: at most eight characters.
pub(crate) fn format_size(bytes: u64) -> String {
    const UNITS: [&str; 6] = ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    if bytes < 1024 {
        return format!("{bytes} B");
    }
    // The unit that leaves 1 to 1023.
    let power = (63 - bytes.leading_zeros()) / 10;
    let unit = UNITS[power as usize - 1];
    let (whole, rest) = (bytes >> (10 * power), bytes & ((1 << (10 * power)) - 1));
    let tenth = (u128::from(rest) * 10) >> (10 * power);
    if whole >= 100 || tenth == 0 {
        format!("{whole} {unit}")
    } else {
        format!("{whole}.{tenth} {unit}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terminal_control_characters_are_escaped() {
        assert_eq!(escape_unprintable("a \"b\" \\ 'c'"), "a \"b\" \\ 'c'");
        assert_eq!(escape_unprintable("zoë 🎲"), "zoë 🎲");
        assert_eq!(escape_unprintable("\u{1b}[31mred\r\n"), "\\u{1b}[31mred\\r\\n");
        assert_eq!(
            escape_unprintable("\u{9b}1m \u{202e}gnp \u{200b}"),
            "\\u{9b}1m \\u{202e}gnp \\u{200b}"
        );
    }

    #[test]
    fn formatted_size_fits_eight_characters() {
        for (bytes, shown) in [
            (0, "0 B"),
            (1023, "1023 B"),
            (1024, "1 KiB"),
            (1536, "1.5 KiB"),
            (16 << 20, "16 MiB"),
            ((1 << 20) - 1, "1023 KiB"),
            (u64::MAX, "15.9 EiB"),
        ] {
            assert_eq!(format_size(bytes), shown);
        }
        for power in 0..64 {
            assert!(format_size((1_u64 << power).wrapping_mul(1023)).len() <= 8);
        }
    }

    #[test]
    fn truncation_and_wrapping_count_characters() {
        assert_eq!(truncate("äöü", 3), "äöü");
        assert_eq!(truncate("äöüß", 3), "äö…");
        let lines = wrap("a", 3, "bb cc dd", 8);
        assert_eq!(lines, ["a  bb cc", "   dd"]);
        assert_eq!(wrap("", 2, "a_very_long_word b", 6), ["  a_very_long_word", "  b"]);
    }
}
