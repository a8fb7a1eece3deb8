//! Runs the command lines and probes of the Dockerfile and of `deploy/` through the life of a cluster,
//! with the commands of `docs/containers.md`. The test plays the orchestrator.

use std::cell::Cell;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use http::{Request, StatusCode};
use http_body_util::Full;
use serde_json::{Value, json};

pub(super) use engine::skip_reason;
use engine::{Engine, HOST, prepare_host};
use files::Manifests;
use service_tests::Result;
use service_tests::client::Client;
use service_tests::polling::Polling;

mod engine;
mod files;

/// The position of the balancer, after five nodes.
const BALANCER_POD: usize = 5;
/// Between two votes of a player, so that other tests get the processors too.
const PAUSE: Duration = Duration::from_millis(50);

pub(super) async fn statefulset_life_keeps_exact_sums(keep: &Path) -> Result<()> {
    prepare_host().await?;
    let manifests = Manifests::read(Path::new(HOST).join("secrets/mounted"))?;
    let specs = (0..BALANCER_POD).map(|ordinal| manifests.node(ordinal));
    let specs = specs.chain([manifests.balancer()]).collect::<Result<_>>()?;
    let mut pods = Engine::new(specs, keep)?;
    start_all(&mut pods, &[0, 1, 2, BALANCER_POD]).await?;
    let load = Load::new((pods.ip(BALANCER_POD), 8080).into())?;
    load.during(async {
        grow(&mut pods, &load).await?;
        reconcile(&pods, 0, 3, &load).await?;
        for at in [4, 3] {
            pods.stop(at).await?;
        }
        replace_volume(&mut pods, 0, 3, &load).await?;
        // The new pods have their old volumes.
        grow(&mut pods, &load).await?;
        for at in (0..5).rev() {
            pods.stop(at).await?;
            load.wait_for_progress().await?;
            let committed = cluster_view(&pods, (at + 1) % 5).await?["commit_index"].as_u64();
            pods.specs[at].env.push(("LEADERBOARD_JOIN".to_owned(), "true".to_owned()));
            start_all(&mut pods, &[at]).await?;
            let applied = cluster_view(&pods, at).await?["applied_index"].as_u64();
            assert!(applied >= committed, "pod {at} is ready at {applied:?} of {committed:?}");
        }
        // Two at once, and with `--join`.
        pods.lose_volume(4).await?;
        replace_volume(&mut pods, 1, 5, &load).await?;
        // In the other order: the pods go first.
        for at in [4, 3] {
            pods.stop(at).await?;
        }
        reconcile(&pods, 0, 3, &load).await
    })
    .await
}

pub(super) async fn compose_lost_volume_keeps_exact_sums(keep: &Path) -> Result<()> {
    prepare_host().await?;
    let mut specs = files::compose_services(Path::new(HOST))?;
    let mut lone = files::image("lone", None)?;
    lone.env.push(("LEADERBOARD_NO_API_KEYS".to_owned(), "1".to_owned()));
    specs.push(lone);
    let mut containers = Engine::new(specs, keep)?;
    start_all(&mut containers, &[0, 1, 2, 3, 4, 5]).await?;
    let load = Load::new((containers.ip(3), 8080).into())?;
    load.during(async {
        load.wait_for_progress().await?;
        replace_volume(&mut containers, 2, 3, &load).await?;
        undo_deletion(&containers, 4).await
    })
    .await
}

/// Deletes a board, and brings it back in the backup's container, with the operators' key.
async fn undo_deletion(engine: &Engine, backup: usize) -> Result<()> {
    let (archive, polling) = ("/var/lib/leaderboard/archive", Polling::start());
    let verify = format!("leaderboard backup verify {archive}");
    while let Err(why) = engine.exec(backup, &verify).await {
        polling.sleep_or_fail(why.to_string()).await?;
    }
    for line in ["boards set monza", "submit monza ann 10", "boards delete monza --yes"] {
        engine.exec(0, &format!("leaderboard {line}")).await?;
    }
    let restore = format!("leaderboard backup restore-board {archive} monza");
    assert!(engine.exec(backup, &restore).await.is_err(), "the backup's key can write");
    let key = std::fs::read_to_string(format!("{HOST}/secrets/mounted/admin-key"))?;
    engine.exec(backup, &format!("env LEADERBOARD_API_KEY={key} {restore}")).await?;
    let rank = engine.exec(0, "leaderboard rank monza ann").await?;
    assert!(rank.starts_with("ann has 10,"), "{rank}");
    Ok(())
}

