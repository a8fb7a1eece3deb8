//! The released scopes, and the checks and refusals that name them.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use clap::ValueEnum;
use http::{HeaderMap, HeaderName, HeaderValue, Method};

use super::problem::Code;
use crate::model::{self, Scopes};
use crate::protection::{Guard, PlayerToken};
use crate::routes::{BalancerPath, Path};

/// The scope of an API key. Each scope includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Scope {
    /// Read rankings, the cluster's status and metrics
    Read,
    /// Read, and submit scores
    Submit,
    /// Everything, including changes of boards and members
    Admin,
}

impl Scope {
    const fn to_model(self) -> model::Scope {
        match self {
            Self::Read => model::Scope::Read,
            Self::Submit => model::Scope::Submit,
            Self::Admin => model::Scope::Admin,
        }
    }

    /// The least that is among the `scopes`.
    fn least_of(scopes: Scopes) -> Self {
        let mut lower = [Self::Read, Self::Submit].into_iter();
        lower.find(|it| scopes.contains(it.to_model())).unwrap_or(Self::Admin)
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_model().fmt(f)
    }
}

/// The rights of a key, which the manual calls its scope too: a [`Scope`], and perhaps some routes
/// beyond that.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[non_exhaustive]
pub enum Role {
    /// Read rankings, the cluster's status and metrics
    Read,
    /// Read, and submit scores
    Submit,
    /// Read, and take backups
    Backup,
    /// Read rankings; find, correct, hide and ban players
    Moderate,
    /// Everything, including changes of boards and members
    Admin,
}

impl Role {
    const fn to_model(self) -> model::Scope {
        match self {
            Self::Read => model::Scope::Read,
            Self::Submit => model::Scope::Submit,
            Self::Backup => model::Scope::Backup,
            Self::Moderate => model::Scope::Moderate,
            Self::Admin => model::Scope::Admin,
        }
    }

    fn all() -> impl Iterator<Item = Self> {
        Self::value_variants().iter().copied()
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_model().fmt(f)
    }
}

/// What a request requires of its client.
#[derive(Clone, Copy, Debug)]
pub struct Requirement<'a> {
    /// The scope that an API key needs. `None`: every client may send the request.
    pub scope: Option<Scope>,
    /// Whether it needs no credentials where rankings are public.
    pub reads_rankings: bool,
    /// The board that a player token must name, percent-encoded. `None`: no token allows it.
    pub board: Option<&'a str>,
}

impl Requirement<'_> {
    /// For a request that only an API key allows.
    pub const fn api_key(scope: Scope) -> Self {
        Self { scope: Some(scope), reads_rankings: false, board: None }
    }
}

/// The client of a request that is allowed.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Caller {
    /// Its player token.
    pub token: Option<Arc<PlayerToken>>,
    /// The name of its API key.
    pub key_name: Option<Arc<str>>,
    /// The role of that key.
    pub role: Option<Role>,
}

