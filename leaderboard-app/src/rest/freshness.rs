//! Read consistency: waits until this node is as fresh as requested. See `docs/freshness.md`.

use http::HeaderMap;
use leaderboard_app_http::headers::{CONSISTENCY, RAFT_MIN_INDEX};
use leaderboard_app_state::leaderboard::Leaderboard;
use raft_grpc::{Consistency, LogIndex, LogPosition, ReadGuard, RoleKind};

use super::Api;
use super::level::Level;
use super::params::Params;
use super::problem::{Code, Problem};
use super::request::{Deadline, single};

/// The parameter that names a level; all reads of boards allow it.
pub(crate) const PARAMETER: &str = "consistency";

/// Parses the parameter `consistency` or the header `Consistency`; if both are given, they must
/// agree.
fn level_of(headers: &HeaderMap, params: &mut Params) -> Result<Level, Problem> {
    let wrong = |place: &str, code| {
        let names = Level::ALL.map(Level::name).join(", ");
        Problem::refused(code, format!("{place} must be one of: {names}."))
    };
    let header = single(headers, &CONSISTENCY)?.map(|name| {
        Level::named(name).ok_or_else(|| wrong("The header Consistency", Code::InvalidHeader))
    });
    let parameter = params
        .text(PARAMETER)?
        .map(|name| Level::named(&name).ok_or_else(|| wrong("`consistency`", Code::OutOfRange)));
    match (header.transpose()?, parameter.transpose()?) {
        (Some(header), Some(parameter)) if header != parameter => {
            let (header, parameter) = (header.name(), parameter.name());
            let detail = format!(
                "The header Consistency says {header}, the parameter `consistency` {parameter}."
            );
            Err(Problem::refused(Code::ConflictingParameters, detail))
        }
        (header, parameter) => Ok(header.or(parameter).unwrap_or_default()),
    }
}

/// An index that the answer must reflect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Least {
    index: LogIndex,
    /// The cluster has reported this index, so its newest state includes it. If it does not, the
    /// index is from an earlier history of the cluster, and waiting for it would be useless.
    seen: bool,
}

impl Least {
    /// Parses the header `Raft-Min-Index`: `7`, or `7;seen`.
    fn of(headers: &HeaderMap) -> Result<Option<Self>, Problem> {
        let Some(text) = single(headers, &RAFT_MIN_INDEX)? else { return Ok(None) };
        let (digits, seen) = match text.strip_suffix(";seen") {
            Some(digits) => (digits, true),
            None => (text, false),
        };
        let index = digits.bytes().all(|byte| byte.is_ascii_digit()).then(|| digits.parse().ok());
        let Some(index) = index.flatten() else {
            return Err(Problem::refused(
                Code::InvalidHeader,
                "Raft-Min-Index must be a log index, as in the header Raft-Index of an answer; \
                 `;seen` may follow.",
            ));
        };
        Ok(Some(Self { index: LogIndex(index), seen }))
    }
}

/// The index that the response must reflect, if the request sets one.
pub(super) fn least_index(headers: &HeaderMap) -> Result<Option<LogIndex>, Problem> {
    Ok(Least::of(headers)?.map(|least| least.index))
}

/// The freshness that a request demands.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Freshness {
    level: Level,
    least: Option<Least>,
}

impl Freshness {
    pub(crate) fn of(headers: &HeaderMap, params: &mut Params) -> Result<Self, Problem> {
        Ok(Self { level: level_of(headers, params)?, least: Least::of(headers)? })
    }

    /// The same, but not older than an answer that reflected `index`.
    pub(crate) fn not_before(self, index: LogIndex) -> Self {
        match self.least {
            Some(least) if least.index >= index => self,
            _ => Self { least: Some(Least { index, seen: true }), ..self },
        }
    }

    /// The parameter for links that should be answered at the same level.
    pub(crate) fn in_link(self) -> String {
        match self.level {
            Level::Linearizable => String::new(),
            level => format!("&{PARAMETER}={}", level.name()),
        }
    }

    /// Waits until this node is fresh enough. The returned level is that of the state, which may be
    /// stricter than requested.
    pub(crate) async fn state(
        self,
        api: &Api,
        deadline: Deadline,
    ) -> Result<(ReadGuard<'_, Leaderboard>, Level), Problem> {
        let read = |consistency| api.raft.read_within(consistency, deadline.left());
        let (level, consistency) = if self.level == Level::Linearizable {
            (Level::Linearizable, Consistency::Linearizable)
        } else {
            let state = read(Consistency::Stale).await.map_err(Problem::of_read)?;
            match self.plan(api, state.applied()) {
                (level, Consistency::Stale) => return Ok((state, level)),
                plan => plan,
            }
        };
        Ok((read(consistency).await.map_err(Problem::of_read)?, level))
    }

    fn plan(self, api: &Api, applied: LogPosition) -> (Level, Consistency) {
        let is_here = self.least.is_none_or(|least| applied.index >= least.index);
        match (self.level, self.least) {
            (Level::Leader, _) if is_here && leads(api, applied) => {
                (Level::Leader, Consistency::Stale)
            }
            (Level::Linearizable | Level::Leader, _) => {
                (Level::Linearizable, Consistency::Linearizable)
            }
            (Level::Session | Level::Stale, None) => (Level::Stale, Consistency::Stale),
            (Level::Session | Level::Stale, Some(_)) if is_here => {
                (Level::Session, Consistency::Stale)
            }
            (Level::Session | Level::Stale, Some(least)) if least.seen => {
                (Level::Linearizable, Consistency::Linearizable)
            }
            (Level::Session | Level::Stale, Some(least)) => {
                (Level::Session, Consistency::AtLeast(least.index))
            }
        }
    }
}

/// Whether this node leads, as far as it knows, and has everything that earlier leaders
/// acknowledged. It has that as soon as it has applied an entry of its own term.
fn leads(api: &Api, applied: LogPosition) -> bool {
    let term = {
        let status = api.raft.watch_status();
        let raft = &status.borrow().raft;
        (raft.role == RoleKind::Leader).then_some(raft.term)
    };
    term == Some(applied.term)
}
