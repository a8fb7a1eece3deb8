//! The guard checks each request once, before anything else is done for it. Nodes and the
//! balancer report its refusals in the same form as their own.

use std::future::Future;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use http::header::{ACCESS_CONTROL_REQUEST_METHOD, AUTHORIZATION};
use http::{HeaderMap, HeaderValue, Request};
use leaderboard_app_ops::health::{Credential, CredentialTrouble};
use raft_env::net;
use raft_env::reload::Followed;
use raft_env::task::spawn_blocking;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::client_limit::{ClientLimit, ClientPermit};
use super::cors::{Cors, CorsContext};
use super::denial::Denial;
use super::keys::{self, KeyEntry, KeyRing};
use super::local_key::{self, LocalKeyFile};
use super::permissions::Requirement;
use super::proxies::Proxies;
use super::quota::{QuotaExceeded, QuotaKind, QuotaShare, Quotas};
use super::rate::{ClientId, RateLimit, RateLimiter};
use super::scope::{Scope, Scopes};
use super::tls::{self, Stream, Tls};
use super::tokens::{PlayerToken, SigningKeys, is_jwt};
use super::{Access, Protection, ProtectionError, csrf, reload_logger};
use crate::headers::{
    API_KEY_NAME, API_KEY_REQUIRED, API_KEY_UNKNOWN, OWN_BOARDS, PLAYER_TOKEN_REQUIRED,
};

mod moderation;

/// Checks requests before anything else is done for them.
#[derive(Debug)]
pub struct Guard {
    keys: Option<Arc<Followed<KeyRing>>>,
    /// Only without `keys`.
    local_key: Option<LocalKeyFile>,
    limiter: Option<RateLimiter>,
    /// The keys that sign player tokens, and the rate limit of players.
    tokens: Option<(Arc<Followed<SigningKeys>>, RateLimiter)>,
    public_rankings: bool,
    client_limit: Option<Arc<ClientLimit>>,
    quotas: Quotas,
    proxies: Proxies,
    cors: Option<Cors>,
    tls: Option<Tls>,
    /// Tasks that follow the files; dropping this ends them.
    _watchers: JoinSet<()>,
}

/// The client that a request's credentials prove.
enum Principal<'a> {
    Key(&'a KeyEntry),
    Player(Arc<PlayerToken>),
}

/// The client of a request that is allowed.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Caller {
    /// Its player token.
    pub token: Option<Arc<PlayerToken>>,
    /// Whether that token limits which boards it reads. Where rankings are public, it does not.
    pub reads_own_boards: bool,
    /// The name of its API key.
    pub key_name: Option<Arc<str>>,
    /// The scope of that key.
    pub scope: Option<Scope>,
    /// Whether a balancer leaves the check of its key to the node.
    pub has_unchecked_key: bool,
}

impl Caller {
    pub fn with_unchecked_key() -> Self {
        Self { has_unchecked_key: true, ..Self::default() }
    }
}

