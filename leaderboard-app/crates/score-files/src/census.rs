//! Offers columns to a user who has to say where the player or the score is.
//!
//! Each offer is a line with an option and the first cells of its columns. An offer for the player
//! also has the number of different players that it would give. The player may be several columns,
//! its `parts`, joined with spaces. To count the players of any such combination without reading
//! the file again, the *census* keeps a hash of every cell.

use std::cmp::Reverse;

use leaderboard_app_state::spelling::to_nfc;
use leaderboard_app_state::types::NAME_BYTES_MAX;

use super::columns::{Columns, JOINED_MAX, LISTED_MAX, OF_PLAYER, OF_SCORE, OPTIONS};
use super::headings::is_rank;
use super::quoted;
use super::record::Record;

/// The most cells that are kept. In a longer file only the first rows are counted, and the message
/// says so.
const CELLS_MAX: usize = 1 << 22;

/// The number of rows whose cells an offer shows.
const SHOWN_ROWS: usize = 3;

/// A cell is kept as one `u64`. These bits have its length in bytes, capped at 255, and the others
/// have its hash. An empty cell is 0.
const LENGTH: u64 = 0xff;

/// The base of the hash, which is a polynomial over the bytes. So the hash of a joined name can be
/// computed from the hashes of its cells, and does not depend on where the name was divided:
/// `Mary Ann` and `Lee` give the same player as `Mary` and `Ann Lee`.
const BASE: u64 = 0x9E37_79B9_7F4A_7C15;

/// The hash of a text with one more byte at its end. The bits of `LENGTH` stay zero.
fn extend_hash(hash: u64, byte: u8) -> u64 {
    hash.wrapping_mul(BASE).wrapping_add(u64::from(byte) << 8)
}

#[derive(Default)]
pub(crate) struct Census {
    /// The kept cells, column by column. A column lacks its last cells if they are empty.
    cells: Vec<Vec<u64>>,
    rows: usize,
    /// `CELLS_MAX` was reached, and later rows are not counted.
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
            // A node takes both Unicode spellings of an accent for one name.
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

    /// Whether there are more columns than one for the player and one for the score.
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

    /// The number of different players if each name is made by joining these columns.
    pub(crate) fn players(&self, parts: &[usize]) -> usize {
        let mut names: Vec<_> =
            (0..self.rows).filter_map(|row| self.hash_of_name(row, parts)).collect();
        names.sort_unstable();
        names.dedup();
        names.len()
    }

    /// The hash of the name that joins these columns in `row`. `None` if the name is empty or too
    /// long, since an import refuses such a row.
    fn hash_of_name(&self, row: usize, parts: &[usize]) -> Option<u64> {
        let cells = parts.iter().filter_map(|at| self.cells.get(*at)?.get(row));
        let (mut hash, mut bytes) = (0_u64, 0);
        for cell in cells {
            let (cell_hash, cell_bytes) = (cell & !LENGTH, cell & LENGTH);
            if cell_bytes == 0 {
                continue;
            }
            if bytes > 0 {
                hash = extend_hash(hash, b' ');
                bytes += 1;
            }
            // Append the whole cell: multiply by `BASE` once for each of its bytes.
            let shift = BASE.wrapping_pow(cell_bytes as u32);
            hash = hash.wrapping_mul(shift).wrapping_add(cell_hash);
            bytes += cell_bytes;
        }
        if (1..=NAME_BYTES_MAX as u64).contains(&bytes) { Some(hash) } else { None }
    }

    /// Up to three ways to tell more rows apart than `parts` does. Two of them add one column. The
    /// third adds a second column to the best way, if that way still leaves rows with one name.
    pub(crate) fn completions(&self, columns: &Columns, parts: &[usize]) -> Vec<Vec<usize>> {
        let mut best = self.extensions(columns, parts);
        if let Some(first) = best.first() {
            let longer = self.extensions(columns, first).into_iter().next();
            best.extend(longer);
        }
        best
    }

    /// The two best ways to add one column to `parts`, among those that give more players.
    fn extensions(&self, columns: &Columns, parts: &[usize]) -> Vec<Vec<usize>> {
        let before = self.players(parts);
        if before == self.rows || parts.len() == JOINED_MAX {
            return Vec::new();
        }
        // The score is no part of a name. But while several columns could have the score, the one
        // that is taken for the time being may really have start numbers, so it stays available.
        let score = if columns.is_open[OF_SCORE] { None } else { Some(columns.score) };
        let taken = [score, columns.metadata];
        let mut found = Vec::new();
        for at in
            (0..self.cells.len()).filter(|at| !parts.contains(at) && !taken.contains(&Some(*at)))
        {
            let joined = [parts, &[at]].concat();
            let players = self.players(&joined);
            if players > before && columns.can_join(&joined) {
                // If two columns give equally many players, prefer one without ranks, and then the
                // one with more values: a start number names a person better than an age does.
                let has_ranks = columns.names.get(at).is_some_and(|it| is_rank(it));
                let variety = self.players(&[at]);
                let best_first = (Reverse(players), has_ranks, Reverse(variety));
                found.push((best_first, joined));
            }
        }
        found.sort_unstable();
        found.into_iter().take(2).map(|(_, joined)| joined).collect()
    }

    /// The rows that were counted, in words, such as `the first 900 rows`.
    pub(crate) fn extent(&self) -> String {
        let first = if self.is_partial { "the first " } else { "" };
        format!("{first}{}", counted(self.rows, "row"))
    }

    /// Offers each of `answers`, a list of columns to join, in a line of its own. The answers that
    /// give the most players come first, since they merge the fewest rows.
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

    /// One offer, such as
    /// `--player-column "Name" gives 2 players in 2 rows (column 1: "ada", "bob")`. `role` is
    /// `OF_PLAYER` or `OF_SCORE`.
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

    /// A message that asks for the player's column and for the score's, each only if it has several
    /// `candidates`. It is empty if there is nothing to ask.
    pub(crate) fn question(
        &self,
        columns: &Columns,
        candidates: [Vec<usize>; 2],
        needs_rounding: impl Fn(usize) -> bool,
    ) -> String {
        let [players, scores] = candidates.map(|mut listed| {
            // Drop the middle of a long list. The end stays, because a total follows its rounds.
            if listed.len() > LISTED_MAX {
                listed.drain(LISTED_MAX / 2..listed.len() - LISTED_MAX / 2);
            }
            listed
        });
        let mut questions = Vec::new();

        // On the web page, the user can only pick one of the offers, so one offer must be a join.
        // It joins two consecutive candidates. A pair is rated by its column with fewer different
        // values, and the highest rating wins. With a single candidate, there is no pair to rate.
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

/// The question about the columns when no rows have been counted, so without cells and numbers of
/// players.
pub(crate) fn question_without_rows(columns: &Columns) -> String {
    let candidates = [columns.candidates(OF_PLAYER), columns.candidates(OF_SCORE)];
    let needs_rounding = |_| false;
    Census::default().question(columns, candidates, needs_rounding)
}

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
