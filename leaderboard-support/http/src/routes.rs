//! The table of routes: method, path and kind of each operation, and the scope that a key needs.
//!
//! Nodes connect their handlers to it, the balancer uses it to decide which requests it may send
//! twice, and metrics and `/openapi.json` name the paths as they are here. A route that is not in
//! the table may be newer than this program: unless it is a `GET`, it needs an operator's key and
//! is sent to one node only.

use std::sync::LazyLock;

use Scope::{Admin, Read, Submit};
use http::header::IF_NONE_MATCH;
use http::{HeaderMap, Method};

use crate::headers::IMPORT_ID;
use crate::protection::{Requirement, Role, Scope};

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

/// One method of one path.
#[derive(Debug)]
pub struct Route {
    pub method: Method,
    /// The path. `{name}` stands for one segment.
    pub pattern: &'static str,
    /// The scope that a key needs. `None`: no key is needed.
    scope: Option<Scope>,
    kind: Kind,
}

macro_rules! routes {
    ($($name:ident: $method:ident $pattern:literal $scope:expr, $kind:ident;)*) => {
        $(pub static $name: Route = Route {
            method: Method::$method, pattern: $pattern, scope: $scope, kind: Kind::$kind,
        };)*
        static ROUTES: &[&Route] = &[$(&$name),*];
    };
}

routes! {
    ADD_VOTE: POST "/add_vote" Some(Submit), Write;
    TOP_N_SCORES: GET "/top_n_scores" Some(Read), Read;
    PLAYER_RANKINGS: GET "/player_rankings" Some(Read), Read;

    LIST_BOARDS: GET "/v1/boards" Some(Read), Read;
    GET_BOARD: GET "/v1/boards/{board}" Some(Read), Read;
    SET_BOARD: PUT "/v1/boards/{board}" Some(Admin), Write;
    CHANGE_BOARD: PATCH "/v1/boards/{board}" Some(Admin), Write;
    DELETE_BOARD: DELETE "/v1/boards/{board}" Some(Admin), Write;
    RESTORE_BOARD: POST "/v1/boards/{board}/restore" Some(Admin), Write;
    LIST_SEASONS: GET "/v1/boards/{board}/seasons" Some(Read), Read;
    CHANGE_SEASON: POST "/v1/boards/{board}/seasons/{season}" Some(Admin), Write;
    SUBMIT_SCORES: POST "/v1/boards/{board}/scores" Some(Submit), Write;
    IMPORT: POST "/v1/boards/{board}/import" Some(Submit), Upload;
    EXPORT: GET "/v1/boards/{board}/export" Some(Read), Stream;
    TOP: GET "/v1/boards/{board}/top" Some(Read), Read;
    RANKS: GET "/v1/boards/{board}/ranks" Some(Read), Read;
    DISTRIBUTION: GET "/v1/boards/{board}/distribution" Some(Read), Read;
    FOLLOW_BOARD: GET "/v1/boards/{board}/stream" Some(Read), Stream;
    // A read whose list of players is too long for a path.
    GET_PLAYERS: POST "/v1/boards/{board}/players:batchGet" Some(Read), Read;
    GET_PLAYER: GET "/v1/boards/{board}/players/{player}" Some(Read), Read;
    SET_SCORE: PUT "/v1/boards/{board}/players/{player}" Some(Admin), Write;
    REMOVE_PLAYER: DELETE "/v1/boards/{board}/players/{player}" Some(Admin), Write;
    AROUND: GET "/v1/boards/{board}/players/{player}/around" Some(Read), Read;
    RENAME_PLAYER: PATCH "/v1/players/{player}" Some(Admin), Write;
    REMOVE_PLAYER_EVERYWHERE: DELETE "/v1/players/{player}" Some(Admin), Write;
    LIST_BANS: GET "/v1/bans" Some(Admin), Read;
    BAN: PUT "/v1/bans/{player}" Some(Admin), Write;
    UNBAN: DELETE "/v1/bans/{player}" Some(Admin), Write;

    FIND_PLAYERS: GET "/v1/players" Some(Admin), Read;
    FIND_ROWS: GET "/v1/boards/{board}/players" Some(Read), Read;
    GET_PROFILE: GET "/v1/players/{player}" Some(Admin), Read;
    SET_DISPLAY_NAME: PUT "/v1/players/{player}/name" Some(Submit), Write;
    REMOVE_DISPLAY_NAME: DELETE "/v1/players/{player}/name" Some(Submit), Write;
    LIST_HIDDEN: GET "/v1/hidden" Some(Admin), Read;
    HIDE_PLAYER: PUT "/v1/hidden/{player}" Some(Admin), Write;
    UNHIDE_PLAYER: DELETE "/v1/hidden/{player}" Some(Admin), Write;
    HIDE_SCORES: PUT "/v1/boards/{board}/hidden/{player}" Some(Admin), Write;
    UNHIDE_SCORES: DELETE "/v1/boards/{board}/hidden/{player}" Some(Admin), Write;
    REVIEW: GET "/v1/boards/{board}/review" Some(Admin), Read;

    CLUSTER: GET "/v1/cluster" Some(Read), Read;
    CLUSTER_EVENTS: GET "/v1/cluster/events" Some(Read), Stream;
    ADD_MEMBER: POST "/v1/cluster/members" Some(Admin), AdminRequest;
    PROMOTE_MEMBER: POST "/v1/cluster/members/{member}" Some(Admin), AdminRequest;
    REMOVE_MEMBER: DELETE "/v1/cluster/members/{member}" Some(Admin), AdminRequest;
    TRANSFER_LEADERSHIP: POST "/v1/cluster/leader:transfer" Some(Admin), AdminRequest;
    RESET_TIME: POST "/v1/cluster/time:reset" Some(Admin), AdminRequest;
    CUT_SNAPSHOT: POST "/v1/snapshots" Some(Admin), AdminRequest;
    // A backup contains everything, including the idempotency keys of clients.
    TAKE_BACKUP: GET "/v1/backup" Some(Admin), Stream;
    READ_LOG: GET "/v1/log" Some(Admin), Stream;
    METRICS: GET "/metrics" Some(Read), Read;
    LIVEZ: GET "/livez" None, Read;
    READYZ: GET "/readyz" None, Read;
    OPENAPI: GET "/openapi.json" None, Read;
}

