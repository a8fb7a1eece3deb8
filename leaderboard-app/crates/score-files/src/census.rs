//! The columns that a message offers, each with its first cells and the number of players that it gives.

use std::cmp::Reverse;

use leaderboard_app_state::spelling::to_nfc;
use leaderboard_app_state::types::NAME_BYTES_MAX;

use super::columns::{Columns, JOINED_MAX, LISTED_MAX, OF_PLAYER, OF_SCORE, OPTIONS};
use super::headings::is_rank;
use super::quoted;
use super::record::Record;

/// So many cells are kept. The counts of a longer file are those of its first rows, and say so.
const CELLS_MAX: usize = 1 << 22;

/// The number of rows whose cells an offer shows.
const SHOWN_ROWS: usize = 3;

/// The bits of a kept cell that have its length. The others have its hash.
const LENGTH: u64 = 0xff;

/// The hash is a polynomial, so that of a joined name follows from those of its cells, wherever its
/// spaces are: `Mary Ann` and `Lee` give the same player as `Mary` and `Ann Lee`.
const BASE: u64 = 0x9E37_79B9_7F4A_7C15;

/// Appends a byte to the text of a hash. The bits of the length stay zero.
fn extend_hash(hash: u64, byte: u8) -> u64 {
    hash.wrapping_mul(BASE).wrapping_add(u64::from(byte) << 8)
}

#[derive(Default)]
pub(crate) struct Census {
    /// Column by column. A column may end early, where its cells are empty.
    cells: Vec<Vec<u64>>,
    rows: usize,
    is_partial: bool,
    first_rows: Vec<Record>,
}

impl Census {
    pub(crate) fn observe(&mut self, record: &Record) {
        let width = self.cells.len().max(record.cells.len());
        if (self.rows + 1) * width > CELLS_MAX {
            self.is_partial = true;
        }
        if self.is_partial {
            return;
        }
        self.cells.resize_with(width, Vec::new);
        for (column, cell) in self.cells.iter_mut().zip(&record.cells) {
            let text = cell.as_name().trim();
            if text.is_empty() {
                continue;
            }
            let composed = to_nfc(text);
            let text = composed.as_ref().map_or(text, |it| it.as_str());
            column.resize(self.rows, 0);
            let hash = text.bytes().fold(0, extend_hash);
            let length = LENGTH.min(text.len() as u64);
            column.push(hash | length);
        }
        self.rows += 1;
        if self.rows <= SHOWN_ROWS {
            self.first_rows.push(record.clone());
        }
    }

    pub(crate) const fn has_further_columns(&self) -> bool {
        self.cells.len() > 2
    }

    pub(crate) const fn width(&self) -> usize {
        self.cells.len()
    }

    pub(crate) const fn rows(&self) -> usize {
        self.rows
    }

    /// The cells of a column that an offer shows.
    pub(crate) fn first_cells(&self, at: usize) -> impl Iterator<Item = &str> {
        self.first_rows.iter().map(move |row| row.text(at).trim())
    }

    /// The number of players if these columns are joined to their names.
    pub(crate) fn players(&self, parts: &[usize]) -> usize {
        let name = |row: usize| {
            let cells = parts.iter().filter_map(|at| self.cells.get(*at)?.get(row));
            let (mut hash, mut bytes) = (0_u64, 0);
            for cell in cells.filter(|it| *it & LENGTH > 0) {
                if bytes > 0 {
                    hash = extend_hash(hash, b' ');
                    bytes += 1;
                }
                let shift = BASE.wrapping_pow((cell & LENGTH) as u32);
                hash = hash.wrapping_mul(shift).wrapping_add(cell & !LENGTH);
                bytes += cell & LENGTH;
            }
            // Any other name is refused, and so gives no player.
            (1..=NAME_BYTES_MAX as u64).contains(&bytes).then_some(hash)
        };
        let mut names: Vec<_> = (0..self.rows).filter_map(name).collect();
        names.sort_unstable();
        names.dedup();
        names.len()
    }

    /// `parts` with each of the two columns that tell most rows apart, and with one more if that is not enough.
    pub(crate) fn completions(&self, columns: &Columns, parts: &[usize]) -> Vec<Vec<usize>> {
        let mut best = self.extensions(columns, parts);
        if let Some(first) = best.first() {
            let longer = self.extensions(columns, first).into_iter().next();
            best.extend(longer);
        }
        best
    }

