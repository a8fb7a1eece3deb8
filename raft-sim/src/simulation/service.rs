//! The service of a node for clients, as in a driver: it accepts requests, forwards writes to the
//! leader, and answers when the state machine has applied them.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use raft_core::{
    Consistency, Entry, Fate, LogIndex, LogPosition, NodeId, ProposalOutcome, ProposeRefusal,
    ReadId, ReadOutcome, ReadRefused, RoleKind,
};

use super::Moment;
use super::clients::{FORWARD_MAX, RETRY_MAX};
use super::traffic::{AttemptId, ClientAnswer, ClientRefusal, ClientRequest, Traffic};
use super::{SimEvent, Simulation};
use crate::history::{Freshness, Request};
use crate::machine::{StateMachine, Workload};

/// The waiting requests at a node. They end with the boot of the node.
#[derive(Debug, Default)]
pub(super) struct WaitingRequests {
    boot: u64,
    /// Requests that the node has not processed yet.
    inbox: VecDeque<ClientRequest>,
    /// Commands in the log that are not known to be committed.
    proposals: BTreeMap<LogPosition, AttemptId>,
    /// Committed commands that are not applied.
    committed: VecDeque<(LogPosition, AttemptId)>,
    /// Reads whose index is not known yet.
    reads: BTreeMap<ReadId, (AttemptId, Bytes)>,
    /// Reads that wait until the state machine reaches their index.
    waiting: BTreeMap<LogIndex, Vec<(AttemptId, Bytes)>>,
}

impl WaitingRequests {
    /// Whether no request waits here.
    pub(super) fn is_idle(&self) -> bool {
        let Self { boot: _, inbox, proposals, committed, reads, waiting } = self;
        inbox.is_empty()
            && proposals.is_empty()
            && committed.is_empty()
            && reads.is_empty()
            && waiting.is_empty()
    }

    /// Removes the proposals that these entries decide, and returns the answers for those that
    /// other entries have replaced.
    fn on_committed(&mut self, entries: &[Entry]) -> Vec<(AttemptId, ClientAnswer)> {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
            return Vec::new();
        };
        let mut answers = Vec::new();
        let mut reached: Vec<LogPosition> = self.proposals.keys().copied().collect();
        reached.retain(|position| position.index <= last.index);
        reached.sort_by_key(|position| position.index);
        for position in reached {
            let caller = self.proposals.remove(&position).expect("listed just now");
            let offset = position.index.0.checked_sub(first.index.0);
            let chosen = offset.and_then(|offset| entries.get(usize::try_from(offset).ok()?));
            match chosen {
                Some(entry) if entry.term == position.term => {
                    self.committed.push_back((position, caller));
                }
                Some(_) => answers.push((caller, ClientAnswer::Refused(ClientRefusal::Superseded))),
                None => answers.push((caller, ClientAnswer::Unknown)),
            }
        }
        answers
    }

    /// Removes the proposals of an outcome, and returns their answers, unless the commit itself
    /// decides them.
    fn resolve_proposals(&mut self, outcome: &ProposalOutcome) -> Vec<(AttemptId, ClientAnswer)> {
        let ProposalOutcome { first, last, fate } = outcome;
        let answer = match fate {
            Fate::Committed => return Vec::new(), // Answered when the entries are applied.
            Fate::Superseded => ClientAnswer::Refused(ClientRefusal::Superseded),
            Fate::Unknown => ClientAnswer::Unknown,
        };
        let positions: Vec<LogPosition> =
            self.proposals.range(*first..=*last).map(|(&position, _)| position).collect();
        let callers = positions.iter().filter_map(|position| self.proposals.remove(position));
        callers.map(|caller| (caller, answer.clone())).collect()
    }
}

impl<W: Workload> Simulation<W> {
    pub(super) fn service(&mut self, id: NodeId) -> &mut WaitingRequests {
        let boot = self.cluster.members[&id].boots;
        let service = self.services.entry(id).or_default();
        if service.boot != boot {
            *service = WaitingRequests { boot, ..WaitingRequests::default() };
        }
        service
    }

