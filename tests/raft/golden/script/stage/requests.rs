//! Requests of clients and operators in a script.

use bytes::Bytes;
use raft_core::{Consistency, LogIndex, Membership, NodeId};

use super::{Outcome, Stage};
use raft_sim::harness::transcript;

impl Stage {
    pub fn propose(&mut self, id: NodeId, commands: &[String]) -> Outcome {
        let commands = commands.iter().map(|command| Bytes::copy_from_slice(command.as_bytes()));
        if let Err(refused) = self.cluster()?.propose(id, commands.collect()) {
            self.print(format_args!("{id} refuses: {}", refused.reason));
        }
        self.poll_until_idle(id)?;
        Ok(())
    }

    pub fn read(&mut self, id: NodeId, consistency: Consistency) -> Outcome {
        match self.cluster()?.read(id, consistency) {
            Ok(read) => self.print(format_args!("{id} takes read #{}", read.0)),
            Err(why) => {
                self.print(format_args!("{id} refuses to read: {}", transcript::read_refused(why)));
            }
        }
        self.poll_until_idle(id)?;
        Ok(())
    }

    pub fn change_membership(
        &mut self,
        id: NodeId,
        target: &Membership,
        expected: Option<LogIndex>,
        is_named: bool,
    ) -> Outcome {
        let cluster = self.cluster()?;
        let target = &if is_named {
            let own = cluster.node(id).origin();
            let directories =
                cluster.members.iter().filter_map(|(&id, it)| Some((id, it.directory?)));
            target.named(own.cluster.or(own.directory), directories)
        } else {
            cluster.with_directory_ids(target)
        };
        if let Err(refused) = cluster.change(id, target, expected) {
            self.print(format_args!("{id} refuses: {refused}"));
        }
        self.poll_until_idle(id)?;
        Ok(())
    }

    pub fn transfer(&mut self, id: NodeId, to: Option<NodeId>) -> Outcome {
        if let Err(refused) = self.cluster()?.transfer(id, to) {
            self.print(format_args!("{id} refuses: {refused}"));
        }
        self.poll_until_idle(id)?;
        Ok(())
    }

    pub fn prefer(&mut self, id: NodeId, peer: NodeId, preference: u16) -> Outcome {
        self.cluster()?.note_preference(id, peer, preference);
        self.poll_until_idle(id)?;
        Ok(())
    }

    pub fn take_snapshot(&mut self, id: NodeId) -> Outcome {
        match self.cluster()?.take_snapshot(id) {
            Some(snapshot) => self.print(format_args!("{id} cuts the snapshot {snapshot}")),
            None => return Err(format!("{id} has nothing new to cut").into()),
        }
        self.poll_until_idle(id)?;
        Ok(())
    }
}
