//! Writes at the leader of three new nodes, while its subscribers follow a thousandth of the keys each.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_grpc::typed::{Context, Emits, Replicated, Subscription, Typed};
use raft_grpc::{Consistency, LocalCluster, LogIndex, RaftHandle};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::Outcome;
use crate::load::{ELECTION_TIMEOUT, Load, Rate, compare_rates};

const SERVICES: u64 = 1000;
const SUBSCRIPTIONS: u64 = 2000;

/// The key of the last write to each service.
const END: &str = "end";

/// Counts the writes to each key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Registry(BTreeMap<String, u64>);

impl Replicated for Registry {
    type Command = Vec<String>;
    type Response = ();

    /// So a `LocalCluster` checks no more than a node in production.
    const READS_BACK_EXACTLY: bool = false;

    fn apply(&mut self, keys: Vec<String>, _: Context) {
        for key in keys {
            *self.0.entry(key.clone()).or_default() += 1;
            Self::emit(key);
        }
    }
}

impl Emits for Registry {
    type Event = String;

    fn topic(key: &String) -> &str {
        key
    }
}

pub(crate) async fn compare() -> Outcome {
    for (name, offered) in [("5,000 writes a second offered", Some(5000)), ("no limit", None)] {
        let load = Load { callers: 64, batch: 1, offered };
        let none = ("no subscription", async || pass(load, 0).await);
        let many = ("2,000 subscriptions", async || pass(load, SUBSCRIPTIONS).await);
        println!("64 callers, {name}: {}", compare_rates(none, many).await?);
    }
    Ok(())
}

fn key(service: u64, instance: &str) -> String {
    format!("service-{service}/{instance}")
}

async fn write(node: RaftHandle<Typed<Registry>>, service: u64) -> Outcome {
    Ok(node.call(vec![key(service, "instance")]).await?)
}

/// Fails unless each subscriber has got exactly its events.
async fn pass(load: Load, subscriptions: u64) -> Outcome<Rate> {
    let (dir, mut subscribers) = (tempfile::tempdir()?, JoinSet::new());
    let cluster = LocalCluster::start(dir.path(), 3, |_| Typed::<Registry>::default()).await?;
    let node = &cluster.leader(ELECTION_TIMEOUT).await.ok_or("no node leads")?;
    for number in 0..subscriptions {
        let prefix = key(number % SERVICES, "");
        subscribers.spawn(count_events(node.subscribe(LogIndex(0)).under(prefix)));
    }
    let rate = load.run(node, write).await?;
    let writes: u64 = node.read(Consistency::Linearizable).await?.0.values().sum();
    node.call((0..SERVICES).map(|service| key(service, END)).collect()).await?;
    let counts = timeout(Duration::from_secs(60), subscribers.join_all()).await?;
    let events = counts.into_iter().sum::<Outcome<u64>>()?;
    if events != writes * subscriptions / SERVICES {
        return Err(format!("{events} events for {writes} writes").into());
    }
    cluster.shutdown().await?;
    Ok(rate)
}

async fn count_events(mut subscription: Subscription<Registry>) -> Outcome<u64> {
    let mut count = 0;
    loop {
        for key in subscription.recv().await?.events {
            if key.ends_with(END) {
                return Ok(count);
            }
            count += 1;
        }
    }
}
