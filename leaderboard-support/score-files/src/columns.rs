//! The columns of a table, or the fields of an object, by their names.

use super::Hints;

/// Names of the column with the player, the clearest first, without spaces and signs. A column of
/// a later group counts only if there is none of an earlier one.
const PLAYER: [&[&str]; 3] = [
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
        "team",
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
    &["playerid", "userid", "playfabid", "memberid", "accountid", "id", "uuid", "email"],
];

/// Names of the column with the score.
const SCORE: [&[&str]; 3] = [
    &["score"],
    &[
        "scores",
        "points",
        "point",
        "pts",
        "highscore",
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
    &["total", "value", "statvalue", "result", "votes", "rating", "xp", "time", "amount", "wins"],
];

/// The columns with the parts of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Columns {
    pub player: usize,
    pub score: usize,
    pub metadata: Option<usize>,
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
        let player = find_column(&plain, chosen.player.as_ref(), &PLAYER, "--player-column")?;
        let score = find_column(&plain, chosen.score.as_ref(), &SCORE, "--score-column")?;
        if player == score {
            return Err(ColumnError::NotFound);
        }
        let metadata = plain.iter().position(|name| name == "metadata");
        Ok(Self { player, score, metadata })
    }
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

fn find_column(
    names: &[String],
    wanted: Option<&ColumnSelector>,
    known: &[&[&str]],
    option: &str,
) -> Result<usize, ColumnError> {
    if let Some(wanted) = wanted {
        let found = names.iter().position(|name| *name == wanted.name);
        return found
            .or(wanted.number.filter(|number| *number < names.len()))
            .ok_or(ColumnError::NotFound);
    }
    for group in known {
        let mut found = (0..names.len()).filter(|at| group.contains(&&*names[*at]));
        let Some(first) = found.next() else { continue };
        let Some(second) = found.next() else { return Ok(first) };
        return Err(ColumnError::Ambiguous(format!(
            "the columns {:?} and {:?} could both be meant: choose one with {option} {}",
            names[first],
            names[second],
            first + 1
        )));
    }
    Err(ColumnError::NotFound)
}
