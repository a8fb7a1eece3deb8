//! Connects a typed state machine with its node, and starts its tasks there.
//!
//! Each node runs its own task for comparisons. If calls started the rounds, a node without callers
//! could not report, and the calling node would never learn that it differs.

use std::sync::Arc;

use raft_state_machine::NodeRef;

use super::alarms::Alarms;
use super::format::{UNREADABLE_COMMAND, decode_logged, encode_notice};
use super::local::{Local, NodeLocal};
use super::notice::Notice;
use super::replay::ReplayCheck;
use super::replicated::Replicated;
use super::{deadlines, rounds, versions};
use crate::api::handle::StartingNode;
use crate::common::state_link::{Layer, StateLink, Versions, offer_restored};

/// Does nothing without a node, or if that has a typed state machine already, as another one inside
/// the same wrapper.
pub(super) fn attach<A: Replicated>(node: &NodeRef, local: &Arc<Local<A>>) {
    let Some(link) = node.get::<StateLink>().filter(|it| it.layer.get().is_none()) else { return };
    let version = local.version.subscribe();
    let running = link.running.get().and_then(NodeRef::get::<StartingNode>);
    // A wrapper that has not passed `knows` on takes any bytes.
    let lacks_knows =
        running.as_ref().is_some_and(|it| (it.shared.requests.accepts.knows)(UNREADABLE_COMMAND));
    link.layer.get_or_init(|| Layer {
        refuses: Box::new(move |command| {
            let version = *version.borrow();
            lacks_knows && decode_logged::<A>(command).is_err()
                || versions::is_early::<A>(command, version)
        }),
        drop_responses: encode_notice(link.id, Notice::DropResponses),
        versions_at_start: Versions { state: *local.version.borrow(), release: A::VERSION },
    });
    local.replay.get_or_init(|| ReplayCheck::begin(Arc::clone(&link)));
    if let Some(node) = running {
        spawn(&node, Arc::clone(local));
    }
}

/// Lets the node that restores this state machine attach it. Without a node, nothing is kept alive.
pub(super) fn offer<A: Replicated>(local: &Arc<Local<A>>) {
    let local = Arc::downgrade(local);
    offer_restored(Box::new(move |node| {
        if let Some(local) = local.upgrade() {
            attach(node, &local);
        }
    }));
}

fn spawn<A: Replicated>(node: &StartingNode, local: Arc<Local<A>>) {
    let StartingNode { shared, label, pool, runtime } = node;
    let alarms = Alarms::new(shared.requests.id, shared.requests.group, *label);
    NodeLocal::install(shared, &local, alarms.subscribe());
    let (node, pool) = (Arc::clone(shared), pool.clone());
    runtime.spawn(async move {
        let rounds = rounds::run(Arc::clone(&node), pool, Arc::clone(&local.mailbox), alarms);
        let deadlines = deadlines::run(&node, local.deadline.subscribe());
        tokio::select! {
            biased;
            () = node.draining.cancelled() => {}
            () = node.stopped.cancelled() => {}
            _ = futures_util::future::join3(rounds, deadlines, versions::run(&node, &local)) => {}
        }
    });
}