/// The routes that `--public-rankings` opens to everyone, and that a player token reads.
static RANKINGS: &[&Route] = &[
    &TOP_N_SCORES,
    &PLAYER_RANKINGS,
    &LIST_BOARDS,
    &GET_BOARD,
    &LIST_SEASONS,
    &TOP,
    &RANKS,
    &DISTRIBUTION,
    &FOLLOW_BOARD,
    &GET_PLAYERS,
    &GET_PLAYER,
    &AROUND,
    &FIND_ROWS,
];

/// The pages of rankings, which many clients ask for alike: nodes cache them, and the balancer
/// coalesces their reads. Each depends only on its target and on one board.
static PAGES: &[&Route] = &[&TOP_N_SCORES, &TOP, &RANKS, &DISTRIBUTION];

/// The routes that the role [`Role::Backup`] adds to its scope.
static BACKUPS: &[&Route] = &[&TAKE_BACKUP, &READ_LOG];

/// The routes of the role [`Role::Moderate`], besides [`RANKINGS`] and [`SUPPORT`].
static MODERATION: &[&Route] = &[&SET_SCORE, &LIST_BANS, &BAN, &UNBAN];

/// The routes for profiles, display names and hiding.
static SUPPORT: &[&Route] = &[
    &FIND_PLAYERS,
    &GET_PROFILE,
    &SET_DISPLAY_NAME,
    &REMOVE_DISPLAY_NAME,
    &LIST_HIDDEN,
    &HIDE_PLAYER,
    &UNHIDE_PLAYER,
    &HIDE_SCORES,
    &UNHIDE_SCORES,
    &REVIEW,
];

/// The routes by which a player token submits.
static SUBMISSIONS: &[&Route] = &[&ADD_VOTE, &SUBMIT_SCORES];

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
    "/icon.svg",
    "/key.js",
    "/live.js",
    "/lookup.js",
    "/me.js",
    "/nodes.js",
    "/operators.js",
    "/orders.js",
    "/ranking.js",
    "/scene.js",
    "/scores.js",
    "/service.js",
    "/status.js",
    "/support",
    "/support-api.js",
    "/support-bans.js",
    "/support-changes.js",
    "/support-dialog.js",
    "/support-lists.js",
    "/support-parts.js",
    "/support-player.js",
    "/support-review.js",
    "/support.css",
    "/support.js",
    "/timeline.js",
    "/words.js",
    "/docs/errors.md",
    "/docs/freshness.md",
    "/docs/stream.md",
    "/docs/protection.md",
    "/docs",
    "/docs/elements.js",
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

    /// The scope that a key needs. A client that may change members may also kill them.
    pub fn scope(self, method: &Method) -> Scope {
        match self {
            Self::Launcher(_) if !method.is_safe() => Admin,
            Self::Status | Self::Cluster | Self::Metrics | Self::Launcher(_) | Self::Unknown => {
                Read
            }
        }
    }
}

/// A path and its methods.
#[derive(Debug)]
pub struct Path {
    /// The label for metrics and logs. A path is unfit for that: clients can invent any number of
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

    /// The scope that a key needs. For a method that the path does not have, it is the highest
    /// scope of the path, or `Read` if that is lower and the method is safe: a client that may use
    /// the path learns that the method does not exist.
    pub fn scope(&self, method: &Method) -> Option<Scope> {
        if let Some(route) = self.route(method) {
            return route.scope;
        }
        let most = self.routes.iter().map(|route| route.scope).max();
        let most = most.unwrap_or(self.is_unknown().then_some(Admin));
        if method.is_safe() { most.min(Some(Read)) } else { most }
    }

