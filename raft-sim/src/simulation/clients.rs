//! The clients of the simulation. Each has one operation at a time, and tries another node after a
//! timeout.

use std::rc::Rc;
use std::time::Duration;

use raft_core::{Instant, LogIndex};

use super::traffic::{AttemptId, ClientAnswer, ClientRefusal, ClientRequest, Traffic};
use super::{SimEvent, Simulation};
use crate::history::{End, Freshness, Request};
use crate::machine::{Operation, Workload};

/// The longest time that a client spends on one operation.
pub(super) const OPERATION_MAX: Duration = Duration::from_secs(6);

/// How long a request that a node forwards to the leader is valid.
pub(super) const FORWARD_MAX: Duration = Duration::from_secs(2);

/// No command is proposed again this long after its operation began, so a state machine must
/// recognize a repetition for this time.
pub const RETRY_MAX: Duration = Duration::from_secs(10);

/// The behaviour of the clients, drawn from the seed.
#[derive(Clone, Debug, PartialEq)]
pub struct ClientOptions {
    /// The number of clients; ten times as many in a flood.
    pub count: u64,
    /// Whether there are ten times as many clients as the cluster can serve.
    pub flood: bool,
    /// Request timeout: how long a client waits for an answer.
    pub timeout: Duration,
    /// Attempts: how many nodes a client tries for one operation.
    pub attempts: u32,
    /// The longest delay between the commit of an entry and its application.
    pub apply_max: Duration,
}

impl ClientOptions {
    pub(super) fn random(random: &mut fastrand::Rng) -> Self {
        let millis = |of: u64| Duration::from_millis(of);
        Self {
            count: random.u64(1..=8),
            flood: random.u8(..8) == 0,
            timeout: millis([50, 150, 400, 1_000][random.usize(..4)]),
            attempts: random.u32(1..=6),
            apply_max: millis([1, 3, 3, 100][random.usize(..4)]),
        }
    }

    /// Changes the options so that the cluster can serve all clients, and they wait for their
    /// answers.
    pub(super) fn without_overload(self) -> Self {
        let apply_max = self.apply_max.min(Duration::from_millis(3));
        Self {
            count: self.count.max(4),
            flood: false,
            timeout: Duration::from_secs(1),
            apply_max,
            ..self
        }
    }

    pub(super) fn total_clients(&self) -> u64 {
        if self.flood { self.count * 10 } else { self.count }
    }
}

/// A client.
#[derive(Debug)]
pub(super) struct Client {
    /// How often the client had a chance to begin an operation.
    ticks: u64,
    under_way: Option<OpenOperation>,
    /// The highest index that the client has been told.
    seen: LogIndex,
}

/// An operation that has not ended.
#[derive(Debug)]
struct OpenOperation {
    /// The place of the operation in the history.
    operation: usize,
    number: u64,
    began: Instant,
    attempt: u32,
    /// Whether the client was told that the last attempt had no effect.
    refused: bool,
    /// Whether some attempt may have had an effect.
    doubtful: bool,
    waits_until: Instant,
}

impl Client {
    pub(super) fn new() -> Self {
        Self { ticks: 0, under_way: None, seen: LogIndex(0) }
    }

    /// The highest index that the client has been told.
    pub(super) fn highest_seen_index(&self) -> LogIndex {
        self.seen
    }

    pub(super) fn is_idle(&self) -> bool {
        self.under_way.is_none()
    }
}

impl<W: Workload> Simulation<W> {
    /// Starts the clients, one after the other. The last one waits for the second phase.
    pub(super) fn start_clients(&mut self) {
        for client in 0..self.options.clients.total_clients() {
            self.clients.push(Client::new());
            self.schedule_client_tick(client);
        }
        self.clients.push(Client::new());
    }

    /// The client that tests for progress in the second phase.
    pub(super) fn probe_client_id(&self) -> u64 {
        self.options.clients.total_clients()
    }

    pub(super) fn schedule_client_tick(&mut self, client: u64) {
        let ClientOptions { count, .. } = self.options.clients;
        let times = |count| u32::try_from(count).expect("a few");
        let often = self.options.client_interval * times(count);
        let wait = match (self.chaos, self.begin_operations) {
            (true, _) => often * 2,
            (false, true) => Duration::from_millis(50) * times(self.probe_client_id()),
            (false, false) => Duration::from_millis(200),
        };
        let wait = self.random_delay(wait);
        self.schedule(wait, SimEvent::Traffic(Traffic::Tick(client)));
    }

