//! The headings that say what a column has.
//!
//! The lists hold *normalised* headings: only their letters and digits, in lower case. `PLAYER` and
//! `SCORE` are divided into groups, from the clearest headings to the vaguest.

/// In JSON such as `{"ada": 41}`, the keys form a column with this name.
pub(crate) const KEY: &str = "key";

/// Headings of the column with the player. A heading of a later group counts only if the table has
/// none of an earlier group.
pub(crate) const PLAYER: [&[&str]; 6] = [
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
    &[
        "fullname",
        "runner",
        "driver",
        "rider",
        "athlete",
        "competitor",
        "teilnehmer",
        "naam",
        "nimi",
        "navn",
        "namn",
        "jméno",
        "姓名",
        "氏名",
        "이름",
    ],
    &["team", "teamname"],
    &["playerid", "userid", "playfabid", "steamid", "memberid", "accountid", "id", "uuid", "email"],
    &[KEY],
];

/// The index of the first *weak* group of [`PLAYER`]. Beside a weak heading such as `Team`, a
/// column with an unknown heading could have the player as well.
pub(crate) const WEAK: usize = 3;

/// The index of the first weak group of [`SCORE`].
pub(crate) const WEAK_SCORES: usize = 2;

/// The index of the first group of [`PLAYER`] with ids, which tell players of one name apart.
pub(crate) const IDS: usize = 4;

const RANKS: [&str; 6] = ["rank", "pos", "position", "place", "platz", "rang"];

/// Whether a normalised name is that of a column with neither the player nor the score.
pub(crate) fn is_neither(name: &str) -> bool {
    RANKS.contains(&name)
        || ["no", "nr", "date", "timestamp", "country", "metadata"].contains(&name)
}

/// Whether a heading, or its last word, names an attribute of a player, such as `City` or `Age` in
/// the results of a race. Such a column is taken for the player or the score only if no other fits.
pub(crate) fn is_attribute(text: &str) -> bool {
    const ATTRIBUTES: [&str; 12] = [
        "category",
        "city",
        "class",
        "competition",
        "division",
        "event",
        "nationality",
        "race",
        "rownames",
        "start",
        "state",
        "year",
    ];
    let is_listed = ends_in(text, |name| is_neither(name) || ATTRIBUTES.contains(&name));
    (is_listed || is_trait(text) || is_start_number(text))
        // `Points this year` ends in an attribute, but has scores.
        && !text.split([' ', '_']).any(may_name_scores)
}

/// Whether a heading names an attribute that cannot itself be a competitor. Cities may be ranked
/// against each other, but ages are not.
pub(crate) fn is_trait(text: &str) -> bool {
    ends_in(text, |name| ["age", "gender", "pace", "sex"].contains(&name))
}

pub(crate) fn is_start_number(text: &str) -> bool {
    ends_in(text, |name| ["bib", "bibno", "no", "nr", "num", "number", "startnr"].contains(&name))
}

/// Whether a heading is that of a first or a last name. Not every text that ends in `name` will do,
/// because a title above the table may say `Tournament name`.
pub(crate) fn is_part_of_name(text: &str) -> bool {
    const PARTS: [&str; 6] =
        ["firstname", "givenname", "forename", "lastname", "familyname", "surname"];
    PARTS.contains(&&*normalize_name(text))
}

/// Whether a heading or its last word, normalised, passes the test.
fn ends_in(text: &str, test: impl Fn(&str) -> bool) -> bool {
    let last_word = text.rsplit([' ', '_']).next().unwrap_or(text);
    [text, last_word].into_iter().any(|it| test(&normalize_name(it)))
}

/// Whether a heading is that of a score, or of a unit of time.
pub(crate) fn may_name_scores(text: &str) -> bool {
    let name = normalize_name(text);
    SCORE.iter().any(|group| group.contains(&&*name))
        || ["minutes", "seconds", "secs", "ms"].contains(&&*name)
}

/// Whether a heading names a part of a race, as `10K` does.
pub(crate) fn is_split(text: &str) -> bool {
    text.starts_with(char::is_numeric) || ["half", "split", "gap"].contains(&&*normalize_name(text))
}

/// Names of the column with the score.
pub(crate) const SCORE: [&[&str]; 3] = [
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
    &[
        "total",
        "value",
        "result",
        "votes",
        "rating",
        "xp",
        "time",
        "amount",
        "wins",
        "officialtime",
        "finishtime",
        "zeit",
    ],
];

/// Whether a text is clearly the name of a column with players.
pub(crate) fn is_player_name(text: &str) -> bool {
    let name = normalize_name(text);
    PLAYER[..WEAK].iter().any(|group| group.contains(&&*name))
}

/// Whether a text is the name of a column with numbers that are no scores.
pub(crate) fn is_rank_or_id(text: &str) -> bool {
    let name = normalize_name(text);
    text == "#" || is_neither(&name) || PLAYER[IDS].contains(&&*name)
}

pub(crate) fn is_rank(text: &str) -> bool {
    RANKS.contains(&&*normalize_name(text))
}

/// Whether a text is a known heading of players or of scores.
pub(crate) fn is_known_column(text: &str) -> bool {
    let name = normalize_name(text);
    PLAYER.iter().chain(&SCORE).any(|group| group.contains(&&*name))
}

/// The letters and digits of a name.
pub(crate) fn normalize_name(name: &str) -> String {
    name.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

/// Whether a text may be the name of a column with players, also with their ids.
pub(crate) fn may_name_players(text: &str) -> bool {
    let name = normalize_name(text);
    PLAYER.iter().any(|group| group.contains(&&*name))
}

pub(crate) fn normalize_names(names: &[String]) -> Vec<String> {
    names.iter().map(|name| normalize_name(name)).collect()
}