    /// What a request for `path`, which has this pattern, requires of its client.
    pub fn requirement<'a>(&self, method: &Method, path: &'a str) -> Requirement<'a> {
        let is_in = |routes| self.is_among(method, routes);
        let reads_rankings = is_in(RANKINGS);
        let board = match reads_rankings || is_in(SUBMISSIONS) {
            true if is_in(OF_DEFAULT_BOARD) => Some("default"),
            true => segment(path, "board"),
            false => None,
        };
        Requirement { scope: self.scope(method), reads_rankings, board }
    }

    fn is_among(&self, method: &Method, routes: &[&Route]) -> bool {
        self.route(method).is_some_and(|route| routes.iter().any(|it| std::ptr::eq(*it, route)))
    }

    /// Whether a key with this role may send the request, whatever its scope is.
    pub fn is_granted_to(&self, method: &Method, role: Role) -> bool {
        match role {
            Role::Backup => self.is_among(method, BACKUPS),
            Role::Moderate => {
                [RANKINGS, MODERATION, SUPPORT].iter().any(|it| self.is_among(method, it))
            }
            Role::Read | Role::Submit | Role::Admin => false,
        }
    }

    /// Whether nodes of the previous release lack this route.
    pub fn is_new(&self, method: &Method) -> bool {
        self.is_among(method, SUPPORT) || self.is_among(method, &[&RESTORE_BOARD, &FIND_ROWS])
    }

    /// Whether the log records the name of the key: for a change by staff, and for an import. The display
    /// names that a game sets for each of its players are neither.
    pub fn is_audited(&self, method: &Method, headers: &HeaderMap, role: Option<Role>) -> bool {
        self.route(method).is_some_and(|route| match route.kind {
            Kind::Read | Kind::Stream => false,
            Kind::Write if self.is_among(method, SUBMISSIONS) => headers.contains_key(IMPORT_ID),
            Kind::Write => role != Some(Role::Submit),
            Kind::Upload | Kind::AdminRequest => true,
        })
    }

    /// Whether the request has `If-None-Match: *` for a change that cannot honour it, and so must
    /// not be made (RFC 9110 §13.1.2). The targets of `POST` have no representation: there it holds.
    pub fn fails_if_none_match(&self, method: &Method, headers: &HeaderMap) -> bool {
        let creates =
            method == Method::PUT && [SET_BOARD.pattern, SET_SCORE.pattern].contains(&self.pattern);
        matches!(*method, Method::PUT | Method::PATCH | Method::DELETE)
            && !creates
            && headers.get_all(IF_NONE_MATCH).iter().any(|tags| tags == "*")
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
    pub fn is_probe(&self, method: &Method) -> bool {
        method.is_safe() && [LIVEZ.pattern, READYZ.pattern].contains(&self.pattern)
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
            [Method::GET, Method::HEAD, Method::POST, Method::DELETE].map(|it| path.scope(&it))
        };
        let (read, submit, admin) = (Some(Read), Some(Submit), Some(Admin));
        assert_eq!(scopes("/add_vote"), [read, read, submit, submit]);
        assert_eq!(scopes("/top_n_scores"), [read; 4]);
        assert_eq!(scopes("/v1/backup"), [admin; 4]);
        assert_eq!(scopes("/v1/boards/b"), [read, read, admin, admin]);
        assert_eq!(scopes("/livez"), [None; 4]);
        assert_eq!(scopes("/app.js"), [None; 4]);
        assert_eq!(scopes("/v2"), [read, read, admin, admin], "whatever it is");
    }

    #[test]
    fn only_launcher_routes_of_balancer_need_admin_scope() {
        let scope = |method, path| BalancerPath::find(path).map(|path| path.scope(&method));
        assert_eq!(scope(Method::POST, "/lb/launcher/kill/2"), Some(Admin));
        assert_eq!(scope(Method::GET, "/lb/launcher"), Some(Read));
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

    /// A key with the scope `read` cannot change anything, and only an operator's key changes
    /// boards, players and nodes.
    #[test]
    fn mutating_routes_require_submit_or_admin_scope() {
        for route in ROUTES {
            let submits = [
                "/add_vote",
                "/v1/boards/{board}/scores",
                "/v1/boards/{board}/import",
                "/v1/players/{player}/name",
            ]
            .contains(&route.pattern);
            let least = match route.kind {
                Kind::Read | Kind::Stream => None,
                Kind::Write | Kind::Upload if submits => Some(Submit),
                Kind::Write | Kind::Upload | Kind::AdminRequest => Some(Admin),
            };
            assert!(route.scope >= least, "{route:?}");
            assert!(
                route.kind != Kind::Read || route.method.is_safe() || route.scope == Some(Read)
            );
        }
    }
}
