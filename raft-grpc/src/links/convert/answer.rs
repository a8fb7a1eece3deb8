//! Conversion of the answers to forwarded proposals. A failure is `NotLeader` if the follower may
//! try another node. Otherwise it is `Final`: the command was `NotApplied`, or that is `Unknown`.

use raft_core::{LogIndex, LogPosition, NodeId, Term};

use crate::error::{NotApplied, ProposeError, Unknown};
use crate::inbox::pending::Applied;
use crate::inbox::pending::{ProposalFailure, ProposalResult};
use crate::links::wire;
use crate::links::wire::answer::{self, Outcome, SizeLimit};

/// Encodes an answer for the follower.
pub(crate) fn answer_to_wire(id: u64, answer: ProposalResult) -> wire::Answer {
    let outcome = match answer {
        Ok(Applied { position, response }) => Outcome::Applied(answer::Applied {
            term: position.term.0,
            index: position.index.0,
            response,
        }),
        Err(ProposalFailure::NotLeader { hint }) => not_leader_to_wire(hint),
        Err(ProposalFailure::Final(ProposeError::NotApplied(why))) => not_applied_to_wire(&why),
        Err(ProposalFailure::Final(ProposeError::Unknown(why))) => unknown_to_wire(&why),
    };
    let outcome = Some(outcome);
    wire::Answer { id, outcome }
}

fn not_leader_to_wire(hint: Option<NodeId>) -> Outcome {
    let leader = hint.map(NodeId::get);
    Outcome::NotLeader(answer::NotLeader { leader })
}

fn not_applied_to_wire(why: &NotApplied) -> Outcome {
    let reason = match *why {
        NotApplied::Busy => answer::NotApplied::Busy,
        NotApplied::DiskFull => answer::NotApplied::DiskFull,
        NotApplied::Superseded => answer::NotApplied::Superseded,
        NotApplied::UnknownCommand => answer::NotApplied::UnknownCommand,
        NotApplied::ShuttingDown => answer::NotApplied::ShuttingDown,
        NotApplied::TooLarge { bytes, max } => return Outcome::TooLarge(SizeLimit { bytes, max }),
        // A leader never returns these errors. They arise on the node that looks for the leader and
        // applies the timeout, which is the follower.
        NotApplied::NoLeader
        | NotApplied::NotAMember
        | NotApplied::Timeout
        | NotApplied::LogMissing => {
            return not_leader_to_wire(None);
        }
    };
    Outcome::NotApplied(reason.into())
}

fn unknown_to_wire(why: &Unknown) -> Outcome {
    let reason = match *why {
        Unknown::ShuttingDown => answer::Unknown::ShuttingDown,
        Unknown::ResponseTooLarge { bytes, max } => {
            return Outcome::ResponseTooLarge(SizeLimit { bytes, max });
        }
        // The wire has no values for `Timeout` and `ConnectionLost`.
        Unknown::LeadershipLost | Unknown::Timeout | Unknown::ConnectionLost => {
            answer::Unknown::LeadershipLost
        }
    };
    Outcome::Unknown(reason.into())
}

/// Decodes the leader's answer. If this version does not know the answer, the outcome of the
/// proposal is unknown.
pub(crate) fn answer_from_wire(outcome: Option<Outcome>) -> ProposalResult {
    // An answer that this version cannot read says as little as a lost connection.
    let lost: ProposalFailure = Unknown::ConnectionLost.into();
    match outcome {
        Some(Outcome::Applied(applied)) => Ok(Applied {
            position: LogPosition::new(Term(applied.term), LogIndex(applied.index)),
            response: applied.response,
        }),
        Some(Outcome::NotLeader(answer::NotLeader { leader })) => {
            Err(ProposalFailure::NotLeader { hint: leader.and_then(NodeId::new) })
        }
        Some(Outcome::NotApplied(why)) => Err(match answer::NotApplied::try_from(why) {
            Ok(answer::NotApplied::Busy) => NotApplied::Busy.into(),
            Ok(answer::NotApplied::DiskFull) => NotApplied::DiskFull.into(),
            Ok(answer::NotApplied::Superseded) => NotApplied::Superseded.into(),
            Ok(answer::NotApplied::UnknownCommand) => NotApplied::UnknownCommand.into(),
            Ok(answer::NotApplied::ShuttingDown) => NotApplied::ShuttingDown.into(),
            Ok(answer::NotApplied::Unspecified) | Err(_) => lost,
        }),
        Some(Outcome::Unknown(why)) => Err(match answer::Unknown::try_from(why) {
            Ok(answer::Unknown::LeadershipLost) => Unknown::LeadershipLost.into(),
            Ok(answer::Unknown::ShuttingDown) => Unknown::ShuttingDown.into(),
            Ok(answer::Unknown::Unspecified) | Err(_) => lost,
        }),
        Some(Outcome::TooLarge(SizeLimit { bytes, max })) => {
            Err(NotApplied::TooLarge { bytes, max }.into())
        }
        Some(Outcome::ResponseTooLarge(SizeLimit { bytes, max })) => {
            Err(Unknown::ResponseTooLarge { bytes, max }.into())
        }
        None => Err(lost),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn every_proposal_answer_round_trips() {
        let position = LogPosition::new(Term(3), LogIndex(9));
        let response = Bytes::from_static(b"done");
        let (bytes, max) = (5, 4);
        let answers: [ProposalResult; 12] = [
            Ok(Applied { position, response }),
            Err(ProposalFailure::NotLeader { hint: None }),
            Err(ProposalFailure::NotLeader { hint: NodeId::new(2) }),
            Err(NotApplied::Busy.into()),
            Err(NotApplied::DiskFull.into()),
            Err(NotApplied::Superseded.into()),
            Err(NotApplied::UnknownCommand.into()),
            Err(NotApplied::ShuttingDown.into()),
            Err(NotApplied::TooLarge { bytes, max }.into()),
            Err(Unknown::LeadershipLost.into()),
            Err(Unknown::ShuttingDown.into()),
            Err(Unknown::ResponseTooLarge { bytes, max }.into()),
        ];
        for answer in answers {
            let wire = answer_to_wire(7, answer.clone());
            assert_eq!((wire.id, answer_from_wire(wire.outcome)), (7, answer));
        }
    }

    #[test]
    fn unrecognized_answer_decodes_as_unknown_outcome() {
        for outcome in [None, Some(Outcome::NotApplied(99)), Some(Outcome::Unknown(99))] {
            assert_eq!(answer_from_wire(outcome), Err(Unknown::ConnectionLost.into()));
        }
    }
}
