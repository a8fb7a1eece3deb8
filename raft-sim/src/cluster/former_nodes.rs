//! Messages that outlive their sender, also once a new node has its number.

use raft_core::{Envelope, NodeId, Origin};

use super::Cluster;
use crate::machine::StateMachine;
use crate::spec::Cause;
use crate::storage::Storage;

impl<D: Storage, M: StateMachine> Cluster<D, M> {
    /// The origin of the latest messages with this sender.
    pub(crate) fn origin(&self, id: NodeId) -> Origin {
        self.origins.get(&id).copied().unwrap_or_default()
    }

    /// Passes a message of a former node to its receiver, without polling it.
    pub(crate) fn receive_from_former(&mut self, origin: Origin, envelope: Envelope) {
        let (id, now) = (envelope.to, self.clock(envelope.to));
        let cause = Cause::Receive(envelope.clone());
        self.node_mut(id).receive(now, origin, envelope);
        self.node(id).check_invariants();
        self.checker.on_step_from(&self.members, id, &cause, origin.directory);
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{AppendOutcome, Config, Input, LogIndex, Message};

    use super::*;
    use crate::cluster::n;

    fn output(cluster: &mut Cluster, id: NodeId) -> Vec<Envelope> {
        let mut messages = cluster.poll(id).messages;
        while cluster.complete(id, 0) {
            messages.extend(cluster.poll(id).messages);
        }
        messages
    }

    /// Elects node 1. Returns the acknowledgement of node 2 for the entry that names its directory.
    fn withheld_acknowledgement(cluster: &mut Cluster) -> Envelope {
        cluster.now = cluster.deadline(n(1));
        cluster.step(n(1), Input::Timer);
        let mut network = output(cluster, n(1));
        loop {
            if network.is_empty() {
                let directories = cluster.members.iter().map(|(&id, it)| Some((id, it.directory?)));
                let named = cluster.membership.named(None, directories.flatten());
                cluster.change(n(1), &named, None).expect("node 1 leads");
                network = output(cluster, n(1));
            }
            let envelope = network.remove(0);
            if let Message::AppendEntriesReply { outcome, .. } = &envelope.message
                && matches!(outcome, AppendOutcome::Accepted { durable: LogIndex(2), .. })
            {
                return envelope;
            }
            let to = envelope.to;
            cluster.receive(to, envelope);
            network.extend(output(cluster, to));
        }
    }

    #[test]
    fn acknowledgement_of_replaced_node_counts_for_its_own_directory() {
        let mut cluster = Cluster::in_memory(2, |id, _| Config::new(id, id.get()));
        let (late, origin) = (withheld_acknowledgement(&mut cluster), cluster.origin(n(2)));
        cluster.destroy(n(2));
        cluster.add(n(2));
        cluster.poll(n(2));
        cluster.receive_from_former(origin, late);
        assert_eq!(cluster.node(n(1)).status().peers[0].match_index, LogIndex(2));
    }
}
