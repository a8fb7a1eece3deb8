//! Connects a typed state machine with its node, and starts its tasks there.

use std::sync::Arc;

use raft_state_machine::NodeRef;

use super::alarms::Alarms;
use super::format::encode_notice;
use super::local::{Local, NodeLocal};
use super::notice::Notice;
use super::replay::ReplayCheck;
use super::replicated::Replicated;
use super::{deadlines, rounds, versions};
use crate::api::handle::StartingNode;
use crate::common::state_link::{Layer, StateLink};

/// Does nothing without a node, or if that has a typed state machine already, as another one inside
/// the same wrapper.
pub(super) fn attach<A: Replicated>(node: &NodeRef, local: &Arc<Local<A>>) {
    let Some(link) = node.get::<StateLink>().filter(|it| it.layer.get().is_none()) else { return };
    let version = local.version.subscribe();
    link.layer.get_or_init(|| Layer {
        is_early: Box::new(move |command| {
            let version = *version.borrow();
            versions::is_early::<A>(command, version)
        }),
        drop_responses: encode_notice(link.id, Notice::DropResponses),
    });
    local.replay.get_or_init(|| ReplayCheck::begin(Arc::clone(&link)));
    if let Some(node) = link.running.get().and_then(NodeRef::get::<StartingNode>) {
        spawn(&node, Arc::clone(local));
    }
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
