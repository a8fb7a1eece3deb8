//! Parses console transcripts in Markdown: the commands and their documented output.

use std::ops::Range;

const FENCE: &str = "```";

/// A block of commands.
pub(crate) struct Block {
    /// The number of its first line, from 1.
    pub(crate) line: usize,
    pub(crate) commands: Vec<Command>,
    /// The reason if the block is not run.
    pub(crate) not_run: Option<String>,
}

/// A command, which follows a `$ `.
pub(crate) struct Command {
    /// The number of its line, from 1.
    pub(crate) line: usize,
    pub(crate) text: String,
    /// The lines of its output, from 0, without blank lines at the end.
    pub(crate) output: Range<usize>,
}

/// The transcripts of a page.
pub(crate) fn parse_blocks(page: &str) -> Vec<Block> {
    let lines: Vec<&str> = page.lines().collect();
    let mut blocks = Vec::new();
    let mut at = 0;
    while at < lines.len() {
        let Some(info) = lines[at].strip_prefix(FENCE) else {
            at += 1;
            continue;
        };
        let begin = at + 1;
        let length = lines[begin..].iter().position(|line| line.starts_with(FENCE));
        let end = begin + length.unwrap_or(lines.len() - begin);
        if let Some(mark) = info.strip_prefix("console") {
            let not_run =
                mark.strip_prefix(" not-run").map(|why| why.trim_matches([':', ' ']).into());
            let commands = parse_commands(&lines, begin..end);
            blocks.push(Block { line: at + 1, commands, not_run });
        }
        at = end + 1;
    }
    blocks
}

fn parse_commands(lines: &[&str], block: Range<usize>) -> Vec<Command> {
    let mut commands: Vec<Command> = Vec::new();
    let mut at = block.start;
    while at < block.end {
        let Some(first) = lines[at].strip_prefix("$ ") else {
            at += 1;
            continue;
        };
        let (line, mut text) = (at + 1, first.to_owned());
        at += 1;
        // A shell shows `> ` while a command is incomplete.
        while at < block.end && (lines[at].starts_with("> ") || text.ends_with('\\')) {
            text = format!("{text}\n{}", lines[at].trim_prefix("> "));
            at += 1;
        }
        let output = at;
        while at < block.end && !lines[at].starts_with("$ ") {
            at += 1;
        }
        let blank = lines[output..at].iter().rev().take_while(|line| line.is_empty()).count();
        commands.push(Command { line, text, output: output..at - blank });
    }
    commands
}