    /// Gives a client that got its answer a new step soon, besides its regular steps.
    fn schedule_client_step(&mut self, client: u64) {
        let wait = self.random_delay(self.options.client_interval);
        if self.chaos {
            self.schedule(wait, SimEvent::Traffic(Traffic::Step(client)));
        }
    }

    /// Steps a client: it begins an operation, or tries another node if it has waited too
    /// long.
    pub(super) fn step_client(&mut self, client: u64) {
        let (now, prober) = (self.cluster.now, self.probe_client_id());
        let me = &mut self.clients[client_index(client)];
        me.ticks += 1;
        let Some(under_way) = &mut me.under_way else {
            let may_begin = if client == prober {
                me.seen == LogIndex(0) // Otherwise it has its answer.
            } else {
                self.begin_operations && self.may_inject_fault()
            };
            if may_begin {
                self.begin_operation(client);
            }
            return;
        };
        if !under_way.refused {
            if now < under_way.waits_until {
                return;
            }
            under_way.doubtful = true;
        }
        if self.may_retry(client) {
            self.report.retries += 1;
            self.send_request(client);
        } else {
            self.abandon_operation(client);
        }
    }

    fn begin_operation(&mut self, client: u64) {
        let number = self.clients[client_index(client)].ticks;
        let seen = self.clients[client_index(client)].seen;
        let request = match self.workload.next(client, number, &mut self.random) {
            // In a lull clients only read.
            Operation::Write { .. }
                if self.chaos && self.cluster.now < self.trouble.quiet_until =>
            {
                return;
            }
            Operation::Write { command, repeatable } => Request::Write { command, repeatable },
            // Only a write is progress.
            Operation::Query(_) if client == self.probe_client_id() => return,
            Operation::Query(query) => Request::Read { query, how: self.random_consistency(seen) },
        };
        self.report.operations += 1;
        let called = self.report.events;
        let operation = self.history.record_call((client, number), request, called);
        let began = self.cluster.now;
        self.clients[client_index(client)].under_way = Some(OpenOperation {
            operation,
            number,
            began,
            attempt: 0,
            refused: false,
            doubtful: false,
            waits_until: began,
        });
        self.send_request(client);
    }

    fn random_consistency(&mut self, seen: LogIndex) -> Freshness {
        let more = self.random.u64(..8).saturating_sub(4);
        match self.random.u8(..8) {
            0..=2 => Freshness::Linearizable,
            3 | 4 => Freshness::Lease,
            5 | 6 => Freshness::AtLeast(LogIndex(seen.0 + more)),
            _ => Freshness::Stale,
        }
    }

    /// Sends the current operation of a client to a node.
    fn send_request(&mut self, client: u64) {
        let mut ids = self.cluster.ids();
        let mut timeout = self.options.clients.timeout;
        if client == self.probe_client_id() {
            ids.retain(|id| self.good.contains(id));
            timeout = self.max_election_timeout().max(Duration::from_millis(100));
        }
        let anyone = self.random.usize(..ids.len().max(1));
        let Some(&anyone) = ids.get(anyone) else { return };
        // Like a balancer, the client knows the leader more often than not.
        let knows = self.random.u8(..3) > 0;
        let to = self.pick_leader().filter(|to| knows && ids.contains(to)).unwrap_or(anyone);
        let now = self.cluster.now;
        let me = &mut self.clients[client_index(client)];
        let under_way = me.under_way.as_mut().expect("there is something to ask");
        under_way.attempt += 1;
        under_way.refused = false;
        under_way.waits_until = now.after(timeout);
        let caller = AttemptId {
            client,
            number: under_way.number,
            attempt: under_way.attempt,
            operation: under_way.operation,
            began: under_way.began,
            until: under_way.waits_until,
            via: None,
        };
        let request = self.history.operation(caller.operation).request.clone();
        let asked = ClientRequest { caller, request };
        let workload = Rc::clone(&self.workload);
        self.trace_frequent_event(&(2_u8, to, &asked), || {
            format!("{} → {to}", asked.describe(&*workload))
        });
        self.send_client_message(Traffic::Request(to, asked));
    }

