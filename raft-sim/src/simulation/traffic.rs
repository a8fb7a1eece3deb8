//! The messages between clients and nodes.

use std::fmt;

use bytes::Bytes;
use raft_core::{Instant, LogPosition, NodeId};

use crate::history::Request;
use crate::machine::Workload;

/// The client of a request, and the number of the attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct AttemptId {
    pub(super) client: u64,
    pub(super) number: u64,
    pub(super) attempt: u32,
    /// The place of the operation in the history.
    pub(super) operation: usize,
    /// When that operation began.
    pub(super) began: Instant,
    /// When the client stops waiting.
    pub(super) until: Instant,
    /// The node that forwarded the request, if one did, and its boot.
    pub(super) via: Option<(NodeId, u64)>,
}

/// A request that is under way, or waits at a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct ClientRequest {
    pub(super) caller: AttemptId,
    pub(super) request: Request,
}

/// The answer to a client.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum ClientAnswer {
    /// The operation is done.
    Done { position: LogPosition, response: Bytes },
    /// The request is in no log and never will be; the client may try another node.
    Refused(ClientRefusal),
    /// The operation may be done or not.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum ClientRefusal {
    /// The node does not exist, or does not run.
    Unreachable,
    /// The node knows no leader, or another node leads, or the node has lost its leadership.
    NotLeader,
    /// Too many requests wait already.
    Busy,
    /// Another leader's entry replaced this one.
    Superseded,
    /// The node has not reached the index of the read.
    NotReached,
}

/// A message between clients and nodes, or a step of a client.
#[derive(Clone, Debug)]
pub(super) enum Traffic {
    /// A regular step of a client.
    Tick(u64),
    /// An additional step of a client.
    Step(u64),
    /// A request to a node.
    Request(NodeId, ClientRequest),
    /// A request that a node forwards to the leader that it knows.
    Forward(NodeId, NodeId, ClientRequest),
    /// A node in this boot processes its requests.
    Serve(NodeId, u64),
    /// An answer from the leader to the node that forwarded the request, if it is still in this
    /// boot.
    Relay(NodeId, NodeId, u64, AttemptId, ClientAnswer),
    /// An answer from a node to a client.
    Answer(AttemptId, ClientAnswer),
}

impl Traffic {
    /// The receiving node, if there is one.
    pub(super) const fn destination(&self) -> Option<NodeId> {
        match self {
            Self::Request(to, _) | Self::Forward(_, to, _) => Some(*to),
            Self::Serve(id, _) | Self::Relay(_, id, ..) => Some(*id),
            Self::Tick(_) | Self::Step(_) | Self::Answer(..) => None,
        }
    }
}

impl fmt::Display for AttemptId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "c{}#{}.{}", self.client, self.number, self.attempt)
    }
}

impl ClientRequest {
    pub(super) fn describe(&self, workload: &impl Workload) -> String {
        format!("{} {}", self.caller, self.request.describe(workload))
    }
}

impl ClientAnswer {
    /// Describes the answer to this request.
    pub(super) fn describe(&self, request: &Request, workload: &impl Workload) -> String {
        match self {
            Self::Done { position, response } => {
                format!("{} as of {position}", workload.describe(request.wrap_response(response)))
            }
            Self::Refused(why) => format!("a refusal: {why}"),
            Self::Unknown => "that nobody knows".to_owned(),
        }
    }
}

impl fmt::Display for ClientRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unreachable => "nobody is there",
            Self::NotLeader => "not the leader",
            Self::Busy => "too much waits",
            Self::Superseded => "another leader's entry took its place",
            Self::NotReached => "not there yet",
        })
    }
}

/// Without the content of the message: it is not needed to identify the event.
impl fmt::Display for Traffic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tick(client) | Self::Step(client) => write!(f, "c{client}'s step"),
            Self::Request(to, asked) => write!(f, "{} → {to} request", asked.caller),
            Self::Forward(from, to, asked) => {
                write!(f, "{from} → {to} {}, forwarded", asked.caller)
            }
            Self::Serve(id, _) => write!(f, "{id} takes in what it is asked"),
            Self::Relay(from, to, _, caller, _) => write!(f, "{from} → {to} answer for {caller}"),
            Self::Answer(caller, _) => write!(f, "→ {caller} answer"),
        }
    }
}