    fn extensions(&self, columns: &Columns, parts: &[usize]) -> Vec<Vec<usize>> {
        let before = self.players(parts);
        if before == self.rows || parts.len() == JOINED_MAX {
            return Vec::new();
        }
        // While the score is a question, its first candidate may be the start number.
        let score = if columns.is_open[OF_SCORE] { None } else { Some(columns.score) };
        let taken = [score, columns.metadata];
        let mut found = Vec::new();
        for at in
            (0..self.cells.len()).filter(|at| !parts.contains(at) && !taken.contains(&Some(*at)))
        {
            let joined = [parts, &[at]].concat();
            let players = self.players(&joined);
            if players > before && columns.can_join(&joined) {
                // Among equals, a start number names a person better than a rank or an age does.
                let has_ranks = columns.names.get(at).is_some_and(|it| is_rank(it));
                let variety = self.players(&[at]);
                let best_first = (Reverse(players), has_ranks, Reverse(variety));
                found.push((best_first, joined));
            }
        }
        found.sort_unstable();
        found.into_iter().take(2).map(|(_, joined)| joined).collect()
    }

    /// The rows that the counts are about.
    pub(crate) fn extent(&self) -> String {
        let first = if self.is_partial { "the first " } else { "" };
        format!("{first}{}", counted(self.rows, "row"))
    }

    /// A line for each answer. Those with the most players, which merge the fewest rows, come first.
    pub(crate) fn offer_players(&self, columns: &Columns, answers: &[Vec<usize>]) -> String {
        let mut listed: Vec<&[usize]> = Vec::new();
        for parts in answers.iter().filter(|it| columns.can_join(it)) {
            let has_same_columns = |other: &&[usize]| {
                other.len() == parts.len() && other.iter().all(|at| parts.contains(at))
            };
            if !listed.iter().any(has_same_columns) {
                listed.push(parts);
            }
        }
        listed.sort_by_cached_key(|it| Reverse(self.players(it)));
        let count = |parts| match self.rows {
            0 => String::new(),
            _ => format!(" gives {} in {}", counted(self.players(parts), "player"), self.extent()),
        };
        listed.into_iter().map(|it| self.line(columns, OF_PLAYER, it, &count(it))).collect()
    }

    fn line(&self, columns: &Columns, role: usize, parts: &[usize], remark: &str) -> String {
        let show = |row: &Record| {
            let cells = parts.iter().filter_map(|at| Some(row.cells.get(*at)?.as_name()));
            format!(" {}", quoted(cells.collect::<Vec<_>>().join(" ").trim()))
        };
        let cells = self.first_rows.iter().map(show).collect::<Vec<_>>().join(",");
        let colon = if cells.is_empty() { "" } else { ":" };
        let numbers = parts.iter().map(|at| (at + 1).to_string()).collect::<Vec<_>>().join("+");
        let (option, name) = (OPTIONS[role], columns.joined_name(parts));
        format!("\n  {option} {name}{remark} (column {numbers}{colon}{cells})")
    }

    /// Asks for the player and the score, where there are several candidates.
    pub(crate) fn question(
        &self,
        columns: &Columns,
        candidates: [Vec<usize>; 2],
        needs_rounding: impl Fn(usize) -> bool,
    ) -> String {
        let [players, scores] = candidates.map(|mut listed| {
            // Of too many, the last ones stay too: a total follows its rounds.
            if listed.len() > LISTED_MAX {
                listed.drain(LISTED_MAX / 2..listed.len() - LISTED_MAX / 2);
            }
            listed
        });
        let mut questions = Vec::new();
        // The page can only choose among the answers, so one of them joins candidates.
        let least_variety = |pair: &[usize]| pair.iter().map(|at| self.players(&[*at])).min();
        if let Some(pair) = players.windows(2).min_by_key(|pair| Reverse(least_variety(pair))) {
            let mut answers: Vec<_> = players.chunks(1).chain([pair]).map(Vec::from).collect();
            answers.extend(self.completions(columns, pair));
            let lines = self.offer_players(columns, &answers);
            questions.push(format!(
                "several columns could have the player; choose one, or join some with +:{lines}"
            ));
        }
        if scores.len() > 1 {
            let round = |at| if needs_rounding(at) { " --round" } else { "" };
            let lines: String =
                scores.chunks(1).map(|it| self.line(columns, OF_SCORE, it, round(it[0]))).collect();
            questions.push(format!("several columns could have the score; choose one:{lines}"));
        }
        questions.join("\nAlso, ")
    }
}

/// The question for a file whose rows cannot be read before it is answered.
pub(crate) fn question_without_rows(columns: &Columns) -> String {
    let candidates = [columns.candidates(OF_PLAYER), columns.candidates(OF_SCORE)];
    let needs_rounding = |_| false;
    Census::default().question(columns, candidates, needs_rounding)
}

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
