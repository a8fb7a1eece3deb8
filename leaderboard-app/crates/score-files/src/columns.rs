//! Which columns of a table, or keys of a JSON object, have the player and the score.
//!
//! A column is *chosen* if an option names it. Otherwise it is guessed from its name, by the lists
//! `PLAYER` and `SCORE`, whose groups go from the clearest names to *weak* ones such as `Team` or
//! `Total`. The other columns that could be meant are the *rivals* of the guess. A later pass over
//! all rows rules them out, or asks the user. *Namesakes* are different people with one name.
//!
//! `WEAK` and `WEAK_SCORES` are the indexes of the first weak groups of the two lists. The groups
//! of `PLAYER` from `IDS` on name columns of ids.
//!
//! Columns are counted from 0. `plain` always holds their names in normalised form: only letters
//! and digits, in lower case. A `part` is `OF_PLAYER` or `OF_SCORE`.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use super::headings::{
    IDS, PLAYER, SCORE, WEAK, WEAK_SCORES, is_known_column, is_neither, normalize_name,
    normalize_names,
};
use super::options::Options;
use super::quoted;
use super::record::Record;
use crate::offer::Quoting;

/// The index of the player's entry in a pair such as `Columns::rivals`.
pub(crate) const OF_PLAYER: usize = 0;

/// The index of the score's entry in such a pair.
pub(crate) const OF_SCORE: usize = 1;

pub(crate) const OPTIONS: [&str; 2] = ["--player-column", "--score-column"];

/// How many columns a message lists.
pub(crate) const LISTED_MAX: usize = 20;

/// How many columns can form the player.
pub(crate) const JOINED_MAX: usize = 8;

/// Where the player, the score and the metadata are in a row, and what doubts remain.
#[derive(Clone, Debug, Default)]
pub(crate) struct Columns {
    pub player: usize,
    /// Further columns that are joined to the player's, as in `--player-column First+Last`.
    pub player_rest: Vec<usize>,
    pub score: usize,
    pub metadata: Option<usize>,
    /// A column with ids that could tell namesakes apart, if the player's column was guessed.
    pub id: Option<usize>,
    /// The columns that may have the rest of the name, if the player's column was guessed.
    pub neighbours: Vec<usize>,
    /// The names of all columns; none without a header.
    pub names: Vec<String>,
    /// Whether the player, and the score, were guessed by a weak name.
    pub is_weak: [bool; 2],
    /// The columns that could be meant instead, in ascending order.
    /// [`Rivals`](crate::rivals::Rivals) judges them by their cells.
    pub rivals: [Vec<usize>; 2],
    /// Whether no name has settled the column, so that it is merely the first of several
    /// candidates.
    pub is_open: [bool; 2],
    /// Whether the rivals have such clear names that only the user can rule them out.
    pub is_tied: [bool; 2],
    /// The keys that some rows of JSON lack. If such a key is joined to the player, those rows are
    /// refused.
    pub optional: BTreeSet<usize>,
    /// Whether a row of JSON has more keys than `names`.
    pub has_unlisted_keys: bool,
    /// Whether repeated names may raise a question about namesakes. They do not if the user has
    /// chosen the player's column, or if its name says that it holds ids.
    pub may_have_namesakes: bool,
    /// The normalised names of the player's and the score's column, cached for `is_other_header`.
    headings: OnceLock<[Option<String>; 2]>,
    quoting: Quoting,
}

/// Why the names do not tell the columns.
#[derive(Debug)]
pub(crate) enum ColumnError {
    /// The names do not include one column for the player and another for the score.
    NotFound,
    /// Several names fit equally well. The first is taken, and the others are its rivals.
    Ambiguous(Box<Columns>),
}

/// The columns that the user has chosen. The options may be very long, so they are parsed once, and
/// not for each column or row.
pub(crate) struct ColumnSelection {
    player: Option<ColumnSelector>,
    /// The parts of `player`, if it has several.
    joined: Vec<ColumnSelector>,
    score: Option<ColumnSelector>,
    quoting: Quoting,
}

