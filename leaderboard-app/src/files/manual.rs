//! Renders a page of the manual for browsers, which cannot open Markdown at a section.

use pulldown_cmark::{CodeBlockKind, Event, HeadingLevel, Options, Parser, Tag, TagEnd, html};

/// The chapters of the book, which has more than the pages that nodes serve.
const SUMMARY: &str = include_str!("../../docs/SUMMARY.md");

/// A whole HTML document, to be served at the URL of `markdown`, so that its links stay right. It
/// lists the pages whose file names `is_served` accepts. Only for our own text: HTML in it is passed on.
pub(super) fn render(markdown: &str, is_served: impl Fn(&str) -> bool) -> String {
    let mut events = Parser::new_ext(markdown, Options::ENABLE_TABLES);
    let mut title = Heading::default();
    let mut sections = String::new();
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
                    sections.extend(["<li>", &link, "</li>"]);
                }
                let heading = format!("<{level} id=\"{anchor}\">{link}</{level}>");
                text.push(Event::Html(heading.into()));
            }
            Event::Start(Tag::CodeBlock(kind)) => {
                text.push(Event::Html(read_code_block(&kind, &mut events).into()));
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
        sections = sections,
        pages = list_pages(SUMMARY, is_served),
        // On a narrow screen a table scrolls, and a keyboard must be able to reach it.
        text = to_html(text).replace("<table>", "<table tabindex=\"0\">"),
    )
}

/// The served pages of the book's summary, under the headings of its parts.
fn list_pages(summary: &str, is_served: impl Fn(&str) -> bool) -> String {
    let mut list = String::new();
    for part in summary.split("\n# ").skip(1) {
        let mut lines = part.lines();
        let heading = lines.next().unwrap_or_default();
        let links =
            lines.filter_map(|line| line.split_once('[')?.1.strip_suffix(')')?.split_once("]("));
        let items: String = links
            .filter(|(_, name)| is_served(name))
            .flat_map(|(title, name)| ["<li><a href=\"", name, "\">", title, "</a></li>"])
            .collect();
        if !items.is_empty() {
            list.extend(["<h2>", heading, "</h2><ul>", &items, "</ul>"]);
        }
    }
    list
}

/// Takes the events of a code block that has just begun. All but output gets a button to copy it.
fn read_code_block(kind: &CodeBlockKind<'_>, events: &mut Parser<'_>) -> String {
    let mut code = String::new();
    while let Some(Event::Text(text)) = events.next() {
        code += &text;
    }
    let language = match kind {
        CodeBlockKind::Fenced(info) => info.split(' ').next().unwrap_or_default(),
        CodeBlockKind::Indented => "",
    };
    let parts = match language {
        "console" => split_transcript(&code),
        "text" => vec![(Part::Output, code)],
        _ => vec![(Part::Input, code)],
    };
    let mut html = String::from("<div class=\"example\">");
    for (part, text) in parts.iter().filter(|(_, text)| !text.trim().is_empty()) {
        let text = to_html(vec![Event::Text(text.trim_end().into())]);
        html.extend(match part {
            Part::Input => [
                "<div class=\"copyable\"><pre class=\"command\">",
                &text,
                "</pre><copy-button></copy-button></div>",
            ],
            Part::Output => ["<pre class=\"reply\">", &text, "</pre>"],
        });
    }
    html + "</div>"
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Input,
    Output,
}

/// Each command of a transcript without the shell's prompts, and after it its output.
fn split_transcript(transcript: &str) -> Vec<(Part, String)> {
    let mut parts: Vec<(Part, String)> = Vec::new();
    for line in transcript.split_inclusive('\n') {
        match (line.strip_prefix("$ "), parts.last_mut()) {
            (None, Some((Part::Input, text)))
                if line.starts_with("> ") || text.ends_with("\\\n") =>
            {
                *text += line.trim_prefix("> ");
            }
            (None, Some((Part::Output, text))) => *text += line,
            (None, _) => parts.push((Part::Output, line.to_owned())),
            (Some(command), _) => parts.push((Part::Input, command.to_owned())),
        }
    }
    parts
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
        let page = render("# A & B\n## 409: `not_applied`, Read-only\n### no_leader", |_| true);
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
        let page = render("| a |\n|---|\n| `<table>` |", |_| true);
        assert!(page.contains("<td><code>&lt;table&gt;</code></td>"), "{page}");
    }

    #[test]
    fn transcript_has_commands_without_prompts_apart_from_output() {
        let parts = split_transcript("$ a \\\n  b &&\n> c\nd\n> e\n$ f\n$ g\n");
        let expected = [
            (Part::Input, "a \\\n  b &&\nc\n"),
            (Part::Output, "d\n> e\n"),
            (Part::Input, "f\n"),
            (Part::Input, "g\n"),
        ];
        assert_eq!(parts, expected.map(|(part, text)| (part, text.to_owned())));
    }

    #[test]
    fn code_block_is_escaped_and_only_input_can_be_copied() {
        let page = render("```console not-run\n$ a <b\nc\n```\n```text\nd\n```\ne", |_| true);
        let command = r#"<pre class="command">a &lt;b</pre><copy-button>"#;
        for part in [command, r#"<pre class="reply">c</pre>"#, "<p>e</p>"] {
            assert!(page.contains(part), "{part} is not in {page}");
        }
        assert_eq!(page.matches("<copy-button>").count(), 1);
    }

    #[test]
    fn list_of_pages_omits_unserved_pages_and_empty_parts() {
        let summary = "# Summary\n# A\n\n- [B](b.md)\n  - [C](c.md)\n\n# D\n\n- [E](e.md)\n";
        let list = list_pages(summary, |name| name == "c.md");
        assert_eq!(list, r#"<h2>A</h2><ul><li><a href="c.md">C</a></li></ul>"#);
    }
}
