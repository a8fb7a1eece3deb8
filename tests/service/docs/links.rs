//! Checks the links and included files of the pages, in the repository and in the book.

use std::collections::BTreeSet;
use std::fs::{read_dir, read_to_string};
use std::ops::Not as _;
use std::path::{Component, Path, PathBuf};
use std::sync::LazyLock;

use regex::Regex;
use service_tests::Result;

use super::repo_root;

const BOOK: &str = "docs";

static LINK: LazyLock<Regex> = LazyLock::new(|| compile_regex(r"\]\(([^)\s]+)\)"));
/// The target of a reference link, as in `[label]: page.md`.
static DEFINITION: LazyLock<Regex> = LazyLock::new(|| compile_regex(r"(?m)^\[[^\]\n]+\]: (\S+)$"));
static FILE: LazyLock<Regex> =
    LazyLock::new(|| compile_regex(r"(?ms)^```\w+ (files/\S+)\n(.*?)^```$"));
static CODE: LazyLock<Regex> = LazyLock::new(|| compile_regex(r"(?ms)^```.*?^```$|`[^`\n]+`"));
/// A page that source code names, with an anchor or with the quoted title of a section.
static MENTION: LazyLock<Regex> =
    LazyLock::new(|| compile_regex(r#"(?:"([^"\\\n]+)\\?" in `?)?(docs/[\w-]+\.md(?:#[\w-]+)?)"#));

fn compile_regex(text: &str) -> Regex {
    Regex::new(text).expect("it is one")
}

/// Returns all errors in the links of these pages, and of the service's source code.
pub(crate) fn check_all_links(pages: &[PathBuf]) -> Result<()> {
    let mut wrong = broken_mentions(&repo_root().join("leaderboard-app"))?;
    for page in pages {
        let text = read_to_string(repo_root().join(page))?;
        wrong.extend(mismatched_file_blocks(page, &text));
        let is_in_book = page.starts_with(BOOK);
        if is_in_book && (text.contains("\n```sh") || text.contains("\n```bash")) {
            wrong.push(format!(
                "{}: commands stand in `console` blocks, which are run",
                page.display()
            ));
        }
        let prose = CODE.replace_all(&text, "");
        for link in LINK.captures_iter(&prose).chain(DEFINITION.captures_iter(&prose)) {
            if let Err(why) = check_link(page, &link[1]) {
                wrong.push(format!("{}: {}: {why}", page.display(), &link[1]));
            }
        }
    }
    let summary = read_to_string(repo_root().join(BOOK).join("SUMMARY.md"))?;
    let listed: BTreeSet<PathBuf> =
        LINK.captures_iter(&summary).map(|link| Path::new(BOOK).join(&link[1])).collect();
    let unlisted = pages.iter().filter(|page| page.starts_with(BOOK) && !listed.contains(*page));
    wrong.extend(
        unlisted
            .filter(|page| !page.ends_with("SUMMARY.md"))
            .map(|page| format!("{} is not in SUMMARY.md", page.display())),
    );
    wrong.is_empty().ok_or_else(|| wrong.join("\n").into())
}

/// Returns the pages and sections that do not exist, although a message, the API's description or a
/// comment below `place` names them.
fn broken_mentions(place: &Path) -> Result<Vec<String>> {
    let mut wrong = Vec::new();
    let is_source = place.extension().is_some_and(|it| it == "rs" || it == "js");
    if place.is_dir() {
        for entry in read_dir(place)? {
            wrong.extend(broken_mentions(&entry?.path())?);
        }
    } else if is_source {
        let text = read_to_string(place)?;
        for mention in MENTION.captures_iter(&text) {
            let link = match mention.get(1) {
                Some(title) => format!("{}#{}", &mention[2], anchor_of(title.as_str())),
                None => mention[2].to_owned(),
            };
            if let Err(why) = check_link(Path::new(""), &link) {
                wrong.push(format!("{}: {link}: {why}", place.display()));
            }
        }
    }
    Ok(wrong)
}

/// Returns the blocks that name a file, as in ```` ```toml files/node.toml ````, but differ from
/// it.
fn mismatched_file_blocks(page: &Path, text: &str) -> Vec<String> {
    let blocks = FILE.captures_iter(text).map(|block| (resolve_relative(page, &block[1]), block));
    let differs = blocks.filter(|(file, block)| {
        read_to_string(repo_root().join(file))
            .is_ok_and(|it| it.trim_end() == block[2].trim_end())
            .not()
    });
    differs
        .map(|(file, _)| format!("{}: shows {} otherwise", page.display(), file.display()))
        .collect()
}

/// Checks that the target of a link exists.
fn check_link(page: &Path, link: &str) -> Result<()> {
    let (file, place) = link.split_once('#').unwrap_or((link, ""));
    // Links to other sites are not checked.
    if file.contains(':') {
        return Ok(());
    }
    let file = if file.is_empty() { page.to_owned() } else { resolve_relative(page, file) };
    if !repo_root().join(&file).exists() {
        return Err("there is no such file".into());
    }
    if place.is_empty()
        || heading_anchors(&read_to_string(repo_root().join(&file))?)
            .any(|heading| heading == place)
    {
        return Ok(());
    }
    Err("there is no such heading".into())
}

/// The anchors of all headings.
fn heading_anchors(text: &str) -> impl Iterator<Item = String> {
    text.lines().filter(|line| line.starts_with('#')).map(anchor_of)
}

fn anchor_of(heading: &str) -> String {
    let title = heading.trim_start_matches('#').trim().to_lowercase();
    let kept = title.chars().filter(|&it| it.is_alphanumeric() || matches!(it, ' ' | '-' | '_'));
    kept.map(|it| if it == ' ' { '-' } else { it }).collect()
}

/// Resolves a relative path from the directory of a page.
fn resolve_relative(page: &Path, name: &str) -> PathBuf {
    let mut path = page.parent().unwrap_or(Path::new("")).to_owned();
    for part in Path::new(name).components() {
        match part {
            Component::ParentDir => drop(path.pop()),
            part => path.push(part),
        }
    }
    path
}