struct ColumnSelector {
    name: String,
    /// The index of the column, if the name can be read as its number.
    number: Option<usize>,
}

/// The columns that an option or a known name points to, for the player or for the score.
struct Found {
    columns: Vec<usize>,
    /// The index of their group in `PLAYER` or `SCORE`. Chosen columns count as the clearest group.
    group: usize,
}

impl ColumnSelection {
    pub(crate) fn from_options(options: &Options) -> Self {
        let choice = |text: &str| ColumnSelector {
            name: normalize_name(text),
            number: text.parse().ok().and_then(|number: usize| number.checked_sub(1)),
        };
        let joined = options.player_column.iter().filter(|it| it.contains('+'));
        Self {
            joined: joined.flat_map(|it| split_joined(it)).map(choice).collect(),
            player: options.player_column.as_deref().map(choice),
            score: options.score_column.as_deref().map(choice),
            quoting: options.quoting,
        }
    }

    /// For the player and for the score: the chosen columns, or without an option, all columns
    /// whose names are in the clearest group that occurs.
    fn find(&self, names: &[String], plain: &[String], width: usize) -> [Option<Found>; 2] {
        let find = |wanted: &[ColumnSelector], known: &[&[&str]]| {
            if !wanted.is_empty() {
                let columns =
                    wanted.iter().map(|it| it.find(plain, width)).collect::<Option<_>>()?;
                return Some(Found { columns, group: 0 });
            }
            for (group, members) in known.iter().enumerate() {
                let columns: Vec<_> =
                    (0..plain.len()).filter(|at| members.contains(&&*plain[*at])).collect();
                if !columns.is_empty() {
                    return Some(Found { columns, group });
                }
            }
            None
        };

        // `A+B` joins two columns, unless a single column has that very name.
        let whole = self.player.as_ref().and_then(|it| names.get(it.find(plain, width)?));
        let is_one = self.joined.is_empty() || whole.is_some_and(|name| name.contains('+'));
        let player = if is_one { self.player.as_slice() } else { &self.joined };
        [find(player, &PLAYER), find(self.score.as_slice(), &SCORE)]
    }
}

impl ColumnSelector {
    fn find(&self, plain: &[String], width: usize) -> Option<usize> {
        let by_name = plain.iter().position(|name| *name == self.name);
        let by_number = self.number.filter(|at| *at < width);
        by_name.or(by_number)
    }
}

/// The columns in `First+Last`.
pub(crate) fn split_joined(text: &str) -> impl Iterator<Item = &str> {
    text.splitn(JOINED_MAX, '+').map(str::trim)
}

impl Columns {
    /// Finds the columns by their names.
    pub(crate) fn from_names(
        names: &[String],
        chosen: &ColumnSelection,
    ) -> Result<Self, ColumnError> {
        let plain = normalize_names(names);
        let [Some(for_player), Some(for_score)] = chosen.find(names, &plain, names.len()) else {
            return Err(ColumnError::NotFound);
        };
        let Found { columns: players, group: player_group } = for_player;
        let Found { columns: scores, group: score_group } = for_score;
        let mut columns = Self::with_names(names.to_vec(), chosen.quoting);
        let (player, score) = (players[0], scores[0]);

        // Several chosen columns are joined to one player. Several guessed columns are a tie.
        let alternatives = if chosen.player.is_some() { &players[..1] } else { &players };
        if alternatives.len() > 1 || scores.len() > 1 {
            let rivals = [alternatives[1..].to_vec(), scores[1..].to_vec()];
            let tied = Self { player, score, rivals, is_tied: [true; 2], ..columns };
            return Err(ColumnError::Ambiguous(Box::new(tied)));
        }
        if players.contains(&score) {
            return Err(ColumnError::NotFound);
        }

        columns.player = player;
        columns.score = score;
        columns.player_rest = players[1..].to_vec();
        let may_have_namesakes = chosen.player.is_none() && player_group < IDS;
        columns.find_companions(&plain, may_have_namesakes);

        // A weak name has all other columns as its rivals, except ranks, dates, ids and the like.
        let others = || (0..plain.len()).filter(|at| *at != score && !players.contains(at));
        let is_weak = [player_group >= WEAK, score_group >= WEAK_SCORES];
        let is_rival = |at: &usize| {
            let name = &*plain[*at];
            let is_id = PLAYER[IDS..].iter().any(|ids| ids.contains(&name));
            !is_neither(name) && !is_id && names[*at] != "#"
        };
        let mut rivals: [Vec<_>; 2] =
            is_weak.map(|is_weak| others().filter(|at| is_weak && is_rival(at)).collect());
        // Beside a column `Total`, a column `Points` may have only the points of the last round.
        let is_named_like_points = score_group == 1;
        if is_named_like_points {
            rivals[OF_SCORE].extend(others().filter(|at| plain[*at] == "total"));
        }
        Ok(Self { is_weak, rivals, ..columns })
    }