    /// Handles a message between clients and nodes, or a step of a client.
    pub(super) fn on_client_traffic(&mut self, traffic: Traffic) {
        if let Some(to) = traffic.destination().filter(|to| self.paused.contains(to)) {
            let held = self.trouble.held.entry(to).or_default();
            return held.push(SimEvent::Traffic(traffic)); // Until the node continues.
        }
        match traffic {
            Traffic::Tick(client) => {
                self.schedule_client_tick(client);
                self.step_client(client);
            }
            Traffic::Step(client) => self.step_client(client),
            Traffic::Request(to, asked) => self.enqueue_request(to, asked),
            Traffic::Forward(from, to, asked) => {
                if self.is_partitioned(from, to) || !self.cluster.is_up(to) {
                    return self.record_lost_client_message(&Traffic::Forward(from, to, asked));
                }
                self.enqueue_request(to, asked);
            }
            Traffic::Serve(id, boot) => {
                if self.cluster.members.get(&id).is_some_and(|it| it.boots == boot)
                    && self.is_running(id)
                {
                    self.serve_requests(id);
                }
            }
            Traffic::Relay(from, to, boot, caller, answer) => {
                let same_boot = self.cluster.members.get(&to).is_some_and(|it| it.boots == boot);
                if self.is_partitioned(from, to) || !self.cluster.is_up(to) || !same_boot {
                    return self.record_lost_client_message(&Traffic::Relay(
                        from, to, boot, caller, answer,
                    ));
                }
                self.send_client_message(Traffic::Answer(caller, answer));
            }
            Traffic::Answer(caller, answer) => self.on_client_response(caller, answer),
        }
    }

    fn record_lost_client_message(&mut self, traffic: &Traffic) {
        self.report.lost += 1;
        self.trace_frequent_event(&6_u8, || format!("lost: {traffic}"));
    }

    /// Passes a request to a node, which processes it at once or lets more queue up.
    fn enqueue_request(&mut self, to: NodeId, asked: ClientRequest) {
        if !self.cluster.is_up(to) {
            return self.respond(
                to,
                asked.caller,
                ClientAnswer::Refused(ClientRefusal::Unreachable),
            );
        }
        self.trace_frequent_event(&(7_u8, to, &asked), || format!("{to} gets {}", asked.caller));
        let service = self.service(to);
        service.inbox.push_back(asked);
        if service.inbox.len() > 1 {
            return; // The node already has a turn scheduled.
        }
        let boot = service.boot;
        if self.random.f64() >= self.options.lazy_poll {
            return self.serve_requests(to);
        }
        let wait = self.random_delay(Duration::from_millis(2));
        self.schedule(wait, SimEvent::Traffic(Traffic::Serve(to, boot)));
    }

    /// Lets a node process all its requests.
    fn serve_requests(&mut self, id: NodeId) {
        let asked = std::mem::take(&mut self.service(id).inbox);
        let mut together = Vec::new();
        for ClientRequest { caller, request } in asked {
            let timeout = if caller.via.is_some() { FORWARD_MAX } else { Duration::ZERO };
            if self.cluster.now > caller.until.after(timeout) {
                continue; // The client or the forwarding node no longer waits for the answer.
            }
            match request {
                Request::Write { command, .. } => together.push((caller, command)),
                Request::Read { query, how } => self.start_read(id, caller, query, how),
            }
        }
        while !together.is_empty() {
            let rest = together.split_off(self.random.usize(1..=4).min(together.len()));
            self.propose(id, std::mem::replace(&mut together, rest));
        }
        self.poll_soon(id);
    }

    fn propose(&mut self, id: NodeId, together: Vec<(AttemptId, Bytes)>) {
        let commands = together.iter().map(|(_, command)| command.clone()).collect();
        let refusal = match self.cluster.propose(id, commands) {
            Ok(proposed) => {
                self.report.proposals += 1;
                self.check_uncommitted_limit(id, proposed.first.index);
                for (index, (caller, _)) in (proposed.first.index.0..).zip(together) {
                    let position = LogPosition::new(proposed.first.term, LogIndex(index));
                    self.track_proposal(id, position, caller);
                }
                return;
            }
            Err(refused) => refused.reason,
        };
        let busy = matches!(refusal, ProposeRefusal::Busy { .. });
        let leader = match refusal {
            ProposeRefusal::NotLeader { hint } => hint,
            ProposeRefusal::Transferring { to } => Some(to),
            _ => None,
        };
        for (mut caller, command) in together {
            match leader {
                Some(leader) if caller.via.is_none() && leader != id => {
                    self.report.forwarded += 1;
                    caller.via = Some((id, self.cluster.members[&id].boots));
                    let request = Request::Write { command, repeatable: true };
                    self.send_client_message(Traffic::Forward(
                        id,
                        leader,
                        ClientRequest { caller, request },
                    ));
                }
                _ => {
                    let why = if busy { ClientRefusal::Busy } else { ClientRefusal::NotLeader };
                    self.respond(id, caller, ClientAnswer::Refused(why));
                }
            }
        }
    }

    fn track_proposal(&mut self, id: NodeId, position: LogPosition, caller: AttemptId) {
        self.trace_frequent_event(&(8_u8, id, position), || {
            format!("{id} takes {caller} as {position}")
        });
        self.history.record_proposal(position, caller.operation);
        let age = self.cluster.now.since(caller.began);
        assert!(age <= RETRY_MAX, "{caller} is proposed too late");
        self.service(id).proposals.insert(position, caller);
    }

