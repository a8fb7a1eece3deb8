//! The table of routes: method, path and kind of each operation, and who may use it.
//!
//! Nodes connect their handlers to it, the balancer uses it to decide which requests it may send
//! twice, and metrics and `/openapi.json` name the paths as they are here. A route that is not in
//! the table may be newer than this program: unless it is a `GET`, it needs an operator's key and
//! is sent to one node only.

use std::sync::LazyLock;

use http::header::{IF_MATCH, IF_NONE_MATCH};
use http::{HeaderMap, Method};
use hyper::body::SizeHint;

use crate::headers::IMPORT_ID;
use crate::protection::permissions::{Requirement, TokenBoard};
use crate::protection::scope::{Scope, Scopes};

/// Whether a request may be sent again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Changes nothing: any node may answer it, any number of times.
    Read,
    /// A read whose answer is long, or goes on for as long as the client takes it.
    Stream,
    /// Changes the replicated state, once for each `Idempotency-Key`.
    Write,
    /// A write of a whole file, which takes long.
    Upload,
    /// An operator's request about the nodes. It has no idempotency key, so it is not sent again.
    AdminRequest,
}

impl Kind {
    /// Whether the request may change something.
    pub const fn is_write(self) -> bool {
        !matches!(self, Self::Read | Self::Stream)
    }
}

/// One method of one path.
#[derive(Debug)]
pub struct Route {
    pub method: Method,
    /// The path. `{name}` stands for one segment.
    pub pattern: &'static str,
    scopes: Option<Scopes>,
    players: Option<Players>,
    kind: Kind,
}

impl Route {
    /// The scopes of which a key needs one. `None`: no key is needed.
    pub const fn scopes(&self) -> Option<Scopes> {
        self.scopes
    }
}

/// The use that players, who have no API key, may make of a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Players {
    /// It reads rankings: with a player token, or with `--public-rankings`.
    Reading,
    /// It submits scores with a player token.
    Submitting,
}

