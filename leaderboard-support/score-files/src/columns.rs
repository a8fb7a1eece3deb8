//! The columns of a table, or the fields of an object, by their names.

use super::number::is_number;
use super::{Hints, RowError, fatal_error, quoted};

/// The field that has the key of a row in a JSON object.
pub(crate) const KEY: &str = "key";

/// Names of the column with the player, the clearest first, without spaces and signs. A column of
/// a later group counts only if there is none of an earlier one.
const PLAYER: [&[&str]; 5] = [
    &["player"],
    &[
        "name",
        "playername",
        "username",
        "user",
        "nickname",
        "nick",
        "displayname",
        "gamertag",
        "member",
        "handle",
        "alias",
        "login",
        "account",
        "participant",
        "spieler",
        "spielername",
        "benutzer",
        "benutzername",
        "joueur",
        "pseudo",
        "nom",
        "jugador",
        "nombre",
        "usuario",
        "jogador",
        "nome",
        "giocatore",
        "gracz",
        "игрок",
        "имя",
        "プレイヤー",
        "名前",
        "玩家",
        "플레이어",
    ],
    &["team"],
    &["playerid", "userid", "playfabid", "steamid", "memberid", "accountid", "id", "uuid", "email"],
    &[KEY],
];

/// From this group on, a name is weak: a column of an unknown name could be meant as well.
const WEAK: usize = 2;

/// From this group of [`PLAYER`] on, a column tells players of one name apart.
const IDS: usize = 3;

/// Names of columns that have neither the player nor the score.
const NEITHER: [&str; 12] = [
    "rank",
    "pos",
    "position",
    "place",
    "no",
    "nr",
    "platz",
    "rang",
    "date",
    "timestamp",
    "country",
    "metadata",
];

const OPTIONS: [&str; 2] = ["--player-column", "--score-column"];

/// How many columns a message lists.
const LISTED_MAX: usize = 20;

/// Names of the column with the score.
const SCORE: [&[&str]; 3] = [
    &["score"],
    &[
        "scores",
        "points",
        "point",
        "pts",
        "highscore",
        "highscores",
        "statvalue",
        "bestscore",
        "totalscore",
        "totalpoints",
        "punkte",
        "punktzahl",
        "punktestand",
        "puntos",
        "puntaje",
        "puntuación",
        "pontos",
        "pontuação",
        "punti",
        "punteggio",
        "wynik",
        "очки",
        "счёт",
        "スコア",
        "得点",
        "分数",
        "점수",
    ],
    &["total", "value", "result", "votes", "rating", "xp", "time", "amount", "wins"],
];

/// The columns with the parts of a row.
#[derive(Clone, Debug, Default)]
pub(crate) struct Columns {
    pub player: usize,
    pub score: usize,
    pub metadata: Option<usize>,
    /// The column with ids, if the players were guessed to be in another.
    pub id: Option<usize>,
    /// The names of all columns; none without a header.
    pub names: Vec<String>,
    /// Whether the player, and the score, were guessed by a weak name.
    pub is_weak: [bool; 2],
    /// The columns that could be meant instead, in ascending order.
    rivals: [Vec<usize>; 2],
}

/// Why the names do not tell the columns.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ColumnError {
    /// They are not names of columns.
    NotFound,
    /// Several columns would do. It says which, and the option to choose with.
    Ambiguous(String),
}

/// The columns that the user has chosen. They are parsed once, not for each column or row: the
/// user also decides how long their names are.
pub(crate) struct ColumnSelection {
    player: Option<ColumnSelector>,
    score: Option<ColumnSelector>,
}

struct ColumnSelector {
    name: String,
    /// From 0, if the name is a number.
    number: Option<usize>,
}

