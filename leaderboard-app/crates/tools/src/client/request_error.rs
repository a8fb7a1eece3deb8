//! Why a request was not carried out, with advice for the user.

use http::{Method, StatusCode};
use leaderboard_app_http::connector::INVALID_CERTIFICATE;
use leaderboard_app_http::node_answer::{STRANGER_SIGN, Stranger};
use leaderboard_app_ops::advice::{self, Argument::Named};

use super::view::Refusal;
use crate::exit::{FAILED, Failure};

/// Why a request was not carried out.
#[derive(Debug)]
pub(crate) enum RequestError {
    /// It was not sent, or may be sent again. After several addresses, each has a line.
    NotSent(String),
    /// It was sent, and there is no answer of a node.
    Broken(String),
    /// A node has refused it, or a proxy cannot reach one.
    Refused(Refusal),
    /// The command itself failed, so that another node cannot help.
    Failed(Failure),
}

impl RequestError {
    /// The error after a stranger's answer. The stranger may be a proxy that has passed the request on.
    pub(super) fn from_stranger(stranger: Stranger, method: &Method) -> Self {
        let is_write = !method.is_safe();
        let why = format!("{stranger}. {}", advice_for_stranger(stranger.status));
        match stranger.status.is_server_error() {
            // A proxy answers so while the balancer behind it restarts, so waiting may help.
            true => Self::Refused(Refusal::from_stranger(stranger.status, why, is_write)),
            false if is_write => Self::Broken(why),
            false => Self::NotSent(why),
        }
    }

    /// Whether the request may have been carried out.
    pub(crate) fn is_outcome_unknown(&self) -> bool {
        match self {
            Self::Broken(_) => true,
            Self::Refused(refusal) => refusal.unknown,
            Self::NotSent(_) | Self::Failed(_) => false,
        }
    }

    /// Whether the cluster may have dropped the idempotency key, so that no repetition is safe.
    pub(crate) fn is_key_expired(&self) -> bool {
        matches!(self, Self::Refused(refusal) if refusal.code == "idempotency_key_expired")
    }

    /// Whether the service has answered that the time of the request is over.
    pub(super) fn is_deadline_passed(&self) -> bool {
        self.refusal_of_service().is_some_and(|it| it.status == StatusCode::GATEWAY_TIMEOUT)
    }

    /// Whether the cluster has found no such player.
    pub(crate) fn is_unknown_player(&self) -> bool {
        matches!(self, Self::Refused(refusal) if refusal.code == "unknown_player")
    }

    /// Whether a working node has refused the request itself, so that waiting does not help.
    pub(crate) fn is_rejection(&self) -> bool {
        matches!(self, Self::Refused(refusal) if !refusal.may_try_again && !refusal.unknown)
    }

    /// The refusal, if a node or a balancer has answered with one.
    pub(crate) fn refusal_of_service(&self) -> Option<&Refusal> {
        let Self::Refused(refusal) = self else { return None };
        (!refusal.is_from_stranger()).then_some(refusal)
    }

    /// The reason at one address, in a line.
    pub(crate) fn reason(self) -> String {
        match self {
            Self::NotSent(why) | Self::Broken(why) => why,
            Self::Refused(refusal) if is_about_local_key(&refusal) => {
                format!("{} {LOCAL_KEY}", refusal.detail)
            }
            Self::Refused(refusal) if refusal.code == "key_required" => {
                advice_for_refusal(&refusal).to_owned()
            }
            Self::Refused(refusal) => refusal.detail,
            Self::Failed(failure) => failure.message,
        }
    }