macro_rules! routes {
    (@players) => { None };
    (@players $players:ident) => { Some(Players::$players) };
    ($($(#[$attribute:meta])* $name:ident: $method:ident $pattern:literal $kind:ident [$($scope:ident),*] $(+ $players:ident)?;)*) => {
        $($(#[$attribute])* pub static $name: Route = Route {
            method: Method::$method,
            pattern: $pattern,
            scopes: Scopes::at_least(&[$(Scope::$scope),*]),
            players: routes!(@players $($players)?),
            kind: Kind::$kind,
        };)*
        static ROUTES: &[&Route] = &[$(&$name),*];
    };
}

// In brackets, the least scopes: a key needs one of these, or one above. Without any, no key is needed.
routes! {
    ADD_VOTE: POST "/add_vote" Write [Submit] + Submitting;
    TOP_N_SCORES: GET "/top_n_scores" Read [Read, Moderate] + Reading;
    PLAYER_RANKINGS: GET "/player_rankings" Read [Read, Moderate] + Reading;

    LIST_BOARDS: GET "/v1/boards" Read [Read, Moderate] + Reading;
    STANDINGS: GET "/v1/standings" Read [Read, Moderate] + Reading;
    GET_BOARD: GET "/v1/boards/{board}" Read [Read, Moderate] + Reading;
    SET_BOARD: PUT "/v1/boards/{board}" Write [Admin];
    CHANGE_BOARD: PATCH "/v1/boards/{board}" Write [Admin];
    DELETE_BOARD: DELETE "/v1/boards/{board}" Write [Admin];
    RESTORE_BOARD: POST "/v1/boards/{board}/restore" Write [Admin];
    LIST_SEASONS: GET "/v1/boards/{board}/seasons" Read [Read, Moderate] + Reading;
    CHANGE_SEASON: POST "/v1/boards/{board}/seasons/{season}" Write [Admin];
    SUBMIT_SCORES: POST "/v1/boards/{board}/scores" Write [Submit] + Submitting;
    OVERWRITE_SCORES: POST "/v1/boards/{board}/scores:overwrite" Write [Moderate];
    IMPORT: POST "/v1/boards/{board}/import" Upload [Submit];
    EXPORT: GET "/v1/boards/{board}/export" Stream [Read];
    TOP: GET "/v1/boards/{board}/top" Read [Read, Moderate] + Reading;
    RANKS: GET "/v1/boards/{board}/ranks" Read [Read, Moderate] + Reading;
    DISTRIBUTION: GET "/v1/boards/{board}/distribution" Read [Read, Moderate] + Reading;
    FOLLOW_BOARD: GET "/v1/boards/{board}/stream" Stream [Read, Moderate] + Reading;
    // A read whose list of players is too long for a path.
    GET_PLAYERS: POST "/v1/boards/{board}/players:batchGet" Read [Read, Moderate] + Reading;
    GET_PLAYER: GET "/v1/boards/{board}/players/{player}" Read [Read, Moderate] + Reading;
    SET_SCORE: PUT "/v1/boards/{board}/players/{player}" Write [Moderate];
    CORRECT_SCORE: POST "/v1/boards/{board}/players/{player}/corrections" Write [Moderate];
    REMOVE_PLAYER: DELETE "/v1/boards/{board}/players/{player}" Write [Admin];
    AROUND: GET "/v1/boards/{board}/players/{player}/around" Read [Read, Moderate] + Reading;
    RENAME_PLAYER: PATCH "/v1/players/{player}" Write [Admin];
    REMOVE_PLAYER_EVERYWHERE: DELETE "/v1/players/{player}" Write [Admin];
    LIST_BANS: GET "/v1/bans" Read [Moderate];
    BAN: PUT "/v1/bans/{player}" Write [Moderate];
    UNBAN: DELETE "/v1/bans/{player}" Write [Moderate];

    FIND_PLAYERS: GET "/v1/players" Read [Moderate];
    FIND_ROWS: GET "/v1/boards/{board}/players" Read [Read, Moderate] + Reading;
    GET_PROFILE: GET "/v1/players/{player}" Read [Moderate];
    SET_DISPLAY_NAME: PUT "/v1/players/{player}/name" Write [Submit, Moderate];
    SET_DISPLAY_NAMES: POST "/v1/players:setNames" Write [Submit, Moderate];
    REMOVE_DISPLAY_NAME: DELETE "/v1/players/{player}/name" Write [Submit, Moderate];
    LIST_HIDDEN: GET "/v1/hidden" Read [Moderate];
    HIDE_PLAYER: PUT "/v1/hidden/{player}" Write [Moderate];
    UNHIDE_PLAYER: DELETE "/v1/hidden/{player}" Write [Moderate];
    HIDE_SCORES: PUT "/v1/boards/{board}/hidden/{player}" Write [Moderate];
    UNHIDE_SCORES: DELETE "/v1/boards/{board}/hidden/{player}" Write [Moderate];
    REVIEW: GET "/v1/boards/{board}/review" Read [Moderate];
    REVIEW_PLAYERS: POST "/v1/boards/{board}/review:batchGet" Read [Moderate];

    CLUSTER: GET "/v1/cluster" Read [Read];
    CLUSTER_EVENTS: GET "/v1/cluster/events" Stream [Read];
    ADD_MEMBER: POST "/v1/cluster/members" AdminRequest [Admin];
    PROMOTE_MEMBER: POST "/v1/cluster/members/{member}" AdminRequest [Admin];
    REMOVE_MEMBER: DELETE "/v1/cluster/members/{member}" AdminRequest [Admin];
    TRANSFER_LEADERSHIP: POST "/v1/cluster/leader:transfer" AdminRequest [Admin];
    RESET_TIME: POST "/v1/cluster/time:reset" AdminRequest [Admin];
    CUT_SNAPSHOT: POST "/v1/snapshots" AdminRequest [Admin];
    // A backup contains everything, including the idempotency keys of clients.
    TAKE_BACKUP: GET "/v1/backup" Stream [Backup];
    READ_LOG: GET "/v1/log" Stream [Backup];
    METRICS: GET "/metrics" Read [Read];
    LIVEZ: GET "/livez" Read [];
    READYZ: GET "/readyz" Read [];
    OPENAPI: GET "/openapi.json" Read [];
}

/// The scopes that open a multiplexed connection. Each request on it needs its own key too.
pub const MUX_SCOPES: Scopes = Scope::Read.and_above();

/// The pages of rankings, which many clients ask for alike: nodes cache them, and the balancer
/// coalesces their reads. Each depends only on its target and on one board.
static PAGES: &[&Route] = &[&TOP_N_SCORES, &TOP, &RANKS, &DISTRIBUTION];

/// The routes that use the board `default` without naming it.
static OF_DEFAULT_BOARD: &[&Route] = &[&ADD_VOTE, &TOP_N_SCORES, &PLAYER_RANKINGS];

/// The paths of the static files, which need no key.
pub static FILES: &[&str] = &[
    "/",
    "/access.js",
    "/app.css",
    "/app.js",
    "/board.css",
    "/boards.js",
    "/cluster",
    "/cluster.css",
    "/cluster.js",
    "/dom.js",
    "/drill.js",
    "/files.js",
    "/icon.svg",
    "/import-dialog.js",
    "/import-overwrite.js",
    "/import-preview.js",
    "/import-questions.js",
    "/import.css",
    "/key.js",
    "/leaderboard.js",
    "/live.js",
    "/lookup.js",
    "/me.js",
    "/nodes.js",
    "/operators.js",
    "/orders.js",
    "/ranking.js",
    "/reasons.js",
    "/receipts.js",
    "/reload.js",
    "/scene.js",
    "/scores.js",
    "/service.js",
    "/status.js",
    "/support",
    "/support-api.js",
    "/support-bans.js",
    "/support-changes.js",
    "/support-correction.js",
    "/support-dialog.js",
    "/support-lists.js",
    "/support-message.js",
    "/support-outcome.js",
    "/support-parts.js",
    "/support-player.js",
    "/support-review.js",
    "/support.css",
    "/support.js",
    "/timeline.js",
    "/words.js",
    "/docs/",
    "/docs/README.md",
    "/docs/backup.md",
    "/docs/balancer.md",
    "/docs/benchmarks.md",
    "/docs/clients.md",
    "/docs/command-line.md",
    "/docs/commands.md",
    "/docs/containers.md",
    "/docs/deploy.md",
    "/docs/engines.md",
    "/docs/errors.md",
    "/docs/freshness.md",
    "/docs/guarantees.md",
    "/docs/import.md",
    "/docs/inspect.md",
    "/docs/interface.md",
    "/docs/limits.md",
    "/docs/monitor.md",
    "/docs/nodes.md",
    "/docs/one-machine.md",
    "/docs/protection.md",
    "/docs/recipes.md",
    "/docs/recovery.md",
    "/docs/redis.md",
    "/docs/scale.md",
    "/docs/seasons.md",
    "/docs/stream.md",
    "/docs/support.md",
    "/docs/trouble.md",
    "/docs/undo.md",
    "/docs/upgrade.md",
    "/docs/images/archive.svg",
    "/docs/images/machines.svg",
    "/docs",
    "/docs/address.js",
    "/docs/copy.js",
    "/docs/elements.js",
    "/docs/examples.js",
    "/docs/reference.css",
    "/docs/reference.js",
    "/docs/schemas.js",
];

/// A path below `/lb/`, which the balancer answers itself. Nodes do not know it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BalancerPath<'a> {
    Status,
    Cluster,
    Metrics,
    /// The state of the launcher, or with a rest such as `/kill/2` an order for it.
    Launcher(&'a str),
    Unknown,
}

impl<'a> BalancerPath<'a> {
    /// `None` for a path that goes to a node.
    pub fn find(path: &'a str) -> Option<Self> {
        let below = path.strip_prefix("/lb/")?;
        Some(match below.split_at(below.find('/').unwrap_or(below.len())) {
            ("status", "") => Self::Status,
            ("cluster", "") => Self::Cluster,
            ("metrics", "") => Self::Metrics,
            ("launcher", order) => Self::Launcher(order),
            _ => Self::Unknown,
        })
    }

    /// The scopes of which a key needs one. A client that may change members may also kill them.
    pub fn scopes(self, method: &Method) -> Scopes {
        let is_order = matches!(self, Self::Launcher(_)) && !method.is_safe();
        if is_order { Scope::Admin } else { Scope::Read }.and_above()
    }
}

/// A path and its methods.
#[derive(Debug)]
pub struct Path {
    /// The label for metrics and logs. A path is unsuitable for that: clients can invent any number of
    /// them.
    pub pattern: &'static str,
    /// Its index in [`paths`].
    pub number: usize,
    routes: Vec<&'static Route>,
}

struct Paths {
    all: Vec<Path>,
    numbers: matchit::Router<usize>,
}

static PATHS: LazyLock<Paths> = LazyLock::new(|| {
    let mut all: Vec<Path> = Vec::new();
    let files = FILES.iter().map(|path| (*path, None));
    let routes = ROUTES.iter().map(|route| (route.pattern, Some(*route)));
    for (pattern, route) in routes.chain(files) {
        match all.iter_mut().find(|path| path.pattern == pattern) {
            Some(path) => path.routes.extend(route),
            None => all.push(Path { pattern, number: all.len(), routes: Vec::from_iter(route) }),
        }
    }
    let mut numbers = matchit::Router::new();
    for path in &all {
        numbers.insert(path.pattern, path.number).expect("a test looks for each of the patterns");
    }
    all.push(Path { pattern: "unknown", number: all.len(), routes: Vec::new() });
    Paths { all, numbers }
});

/// All paths; the last one stands for unknown paths.
pub fn paths() -> &'static [Path] {
    &PATHS.all
}

/// The path that a request is for.
pub fn find(path: &str) -> &'static Path {
    let number = PATHS.numbers.at(path).map_or(PATHS.all.len() - 1, |found| *found.value);
    &PATHS.all[number]
}

