//! Clients that add and read scores during faults, and record all answers.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use search_tests::registers::{self, Answer, Asked, Observed};
use service_tests::Result;
use service_tests::client::Client;
use service_tests::polling::Polling;
use service_tests::votes::{Outcome, Vote};
use tokio::task::{JoinHandle, LocalSet};
use tokio::time::{Instant, sleep, timeout};

const CLIENTS: u64 = 12;
const PLAYERS: u64 = 6;
/// This many more votes, and a quarter as many reads, are progress.
const PROGRESS: u64 = 60;
/// The longest pause of a client between two operations. Without pauses, the load would take the
/// processors from all other tests.
const PAUSE_MS_MAX: u64 = 100;
/// The timeout of one attempt. [`VOTE_MAX`] is that of a vote with all its attempts.
const ATTEMPT: &str = "500ms";
/// A client waits no longer than this, even if the node does not keep to the timeout.
const ANSWER_MAX: Duration = Duration::from_millis(700);
const VOTE_MAX: Duration = Duration::from_secs(20);

/// The operations of the clients, with their answers.
pub(crate) struct Load {
    begin: Instant,
    seen: RefCell<Vec<Observed>>,
    acknowledged: Cell<u64>,
    read: Cell<u64>,
    enough: Cell<bool>,
    endpoints: RefCell<Vec<SocketAddr>>,
}

impl Load {
    /// Starts clients that use these addresses. Each sends one request at a time.
    pub(crate) fn start(
        clients: &LocalSet,
        endpoints: Vec<SocketAddr>,
    ) -> (Rc<Self>, Vec<JoinHandle<()>>) {
        let load = Rc::new(Self {
            begin: Instant::now(),
            seen: RefCell::default(),
            acknowledged: Cell::new(0),
            read: Cell::new(0),
            enough: Cell::new(false),
            endpoints: RefCell::new(endpoints),
        });
        let client = |number| {
            let load = Rc::clone(&load);
            clients.spawn_local(async move { load.run_client(number).await })
        };
        let tasks = (0..CLIENTS).map(client).collect();
        (load, tasks)
    }

    /// Waits until more votes are acknowledged and more reads answered.
    pub(crate) async fn wait_for_progress(&self) -> Result<()> {
        let (votes, reads, polling) = (self.acknowledged.get(), self.read.get(), Polling::start());
        while self.acknowledged.get() < votes + PROGRESS || self.read.get() < reads + PROGRESS / 4 {
            polling.sleep_or_fail("the clients make no progress").await?;
        }
        Ok(())
    }

    /// Makes all clients use these addresses from now on.
    pub(crate) fn set_endpoints(&self, endpoints: Vec<SocketAddr>) {
        self.endpoints.replace(endpoints);
    }

    fn random_endpoint(&self, dice: &mut fastrand::Rng) -> SocketAddr {
        let endpoints = self.endpoints.borrow();
        endpoints[dice.usize(..endpoints.len())]
    }

    /// Ends the clients and checks that their history is linearizable (Herlihy and Wing): one order
    /// of votes and reads must explain all answers. Returns the number of operations.
    pub(crate) async fn stop_and_check(&self, tasks: Vec<JoinHandle<()>>) -> Result<usize> {
        self.enough.set(true);
        for task in tasks {
            task.await?;
        }
        let seen = self.seen.borrow();
        registers::check_linearizable(&seen)?;
        Ok(seen.len())
    }

    /// Sends an extra read and records it.
    pub(crate) async fn read_at(
        &self,
        client: u64,
        http: &Client,
        endpoint: SocketAddr,
        player: u64,
    ) -> bool {
        let player = format!("player-{player}");
        let call = self.now();
        let asked = timeout(ANSWER_MAX, http.score(endpoint, &player, ATTEMPT));
        let Ok(Ok(score)) = asked.await else { return false };
        let answered = Some((self.now(), Answer::Score(score)));
        self.record_operation(Observed { client, player, call, asked: Asked::Read, answered });
        self.read.set(self.read.get() + 1);
        true
    }

    fn now(&self) -> u64 {
        u64::try_from(self.begin.elapsed().as_nanos()).expect("a short test")
    }

    fn record_operation(&self, observed: Observed) {
        self.seen.borrow_mut().push(observed);
    }

    async fn run_client(&self, client: u64) {
        let (http, mut dice) = (Client::new(), fastrand::Rng::with_seed(client));
        for number in 0_u64.. {
            if self.enough.get() {
                return;
            }
            sleep(Duration::from_millis(dice.u64(..PAUSE_MS_MAX))).await;
            let player = dice.u64(..PLAYERS);
            if dice.u8(..3) == 0 {
                let endpoint = self.random_endpoint(&mut dice);
                self.read_at(client, &http, endpoint, player).await;
            } else {
                let key = Some(format!("client-{client}-{number}"));
                let player = format!("player-{player}");
                let vote = Vote { player, score: dice.i64(1..1000), key };
                self.add_until_acknowledged(client, &http, &vote, &mut dice).await;
            }
        }
    }

    /// Repeats a vote at any node until it is acknowledged.
    async fn add_until_acknowledged(
        &self,
        client: u64,
        http: &Client,
        vote: &Vote,
        dice: &mut fastrand::Rng,
    ) {
        let (call, begin) = (self.now(), Instant::now());
        let mut doubtful = false;
        let answer = loop {
            let endpoint = self.random_endpoint(dice);
            match timeout(ANSWER_MAX, http.add_score_within(endpoint, vote, ATTEMPT)).await {
                Ok(Ok((Outcome::Acknowledged, Some(score)))) => break Some(Answer::Added(score)),
                Ok(Ok((Outcome::NotApplied, _))) => {}
                Ok(_) | Err(_) => doubtful = true,
            }
            if begin.elapsed() > VOTE_MAX || self.enough.get() {
                break (!doubtful).then_some(Answer::NotApplied);
            }
            sleep(Duration::from_millis(20)).await;
        };
        if matches!(answer, Some(Answer::Added(_))) {
            self.acknowledged.set(self.acknowledged.get() + 1);
        }
        let answered = answer.map(|answer| (self.now(), answer));
        let (player, asked) = (vote.player.clone(), Asked::Add(vote.score));
        self.record_operation(Observed { client, player, call, asked, answered });
    }
}
