//! A driver of your own around `raft-core`: each node has a thread, the transport is a channel, and
//! the storage is a value that outlives the thread, as a disk does.
//!
//! `cargo run -p raft-core --example driver` writes at three nodes, kills the leader, writes again,
//! and starts the dead one from what it had stored. A driver for production also takes snapshots,
//! which shorten the log: see `election_by_hand.rs`.

#![allow(clippy::disallowed_types, reason = "the protocol has no clock, its driver has")]

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use raft_core::{
    Config, Envelope, Fate, Input, Instant, LogIndex, Membership, Node, NodeId, Output, Payload,
    Receipt, Restored, Timestamp, Write,
};

/// Something for the thread of a node to do.
enum Job {
    Message(Envelope),
    /// A command, and where to say whether it was applied.
    Propose(Bytes, Sender<bool>),
    /// Ends the thread, as a crash does: nothing is saved.
    Crash,
}

/// The storage of a node. A real one writes to a file, and syncs it before it returns the receipt.
#[derive(Clone)]
struct Disk(Arc<Mutex<Restored>>);

impl Disk {
    fn write(&self, write: Write) -> Receipt {
        let mut disk = self.0.lock().expect("nobody panics with it");
        disk.hard_state = write.hard_state().unwrap_or(disk.hard_state);
        if let Some(from) = write.truncate_from() {
            disk.entries.retain(|entry| entry.index < from);
        }
        disk.entries.extend(write.entries().to_vec());
        write.into_receipt()
    }
}

/// The loop of a node: waits for jobs or the time limit, and carries out what the node wants.
struct Driver {
    node: Node,
    disk: Disk,
    channels: Channels,
    /// The replicated state: all commands, in the order of the log.
    words: Arc<Mutex<Vec<Bytes>>>,
    /// The senders of answers, by the index of the entry.
    waiting: BTreeMap<LogIndex, Sender<bool>>,
    begin: std::time::Instant,
}

impl Driver {
    fn now(&self) -> Instant {
        Instant::default().after(self.begin.elapsed())
    }

    fn run(mut self, jobs: &Receiver<Job>) {
        let mut output = Output::default();
        loop {
            let left = self.node.deadline().as_nanos().saturating_sub(self.now().as_nanos());
            let first = match jobs.recv_timeout(Duration::from_nanos(left)) {
                Ok(job) => Some(job),
                Err(RecvTimeoutError::Timeout) => {
                    self.node.step(self.now(), Input::Timer);
                    None
                }
                Err(RecvTimeoutError::Disconnected) => return,
            };
            // All that has queued up comes before one poll, so it shares a write and a message.
            for job in first.into_iter().chain(jobs.try_iter()) {
                match job {
                    Job::Message(message) => self.node.step(self.now(), Input::Message(message)),
                    Job::Propose(command, answer) => self.propose(command, answer),
                    Job::Crash => return,
                }
            }
            self.node.poll(&mut output);
            while !output.is_empty() {
                self.handle_output(&mut output);
                self.node.poll(&mut output);
            }
        }
    }

    fn propose(&mut self, command: Bytes, answer: Sender<bool>) {
        let clock = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let timestamp = Timestamp(clock.as_millis() as u64);
        match self.node.propose(self.now(), timestamp, vec![command]) {
            Ok(proposed) => drop(self.waiting.insert(proposed.first.index, answer)),
            Err(_not_the_leader) => drop(answer.send(false)),
        }
    }

    fn handle_output(&mut self, output: &mut Output) {
        // Messages need not wait for the disk: the node holds back what does.
        for message in output.messages.drain(..) {
            let channels = self.channels.lock().expect("nobody panics with it");
            // A message to a dead node is lost, as on any network.
            let _ = channels[&message.to].send(Job::Message(message));
        }
        if let Some(write) = output.write.take() {
            let receipt = self.disk.write(write);
            self.node.step(self.now(), Input::Written(receipt));
        }
        for entry in output.committed.drain_entries() {
            if let Payload::Command(word) = entry.payload {
                self.words.lock().expect("nobody panics with it").push(word);
            }
            self.node.step(self.now(), Input::Applied(entry.index));
            if let Some(answer) = self.waiting.remove(&entry.index) {
                let _ = answer.send(true);
            }
        }
        for proposal in output.proposals.drain(..).filter(|it| it.fate != Fate::Committed) {
            if let Some(answer) = self.waiting.remove(&proposal.first.index) {
                let _ = answer.send(false);
            }
        }
        // Without snapshots there is nothing else to do. This program proposes no reads or changes.
        *output = Output::default();
    }
}

struct Member {
    disk: Disk,
    jobs: Sender<Job>,
    words: Arc<Mutex<Vec<Bytes>>>,
    thread: JoinHandle<()>,
}

/// Starts a node from its disk. `seed` must differ in each life of a node.
fn spawn_member(id: NodeId, seed: u64, disk: Disk, channels: &Channels) -> Member {
    let (jobs, queue) = channel();
    channels.lock().expect("nobody panics with it").insert(id, jobs.clone());
    let restored = disk.0.lock().expect("nobody panics with it").clone();
    let begin = std::time::Instant::now();
    let node = Node::new(Config::new(id, seed), restored, Instant::default());
    let node = node.expect("the disk has what a node wrote");
    let words = Arc::<Mutex<Vec<Bytes>>>::default();
    let driver = Driver {
        node,
        disk: disk.clone(),
        channels: Arc::clone(channels),
        words: Arc::clone(&words),
        waiting: BTreeMap::new(),
        begin,
    };
    let thread = std::thread::spawn(move || driver.run(&queue));
    Member { disk, jobs, words, thread }
}

/// The way to each node; a restarted one has a new channel.
type Channels = Arc<Mutex<BTreeMap<NodeId, Sender<Job>>>>;

/// Proposes a word at one node after the other, until one leads and has applied it.
fn propose_until_applied(members: &[Option<Member>], word: &'static str) -> usize {
    loop {
        for (place, member) in members.iter().enumerate() {
            let Some(member) = member else { continue };
            let (answer, answered) = channel();
            let _ = member.jobs.send(Job::Propose(word.into(), answer));
            if answered.recv() == Ok(true) {
                println!("{word:?} is applied; node {} leads", place + 1);
                return place;
            }
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn main() {
    let ids = [1, 2, 3].map(|number| NodeId::new(number).expect("not zero"));
    let members = Membership::new(ids).expect("three different nodes");
    let channels = Channels::default();
    let new = |id: NodeId| {
        let disk = Disk(Arc::new(Mutex::new(Restored::empty(members.clone()))));
        Some(spawn_member(id, id.get(), disk, &channels))
    };
    let mut nodes = ids.map(new);
    let leader = propose_until_applied(&nodes, "before");

    let dead = nodes[leader].take().expect("it answered");
    let _ = dead.jobs.send(Job::Crash);
    dead.thread.join().expect("it ends without a panic");
    println!("node {} is dead", leader + 1);
    propose_until_applied(&nodes, "meanwhile");

    nodes[leader] = Some(spawn_member(ids[leader], 100 + ids[leader].get(), dead.disk, &channels));
    propose_until_applied(&nodes, "after");
    for (id, node) in ids.iter().zip(&nodes) {
        let words = &node.as_ref().expect("all run").words;
        while words.lock().expect("nobody panics with it").len() < 3 {
            std::thread::sleep(Duration::from_millis(10));
        }
        println!("{id} has {:?}", words.lock().expect("nobody panics with it"));
    }
}