async fn start_all(engine: &mut Engine, all: &[usize]) -> Result<()> {
    all.iter().try_for_each(|&at| engine.start(at))?;
    for &at in all {
        engine.wait_until_ready(at).await?;
    }
    Ok(())
}

async fn grow(pods: &mut Engine, load: &Load) -> Result<()> {
    for at in [3, 4] {
        pods.start(at)?;
    }
    for at in [3, 4] {
        pods.wait_until_alive(at).await?;
        assert!(pods.check_ready(at).await.is_err(), "pod {at} is ready, and no member");
    }
    reconcile(pods, 0, 5, load).await?;
    pods.wait_until_ready(3).await?;
    pods.wait_until_ready(4).await
}

/// The command runs in the very container that is empty.
async fn replace_volume(engine: &mut Engine, at: usize, count: u64, load: &Load) -> Result<()> {
    engine.lose_volume(at).await?;
    engine.wait_until_alive(at).await?;
    assert!(engine.check_ready(at).await.is_err(), "an empty node is ready");
    reconcile(engine, at, count, load).await?;
    engine.wait_until_ready(at).await
}

/// Runs the command, and checks that the members are right and that it has nothing left to do.
async fn reconcile(engine: &Engine, at: usize, count: u64, load: &Load) -> Result<()> {
    let line = format!("leaderboard members reconcile {count} --wait 1m");
    engine.exec(at, &line).await?;
    assert_eq!(engine.exec(at, &line).await?, format!("the members are the voters 1 to {count}\n"));
    let list: Value =
        serde_json::from_str(&engine.exec(at, "leaderboard members list -o json").await?)?;
    let members = list["members"].as_array().ok_or("no members")?;
    let members: Vec<_> = members.iter().map(|it| json!([it["id"], it["kind"]])).collect();
    assert_eq!(members, (1..=count).map(|id| json!([id, "voter"])).collect::<Vec<_>>());
    load.wait_for_progress().await
}

async fn cluster_view(engine: &Engine, at: usize) -> Result<Value> {
    let key = std::fs::read_to_string(format!("{HOST}/secrets/mounted/admin-key"))?;
    let request = Request::get("/v1/cluster").header("Authorization", format!("Bearer {key}"));
    let (status, view) =
        Client::new().json((engine.ip(at), 8081).into(), request.body(Full::default())?).await?;
    assert_eq!(status, StatusCode::OK, "{view}");
    Ok(view)
}

/// Players that each add 1 again and again, so every answer must be the number of their votes.
struct Load {
    balancer: SocketAddr,
    key: String,
    acknowledged: Cell<u64>,
    enough: Cell<bool>,
}

impl Load {
    fn new(balancer: SocketAddr) -> Result<Self> {
        let key = std::fs::read_to_string(format!("{HOST}/secrets/game-key"))?;
        Ok(Self { balancer, key, acknowledged: Cell::new(0), enough: Cell::new(false) })
    }

    async fn during(&self, life: impl Future<Output = Result<()>>) -> Result<()> {
        let life = async { life.await.map(|()| self.enough.set(true)) };
        tokio::try_join!(life, self.play("a"), self.play("b"), self.play("c"))?;
        println!("{} votes", self.acknowledged.get());
        Ok(())
    }

    async fn play(&self, player: &str) -> Result<()> {
        let client = Client::new();
        for votes in 1.. {
            // The last vote begins after the last change.
            let is_last = self.enough.get();
            let sum = self.vote(&client, player, votes).await?;
            assert_eq!(sum, votes, "the sum of {player}");
            self.acknowledged.set(self.acknowledged.get() + 1);
            if is_last {
                break;
            }
            tokio::time::sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Repeats a vote until it is acknowledged, and returns the player's sum.
    async fn vote(&self, client: &Client, player: &str, number: u64) -> Result<Value> {
        let polling = Polling::start();
        loop {
            let request = Request::post("/add_vote")
                .header("Authorization", format!("Bearer {}", self.key))
                .header("Content-Type", "application/json")
                .header("Idempotency-Key", format!("{player}-{number}"));
            let body = json!({ "player": player, "score": 1 }).to_string();
            match client.json(self.balancer, request.body(Full::from(body))?).await? {
                (StatusCode::OK, mut answer) => return Ok(answer["score"].take()),
                (status, answer) => polling.sleep_or_fail(format!("{status}: {answer}")).await?,
            }
        }
    }

    async fn wait_for_progress(&self) -> Result<()> {
        let (polling, goal) = (Polling::start(), self.acknowledged.get() + 30);
        while self.acknowledged.get() < goal {
            polling.sleep_or_fail("no votes are acknowledged").await?;
        }
        Ok(())
    }
}