impl ColumnSelection {
    pub(crate) fn from_hints(hints: &Hints) -> Self {
        let choice = |text: &str| ColumnSelector {
            name: normalize_name(text),
            number: text.parse().ok().and_then(|number: usize| number.checked_sub(1)),
        };
        Self {
            player: hints.player_column.as_deref().map(choice),
            score: hints.score_column.as_deref().map(choice),
        }
    }
}

impl Columns {
    /// Finds the columns by their names.
    pub(crate) fn from_names<T: AsRef<str>>(
        names: &[T],
        chosen: &ColumnSelection,
    ) -> Result<Self, ColumnError> {
        let plain: Vec<String> = names.iter().map(|name| normalize_name(name.as_ref())).collect();
        let (player, group) = find_column(&plain, chosen.player.as_ref(), &PLAYER, OPTIONS[0])?;
        let (score, score_group) = find_column(&plain, chosen.score.as_ref(), &SCORE, OPTIONS[1])?;
        if player == score {
            return Err(ColumnError::NotFound);
        }
        let others = || (0..plain.len()).filter(|at| ![player, score].contains(at));
        let id =
            PLAYER[IDS..].iter().find_map(|ids| others().find(|at| ids.contains(&&*plain[*at])));
        let is_weak = [group >= WEAK, score_group >= WEAK];
        let is_rival = |at: &usize| {
            let name = &*plain[*at];
            let is_id = PLAYER[IDS..].iter().any(|ids| ids.contains(&name));
            !NEITHER.contains(&name) && !is_id && names[*at].as_ref() != "#"
        };
        let mut rivals: [Vec<_>; 2] =
            is_weak.map(|is_weak| others().filter(|at| is_weak && is_rival(at)).collect());
        // Beside a total, points may be those of the last round.
        rivals[1].extend(others().filter(|at| score_group == 1 && plain[*at] == "total"));
        Ok(Self {
            player,
            score,
            metadata: plain.iter().position(|name| name == "metadata"),
            id: id.filter(|_| chosen.player.is_none() && group < IDS),
            names: names.iter().map(|name| name.as_ref().to_owned()).collect(),
            is_weak,
            rivals,
        })
    }

    pub(crate) fn by_position(player: usize, score: usize) -> Self {
        Self { player, score, ..Self::default() }
    }

    /// A column as an option names it.
    pub(crate) fn name(&self, at: usize) -> String {
        let name = self.names.get(at).filter(|name| !name.is_empty());
        name.map_or_else(|| (at + 1).to_string(), |name| quoted(name))
    }

    pub(crate) fn reading(&self) -> String {
        let (player, score) = (self.name(self.player), self.name(self.score));
        format!(", player in column {player}, score in column {score}")
    }

    pub(crate) fn are_of_export(&self) -> bool {
        let is_exported = |name: &String| ["player", "score", "metadata"].contains(&&**name);
        !self.names.is_empty() && self.names.iter().all(is_exported)
    }

    /// Whether a row is a header, and has other names in these columns.
    pub(crate) fn is_other_header(&self, cells: &[String], is_after_gap: bool) -> bool {
        // The score first, because it decides for nearly all rows.
        if cells.get(self.score).into_iter().chain(cells).any(|cell| is_number(cell)) {
            return false;
        }
        let name = |names: &[String], at: usize| names.get(at).map(|it| normalize_name(it));
        let player = name(&self.names, self.player);
        let is_name = |cell: &String| {
            is_after_gap && is_known_column(cell) || Some(normalize_name(cell)) == player
        };
        let filled = cells.iter().filter(|cell| !cell.is_empty());
        filled.clone().count() > 1
            && filled.clone().any(is_name)
            && [self.player, self.score].iter().any(|at| name(cells, *at) != name(&self.names, *at))
    }

    pub(crate) fn id_in(&self, cells: &[String]) -> Option<String> {
        cells.get(self.id?).filter(|id| !id.is_empty()).cloned()
    }