    /// The columns of the player, and of the score, as far as an option or a clear name settles
    /// them. A list is empty if nothing does. The error is a chosen column that does not exist.
    pub(crate) fn named<'a>(
        &self,
        options: &'a Options,
        width: usize,
    ) -> Result<[Vec<usize>; 2], &'a str> {
        let plain = normalize_names(&self.names);
        let [player, score] =
            ColumnSelection::from_options(options).find(&self.names, &plain, width);
        Ok([
            self.settle(player, options.player_column.as_deref(), WEAK)?,
            self.settle(score, options.score_column.as_deref(), WEAK_SCORES)?,
        ])
    }

    /// One list of `named`, for the player or for the score. `option` is the user's choice.
    fn settle<'a>(
        &self,
        found: Option<Found>,
        option: Option<&'a str>,
        first_weak_group: usize,
    ) -> Result<Vec<usize>, &'a str> {
        match (found, option) {
            (Some(chosen), Some(_)) => Ok(chosen.columns),
            (Some(Found { columns, group }), None) => {
                let is_clear = columns.len() == 1 && group < first_weak_group;
                Ok(if is_clear { columns } else { Vec::new() })
            }
            (None, Some(missing)) => {
                // Without a header, no name can be wrong, but a number can.
                let is_wrong = !self.names.is_empty() || missing.starts_with(char::is_numeric);
                if is_wrong { Err(missing) } else { Ok(Vec::new()) }
            }
            (None, None) => Ok(Vec::new()),
        }
    }

    /// Finds the column with metadata, and those that could tell namesakes apart: `id` and
    /// `neighbours`.
    pub(crate) fn find_companions(&mut self, plain: &[String], may_have_namesakes: bool) {
        self.may_have_namesakes = may_have_namesakes;
        self.metadata = plain.iter().position(|name| name == "metadata");
        let taken = [self.player, self.score];
        let others = || (0..plain.len()).filter(|at| may_have_namesakes && !taken.contains(at));
        self.id =
            PLAYER[IDS..].iter().find_map(|ids| others().find(|at| ids.contains(&&*plain[*at])));
        self.neighbours =
            others().take(LISTED_MAX).filter(|at| self.is_name_part(*at)).take(2).collect();
    }

    /// Whether the name of a column is one word that ends in the name of the player's column, as
    /// `Vorname` does beside `Name`, and `Prénom` beside `Nom`.
    pub(crate) fn is_name_part(&self, at: usize) -> bool {
        let (name, player_name) = (&self.names[at], &self.names[self.player]);
        name.chars().skip(1).all(char::is_lowercase) && name.ends_with(&player_name.to_lowercase())
    }

    /// Adds the columns on both sides of the player's to `neighbours`, since they may have the rest
    /// of a name. Nothing is added if the table has ids, or if the player's heading is `player`, as
    /// in our exports, which have whole names.
    pub(crate) fn add_adjacent_neighbours(&mut self) {
        // To the left of column 0, the index wraps around, and so is out of range.
        for at in [self.player + 1, self.player.wrapping_sub(1)] {
            let is_free =
                at < self.names.len() && at != self.score && !self.neighbours.contains(&at);
            if is_free && self.id.is_none() && self.names[self.player] != "player" {
                self.neighbours.push(at);
            }
        }
    }

    pub(crate) fn add_rival_scores(&mut self, columns: Vec<usize>) {
        let rivals = &mut self.rivals[OF_SCORE];
        rivals.extend(columns);
        rivals.sort_unstable();
        rivals.dedup();
    }

    /// Whether these columns can form the player without any row being refused for a missing key.
    pub(crate) fn can_join(&self, parts: &[usize]) -> bool {
        parts.len() == 1 || !parts.iter().any(|at| self.optional.contains(at))
    }

    pub(crate) fn player_parts(&self) -> impl Iterator<Item = usize> {
        std::iter::once(self.player).chain(self.player_rest.iter().copied())
    }

    /// The player of a row: the texts of its columns, with spaces between them.
    pub(crate) fn join_player(&self, trims: bool, text: impl Fn(usize) -> String) -> String {
        let text = |at| match text(at) {
            text if trims && text.trim().len() < text.len() => text.trim().to_owned(),
            text => text,
        };
        let parts = self.player_parts().map(text).filter(|part| !part.is_empty());
        parts.reduce(|name, part| name + " " + &part).unwrap_or_default()
    }

    pub(crate) fn with_names(names: Vec<String>, quoting: Quoting) -> Self {
        Self { names, quoting, ..Self::default() }
    }

    pub(crate) fn by_position(player: usize, score: usize) -> Self {
        Self { player, score, ..Self::default() }
    }

    /// A column as an option names it.
    pub(crate) fn name(&self, at: usize) -> String {
        self.joined_name(&[at])
    }

    /// The value of an option that chooses these columns, such as `"First+Last"`. It has their
    /// numbers instead if their names would select other columns, or cannot be shown as they are.
    pub(crate) fn joined_name(&self, columns: &[usize]) -> String {
        let plain = normalize_names(&self.names);
        let usable = |at: &usize| {
            let (name, normalised) = (self.names.get(*at)?, &plain[*at]);
            let is_unique =
                !normalised.is_empty() && plain.iter().filter(|it| *it == normalised).count() == 1;
            let may_be_year = name.len() == 4;
            let is_number = !may_be_year && name.parse::<usize>().is_ok();
            let splits = columns.len() > 1 && name.contains('+');
            if is_unique && !is_number && !splits { Some(name.as_str()) } else { None }
        };
        let names = columns.iter().map(usable).collect::<Option<Vec<_>>>().map(|it| it.join("+"));
        let is_quoted_unchanged = |text: &str| quoted(text) == format!("\"{text}\"");
        match names {
            // With a leading dash, the name would be read as another option.
            Some(names) if !names.starts_with('-') && is_quoted_unchanged(&names) => {
                self.quoting.value(&names)
            }
            _ => columns.iter().map(|at| (at + 1).to_string()).collect::<Vec<_>>().join("+"),
        }
    }

    /// The end of the sentence that tells people how a file is read.
    pub(crate) fn reading(&self) -> String {
        let player = self.joined_name(&self.player_parts().collect::<Vec<_>>());
        let score = self.name(self.score);
        format!(", player in column {player}, score in column {score}")
    }

    /// The column that is taken for `part` and its rivals, in ascending order.
    pub(crate) fn candidates(&self, part: usize) -> Vec<usize> {
        let taken = if part == OF_PLAYER { self.player } else { self.score };
        let mut all = [&self.rivals[part][..], &[taken]].concat();
        all.sort_unstable();
        all
    }

    /// Whether the table has only columns that our own exports have.
    pub(crate) fn are_of_export(&self) -> bool {
        let is_exported = |name: &String| ["player", "score", "metadata"].contains(&&**name);
        (1..=3).contains(&self.names.len()) && self.names.iter().all(is_exported)
    }

    /// Whether a record is the header of another table, and not a repetition of this table's. It
    /// must have no numbers, and either this table's heading of the player, or any known heading
    /// after a blank line (`is_after_gap`).
    pub(crate) fn is_other_header(&self, record: &Record, is_after_gap: bool) -> bool {
        // The score is tested first for speed: it is a number in nearly all rows.
        if record.has_number(self.score) || record.has_numbers() {
            return false;
        }
        let cells = &record.texts();
        let headings = |names: &[String]| {
            [self.player, self.score].map(|at| names.get(at).map(|it| normalize_name(it)))
        };
        let own = self.headings.get_or_init(|| headings(&self.names));
        let is_name = |cell: &String| {
            is_after_gap && is_known_column(cell) || Some(normalize_name(cell)) == own[OF_PLAYER]
        };
        let filled = cells.iter().filter(|cell| !cell.is_empty());
        filled.clone().count() > 1 && filled.clone().any(is_name) && headings(cells) != *own
    }

    /// The column for a key that a later row of JSON has. An unknown key becomes a new column,
    /// which is optional because earlier rows lack it. `None` if `columns_max` leaves no room for
    /// it.
    fn adopt(&mut self, name: &String, columns_max: usize) -> Option<usize> {
        if let Some(known) = self.names.iter().take(columns_max).position(|it| it == name) {
            return Some(known);
        }
        let at = self.names.len();
        if at >= columns_max {
            return None;
        }
        self.optional.insert(at);
        self.names.push(name.clone());
        Some(at)
    }

    fn adopt_rival(&mut self, part: usize, name: &String, columns_max: usize) {
        if let Some(at) = self.adopt(name, columns_max)
            && let Err(before) = self.rivals[part].binary_search(&at)
        {
            self.rivals[part].insert(before, at);
        }
    }

    /// Adds the id and the rivals that only a later row of JSON has. `self` is from the first row.
    pub(crate) fn adopt_companions(&mut self, later: &Self, columns_max: usize) {
        if let (None, Some(id)) = (self.id, later.id) {
            self.id = self.adopt(&later.names[id], columns_max);
        }
        for (part, others) in later.rivals.iter().enumerate() {
            for at in others.iter().take(columns_max) {
                self.adopt_rival(part, &later.names[*at], columns_max);
            }
        }
    }

    /// Whether a later row of JSON can be read by its own keys, `later`, given those of the first.
    ///
    /// If the first row's key is weak and the later row uses another, that key is added as a tied
    /// rival, so that the user is asked. A weak key in place of a clear one does not agree.
    pub(crate) fn agrees_with(&mut self, later: &Self) -> bool {
        let pairs = [(self.player, later.player), (self.score, later.score)];
        for (part, (own, other)) in pairs.into_iter().enumerate() {
            if self.names.get(own) == later.names.get(other) {
                continue;
            }
            if self.is_weak[part] {
                let no_limit = usize::MAX;
                self.adopt_rival(part, &later.names[other], no_limit);
                self.is_tied[part] = true;
                return true;
            }
            if later.is_weak[part] {
                return false;
            }
        }
        true
    }
}

/// A message that asks the user to choose the columns, and lists their names.
pub(crate) fn list_names<T: AsRef<str>>(names: &[T], options: &Options) -> String {
    let names: Vec<_> = names.iter().take(LISTED_MAX).map(|name| quoted(name.as_ref())).collect();
    let (names, advice) = (names.join(", "), choose_columns(options));
    format!("the player and the score are not found among {names}: {advice}")
}

/// The advice to choose the columns. Its example omits an option that the user has already given
/// with that value.
pub(crate) fn choose_columns(options: &Options) -> String {
    let given = [&options.player_column, &options.score_column];
    let mut example = Vec::new();
    for (part, number) in [(OF_PLAYER, "1"), (OF_SCORE, "2")] {
        if given[part].as_deref() != Some(number) {
            example.push(format!("{} {number}", OPTIONS[part]));
        }
    }
    match &*example {
        [] => "choose others by name or number".to_owned(),
        _ => format!("choose them by name or number, as in {}", example.join(" ")),
    }
}
