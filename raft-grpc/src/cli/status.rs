//! The status of a node for people: a headline, a table of the members, and a line for each problem.

use std::time::SystemTime;

use raft_core::{NodeId, ReplicationState};
use raft_env::reload::{Validness, roughly};
use raft_wal::Space;

use super::exit::{FAILED, Failure};
use super::output::{list, printable};
use super::table::{format_table, or_dash};
use crate::admin::AdminStatus;
use crate::config::security::CertificateStatus;
use crate::status::{Joining, NodeStatus};

const HEAD: [&str; 5] = ["ID", "ROLE", "ADDRESS", "LOG", "CONDITION"];

/// How the line of a problem begins, in every release.
const PROBLEM: &str = "problem: ";

/// Fails if this text of [`format()`] shows a problem.
pub(super) fn check(text: &str) -> Result<(), Failure> {
    match text.lines().filter(|line| line.starts_with(PROBLEM)).count() {
        0 => Ok(()),
        1 => Err(Failure::new(FAILED, "the node has a problem")),
        count => Err(Failure::new(FAILED, format!("the node has {count} problems"))),
    }
}

pub(super) fn format(status: &AdminStatus, certificates: Option<CertificateStatus>) -> String {
    let NodeStatus { raft, cluster, .. } = &status.node;
    let mut lines = vec![format!(
        "{} of the cluster {cluster:?}: {} in term {}, committed {}, applied {}, snapshot {}",
        raft.id,
        raft.role,
        raft.term.0,
        raft.commit.0,
        raft.applied.0,
        or_dash(raft.snapshot.map(|it| it.position.index.0)),
    )];
    let mut problems = problems(&status.node);
    problems.extend(certificates.iter().flat_map(certificate_problems));
    #[cfg(feature = "typed")]
    typed::describe(status, &mut lines, &mut problems);
    let rows = Vec::from_iter(raft.membership.nodes().map(|id| row(status, id)));
    lines.push(format!("\n{}\n", format_table(&HEAD, &rows)));
    lines.extend(problems.iter().map(|it| format!("{PROBLEM}{}", printable(it))));
    lines.join("\n").trim_end().to_owned()
}

/// Only the leader knows the logs of the others.
fn row(status: &AdminStatus, id: NodeId) -> Vec<String> {
    let raft = &status.node.raft;
    let role = match raft.membership.is_voter(id) {
        _ if raft.leader == Some(id) => "leader",
        true => "voter",
        false => "learner",
    };
    let matched = raft.peers.iter().find(|it| it.id == id).map(|it| it.match_index);
    let log = if id == raft.id { Some(raft.durable) } else { matched };
    let (address, log) = (or_dash(status.addresses.get(&id)), or_dash(log.map(|it| it.0)));
    let cells = [id.to_string(), role.to_owned(), address, log, condition(&status.node, id)];
    cells.iter().map(|it| printable(it)).collect()
}

fn condition(status: &NodeStatus, id: NodeId) -> String {
    let Some(link) = status.peers.iter().find(|it| it.id == id) else {
        return if id == status.raft.id { "this node" } else { "-" }.to_owned();
    };
    let peer = status.raft.peers.iter().find(|it| it.id == id);
    if !link.connected {
        format!("not connected: {}", link.error.as_deref().unwrap_or("connecting"))
    } else if let Some(error) = &link.new_connection_error {
        format!("new connections fail: {error}")
    } else if link.stalled {
        "entries do not get through".to_owned()
    } else if let Some(ReplicationState::Snapshot { held }) = peer.map(|it| it.replication_state) {
        format!("fetches a snapshot, and has {held} bytes")
    } else if let Some(unfit) = status.voters.iter().find(|it| it.id == id).and_then(|it| it.unfit)
    {
        unfit.to_string()
    } else {
        "connected".to_owned()
    }
}

fn problems(status: &NodeStatus) -> Vec<String> {
    let raft = &status.raft;
    let membership = match status.joining {
        Some(Joining::NewMember) => Some("this node waits for `members add` at a member".into()),
        Some(Joining::Replacement) => Some(
            "this node has lost its data: at a member, run `members remove` and `members add`"
                .into(),
        ),
        None if !status.missing_members.is_empty() => {
            Some(format!("the cluster begins when {} run too", list(&status.missing_members)))
        }
        None if !raft.membership.contains(raft.id) => Some("this node is no member".into()),
        None => raft.leader.is_none().then(|| "this node knows no leader".into()),
    };
    let all = [
        membership,
        status.stall.map(|it| format!("this node makes no progress: {it}")),
        status.unfit.map(|it| format!("this node is not fit to lead: {it}")),
        (status.log.space == Space::Low).then(|| "the disk is full".into()),
        status.log.degraded_until.map(|it| format!("the disk has lost entries, up to {it}")),
        status.snapshot_failure.as_ref().map(|it| format!("the last snapshot has failed: {it}")),
    ];
    all.into_iter().flatten().collect()
}

fn certificate_problems(status: &CertificateStatus) -> impl Iterator<Item = String> + use<> {
    let validity = match status.validity.at(SystemTime::now()) {
        Validness::Valid => None,
        Validness::Ending(left) => Some(format!("the certificate expires in {}", roughly(left))),
        Validness::Expired(_) => Some("the certificate has expired".into()),
        Validness::NotYet(_) => Some("the certificate is not valid yet".into()),
    };
    let refused = "the changed files of the certificate cannot be used: the log says why";
    validity.into_iter().chain(status.files_refused.then(|| refused.into()))
}

#[cfg(feature = "typed")]
mod typed {
    use super::{AdminStatus, list};
    use crate::version_rule::holders::HoldReason;

    pub(super) fn describe(
        status: &AdminStatus,
        lines: &mut Vec<String>,
        problems: &mut Vec<String>,
    ) {
        if let (Some(version), Some(release)) = (status.version, status.release_version) {
            lines.push(format!("the cluster has version {version}, and this release {release}"));
        }
        for (id, why) in &status.version_holders {
            // A member that has just joined is as silent as an old one.
            let is_silent = *why == HoldReason::OlderRelease;
            let doubt = if is_silent { ", or has not announced its version yet" } else { "" };
            lines.push(format!("the version is held back: {id} {why}{doubt}"));
        }
        let Some(comparison) = &status.comparison else { return };
        if !comparison.equal.is_empty() {
            lines.push(format!("the state equals that of {}", list(&comparison.equal)));
        }
        if !comparison.reordered.is_empty() {
            let others = list(&comparison.reordered);
            lines.push(format!("the state has a list in another order than that of {others}"));
        }
        if !comparison.different.is_empty() {
            problems
                .push(format!("the state differs from that of {}", list(&comparison.different)));
        }
        if let Some(why) = &comparison.unencodable {
            problems.push(format!("the state does not read back: {why}"));
        }
        if let Some(index) = comparison.replay_differs {
            problems.push(format!(
                "the replay has given another state at index {index}: go back to the previous \
                 release, or run `accept-replay`"
            ));
        }
    }
}