impl Guard {
    /// Reads the files, and follows them until this is dropped. Must run inside a tokio runtime.
    pub fn open(protection: &Protection, listen: SocketAddr) -> Result<Self, ProtectionError> {
        let mut watchers = JoinSet::new();
        let is_on_network = !listen.ip().to_canonical().is_loopback();
        let protects_keys = protection.tls.is_some() || protection.allows_plaintext_keys;
        let (keys, local_key) = match &protection.access {
            Access::LocalKey(_) if is_on_network => {
                return Err(ProtectionError::OpenToOthers(listen));
            }
            Access::LocalKey(_) if protection.token_keys.is_some() => {
                return Err(ProtectionError::TokensWithoutKeys);
            }
            Access::Keys(_) if is_on_network && !protects_keys => {
                return Err(ProtectionError::KeysInPlaintext(listen));
            }
            Access::LocalKey(file) => {
                match file.read_or_create() {
                    Ok(_) => tracing::info!("administration needs the {}", file.describe()),
                    Err(why) => tracing::warn!("administration is refused: {}", file.explain(why)),
                }
                (None, Some(file.clone()))
            }
            Access::Open => {
                tracing::warn!(%listen, "no API keys: \
                    anyone who can reach this address can do everything");
                (None, None)
            }
            Access::Keys(file) => {
                let keys = Followed::open(vec![file.clone()], KeyRing::from_files)?;
                let keys = Arc::new(keys);
                watchers.spawn(Arc::clone(&keys).follow(reload_logger("API keys")));
                (Some(keys), None)
            }
        };
        let mut tokens = None;
        if let Some(file) = &protection.token_keys {
            let signing = Arc::new(Followed::open(vec![file.clone()], SigningKeys::from_files)?);
            watchers.spawn(Arc::clone(&signing).follow(reload_logger("token keys")));
            let limit = protection.token_rate_limit.unwrap_or(RateLimit::PER_PLAYER);
            tokens = Some((signing, RateLimiter::new(limit)));
        }
        let tls = protection.tls.as_ref();
        let tls = tls.map(|files| Tls::open(files, protection.refuses_tls12)).transpose()?;
        if let Some(tls) = &tls {
            watchers.spawn(
                tls.watched_certificate().follow(reload_logger("certificate and key for clients")),
            );
            watchers.spawn(tls.expiry_warning_loop());
        }
        let limiter = protection.rate_limit.map(RateLimiter::new);
        let client_limit = protection.connections_per_client.map(ClientLimit::new);
        let proxies = Proxies::new(protection.trusted_proxies.clone());
        let cors = Cors::new(&protection.cors_origins);
        let public_rankings = protection.public_rankings;
        Ok(Self {
            keys,
            local_key,
            limiter,
            tokens,
            public_rankings,
            client_limit,
            quotas: Quotas::new(
                protection.token_connections_max,
                protection.connections_per_client,
            ),
            proxies,
            cors,
            tls,
            _watchers: watchers,
        })
    }

    pub fn credential_troubles(&self) -> Vec<CredentialTrouble> {
        let keys = [
            Credential::ApiKeys.check_files(self.keys.as_ref().is_some_and(|it| it.is_refused())),
            Credential::TokenKeys
                .check_files(self.tokens.as_ref().is_some_and(|it| it.0.is_refused())),
        ];
        self.tls.iter().flat_map(Tls::troubles).chain(keys).flatten().collect()
    }

    /// Whether it has a file of API keys.
    pub fn has_keys(&self) -> bool {
        self.keys.is_some()
    }

    /// Whether clients need no key to operate the cluster.
    pub fn is_open(&self) -> bool {
        self.keys.is_none() && self.local_key.is_none()
    }

    pub fn accepts_tokens(&self) -> bool {
        self.tokens.is_some()
    }

    /// Whether requests without a player token count for a rate limit.
    pub fn has_rate_limit(&self) -> bool {
        self.limiter.is_some()
    }

    /// The trusted proxies.
    pub fn proxies(&self) -> &Proxies {
        &self.proxies
    }

    /// Reserves one more connection for `peer`, unless it has too many.
    pub(crate) fn try_connection_permit(&self, peer: IpAddr) -> Option<ClientPermit> {
        match &self.client_limit {
            Some(client_limit) if !self.proxies.is_trusted(peer) => {
                client_limit.try_acquire(peer.into(), 1)
            }
            _ => Some(ClientPermit::uncounted()),
        }
    }

    /// Counts an allowed request for the quotas of its client, if that has any.
    pub fn reserve(
        &self,
        peer: IpAddr,
        token: Option<&PlayerToken>,
        usage: QuotaKind,
    ) -> Result<Option<QuotaShare>, QuotaExceeded> {
        if token.is_none() && (self.client_limit.is_none() || !matches!(usage, QuotaKind::Stream)) {
            return Ok(None);
        }
        let address = Some(peer).filter(|it| !self.proxies.is_trusted(*it));
        self.quotas.reserve(address, token, usage).map(Some)
    }

    /// Accepts a connection, with TLS if configured, within `timeout`. `None` if that fails.
    pub async fn accept(
        &self,
        stream: net::Stream,
        timeout: Duration,
        stopping: &mut watch::Receiver<bool>,
    ) -> Option<Stream> {
        tls::accept_stream(self.tls.as_ref(), stream, timeout, stopping, false).await
    }