    /// Stops at a row in which a column of a weak name has a rival: a text beside the player, or a
    /// number beside the score.
    pub(crate) fn check_rivals(&self, line: u64, cells: &[String]) -> Result<(), RowError> {
        let is_text = |cell: &str| {
            let is_word = cell.contains(char::is_alphabetic) && !cell.starts_with(['[', '{']);
            is_word && !is_number(cell) && !["true", "false"].contains(&cell)
        };
        let fits: [&dyn Fn(&str) -> bool; 2] = [&is_text, &is_number];
        for (part, own) in [self.player, self.score].into_iter().enumerate() {
            let mut rivals = self.rivals[part].iter().take_while(|at| **at < cells.len());
            if let Some(rival) = rivals.find(|at| fits[part](&cells[**at]))
                && cells.get(self.score).is_some_and(|score| is_number(score))
            {
                return fatal_error(
                    line,
                    either(&self.name(own), &self.name(*rival), OPTIONS[part]),
                );
            }
        }
        Ok(())
    }

    /// Whether a later row has the columns of this one. If it has clearer ones, that is a question.
    pub(crate) fn agrees_with(&self, later: &Self) -> Result<bool, String> {
        let pairs = [(self.player, later.player), (self.score, later.score)];
        for (part, (own, other)) in pairs.into_iter().enumerate() {
            if self.names.get(own) == later.names.get(other) {
                continue;
            }
            if self.is_weak[part] {
                return Err(either(&self.name(own), &later.name(other), OPTIONS[part]));
            }
            if later.is_weak[part] {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

fn either(first: &str, second: &str, option: &str) -> String {
    format!(
        "the columns {first} and {second} could both be meant: choose one with {option} {first} or \
         {option} {second}"
    )
}

/// Asks for the columns, and lists those that there are.
pub(crate) fn list_names<T: AsRef<str>>(names: &[T]) -> String {
    let names: Vec<_> = names.iter().take(LISTED_MAX).map(|name| quoted(name.as_ref())).collect();
    format!(
        "the player and the score are not found among {}: choose them by name or number, as in \
         --player-column 1 --score-column 2",
        names.join(", ")
    )
}

/// Whether a text is clearly the name of a column with players.
pub(crate) fn is_player_name(text: &str) -> bool {
    let name = normalize_name(text);
    PLAYER[..WEAK].iter().any(|group| group.contains(&&*name))
}

/// Whether a text is the name of a column with numbers that are no scores.
pub(crate) fn is_rank_or_id(text: &str) -> bool {
    let name = normalize_name(text);
    text == "#" || NEITHER.contains(&&*name) || PLAYER[IDS].contains(&&*name)
}

/// Whether a text is the name of a column.
pub(crate) fn is_known_column(text: &str) -> bool {
    let name = normalize_name(text);
    PLAYER.iter().chain(&SCORE).any(|group| group.contains(&&*name))
}

/// The letters and digits of a name.
pub(crate) fn normalize_name(name: &str) -> String {
    name.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

/// A column, and the group of its name.
fn find_column(
    names: &[String],
    wanted: Option<&ColumnSelector>,
    known: &[&[&str]],
    option: &str,
) -> Result<(usize, usize), ColumnError> {
    if let Some(wanted) = wanted {
        let found = names.iter().position(|name| *name == wanted.name);
        return found
            .or(wanted.number.filter(|number| *number < names.len()))
            .map(|at| (at, 0))
            .ok_or(ColumnError::NotFound);
    }
    for (rank, group) in known.iter().enumerate() {
        let mut found = (0..names.len()).filter(|at| group.contains(&&*names[*at]));
        let Some(first) = found.next() else { continue };
        let Some(second) = found.next() else { return Ok((first, rank)) };
        let name = |at: usize| match names[first] == names[second] {
            true => (at + 1).to_string(),
            false => quoted(&names[at]),
        };
        return Err(ColumnError::Ambiguous(either(&name(first), &name(second), option)));
    }
    Err(ColumnError::NotFound)
}