/// The segment of a path that stands for `{name}` in its pattern, still percent-encoded.
pub fn segment<'a>(path: &'a str, name: &str) -> Option<&'a str> {
    PATHS.numbers.at(path).ok()?.params.get(name)
}

impl Path {
    fn is_unknown(&self) -> bool {
        self.number + 1 == PATHS.all.len()
    }

    fn route(&self, method: &Method) -> Option<&'static Route> {
        let method = if method == Method::HEAD { &Method::GET } else { method };
        self.routes.iter().find(|route| route.method == *method).copied()
    }

    /// The scopes of which a key needs one. `None`: no key is needed.
    pub fn scopes(&self, method: &Method) -> Option<Scopes> {
        self.route(method).map_or_else(|| self.scopes_without_route(method), |route| route.scopes)
    }

    /// A client that may use the whole path learns that the method does not exist. For a safe
    /// method, `read` is enough.
    fn scopes_without_route(&self, method: &Method) -> Option<Scopes> {
        let protected = || self.routes.iter().filter_map(|route| route.scopes);
        let opens_path = |scope| !self.is_unknown() && protected().all(|it| it.contains(scope));
        if !self.is_unknown() && protected().next().is_none() {
            return None;
        }
        let least = if method.is_safe() || opens_path(Scope::Read) {
            Scope::Read
        } else if opens_path(Scope::Submit) {
            Scope::Submit
        } else {
            Scope::Admin
        };
        Some(least.and_above())
    }

    /// What a request for `path`, which has this pattern, requires of its client.
    pub fn requires<'a>(&self, method: &Method, path: &'a str) -> Requirement<'a> {
        let players = self.route(method).and_then(|route| route.players);
        let board = match players {
            Some(_) if self.pattern == STANDINGS.pattern => TokenBoard::ChosenByHandler,
            Some(_) if self.is_among(method, OF_DEFAULT_BOARD) => TokenBoard::Named("default"),
            Some(_) => segment(path, "board").map_or(TokenBoard::None, TokenBoard::Named),
            None => TokenBoard::None,
        };
        let reads_rankings = players == Some(Players::Reading);
        Requirement { scopes: self.scopes(method), reads_rankings, board }
    }

    pub(crate) fn is_among(&self, method: &Method, routes: &[&Route]) -> bool {
        self.route(method).is_some_and(|route| routes.iter().any(|it| std::ptr::eq(*it, route)))
    }

    /// Whether the log records the name of a key with this scope: for a change by staff, and for an
    /// import. The display names that a game sets for each of its players are neither.
    pub fn records_key_name(
        &self,
        method: &Method,
        headers: &HeaderMap,
        scope: Option<Scope>,
    ) -> bool {
        self.route(method).is_some_and(|route| match route.kind {
            Kind::Read | Kind::Stream => false,
            Kind::Write if route.players.is_some() => headers.contains_key(IMPORT_ID),
            Kind::Write => scope != Some(Scope::Submit),
            Kind::Upload | Kind::AdminRequest => true,
        })
    }

    /// Whether this sets or removes a display name. The scope `submit` is enough for that, unless
    /// the name is locked.
    pub fn changes_display_name(&self, method: &Method) -> bool {
        self.is_among(method, &[&SET_DISPLAY_NAME, &REMOVE_DISPLAY_NAME])
    }

    /// Whether the request has an `If-None-Match` that its change cannot honour, and so must not be
    /// made (RFC 9110 §13.1.2). The targets of `POST` have no representation: there it holds.
    pub fn fails_if_none_match(&self, method: &Method, headers: &HeaderMap) -> bool {
        if !matches!(*method, Method::PUT | Method::PATCH | Method::DELETE) {
            return false;
        }
        let can_create_only = self.is_among(method, &[&SET_BOARD, &SET_SCORE]);
        let is_honoured = |tags| can_create_only && tags == "*";
        !headers.get_all(IF_NONE_MATCH).iter().all(is_honoured)
    }

    /// Whether the request has `If-Match: *` for the `PUT` of a player's score, ban, hiding or name.
    /// That must not create its target (RFC 9110 §13.1.1), but a command can only ask for a board to exist.
    pub fn fails_if_match_any(&self, method: &Method, headers: &HeaderMap) -> bool {
        if method != Method::PUT || !self.pattern.contains("{player}") {
            return false;
        }
        let lists = headers.get_all(IF_MATCH).iter().filter_map(|list| list.to_str().ok());
        lists.flat_map(|list| list.split(',')).any(|tag| tag.trim() == "*")
    }

    /// Whether this is a read of a page of a ranking.
    pub fn is_page(&self, method: &Method) -> bool {
        let is_it = |route: &&Route| PAGES.iter().any(|page| std::ptr::eq(*page, *route));
        method == Method::GET && self.routes.iter().any(is_it)
    }

    /// Whether this asks for the stream of a ranking.
    pub fn is_followed(&self, method: &Method) -> bool {
        method == Method::GET && self.pattern == FOLLOW_BOARD.pattern
    }

    /// Whether this is a health check, which no rate limit counts: a refusal would make a healthy
    /// node look dead.
    pub(crate) fn is_probe(&self, method: &Method) -> bool {
        method.is_safe() && [LIVEZ.pattern, READYZ.pattern].contains(&self.pattern)
    }

    /// Whether the guard lets every such request pass: a probe, or the read of a fixed file. A page
    /// can wait out a rate limit only after its scripts have loaded. Neither needs a body, and a
    /// balancer would buffer one.
    pub fn is_unguarded(&self, method: &Method, body: &SizeHint) -> bool {
        body.exact() == Some(0) && (self.is_probe(method) || self.is_file() && method.is_safe())
    }

    /// Whether this is a fixed file, such as a page.
    pub fn is_file(&self) -> bool {
        let is_static = self.routes.is_empty() && !self.is_unknown();
        is_static || self.pattern == OPENAPI.pattern
    }

    /// Whether visitors or players may read this. Their answers give way when too many wait for
    /// clients, so that those of operators and moderators need not.
    pub fn is_public_read(&self, method: &Method) -> bool {
        self.route(method).map_or(method.is_safe(), |route| {
            route.players == Some(Players::Reading) || route.scopes.is_none()
        })
    }

    /// The kind of a request with this method. Nodes may be newer than the balancer, so an unknown
    /// method may be an operator's request.
    pub fn kind(&self, method: &Method) -> Kind {
        let unknown = if method.is_safe() { Kind::Read } else { Kind::AdminRequest };
        self.route(method).map_or(unknown, |route| route.kind)
    }
}

