//! The static files that nodes serve, embedded in the binary: pages, documents, API reference.

mod manual;

use bytes::Bytes;

/// One static file.
#[derive(Debug)]
pub(crate) struct StaticFile {
    pub(crate) path: &'static str,
    pub(crate) media_type: &'static str,
    /// The file as it is in the repository.
    content: &'static [u8],
}

impl StaticFile {
    /// The file as a node serves it.
    pub(crate) fn body(&self) -> Bytes {
        if self.media_type == MARKDOWN {
            unlink_unserved_files(&String::from_utf8_lossy(self.content)).into()
        } else {
            Bytes::from_static(self.content)
        }
    }

    /// A page of the manual as browsers get it.
    pub(crate) fn render(&self) -> String {
        manual::render(&String::from_utf8_lossy(&self.body()), |name| !is_unserved_file(name))
    }
}

/// Replaces each link to a file that nodes do not serve with its text and the file's path in the
/// repository. Nodes serve the service's manual, which also links to source files and to the
/// library's guide.
fn unlink_unserved_files(mut markdown: &str) -> String {
    let mut served = String::with_capacity(markdown.len());
    while let Some((before, rest)) = markdown.split_once("](")
        && let Some((target, after)) = rest.split_once(')')
    {
        let pieces: &[&str] = match (before.rsplit_once('['), target.strip_prefix("../")) {
            (Some((before, text)), from_root) if is_unserved_file(target) => {
                let (directory, path) = from_root.map_or(("docs/", target), |path| ("", path));
                &[before, text, " (", directory, path, " in the repository)"]
            }
            _ => &[before, "](", target, ")"],
        };
        served.extend(pieces.iter().copied());
        markdown = after;
    }
    served + markdown
}

/// Whether the target of a link in `/docs/` is a file of the repository that nodes lack.
fn is_unserved_file(target: &str) -> bool {
    let name = target.split_once('#').map_or(target, |(name, _anchor)| name);
    let is_served = FILES.iter().any(|file| file.path.strip_prefix("/docs/") == Some(name));
    !name.is_empty() && !name.contains(':') && !is_served
}

pub(crate) const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const SVG: &str = "image/svg+xml";
pub(crate) const MARKDOWN: &str = "text/markdown; charset=utf-8";

macro_rules! files {
    ($($path:literal $media_type:ident $file:literal)*) => {
        &[$(StaticFile {
            path: $path,
            media_type: $media_type,
            content: include_bytes!(concat!("../", $file)),
        }),*]
    };
}