    fn may_retry(&self, client: u64) -> bool {
        let Some(under_way) = &self.clients[client_index(client)].under_way else { return false };
        let request = &self.history.operation(under_way.operation).request;
        let repeatable = !matches!(request, Request::Write { repeatable: false, .. });
        let tries = self.options.clients.attempts;
        let age = self.cluster.now.since(under_way.began);
        (repeatable || !under_way.doubtful)
            && (under_way.attempt < tries || client == self.probe_client_id())
            && age < OPERATION_MAX
    }

    fn abandon_operation(&mut self, client: u64) {
        let under_way = self.clients[client_index(client)].under_way.take();
        let OpenOperation { operation, number, doubtful, .. } =
            under_way.expect("there is something");
        let at = self.report.events;
        let end = if doubtful { End::Open } else { End::Refused { at } };
        self.report.given_up += 1;
        self.trace_frequent_event(&(3_u8, client, number, doubtful), || {
            format!("c{client}#{number} is given up, {}", if doubtful { "open" } else { "refused" })
        });
        self.history.record_operation_end(operation, end);
    }

    /// Gives an answer to a client. It ignores late answers, except that the prober accepts an
    /// answer to any of its attempts: it sends many, and a leader's disk may be slow for ever.
    pub(super) fn on_client_response(&mut self, caller: AttemptId, answer: ClientAnswer) {
        let (workload, request) =
            (Rc::clone(&self.workload), self.history.operation(caller.operation).request.clone());
        self.trace_frequent_event(&(4_u8, caller, &answer), || {
            format!("{caller} hears {}", answer.describe(&request, &*workload))
        });
        let AttemptId { client, number, attempt, operation, until, .. } = caller;
        let (now, at_event, prober) =
            (self.cluster.now, self.report.events, self.probe_client_id());
        let me = &mut self.clients[client_index(client)];
        let this_attempt =
            |it: &OpenOperation| it.attempt == attempt && !it.refused && now <= until;
        let late = client == prober && matches!(answer, ClientAnswer::Done { .. });
        let heard = |it: &OpenOperation| it.number == number && (late || this_attempt(it));
        if !me.under_way.as_ref().is_some_and(heard) {
            return;
        }
        let under_way = me.under_way.as_mut().expect("looked at just now");
        match answer {
            ClientAnswer::Done { position, response } => {
                me.under_way = None;
                me.seen = me.seen.max(position.index);
                let end = End::Answered { at: at_event, position, response };
                self.history.record_operation_end(operation, end);
                self.count_answer(operation);
                self.schedule_client_step(client);
            }
            ClientAnswer::Refused(why) => {
                under_way.refused = true;
                self.report.refused += 1;
                self.report.refused_busy += u64::from(why == ClientRefusal::Busy);
            }
            ClientAnswer::Unknown => {
                (under_way.refused, under_way.doubtful) = (true, true);
                self.report.told_unknown += 1;
            }
        }
    }

    fn count_answer(&mut self, operation: usize) {
        let report = &mut self.report;
        let counter = match self.history.operation(operation).request {
            Request::Write { .. } => &mut report.writes_acknowledged,
            Request::Read { how: Freshness::Linearizable, .. } => &mut report.linearizable_reads,
            Request::Read { how: Freshness::Lease, .. } => &mut report.lease_reads,
            Request::Read { how: Freshness::AtLeast(_), .. } => &mut report.session_reads,
            Request::Read { how: Freshness::Stale, .. } => &mut report.stale_reads,
        };
        *counter += 1;
    }

    /// Sends a message between a client and a node, which may be lost.
    pub(super) fn send_client_message(&mut self, traffic: Traffic) {
        let (loss, seed) = (self.random.f64(), self.random.u64(..));
        let calm = Duration::from_millis(5);
        let longest = if self.chaos { self.options.delay_max } else { calm };
        let wait = self.random_delay(longest);
        if self.chaos && loss < self.options.loss && self.may_inject_fault_with_seed(seed) {
            self.report.lost += 1;
            return self.trace_frequent_event(&(5_u8, seed), || format!("lost: {traffic}"));
        }
        self.schedule(wait, SimEvent::Traffic(traffic));
    }
}

/// The index of a client in the list.
pub(super) fn client_index(client: u64) -> usize {
    usize::try_from(client).expect("a few clients")
}