/// Why a request is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Denial {
    /// The request has no key.
    NoKey,
    /// The key is not valid, or no longer.
    UnknownKey,
    /// The key does not have this scope.
    NeedsScope(Scope),
    /// The player token is not valid. The text completes "The player token …".
    InvalidToken(&'static str),
    /// The player token does not allow the request. The text completes the same sentence.
    TokenForbids(&'static str),
    /// The client has sent too many requests, and may send the next one after this many seconds.
    RateLimited(u32),
}

impl Denial {
    pub const fn code(self) -> Code {
        match self.to_model().code() {
            model::Code::KeyRequired => Code::KeyRequired,
            model::Code::TooManyRequests => Code::TooManyRequests,
            _ => Code::ScopeRequired,
        }
    }

    /// The header for programs: how to authenticate (RFC 6750 §3), or when to try again.
    pub fn header(self) -> (HeaderName, HeaderValue) {
        self.to_model().header()
    }

    /// The reason, as a sentence for people.
    pub fn detail(self) -> String {
        self.to_model().detail()
    }

    const fn to_model(self) -> model::Denial {
        match self {
            Self::NoKey => model::Denial::NoKey,
            Self::UnknownKey => model::Denial::UnknownKey,
            Self::NeedsScope(scope) => model::Denial::NeedsScope(scope.to_model().and_above()),
            Self::InvalidToken(why) => model::Denial::InvalidToken(why),
            Self::TokenForbids(why) => model::Denial::TokenForbids(why),
            Self::RateLimited(seconds) => model::Denial::RateLimited(seconds),
        }
    }

    fn from_model(denial: model::Denial) -> Self {
        match denial {
            model::Denial::NoKey | model::Denial::Preflight => Self::NoKey,
            model::Denial::UnknownKey => Self::UnknownKey,
            model::Denial::NeedsScope(scopes) => Self::NeedsScope(Scope::least_of(scopes)),
            model::Denial::InvalidToken(why) => Self::InvalidToken(why),
            model::Denial::TokenForbids(why) => Self::TokenForbids(why),
            model::Denial::RateLimited(seconds) => Self::RateLimited(seconds),
        }
    }
}

impl Guard {
    /// Checks whether a request from `peer` is allowed, and returns its player token, if it has one.
    /// Call this once for each request, because it counts for the rate limit.
    pub fn admit(
        &self,
        peer: IpAddr,
        headers: &HeaderMap,
        required: Requirement<'_>,
    ) -> Result<Option<Arc<PlayerToken>>, Denial> {
        self.authorize(peer, headers, required, |_| false).map(|caller| caller.token)
    }

    /// Like [`admit`](Self::admit), for a route that `is_granted` to some roles below its scope.
    pub fn authorize(
        &self,
        peer: IpAddr,
        headers: &HeaderMap,
        required: Requirement<'_>,
        is_granted: impl Fn(Role) -> bool,
    ) -> Result<Caller, Denial> {
        let Requirement { scope, reads_rankings, board } = required;
        let granted = Role::all().filter(|role| is_granted(*role)).map(Role::to_model);
        let scopes = scope.map(|it| granted.fold(it.to_model().and_above(), Scopes::with));
        match self.check(peer, headers, model::Requirement { scopes, reads_rankings, board }) {
            Ok(model::Caller { token, key_name, scope }) => {
                let role = Role::all().find(|role| Some(role.to_model()) == scope);
                Ok(Caller { token, key_name, role })
            }
            Err(model::Denial::NeedsScope(_)) => {
                Err(Denial::NeedsScope(scope.unwrap_or(Scope::Admin)))
            }
            Err(denial) => Err(Denial::from_model(denial)),
        }
    }

    /// Resolves when the credentials of a response in progress, such as a stream, are no longer
    /// valid: the `token` that [`Self::admit`] has returned, or else the API key with its `scope`.
    /// Never resolves if none were needed.
    pub fn wait_revoked(
        &self,
        token: Option<Arc<PlayerToken>>,
        authorization: Option<HeaderValue>,
        scope: Option<Scope>,
    ) -> impl Future<Output = ()> + Send + 'static {
        let scopes = scope.map(|scope| match scope {
            // The stream may be that of a ranking.
            Scope::Read => model::Scope::Read.and_above().with(model::Scope::Moderate),
            _ => scope.to_model().and_above(),
        });
        self.until_revoked(token, authorization, scopes)
    }
}

impl PlayerToken {
    /// Checks the players of a submission, by the names under which their scores would be stored.
    /// Names are not normalised here: two spellings may be two accounts of the game.
    pub fn authorize_players<'a>(
        &self,
        players: impl ExactSizeIterator<Item = &'a str>,
    ) -> Result<(), Denial> {
        self.check_players(players).map_err(Denial::from_model)
    }
}

impl Path {
    /// The scope that a key needs. For a method that the path does not have, it is the highest
    /// scope of the path, or `Read` if that is lower and the method is safe.
    pub fn scope(&self, method: &Method) -> Option<Scope> {
        self.scopes(method).map(Scope::least_of)
    }

    /// What a request for `path`, which has this pattern, requires of its client.
    pub fn requirement<'a>(&self, method: &Method, path: &'a str) -> Requirement<'a> {
        let model::Requirement { scopes, reads_rankings, board } = self.requires(method, path);
        Requirement { scope: scopes.map(Scope::least_of), reads_rankings, board }
    }

    /// Whether a key with this role may send the request, although [`Self::scope`] is higher.
    pub fn is_granted_to(&self, method: &Method, role: Role) -> bool {
        let role = role.to_model();
        self.scopes(method).is_some_and(|scopes| {
            scopes.contains(role) && !Scope::least_of(scopes).to_model().and_above().contains(role)
        })
    }

    /// Whether the log records the name of the key: for a change by staff, and for an import.
    pub fn is_audited(&self, method: &Method, headers: &HeaderMap, role: Option<Role>) -> bool {
        self.records_key_name(method, headers, role.map(Role::to_model))
    }
}

impl<'a> BalancerPath<'a> {
    /// The scope that a key needs.
    pub fn scope(self, method: &Method) -> Scope {
        Scope::least_of(self.scopes(method))
    }
}
