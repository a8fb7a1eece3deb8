//! The rows of the table by route, and why the other routes have none.
//!
//! A test of the service includes this file and compares it with the table of routes, so it uses
//! nothing else.

/// A route at its most expensive.
pub struct Row {
    pub name: &'static str,
    /// The method and the pattern, as in the table of routes.
    pub route: &'static str,
    pub ask: Ask,
    pub data: Data,
    pub caller: Caller,
    pub size: Size,
}

/// The query or the body of the requests.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Ask {
    /// This query, always.
    Query(&'static str),
    /// 900 to 1,000 rows, by this parameter.
    Rows(&'static str),
    /// 1,000 ranks, from any rank on.
    Ranks,
    /// 1,000 players.
    Players,
    /// The first syllable of half of the names.
    Search,
    /// 90 to 100 rows with their metadata, until the first event.
    Stream,
    /// Until the first event.
    Events,
    Vote,
    /// A vote, and blanks up to the longest body.
    PaddedVote,
    /// 1,000 scores of 100,000 players.
    Scores,
    /// 1,000 scores whose metadata fills the longest body, and their ranks in all seasons.
    LongestScores,
    /// The longest body, in short rows.
    File,
    /// The longest display name.
    Name,
    /// The same for 1,000 players.
    NameList,
}

/// The data of the cluster. Boards have the name `game`, unless the route names none.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Data {
    Nothing,
    /// An empty board with these rules.
    Board(&'static str),
    /// 2,000 players with the longest ids, and a text of so many bytes as metadata.
    Texts(usize),
    /// The same with the longest metadata, as a list of numbers: each read parses it.
    Longest,
    /// 20,000 players with different scores.
    Crowd,
    /// Display names of two words, for all players of `default` and of a board.
    Names(Script),
    /// The most seasons, all sealed.
    Seasons,
    /// So many boards with the longest names.
    Boards(usize),
    /// A page of boards whose names begin with `track`. Each has eleven rows with the longest metadata.
    Tracks,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Script {
    Ascii,
    Cyrillic,
    /// Cyrillic, and up to the longest name a ligature that a search expands to 18 letters.
    Ligatures,
}

/// The least that a caller needs in a cluster with API keys.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Caller {
    Visitor,
    Player,
    Game,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Size {
    /// Queues fill at once, so the trial is shorter.
    Small,
    Costly,
    /// Slow readers ask for the long answer too.
    Long,
}

const SUM: Data = Data::Board(r#"{"operator":"sum"}"#);
const WEEKLY: Data = Data::Board(r#"{"operator":"sum","windows":["day","week"]}"#);
const ALL_SEASONS: Data = Data::Board(
    r#"{"operator":"sum","ranking":"dense","windows":["day","week","month"],"season":"spring","metadata_bytes_max":4096}"#,
);

/// The rows whose costs are compared.
pub const SEARCHES: [&str; 2] = ["search", "search-ascii"];

#[rustfmt::skip]
pub const ROWS: &[Row] = {
    use {Ask::*, Caller::*, Data::*, Script::*, Size::*};
    const fn row(name: &'static str, route: &'static str, ask: Ask, data: Data, caller: Caller, size: Size) -> Row {
        Row { name, route, ask, data, caller, size }
    }
    &[
        row("vote", "POST /add_vote", Vote, Nothing, Player, Small),
        row("vote-padded", "POST /add_vote", PaddedVote, Nothing, Player, Small),
        row("top-n-scores", "GET /top_n_scores", Rows("n"), Names(Ligatures), Player, Long),
        row("player-rankings", "GET /player_rankings", Rows("limit"), Names(Ligatures), Player, Long),
        row("boards", "GET /v1/boards", Query(""), Boards(19_990), Game, Long),
        row("standings", "GET /v1/standings", Query("prefix=track&n=10&player=p0"), Tracks, Player, Long),
        row("board", "GET /v1/boards/{board}", Query(""), ALL_SEASONS, Player, Small),
        row("seasons", "GET /v1/boards/{board}/seasons", Query(""), Seasons, Player, Small),
        row("scores", "POST /v1/boards/{board}/scores", Scores, WEEKLY, Game, Costly),
        row("scores-longest", "POST /v1/boards/{board}/scores", LongestScores, ALL_SEASONS, Game, Costly),
        row("import", "POST /v1/boards/{board}/import", File, SUM, Game, Costly),
        row("export", "GET /v1/boards/{board}/export", Query("format=json"), Longest, Game, Long),
        row("top", "GET /v1/boards/{board}/top", Rows("n"), Longest, Player, Long),
        row("ranks", "GET /v1/boards/{board}/ranks", Ranks, Longest, Player, Long),
        // Below 1 MiB, an answer crosses the multiplexed connection in one piece.
        row("ranks-600", "GET /v1/boards/{board}/ranks", Ranks, Texts(600), Player, Long),
        // Few rows, whose length the request does not tell.
        row("around-249", "GET /v1/boards/{board}/players/{player}/around", Query("above=124&below=124"), Longest, Player, Long),
        row("distribution", "GET /v1/boards/{board}/distribution", Query("buckets=100"), Crowd, Player, Small),
        row("stream", "GET /v1/boards/{board}/stream", Stream, Longest, Player, Long),
        row("batch-get", "POST /v1/boards/{board}/players:batchGet", Players, Longest, Player, Long),
        row("player", "GET /v1/boards/{board}/players/{player}", Query(""), Longest, Player, Small),
        row("around", "GET /v1/boards/{board}/players/{player}/around", Query("above=500&below=500"), Longest, Player, Long),
        row("search", "GET /v1/boards/{board}/players", Search, Names(Cyrillic), Player, Costly),
        row("search-ascii", "GET /v1/boards/{board}/players", Search, Names(Ascii), Player, Small),
        row("search-longest", "GET /v1/boards/{board}/players", Search, Names(Ligatures), Player, Costly),
        row("set-name", "PUT /v1/players/{player}/name", Name, Nothing, Game, Small),
        row("set-names", "POST /v1/players:setNames", NameList, Nothing, Game, Costly),
        row("remove-name", "DELETE /v1/players/{player}/name", Query(""), Names(Ligatures), Game, Small),
        row("cluster", "GET /v1/cluster", Query(""), Boards(100), Game, Small),
        row("events", "GET /v1/cluster/events", Events, Nothing, Game, Small),
        row("metrics", "GET /metrics", Query(""), Boards(100), Game, Small),
        row("livez", "GET /livez", Query(""), Nothing, Visitor, Small),
        row("readyz", "GET /readyz", Query(""), Nothing, Visitor, Small),
        row("readyz-stale", "GET /readyz", Query("level=stale"), Nothing, Visitor, Small),
        row("openapi", "GET /openapi.json", Query(""), Nothing, Visitor, Long),
        // The longest of the static files, which all have the same handler.
        row("file", "GET /docs/errors.md", Query(""), Nothing, Visitor, Small),
    ]
};

/// The routes that neither a game nor a visitor can call, by the scope that a key needs for them.
#[allow(dead_code, reason = "only the test reads it")]
pub const ONLY_FOR_STAFF: &[(&str, &[&str])] = &[
    (
        "admin",
        &[
            "PUT /v1/boards/{board}",
            "PATCH /v1/boards/{board}",
            "DELETE /v1/boards/{board}",
            "POST /v1/boards/{board}/restore",
            "POST /v1/boards/{board}/seasons/{season}",
            "DELETE /v1/boards/{board}/players/{player}",
            "PATCH /v1/players/{player}",
            "DELETE /v1/players/{player}",
            "POST /v1/cluster/members",
            "POST /v1/cluster/members/{member}",
            "DELETE /v1/cluster/members/{member}",
            "POST /v1/cluster/leader:transfer",
            "POST /v1/cluster/time:reset",
            "POST /v1/snapshots",
        ],
    ),
    (
        "moderate",
        &[
            "PUT /v1/boards/{board}/players/{player}",
            "POST /v1/boards/{board}/players/{player}/corrections",
            "GET /v1/bans",
            "PUT /v1/bans/{player}",
            "DELETE /v1/bans/{player}",
            "GET /v1/players",
            "GET /v1/players/{player}",
            "GET /v1/hidden",
            "PUT /v1/hidden/{player}",
            "DELETE /v1/hidden/{player}",
            "PUT /v1/boards/{board}/hidden/{player}",
            "DELETE /v1/boards/{board}/hidden/{player}",
            "GET /v1/boards/{board}/review",
            "POST /v1/boards/{board}/review:batchGet",
            "POST /v1/boards/{board}/scores:overwrite",
        ],
    ),
    ("backup", &["GET /v1/backup", "GET /v1/log"]),
];
