//! Clients that add and read scores during faults, and record all answers.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use tokio::task::{JoinHandle, LocalSet};
use tokio::time::{Instant, sleep, timeout};

use crate::real::Result;
use crate::real::client::{Client, Outcome, Vote};
use crate::registers::{self, Answer, Asked, Observed};

const CLIENTS: u64 = 12;
const PLAYERS: u64 = 6;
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
    doors: RefCell<Vec<SocketAddr>>,
}

impl Load {
    /// Starts clients that use these addresses. Each sends one request at a time.
    pub(crate) fn start(
        clients: &LocalSet,
        doors: Vec<SocketAddr>,
    ) -> (Rc<Self>, Vec<JoinHandle<()>>) {
        let load = Rc::new(Self {
            begin: Instant::now(),
            seen: RefCell::default(),
            acknowledged: Cell::new(0),
            read: Cell::new(0),
            enough: Cell::new(false),
            doors: RefCell::new(doors),
        });
        let client = |number| {
            let load = Rc::clone(&load);
            clients.spawn_local(async move { load.run_client(number).await })
        };
        let tasks = (0..CLIENTS).map(client).collect();
        (load, tasks)
    }

    /// The numbers of acknowledged votes and answered reads.
    pub(crate) fn completed_counts(&self) -> (u64, u64) {
        (self.acknowledged.get(), self.read.get())
    }

    /// Makes all clients use these addresses from now on.
    #[allow(dead_code, reason = "not every test has doors that close")]
    pub(crate) fn set_endpoints(&self, doors: Vec<SocketAddr>) {
        self.doors.replace(doors);
    }

    fn random_endpoint(&self, dice: &mut fastrand::Rng) -> SocketAddr {
        let doors = self.doors.borrow();
        doors[dice.usize(..doors.len())]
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
        door: SocketAddr,
        player: u64,
    ) -> bool {
        let player = format!("player-{player}");
        let call = self.now();
        let asked = timeout(ANSWER_MAX, http.score(door, &player, ATTEMPT));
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
            let player = dice.u64(..PLAYERS);
            if dice.u8(..3) == 0 {
                let door = self.random_endpoint(&mut dice);
                if !self.read_at(client, &http, door, player).await {
                    sleep(Duration::from_millis(20)).await;
                }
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
            let door = self.random_endpoint(dice);
            match timeout(ANSWER_MAX, http.add_score_within(door, vote, ATTEMPT)).await {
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
