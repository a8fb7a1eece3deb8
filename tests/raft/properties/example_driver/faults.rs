//! Under random faults, each acknowledged write counts once and each refused one never, and no read
//! is stale.

use std::sync::Mutex;
use std::sync::mpsc::{Receiver, TryRecvError};

use fastrand::Rng;
use raft_core::{Config, Message, NodeId};
use raft_sim::harness::n;

use super::cluster::Cluster;
use super::driver::{Answer, Job};

#[test]
fn acknowledged_writes_under_random_faults_count_once() {
    let answers = Mutex::new(Vec::new());
    test_size::run_seeds(test_size::share(128), |seed| {
        let of_seed = run(seed);
        answers.lock().unwrap().extend(of_seed);
    });
    if !test_size::has_default_seeds() {
        return;
    }
    let answers = answers.into_inner().unwrap();
    let acknowledged = answers.iter().filter(|it| matches!(it, Answer::Applied(_))).count();
    println!("{acknowledged} of {} answers acknowledge a write", answers.len());
    assert!(acknowledged > answers.len() / 10);
    // A node gives this answer only when it installs a snapshot.
    assert!(answers.contains(&Answer::Unknown));
}

fn small_limits(config: &mut Config) {
    (config.snapshot_after_bytes, config.trailing_bytes_max) = (500, 100);
    (config.snapshot_chunk_bytes_max, config.unapplied_bytes_max) = (150, 100);
}

fn run(seed: u64) -> Vec<Answer> {
    let mut rng = Rng::with_seed(seed);
    let mut cluster = Cluster::new(rng.u64(..), small_limits);
    let mut clients = Clients::default();
    for tick in 0..600 {
        let id = n(rng.u64(1..=3));
        match rng.u8(..100) {
            0..2 => cluster.cut_off = cluster.leader(),
            2 => cluster.cut_off = rng.bool().then_some(id),
            3 if rng.bool() => cluster.restart(id),
            3 => cluster.drivers.get_mut(&id).unwrap().host.is_doomed = true,
            4..25 => clients.reads.push((clients.acknowledged, cluster.read(id))),
            _ => {
                let word = format!("<{tick}>");
                clients.waiting.push((cluster.propose(id, &word), word));
            }
        }
        let late = disturb_messages(&mut cluster, &mut rng);
        cluster.tick();
        cluster.jobs.extend(late);
        clients.collect_answers();
        assert_eq!(cluster.stopped.first().map(|(error, _)| error), None);
    }
    cluster.drivers.values_mut().for_each(|driver| driver.host.is_doomed = false);
    let text = cluster.final_text();
    clients.collect_answers();
    clients.check(&text);
    for driver in cluster.drivers.values() {
        assert!(driver.host.synced.log.entries.len() < 60, "the stored log is not compacted");
    }
    clients.answered.into_iter().filter_map(|(answer, _)| answer).collect()
}

/// Loses messages and damages chunks. Returns copies of some messages, to arrive later.
fn disturb_messages(cluster: &mut Cluster, rng: &mut Rng) -> Vec<(NodeId, Job)> {
    let mut late = Vec::new();
    cluster.jobs.retain_mut(|(to, job)| {
        let Job::Message(origin, envelope) = job else { return true };
        match (rng.u8(..20), &mut envelope.message) {
            (0, _) => late.push((*to, Job::Message(*origin, envelope.clone()))),
            (1, Message::SnapshotChunk { bytes: Some(bytes), .. }) => {
                *bytes = vec![b'?'; bytes.len()].into();
            }
            _ => {}
        }
        rng.u8(..30) != 0
    });
    late
}

#[derive(Default)]
struct Clients {
    waiting: Vec<(Receiver<Answer>, String)>,
    /// Without an answer if the node has crashed.
    answered: Vec<(Option<Answer>, String)>,
    /// The greatest length of the text that an answer has named.
    acknowledged: usize,
    /// Each with the length that was acknowledged when it began.
    reads: Vec<(usize, Receiver<Option<Vec<u8>>>)>,
}

impl Clients {
    fn collect_answers(&mut self) {
        self.waiting.retain(|(receiver, word)| {
            let answer = receiver.try_recv();
            match answer {
                Err(TryRecvError::Empty) => return true,
                Ok(Answer::Applied(length)) => self.acknowledged = self.acknowledged.max(length),
                _ => {}
            }
            self.answered.push((answer.ok(), word.clone()));
            false
        });
    }

    fn check(&self, text: &str) {
        assert!(self.waiting.is_empty(), "never answered: {:?}", self.waiting);
        for (answer, word) in &self.answered {
            let ends: Vec<_> = text.match_indices(word).map(|(at, _)| at + word.len()).collect();
            match answer {
                Some(Answer::Applied(length)) => assert_eq!(ends, [*length], "acknowledged {word}"),
                Some(Answer::Refused) => assert!(ends.is_empty(), "refused {word} is applied"),
                Some(Answer::Unknown) | None => assert!(ends.len() <= 1, "{word} counts twice"),
            }
        }
        for (acknowledged, read) in &self.reads {
            let answer = read.try_recv();
            assert_ne!(answer, Err(TryRecvError::Empty), "a read is never answered");
            if let Ok(Some(seen)) = answer {
                assert!(text.as_bytes().starts_with(&seen), "a read has seen another text");
                assert!(seen.len() >= *acknowledged, "a read is stale");
            }
        }
    }
}