/// The whole table.
pub fn all() -> &'static [&'static Route] {
    ROUTES
}

#[cfg(test)]
mod tests {
    use Scope::{Admin, Read, Submit};

    use super::*;

    #[test]
    fn request_path_resolves_to_route_pattern() {
        for path in &paths()[..paths().len() - 1] {
            assert_eq!(find(path.pattern).pattern, path.pattern);
        }
        for (path, pattern) in [
            ("/", "/"),
            ("/v1/cluster/members", "/v1/cluster/members"),
            ("/v1/cluster/members/4:promote", "/v1/cluster/members/{member}"),
            ("/v1/boards/a%2Fb/players:batchGet", "/v1/boards/{board}/players:batchGet"),
            ("/v1/cluster/members/", "unknown"),
            ("/v1/cluster/members/4/5", "unknown"),
            ("/v1/boards//top", "unknown"),
            ("/add_vote/", "unknown"),
            ("", "unknown"),
        ] {
            assert_eq!(find(path).pattern, pattern, "{path}");
        }
    }

    #[test]
    fn unsupported_method_still_requires_auth_scope() {
        let scopes = |path: &str| {
            let path = find(path);
            [Method::GET, Method::HEAD, Method::POST, Method::DELETE].map(|it| path.scopes(&it))
        };
        let (read, submit, admin) = [Read, Submit, Admin].map(|it| Some(it.and_above())).into();
        assert_eq!(scopes("/add_vote"), [read, read, submit, submit]);
        let (rankings, backup) = (TOP.scopes, TAKE_BACKUP.scopes);
        assert_eq!(scopes("/top_n_scores"), [rankings, rankings, read, read]);
        assert_eq!(scopes("/v1/backup"), [backup, backup, admin, admin]);
        assert_eq!(scopes("/v1/boards/b"), [rankings, rankings, admin, admin]);
        assert_eq!(scopes("/livez"), [None; 4]);
        assert_eq!(scopes("/app.js"), [None; 4]);
        assert_eq!(scopes("/v2"), [read, read, admin, admin], "whatever it is");
    }