    /// The same, but the client may choose HTTP/2. Returns whether it has.
    pub(crate) async fn negotiate(
        &self,
        stream: net::Stream,
        timeout: Duration,
        stopping: &mut watch::Receiver<bool>,
    ) -> Option<(Stream, bool)> {
        let stream = tls::accept_stream(self.tls.as_ref(), stream, timeout, stopping, true).await?;
        let is_http2 = tls::is_http2(&stream);
        Some((stream, is_http2))
    }

    /// The scheme that clients use.
    pub fn scheme(&self) -> &'static str {
        if self.tls.is_some() { "https" } else { "http" }
    }

    /// Checks the origin of the page that has sent this request, if any (CORS).
    pub fn cors_context<B>(&self, request: &Request<B>) -> CorsContext {
        let without = || CorsContext::without_cors(request);
        self.cors.as_ref().map_or_else(without, |cors| cors.context_for(request))
    }

    /// The name of the key that a balancer has checked. Only an open node believes it: there
    /// every client may do everything.
    pub fn forwarded_key_name(&self, headers: &HeaderMap) -> Option<Arc<str>> {
        let name = headers.get(API_KEY_NAME).filter(|_| self.is_open())?.to_str().ok()?;
        keys::validate_name(name).ok().map(Arc::from)
    }

    /// Checks whether a request from `peer` is allowed. Call this once for each request, because it
    /// counts for the rate limit.
    pub async fn check(
        &self,
        peer: IpAddr,
        headers: &HeaderMap,
        required: Requirement<'_>,
    ) -> Result<Caller, Denial> {
        let checked = self.check_without_local_key(peer, headers, required);
        let Err(denial @ (Denial::NoLocalKey | Denial::ForeignOrigin | Denial::ForeignKey)) =
            checked
        else {
            return checked;
        };
        let (Some(file), Some(scopes)) = (&self.local_key, required.scopes) else {
            return checked;
        };

        // Boxed, so that the future of other requests stays small.
        match Box::pin(check_local_key(file.clone(), headers, scopes)).await {
            Ok(()) => Ok(Caller::default()),
            Err(about_key) if denial == Denial::NoLocalKey => Err(about_key),
            Err(_) => checked,
        }
    }

    /// The same without a wait for the disk. It refuses what only the local admin key would allow.
    pub fn check_without_local_key(
        &self,
        peer: IpAddr,
        headers: &HeaderMap,
        required: Requirement<'_>,
    ) -> Result<Caller, Denial> {
        // Only nodes read the players in a body. One that ignored the token would let it submit for all.
        let needs_token = headers.contains_key(PLAYER_TOKEN_REQUIRED);
        if needs_token && self.tokens.is_none() {
            return Err(Denial::InvalidToken("cannot be checked: the node needs --token-keys too"));
        }
        let ring = self.keys.as_ref().map(|keys| keys.current());
        let principal = self.authenticate(ring.as_deref(), headers);
        // The rate limit comes first, to count clients that try one key after the other.
        self.enforce_rate_limit(principal.as_ref().ok(), peer, headers)
            .map_err(Denial::rate_limited)?;
        let Some(scopes) = required.scopes else { return Ok(Caller::default()) };
        let is_public = self.public_rankings && required.reads_rankings;
        // A balancer whose rankings are not public cannot check the boards of a read of many.
        let reads_own_boards =
            !is_public || headers.get(PLAYER_TOKEN_REQUIRED).is_some_and(|it| it == OWN_BOARDS);
        let player = |token| Caller { token: Some(token), reads_own_boards, ..Caller::default() };
        match principal {
            // A client can have the balancer drop the token as a hop-by-hop header.
            Err(denial) if needs_token => Err(denial),
            Ok(Principal::Key(key)) if !scopes.contains(key.scope) => {
                Err(Denial::NeedsScope(scopes))
            }
            Ok(Principal::Key(key)) => Ok(Caller {
                key_name: Some(Arc::clone(&key.name)),
                scope: Some(key.scope),
                ..Caller::default()
            }),
            Ok(Principal::Player(token)) if !reads_own_boards => Ok(player(token)),
            Ok(Principal::Player(token)) => token.authorize_route(required).map(|()| player(token)),
            Err(Denial::NoKey) if is_public => Ok(Caller::default()),
            Err(Denial::NoKey | Denial::UnknownKey) if ring.is_none() => {
                self.check_without_keys(headers, scopes).map(|()| Caller::default())
            }
            Err(Denial::NoKey) => Err(denial_without_key(headers, scopes, Denial::NoKey)),
            Err(denial) => Err(denial),
        }
    }

    /// Checks a request without a player token, where there is no file of API keys.
    fn check_without_keys(&self, headers: &HeaderMap, scopes: Scopes) -> Result<(), Denial> {
        if self.local_key.is_none() {
            return check_at_open_server(headers, scopes);
        }
        if scopes.is_administration() {
            return Err(Denial::NoLocalKey);
        }
        if !has_bearer_key(headers) {
            return self.check_site(headers);
        }
        if !csrf::is_from_allowed_site(headers, self.cors.as_ref()) {
            return Err(Denial::ForeignOrigin);
        }

        // A caller with an unknown key has probably meant another cluster. But a balancer may have
        // keys of its own, and says so if it has not accepted this one.
        let is_accepted = csrf::is_from_balancer(headers) && !headers.contains_key(API_KEY_UNKNOWN);
        if is_accepted { Ok(()) } else { Err(Denial::ForeignKey) }
    }

    /// Checks that a request which no key admits cannot come from a page of another site.
    pub fn check_site(&self, headers: &HeaderMap) -> Result<(), Denial> {
        if !csrf::is_for_own_host(headers) {
            Err(Denial::ForeignHost)
        } else if !csrf::is_from_allowed_site(headers, self.cors.as_ref()) {
            Err(Denial::ForeignOrigin)
        } else {
            Ok(())
        }
    }

    fn authenticate<'a>(
        &self,
        ring: Option<&'a KeyRing>,
        headers: &HeaderMap,
    ) -> Result<Principal<'a>, Denial> {
        let secret = extract_api_key(headers)?;
        if headers.get(AUTHORIZATION).is_some_and(is_local_key) {
            return Err(Denial::NoKey);
        }
        match (ring.and_then(|ring| ring.find(secret)), &self.tokens) {
            (Some(key), _) => Ok(Principal::Key(key)),
            (None, Some((keys, _))) if is_jwt(secret) => {
                let token = keys.current().verify(secret).map_err(Denial::InvalidToken)?;
                Ok(Principal::Player(Arc::new(token)))
            }
            (None, _) => Err(Denial::UnknownKey),
        }
    }

    /// Counts a request for its player, its API key, or else its address.
    fn enforce_rate_limit(
        &self,
        principal: Option<&Principal<'_>>,
        peer: IpAddr,
        headers: &HeaderMap,
    ) -> Result<(), Duration> {
        if let (Some(Principal::Player(token)), Some((_, limiter))) = (principal, &self.tokens) {
            return limiter.try_acquire(ClientId::Player(token.player()));
        }
        let Some(limiter) = &self.limiter else { return Ok(()) };
        let client = match principal {
            Some(Principal::Key(key)) => Some(ClientId::Key(&key.name)),
            _ => self.proxies.client_ip(peer, headers).map(ClientId::from_ip),
        };
        client.map_or(Ok(()), |client| limiter.try_acquire(client))
    }

    /// Resolves when the credentials of a response in progress, such as a stream, are no longer
    /// valid: the `token` of its [`Caller`], or else an API key with one of the `scopes`.
    /// Never resolves if none were needed.
    pub fn until_revoked(
        &self,
        token: Option<Arc<PlayerToken>>,
        authorization: Option<HeaderValue>,
        scopes: Option<Scopes>,
    ) -> impl Future<Output = ()> + Send + 'static {
        let rings = self.keys.as_ref().map(|keys| keys.subscribe());
        let authorization = authorization.filter(|it| !is_proxy_login(it) && !is_local_key(it));
        let rings = rings.filter(|_| authorization.is_some());
        let signing = self.tokens.as_ref().map(|(keys, _)| Arc::clone(keys));
        async move {
            if let (Some(token), Some(signing)) = (token, signing) {
                return token.wait_invalid(&signing).await;
            }
            let (Some(mut rings), Some(scopes)) = (rings, scopes) else {
                return std::future::pending().await;
            };
            let secret = authorization.as_ref().and_then(parse_bearer).unwrap_or_default();
            let is_good =
                |ring: &KeyRing| ring.find(secret).is_some_and(|key| scopes.contains(key.scope));
            // An error means that the guard is gone, and the server with it.
            drop(rings.wait_for(|ring| !is_good(ring)).await);
        }
    }
}