    /// Checks backpressure: an overloaded leader must refuse proposals instead of collecting them.
    fn check_uncommitted_limit(&self, id: NodeId, first: LogIndex) {
        let node = self.cluster.node(id);
        let status = node.status();
        let open = (status.commit.0 + 1..=status.last.index.0).map(LogIndex);
        let bytes: u64 = open.filter_map(|index| node.entry(index)).map(Entry::size_bytes).sum();
        let max = self.options.uncommitted_bytes_max.max(self.options.append_bytes_max);
        let alone = first == status.commit.next();
        assert!(alone || bytes <= max, "{id} took more than it may: {bytes} bytes");
    }

    fn start_read(&mut self, id: NodeId, caller: AttemptId, query: Bytes, how: Freshness) {
        let consistency = match how {
            Freshness::Linearizable => Consistency::Linearizable,
            Freshness::Lease => Consistency::Lease,
            Freshness::AtLeast(index) => Consistency::AtLeast(index),
            Freshness::Stale => return self.answer_read(id, caller, &query),
        };
        match self.cluster.read(id, consistency) {
            Ok(read) => {
                self.service(id).reads.insert(read, (caller, query));
                // For a follower, this moment is detected in its messages.
                if how == Freshness::Linearizable
                    && self.cluster.node(id).role().0 == RoleKind::Leader
                {
                    self.inject_at_fault_point(id, Moment::ReadRoundOpen);
                }
            }
            Err(why) => self.respond(id, caller, ClientAnswer::Refused(to_client_refusal(why))),
        }
    }

    fn answer_read(&mut self, id: NodeId, caller: AttemptId, query: &Bytes) {
        let replica = self.cluster.replica(id);
        let (position, response) = (replica.applied(), replica.machine().query(query));
        self.respond(id, caller, ClientAnswer::Done { position, response });
    }

    /// Sends an answer back on the path of the request.
    fn respond(&mut self, id: NodeId, caller: AttemptId, answer: ClientAnswer) {
        match caller.via {
            Some((via, boot)) => {
                self.send_client_message(Traffic::Relay(id, via, boot, caller, answer));
            }
            None => self.send_client_message(Traffic::Answer(caller, answer)),
        }
    }

    /// Answers requests with the outcomes of a poll.
    pub(super) fn resolve_requests(
        &mut self,
        id: NodeId,
        proposals: &[ProposalOutcome],
        committed: &[Entry],
        reads: Vec<ReadOutcome>,
    ) {
        self.track_pending_writes(id);
        let mut answers = Vec::new();
        let service = self.service(id);
        for outcome in proposals {
            answers.extend(service.resolve_proposals(outcome));
        }
        answers.extend(service.on_committed(committed));
        for ReadOutcome { id: read, index } in reads {
            // Some reads come from the simulation, not from a client.
            let Some((caller, query)) = self.service(id).reads.remove(&read) else { continue };
            match index {
                Ok(index) if index <= self.cluster.replica(id).applied().index => {
                    self.answer_read(id, caller, &query);
                }
                Ok(index) => {
                    self.service(id).waiting.entry(index).or_default().push((caller, query));
                }
                Err(why) => answers.push((caller, ClientAnswer::Refused(to_client_refusal(why)))),
            }
        }
        for (caller, answer) in answers {
            self.respond(id, caller, answer);
        }
        let (count, bytes) = self.cluster.replica(id).queued();
        let within = bytes <= self.options.unapplied_bytes_max || count == 1;
        assert!(within, "{count} entries, {bytes} bytes, wait for the machine of {id}");
    }

    /// Lets the state machine of a node apply all entries up to `index`.
    pub(super) fn apply(&mut self, id: NodeId, index: LogIndex) {
        let applied = self.cluster.apply(id, index);
        for one in applied {
            let service = self.service(id);
            let next = service.committed.front().map(|(position, _)| *position);
            if next == Some(one.position)
                && let Some((position, caller)) = service.committed.pop_front()
            {
                let response = one.response;
                self.respond(id, caller, ClientAnswer::Done { position, response });
            }
        }
        let now_at = self.cluster.replica(id).applied().index;
        while let Some(entry) = self.service(id).waiting.first_entry()
            && *entry.key() <= now_at
        {
            for (caller, query) in entry.remove() {
                self.answer_read(id, caller, &query);
            }
        }
        self.poll_soon(id);
    }

    /// Describes the requests that still wait at the first of these nodes that has any.
    pub(super) fn describe_pending(&mut self, ids: &[NodeId]) -> Option<String> {
        ids.iter().find_map(|&id| {
            let service = self.service(id);
            (!service.is_idle()).then(|| format!("{id}: {service:?}"))
        })
    }
}

fn to_client_refusal(why: ReadRefused) -> ClientRefusal {
    match why {
        ReadRefused::Busy => ClientRefusal::Busy,
        ReadRefused::NotReached { .. } => ClientRefusal::NotReached,
        _ => ClientRefusal::NotLeader,
    }
}
