//! Renders a page of the manual for browsers, which cannot open Markdown at a section.

use pulldown_cmark::{Event, HeadingLevel, Options, Parser, Tag, TagEnd, html};

/// A whole HTML document, to be served at the URL of `markdown`, so that its links stay right.
/// Only for our own text: HTML in it is passed on.
pub(crate) fn render(markdown: &str) -> String {
    let mut events = Parser::new_ext(markdown, Options::ENABLE_TABLES);
    let mut title = Heading::default();
    let mut contents = String::new();
    let mut text = Vec::new();
    while let Some(event) = events.next() {
        match event {
            Event::Start(Tag::Heading { level: HeadingLevel::H1, .. }) => {
                title = Heading::read(&mut events);
            }
            Event::Start(Tag::Heading { level, .. }) => {
                let Heading { anchor, html } = Heading::read(&mut events);
                let link = format!("<a href=\"#{anchor}\">{html}</a>");
                if level == HeadingLevel::H2 {
                    contents.extend(["<li>", &link, "</li>"]);
                }
                let heading = format!("<{level} id=\"{anchor}\">{link}</{level}>");
                text.push(Event::Html(heading.into()));
            }
            // An alignment would become an inline style, which the security policy forbids.
            Event::Start(Tag::Table(_)) => text.push(Event::Start(Tag::Table(Vec::new()))),
            other => text.push(other),
        }
    }
    format!(
        include_str!("manual.html"),
        title = title.html,
        anchor = title.anchor,
        contents = contents,
        // On a narrow screen a table scrolls, and a keyboard must be able to reach it.
        text = to_html(text).replace("<table>", "<table tabindex=\"0\">"),
    )
}

#[derive(Default)]
struct Heading {
    /// As GitHub and mdBook spell it, since the same links must work there.
    anchor: String,
    html: String,
}

impl Heading {
    /// Takes the events of a heading that has just begun.
    fn read(events: &mut Parser<'_>) -> Self {
        let inside: Vec<_> =
            events.take_while(|it| !matches!(it, Event::End(TagEnd::Heading(_)))).collect();
        let mut anchor = String::new();
        for event in &inside {
            if let Event::Text(words) | Event::Code(words) = event {
                anchor += &words.to_lowercase().replace(' ', "-");
            }
        }
        anchor.retain(|it| it.is_alphanumeric() || matches!(it, '-' | '_'));
        Self { anchor, html: to_html(inside) }
    }
}

fn to_html(events: Vec<Event<'_>>) -> String {
    let mut rendered = String::new();
    html::push_html(&mut rendered, events.into_iter());
    rendered
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heading_with_code_and_punctuation_gets_anchor_of_book() {
        let page = render("# A & B\n## 409: `not_applied`, Read-only\n### no_leader");
        let link = r##"<a href="#409-not_applied-read-only">409: <code>not_applied</code>, Read-only</a>"##;
        for part in [
            "<title>A &amp; B ·",
            r#"<h1 id="a--b">"#,
            &format!("<ul><li>{link}</li></ul>"),
            &format!(r#"<h2 id="409-not_applied-read-only">{link}</h2>"#),
            r#"<h3 id="no_leader">"#,
        ] {
            assert!(page.contains(part), "{part} is not in {page}");
        }
    }

    #[test]
    fn table_with_markup_in_code_is_rendered_and_escaped() {
        let page = render("| a |\n|---|\n| `<table>` |");
        assert!(page.contains("<td><code>&lt;table&gt;</code></td>"), "{page}");
    }
}