/// A server with `--no-api-keys` refuses only a key that a balancer has left to it to check.
fn check_at_open_server(headers: &HeaderMap, scopes: Scopes) -> Result<(), Denial> {
    if scopes.is_administration() && headers.contains_key(API_KEY_REQUIRED) {
        return Err(Denial::NotLocalKey);
    }
    // Any client can send this header, and all clients without a key may share one response.
    if headers.contains_key(API_KEY_UNKNOWN) && has_bearer_key(headers) {
        return Err(Denial::ForeignKey);
    }
    Ok(())
}

/// The file may be on a slow or hung disk, which must hold up no other request.
async fn check_local_key(
    file: LocalKeyFile,
    headers: &HeaderMap,
    scopes: Scopes,
) -> Result<(), Denial> {
    let read = spawn_blocking(move || file.read_or_create()).await;
    let key = read.unwrap_or_else(|failed| Err(io::Error::from(failed).into()));
    let key = key.map_err(Denial::LocalKeyUnavailable)?;
    match extract_api_key(headers) {
        Ok(secret) if keys::is_same_secret(secret, key.as_bytes()) => Ok(()),
        Err(Denial::NoKey) => Err(denial_without_key(headers, scopes, Denial::NoLocalKey)),
        _ => Err(Denial::NotLocalKey),
    }
}