    #[test]
    fn request_is_unguarded_only_if_it_reads_without_key_and_body() {
        let empty = SizeHint::with_exact(0);
        for path in paths() {
            let is_open = path.scopes(&Method::GET).is_none();
            assert_eq!(path.is_unguarded(&Method::GET, &empty), is_open, "{path:?}");
            assert!(!path.is_unguarded(&Method::POST, &empty), "{path:?}");
            for body in [SizeHint::with_exact(1), SizeHint::new()] {
                assert!(!path.is_unguarded(&Method::GET, &body), "{path:?}");
            }
        }
    }

    #[test]
    fn only_launcher_routes_of_balancer_need_admin_scope() {
        let scope = |method, path| BalancerPath::find(path).map(|path| path.scopes(&method));
        assert_eq!(scope(Method::POST, "/lb/launcher/kill/2"), Some(Admin.and_above()));
        assert_eq!(scope(Method::GET, "/lb/launcher"), Some(Read.and_above()));
        assert_eq!(scope(Method::GET, "/lb"), None);
        for path in ["/lb/", "/lb/launchers", "/lb/status/"] {
            assert_eq!(BalancerPath::find(path), Some(BalancerPath::Unknown), "{path}");
        }
    }

    #[test]
    fn only_reads_and_idempotent_writes_are_retryable() {
        let kind = |method, path| find(path).kind(&method);
        assert_eq!(kind(Method::POST, "/add_vote"), Kind::Write);
        assert_eq!(kind(Method::POST, "/v1/boards/b/players:batchGet"), Kind::Read);
        assert_eq!(kind(Method::POST, "/v1/cluster/members/4:promote"), Kind::AdminRequest);
        assert_eq!(kind(Method::HEAD, "/v1/cluster"), Kind::Read);
        assert_eq!(kind(Method::POST, "/v2/orders"), Kind::AdminRequest);
        assert_eq!(kind(Method::DELETE, "/v1/boards/b/players:batchGet"), Kind::AdminRequest);
    }

    /// The scopes `read` and `backup` cannot change anything, and a game's key changes no boards,
    /// players or nodes.
    #[test]
    fn mutating_routes_refuse_reading_scopes() {
        for route in ROUTES {
            let allows = |scope| route.scopes.is_none_or(|it| it.contains(scope));
            if matches!(route.kind, Kind::Read | Kind::Stream) {
                let has_reading_scopes = [TOP.scopes, REVIEW.scopes].contains(&route.scopes);
                assert!(route.method.is_safe() || has_reading_scopes, "{route:?}");
                continue;
            }
            let submits =
                [&ADD_VOTE, &SUBMIT_SCORES, &IMPORT, &SET_DISPLAY_NAME, &SET_DISPLAY_NAMES]
                    .iter()
                    .any(|it| it.pattern == route.pattern);
            assert!(!allows(Read) && !allows(Scope::Backup), "{route:?}");
            assert_eq!(allows(Submit), submits, "{route:?}");
        }
    }
}