/// A test compares this list with the directories.
pub(crate) static FILES: &[StaticFile] = files! {
    "/" HTML "page/index.html"
    "/access.js" SCRIPT "page/access.js"
    "/app.css" CSS "page/app.css"
    "/app.js" SCRIPT "page/app.js"
    "/board.css" CSS "page/board.css"
    "/boards.js" SCRIPT "page/boards.js"
    "/cluster" HTML "page/cluster.html"
    "/cluster.css" CSS "page/cluster.css"
    "/cluster.js" SCRIPT "page/cluster.js"
    "/dom.js" SCRIPT "page/dom.js"
    "/drill.js" SCRIPT "page/drill.js"
    "/files.js" SCRIPT "page/files.js"
    "/icon.svg" SVG "page/icon.svg"
    "/import-dialog.js" SCRIPT "page/import-dialog.js"
    "/import-overwrite.js" SCRIPT "page/import-overwrite.js"
    "/import-preview.js" SCRIPT "page/import-preview.js"
    "/import-questions.js" SCRIPT "page/import-questions.js"
    "/import.css" CSS "page/import.css"
    "/key.js" SCRIPT "page/key.js"
    "/leaderboard.js" SCRIPT "page/leaderboard.js"
    "/live.js" SCRIPT "page/live.js"
    "/lookup.js" SCRIPT "page/lookup.js"
    "/me.js" SCRIPT "page/me.js"
    "/nodes.js" SCRIPT "page/nodes.js"
    "/operators.js" SCRIPT "page/operators.js"
    "/orders.js" SCRIPT "page/orders.js"
    "/ranking.js" SCRIPT "page/ranking.js"
    "/reasons.js" SCRIPT "page/reasons.js"
    "/receipts.js" SCRIPT "page/receipts.js"
    "/reload.js" SCRIPT "page/reload.js"
    "/scene.js" SCRIPT "page/scene.js"
    "/scores.js" SCRIPT "page/scores.js"
    "/service.js" SCRIPT "page/service.js"
    "/status.js" SCRIPT "page/status.js"
    "/support" HTML "page/support.html"
    "/support-api.js" SCRIPT "page/support-api.js"
    "/support-bans.js" SCRIPT "page/support-bans.js"
    "/support-changes.js" SCRIPT "page/support-changes.js"
    "/support-correction.js" SCRIPT "page/support-correction.js"
    "/support-dialog.js" SCRIPT "page/support-dialog.js"
    "/support-lists.js" SCRIPT "page/support-lists.js"
    "/support-message.js" SCRIPT "page/support-message.js"
    "/support-outcome.js" SCRIPT "page/support-outcome.js"
    "/support-parts.js" SCRIPT "page/support-parts.js"
    "/support-player.js" SCRIPT "page/support-player.js"
    "/support-review.js" SCRIPT "page/support-review.js"
    "/support.css" CSS "page/support.css"
    "/support.js" SCRIPT "page/support.js"
    "/timeline.js" SCRIPT "page/timeline.js"
    "/words.js" SCRIPT "page/words.js"
    "/docs/" MARKDOWN "docs/README.md"
    "/docs/README.md" MARKDOWN "docs/README.md"
    "/docs/backup.md" MARKDOWN "docs/backup.md"
    "/docs/balancer.md" MARKDOWN "docs/balancer.md"
    "/docs/benchmarks.md" MARKDOWN "docs/benchmarks.md"
    "/docs/clients.md" MARKDOWN "docs/clients.md"
    "/docs/command-line.md" MARKDOWN "docs/command-line.md"
    "/docs/commands.md" MARKDOWN "docs/commands.md"
    "/docs/containers.md" MARKDOWN "docs/containers.md"
    "/docs/deploy.md" MARKDOWN "docs/deploy.md"
    "/docs/engines.md" MARKDOWN "docs/engines.md"
    "/docs/errors.md" MARKDOWN "docs/errors.md"
    "/docs/freshness.md" MARKDOWN "docs/freshness.md"
    "/docs/guarantees.md" MARKDOWN "docs/guarantees.md"
    "/docs/import.md" MARKDOWN "docs/import.md"
    "/docs/inspect.md" MARKDOWN "docs/inspect.md"
    "/docs/interface.md" MARKDOWN "docs/interface.md"
    "/docs/limits.md" MARKDOWN "docs/limits.md"
    "/docs/monitor.md" MARKDOWN "docs/monitor.md"
    "/docs/nodes.md" MARKDOWN "docs/nodes.md"
    "/docs/one-machine.md" MARKDOWN "docs/one-machine.md"
    "/docs/protection.md" MARKDOWN "docs/protection.md"
    "/docs/recipes.md" MARKDOWN "docs/recipes.md"
    "/docs/recovery.md" MARKDOWN "docs/recovery.md"
    "/docs/redis.md" MARKDOWN "docs/redis.md"
    "/docs/scale.md" MARKDOWN "docs/scale.md"
    "/docs/seasons.md" MARKDOWN "docs/seasons.md"
    "/docs/stream.md" MARKDOWN "docs/stream.md"
    "/docs/support.md" MARKDOWN "docs/support.md"
    "/docs/trouble.md" MARKDOWN "docs/trouble.md"
    "/docs/undo.md" MARKDOWN "docs/undo.md"
    "/docs/upgrade.md" MARKDOWN "docs/upgrade.md"
    "/docs/images/archive.svg" SVG "docs/images/archive.svg"
    "/docs/images/machines.svg" SVG "docs/images/machines.svg"
    "/docs" HTML "reference/index.html"
    "/docs/address.js" SCRIPT "reference/address.js"
    "/docs/copy.js" SCRIPT "reference/copy.js"
    "/docs/elements.js" SCRIPT "reference/elements.js"
    "/docs/examples.js" SCRIPT "reference/examples.js"
    "/docs/reference.css" CSS "reference/reference.css"
    "/docs/reference.js" SCRIPT "reference/reference.js"
    "/docs/schemas.js" SCRIPT "reference/schemas.js"
};

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use leaderboard_app_http::problem::Code;

    use super::*;

    /// A proxy may have the service below any path.
    #[test]
    fn static_pages_use_relative_urls() {
        for file in FILES.iter().filter(|file| [HTML, SCRIPT, CSS].contains(&file.media_type)) {
            let text = str::from_utf8(file.content).unwrap();
            for absolute in [
                "href=\"/",
                "src=\"/",
                "action=\"/",
                "from \"/",
                "fetch(\"/",
                "url(/",
                "import(\"/",
            ] {
                assert!(!text.contains(absolute), "{} has {absolute}", file.path);
            }
        }
    }

    #[test]
    fn every_static_file_is_embedded() {
        assert_eq!(
            Vec::from_iter(FILES.iter().map(|file| file.path)),
            leaderboard_app_http::routes::FILES
        );
        for (directory, under) in [("page", ""), ("reference", "/docs")] {
            let files = std::fs::read_dir(format!("{}/{directory}", env!("CARGO_MANIFEST_DIR")));
            for file in files.unwrap() {
                let name = file.unwrap().file_name().into_string().unwrap();
                let name = name.trim_suffix(".html");
                let path = match name {
                    "index" if under.is_empty() => "/".to_owned(),
                    "index" => under.to_owned(),
                    name => format!("{under}/{name}"),
                };
                assert!(FILES.iter().any(|file| file.path == path), "{path}");
            }
        }
    }

    #[test]
    fn link_to_unserved_file_becomes_text() {
        let kept = "[a](errors.md#internal), [b](#c), [d](https://example.com/e.md), [[1]] (f)";
        assert_eq!(unlink_unserved_files(kept), kept);
        assert_eq!(
            unlink_unserved_files("[1] [Call](typed.md#calls) or [upgrade](../CHANGELOG.md)."),
            "[1] Call (docs/typed.md#calls in the repository) or upgrade (CHANGELOG.md in the repository)."
        );
    }

    /// Each page of the manual as browsers get it, by its path.
    fn rendered_documents() -> BTreeMap<&'static str, String> {
        let documents = FILES.iter().filter(|file| file.media_type == MARKDOWN);
        documents.map(|it| (it.path, it.render())).collect()
    }

    #[test]
    fn links_of_served_documents_lead_to_served_headings() {
        let pages = rendered_documents();
        for (from, page) in &pages {
            let starts = page.split(" href=\"").skip(1).chain(page.split(" src=\"").skip(1));
            let targets = starts.map(|rest| rest.split_once('"').unwrap().0);
            for target in targets.filter(|target| !target.contains("://")) {
                let (name, anchor) = target.split_once('#').unwrap_or((target, ""));
                let path = match name {
                    "" => (*from).to_owned(),
                    name => format!("/docs/{name}").replace("/docs/../", "/"),
                };
                assert!(FILES.iter().any(|file| file.path == path), "{from}: {target}");
                if !anchor.is_empty() {
                    let headings = pages[&*path].matches(&format!(" id=\"{anchor}\"")).count();
                    assert_eq!(headings, 1, "{from}: {target}");
                }
            }
        }
    }

    #[test]
    fn first_page_of_manual_links_to_all_pages() {
        let pages = rendered_documents();
        for name in pages.keys().filter_map(|path| path.strip_prefix("/docs/")) {
            let is_linked = pages["/docs/"].contains(&format!(" href=\"{name}\""));
            assert!(is_linked || name.is_empty(), "{name}");
        }
    }

    #[test]
    fn served_manual_lacks_only_pages_of_library() {
        let library = ["bytes", "database", "groups", "library", "library-operations", "typed"];
        for file in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs")).unwrap() {
            let name = file.unwrap().file_name().into_string().unwrap();
            if let Some(page) = name.strip_suffix(".md").filter(|page| *page != "SUMMARY") {
                assert_eq!(is_unserved_file(&name), library.contains(&page), "{name}");
            }
        }
    }

    #[test]
    fn rendered_documents_need_nothing_that_security_policy_forbids() {
        for (path, page) in rendered_documents() {
            let page = page.replace(r#"<script type="module" src="#, "");
            for inline in [" style=", "<style", "<script"] {
                assert!(!page.contains(inline), "{path} has {inline}");
            }
        }
    }

    #[test]
    fn every_problem_code_is_documented() {
        let document = include_str!("../docs/errors.md");
        let page = &rendered_documents()["/docs/errors.md"];
        let mut words = Vec::new();
        for code in Code::ALL {
            let (status, word, title) = code.describe();
            let section = document.split(&format!("\n### {word}\n")).nth(1);
            let section = section.unwrap_or_else(|| panic!("{word} is not described"));
            let (number, title) = (status.as_u16().to_string(), format!(" · *{title}*"));
            let line = section.trim_start().lines().next().unwrap_or_default();
            assert!(line.starts_with(&number) && line.contains(&title), "{word}: {line}");
            assert!(page.contains(&format!("<h3 id=\"{word}\">")), "{word} has no anchor");
            words.push(word);
        }
        let sections = document.lines().filter(|line| line.starts_with("### ")).count();
        assert_eq!(sections, words.len(), "the document describes what does not exist");
        words.sort_unstable();
        words.dedup();
        assert_eq!(words.len(), Code::ALL.len(), "two codes share a word");
    }
}