    /// The message for the user, with advice. `guessing` means that the user has named no address.
    pub(crate) fn into_failure(self, guessing: bool) -> Failure {
        let message = match self {
            _ if self.is_key_expired() => KEY_EXPIRED.to_owned(),
            Self::Failed(failure) => return failure,
            Self::NotSent(why) if why.contains(INVALID_CERTIFICATE) => format!(
                "no node can be used\n{why}\nA server's certificate must be valid for the host in \
                 --endpoints, and signed by an authority in --ca."
            ),
            Self::NotSent(why) if !guessing && why.lines().all(|it| it.contains(STRANGER_SIGN)) => {
                format!(
                    "no node answers\n{why}\n--endpoints needs the HTTP addresses of nodes, of a \
                 balancer, or of a proxy in front of them."
                )
            }
            Self::NotSent(why) if guessing => format!(
                "no node answers\n{why}\nIs the cluster running? `leaderboard cluster` starts one on \
                 this machine. For another cluster, use --endpoints HOST:PORT,…."
            ),
            Self::NotSent(why) => format!(
                "no node answers\n{why}\nAre the nodes running? --endpoints needs the HTTP \
                 addresses of nodes or a balancer."
            ),
            Self::Broken(why) => format!("{why}\n{UNKNOWN}"),
            // The node's detail is about paths and methods, which the user has not chosen.
            Self::Refused(refusal)
                if matches!(&*refusal.code, "unknown_path" | "method_not_allowed") =>
            {
                format!("the node runs an older version, which lacks this operation\n{UPGRADE}")
            }
            Self::Refused(refusal)
                if refusal.code == "condition_failed" && refusal.detail.contains("entity tag") =>
            {
                FACTS_CHANGED.to_owned()
            }
            Self::Refused(Refusal { detail, missing_scope: Some(scope), .. }) => format!(
                "{detail}\nCreate one with `{}`.",
                advice::command("leaderboard key new --name NAME", &[Named("--scope", &scope)])
            ),
            Self::Refused(refusal) => match advice_for_refusal(&refusal) {
                "" => refusal.detail,
                advice => format!("{}\n{advice}", refusal.detail),
            },
        };
        Failure { exit_code: FAILED, message }
    }
}

/// Advice if a request may have been carried out.
const UNKNOWN: &str = "The outcome is unknown: check it with `leaderboard members list`, or with \
    `leaderboard rank` for a score. You can safely repeat any command but `submit`.";

/// Replaces the node's detail, which is about headers.
const KEY_EXPIRED: &str = "the cluster may have dropped the idempotency key of this request\nThe \
    outcome is unknown, and a repetition could count again: check it first, with `leaderboard rank` \
    for a score.";

/// Replaces the node's detail, which is about entity tags.
const FACTS_CHANGED: &str = "nothing was changed, because a colleague has changed the player, or a \
    score has changed meanwhile\nLook again, with `leaderboard players show` or `seasons review`, and repeat the \
    command only if it is still needed. An --if-match then needs the new tag.";

/// Why a command has not sent the key that a server without `--api-keys` wants.
const LOCAL_KEY: &str = "A command sends the key of `leaderboard key show` only if \
    LEADERBOARD_API_KEY and --api-key give no other, and only to localhost or a loopback address \
    in full, such as 127.0.0.1: not to 0.0.0.0, 127.1 or a host name.";

const UPGRADE: &str = "Finish the upgrade of all nodes, and repeat the command. `leaderboard \
    status` shows their versions, and any --version-max.";

/// What to do if the stranger that answers with this status is a proxy in front of the service.
fn advice_for_stranger(status: StatusCode) -> &'static str {
    match status.as_u16() {
        200..300 => "If it is a proxy, it must pass on that header",
        300..=400 => {
            "If a proxy wants HTTPS, use https:// in --endpoints. It must pass on paths unchanged"
        }
        401 | 403 | 407 => "Commands cannot sign in at a proxy: name an address behind it",
        413 | 429 => "Raise the proxy's limit, or name an address behind it",
        500.. => "Check that the balancer or node behind the proxy runs",
        _ => "If it is a proxy, it must pass on all paths and methods unchanged",
    }
}