/// The refusal of a request that needs a key with one of the `scopes`, and has none.
fn denial_without_key(headers: &HeaderMap, scopes: Scopes, usual: Denial) -> Denial {
    if headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD) {
        Denial::Preflight
    } else if headers.get(AUTHORIZATION).is_some_and(is_proxy_login)
        && headers.contains_key("x-requested-with")
    {
        // A page behind a proxy's password. After a 401, its browser would forget the password.
        Denial::NeedsScope(scopes)
    } else {
        usual
    }
}

/// The key in `Authorization: Bearer …` (RFC 6750 §2.1).
fn extract_api_key(headers: &HeaderMap) -> Result<&[u8], Denial> {
    let mut given = headers.get_all(AUTHORIZATION).iter();
    let value = given.next().ok_or(Denial::NoKey)?;
    if given.next().is_some() {
        return Err(Denial::UnknownKey);
    }
    match parse_bearer(value) {
        Some(secret) => Ok(secret),
        None if is_proxy_login(value) => Err(Denial::NoKey),
        None => Err(Denial::UnknownKey),
    }
}

fn has_bearer_key(headers: &HeaderMap) -> bool {
    headers.get_all(AUTHORIZATION).iter().any(|value| parse_bearer(value).is_some())
}

/// Whether a browser has sent this header `Authorization` to sign in at a proxy. It counts as no
/// key. Any other, such as `Token …`, is a key with the wrong scheme.
pub fn is_proxy_login(authorization: &HeaderValue) -> bool {
    let scheme = authorization.as_bytes().split(|byte| *byte == b' ').next().unwrap_or_default();
    ["basic", "digest", "negotiate", "ntlm"]
        .iter()
        .any(|it| scheme.eq_ignore_ascii_case(it.as_bytes()))
}

/// Whether this header `Authorization` has the form of a player token.
pub fn is_player_token(authorization: &HeaderValue) -> bool {
    parse_bearer(authorization).is_some_and(is_jwt)
}

/// Commands and pages send a local admin key unasked, so a server with `--api-keys` takes it for none.
pub fn is_local_key(authorization: &HeaderValue) -> bool {
    parse_bearer(authorization).is_some_and(|it| it.starts_with(local_key::PREFIX.as_bytes()))
}

fn parse_bearer(authorization: &HeaderValue) -> Option<&[u8]> {
    let (scheme, secret) = authorization.as_bytes().split_at_checked(7)?;
    scheme.eq_ignore_ascii_case(b"bearer ").then(|| secret.trim_ascii())
}

#[cfg(test)]
mod tests;
