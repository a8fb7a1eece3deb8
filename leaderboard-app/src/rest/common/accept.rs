//! Content negotiation by the header `Accept` (RFC 9110 §12.5.1).

use http::HeaderMap;
use http::header::ACCEPT;

/// Whether the client would rather have HTML than Markdown. A client without a preference, or one
/// that accepts neither, would not.
pub(crate) fn prefers_html_to_markdown(headers: &HeaderMap) -> bool {
    let html = preference(headers, "text/html");
    html.weight > 0.0 && html > preference(headers, "text/markdown")
}

/// Ordered by weight first. At equal weights, a named type beats one that a wildcard admits.
#[derive(Default, PartialEq, PartialOrd)]
struct Preference {
    weight: f32,
    specificity: usize,
}

/// What the most specific range says of a type of text. Ranges with an invalid weight do not count.
fn preference(headers: &HeaderMap, text_type: &str) -> Preference {
    let lines = headers.get_all(ACCEPT).iter().filter_map(|line| line.to_str().ok());
    let matching = lines.flat_map(|line| line.split(',')).filter_map(|range| {
        let mut parts = range.split(';').map(str::trim);
        let name = parts.next()?;
        let specificity =
            ["*/*", "text/*", text_type].iter().position(|it| it.eq_ignore_ascii_case(name))?;
        let weight = parts.find_map(|it| it.strip_prefix(['q', 'Q'])?.strip_prefix('='));
        let weight: f32 = weight.unwrap_or("1").parse().ok()?;
        (0.0..=1.0).contains(&weight).then_some(Preference { weight, specificity })
    });
    matching.max_by_key(|it| it.specificity).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gets_html(lines: &str) -> bool {
        prefers_html_to_markdown(&lines.lines().map(|it| (ACCEPT, it.parse().unwrap())).collect())
    }

    #[test]
    fn accept_with_html_ahead_gets_html() {
        for accept in [
            "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8",
            "text/html",
            "*/*, text/html",
            "TEXT/HTML ; charset=utf-8",
            "text/markdown;q=0.5, text/html;q=0.501",
            "text/markdown;q=0, */*",
            "text/*, text/markdown;q=0.9",
            "application/json\ntext/html",
        ] {
            assert!(gets_html(accept), "{accept}");
        }
    }

    #[test]
    fn accept_without_html_ahead_gets_markdown() {
        for accept in [
            "",
            "*/*",
            "text/*",
            "application/json",
            "text/html, text/markdown",
            "text/html;q=0",
            "text/html; charset=utf-8; Q=0.000",
            "text/html;q=0.9, */*",
            "text/html;q=0.1, text/*, text/markdown;q=0.2",
            "text/html;q=0.5\ntext/markdown",
            "text/htmlx",
            "text/html;q=2",
            "text/html;q=NaN",
            "text/html;q=",
            ",;,",
        ] {
            assert!(!gets_html(accept), "{accept}");
        }
    }
}