/// Whether a server without `--api-keys` has refused the key, or its absence.
fn is_about_local_key(refusal: &Refusal) -> bool {
    refusal.code == "key_required" && refusal.detail.contains("local admin key")
}

/// Advice about a refusal.
fn advice_for_refusal(refusal: &Refusal) -> &'static str {
    match &*refusal.code {
        _ if refusal.unknown => UNKNOWN,
        "no_leader" => {
            "A majority of the voters must run: check with `leaderboard status`. An election \
             takes only a moment."
        }
        "loading" => "Wait until it has started, as with `leaderboard status --wait 5m`.",
        "unknown_member" => {
            "`leaderboard members list` shows the members; `leaderboard members add` adds one."
        }
        "unknown_board" => {
            "`leaderboard boards list` shows all boards, and `boards set` creates one."
        }
        "unknown_season" => "`leaderboard seasons list BOARD` shows the seasons of a board.",
        "board_exists" => {
            "To change it, name the rules in `leaderboard boards set`, without --like."
        }
        "board_not_empty" if refusal.detail.contains("would become") => {
            "In commands, these are `import --scale N --all-time-only`, and --reinterpret-scores. \
             `boards set NEW --like OLD --decimals N` creates the new board."
        }
        "nodes_differ" | "scope_required" if refusal.detail.contains("lock a display name") => {
            "With --no-lock, the command sets the name, but the game's server can replace it."
        }
        "condition_failed" if refusal.detail.starts_with("The player") => {
            "--if-score does not match, so nothing is changed. `leaderboard players show` has the \
             scores as the boards show them."
        }
        "last_voter" => "Add another node first, with `leaderboard members add`.",
        "not_a_voter" => "`leaderboard members promote` makes a learner a voter.",
        "would_lose_quorum" => {
            "Start the voters that do not answer, or remove one of them first; `leaderboard \
             members list` shows which nodes are healthy."
        }
        "no_successor" => {
            "`leaderboard members list` shows which nodes are healthy, and how far behind they are."
        }
        "change_in_progress" | "leader_changed" | "overloaded" | "too_many_requests" => {
            "Try again in a moment."
        }
        "tls_required" => {
            "Use https://HOST:PORT in --endpoints, and name the certificate authority with --ca."
        }
        _ if is_about_local_key(refusal) => LOCAL_KEY,
        "key_required" => "Set a valid API key in LEADERBOARD_API_KEY, or use --api-key.",
        "no_node_reachable" => {
            "The balancer runs, but reaches no node. Start the nodes, or check its --nodes."
        }
        "wrong_cluster" => "Name only nodes of one cluster in --endpoints.",
        "nodes_differ" => UPGRADE,
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use http::StatusCode;

    use super::*;

    #[test]
    fn rejection_messages_include_advice() {
        let refused = |code: &str, unknown| {
            let refusal = Refusal {
                status: StatusCode::CONFLICT,
                code: code.to_owned(),
                title: String::new(),
                detail: "The detail.".to_owned(),
                may_try_again: false,
                is_final: false,
                unknown,
                offers_renewal: false,
                missing_scope: None,
            };
            RequestError::Refused(refusal).into_failure(true).message
        };
        for (code, unknown, told) in [
            ("no_leader", false, "`leaderboard status`"),
            ("unknown_member", false, "`leaderboard members list`"),
            ("last_voter", false, "Add another node first"),
            ("would_lose_quorum", false, "Start the voters"),
            ("deadline_passed", true, "safely repeat"),
        ] {
            let message = refused(code, unknown);
            assert!(message.starts_with("The detail.\n") && message.contains(told), "{message}");
        }
        assert_eq!(refused("internal", false), "The detail.");
        let nobody = RequestError::NotSent("127.0.0.1:1: connection refused".to_owned());
        let message = nobody.into_failure(true).message;
        assert!(message.contains("connection refused\nIs the cluster running?"), "{message}");
        assert!(message.contains("`leaderboard cluster` starts one"), "{message}");
    }
}
