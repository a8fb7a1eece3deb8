//! Runs the command lines and probes of the Dockerfile and of `deploy/` through the life of a cluster,
//! with the commands of `docs/containers.md`. The test plays the orchestrator.
//!
//! While nodes come and go, clients write, and every score must count once. For Compose, the tests
//! cover the first start, a lost volume, a replaced API key, and a deleted board that comes back
//! from the backup. For the manifests, they cover the first start, growing and shrinking, lost
//! volumes, and a rolling restart with the same version. For both, they cover TLS for clients,
//! imports and exports. `tests/service/containers/lint` checks the files against their schemas.

use std::cell::Cell;
use std::path::Path;
use std::time::Duration;

use http::{Request, StatusCode};
use http_body_util::Full;
use serde_json::{Value, json};

pub(super) use engine::skip_reason;
use engine::{Engine, on_host, prepare_host};
use files::{HOST, Manifests, Spec};
use server::Server;
use service_tests::Result;
use service_tests::polling::Polling;

mod engine;
mod files;
mod server;

/// The position of the balancer, after five nodes.
const BALANCER_POD: usize = 5;
/// Positions in the Compose file, after three nodes.
const BALANCER: usize = 3;
const BACKUP: usize = 4;
const BALANCER_SECRETS: usize = 5;
/// Between two votes of a player, so that other tests get the processors too.
const PAUSE: Duration = Duration::from_millis(50);

pub(super) async fn statefulset_life_keeps_exact_sums(keep: &Path) -> Result<()> {
    prepare_host().await?;
    let manifests = Manifests::read(Path::new(HOST).join("secrets/mounted"))?;
    let specs = (0..BALANCER_POD).map(|ordinal| manifests.node(ordinal));
    let specs = specs.chain([manifests.balancer()]).collect::<Result<_>>()?;
    let mut pods = Engine::new(specs, keep)?;
    start_all(&mut pods, &[0, 1, 2, BALANCER_POD]).await?;
    let load = Load::new(Server::Tls((pods.ip(BALANCER_POD), 8080).into()))?;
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
    start_all(&mut containers, &[BALANCER_SECRETS]).await?;
    start_all(&mut containers, &[0, 1, 2, BALANCER, BACKUP, BALANCER_SECRETS + 1]).await?;
    let load = Load::new(Server::Plaintext((containers.ip(BALANCER), 8080).into()))?;
    load.during(async {
        load.wait_for_progress().await?;
        replace_volume(&mut containers, 2, 3, &load).await?;
        undo_deletion(&containers, BACKUP).await
    })
    .await
}

pub(super) async fn compose_with_tls_follows_replaced_keys(keep: &Path) -> Result<()> {
    prepare_host().await?;
    let specs = files::compose_services(Path::new(HOST))?;
    let mut containers = Engine::new(specs.into_iter().map(with_tls).collect(), keep)?;
    start_all(&mut containers, &[BALANCER_SECRETS]).await?;
    start_all(&mut containers, &[0, 1, 2, BALANCER]).await?;
    assert_has_only_balancer_files(&containers, BALANCER).await?;
    // The key is the operator's, so a bare `chmod 600` would lock the node out.
    let log = std::fs::read_to_string(keep.join("leaderboard-0.log"))?;
    assert!(log.contains("chown it to the node's user 10001, and only then chmod"), "{log}");

    let expect = async |key: &str, path: &str, status: u16| {
        let curl = format!(
            "curl -s -o /dev/null -w '%{{http_code}}' --cacert $LEADERBOARD_CA \
             -H 'Authorization: Bearer {key}' https://balancer:8080{path}"
        );
        wait_for_success(&containers, 0, &format!("test $({curl}) = {status}")).await
    };
    let old = on_host("cat secrets/game-key").await?;
    expect(&old, "/lb/status", 200).await?;
    // `sed -i` replaces the file.
    let replace = "sed -i '/^game /d' secrets/mounted/keys
        leaderboard key new --name game-2 --scope submit 2>&1 >>secrets/mounted/keys | grep lbk_";
    expect(on_host(replace).await?.trim(), "/add_vote -d player=ada", 200).await?;
    expect(&old, "/lb/status", 401).await?;

    import_and_export(&containers).await?;
    containers.stop(BALANCER_SECRETS).await
}

pub(super) async fn statefulset_with_tls_passes_probes_and_imports(keep: &Path) -> Result<()> {
    prepare_host().await?;
    let manifests = Manifests::read(Path::new(HOST).join("secrets/mounted"))?;
    let specs = (0..3).map(|ordinal| manifests.node(ordinal)).chain([manifests.balancer()]);
    let mut pods = Engine::new(specs.collect::<Result<_>>()?, keep)?;
    pods.start(0)?;
    pods.wait_until_alive(0).await?;
    assert!(pods.check_ready(0).await.is_err(), "a lone pod is ready");
    start_all(&mut pods, &[1, 2, 3]).await?;
    assert_has_only_balancer_files(&pods, 3).await?;
    import_and_export(&pods).await?;
    export_beyond_memory_buffer(&mut pods).await
}

/// Turns on TLS for clients in Compose as the manual says, which changes no probe.
fn with_tls(mut spec: Spec) -> Spec {
    let nodes = spec.command.iter_mut().filter(|it| it.starts_with("--nodes="));
    let endpoints = spec.env.iter_mut().filter(|(name, _)| name == "LEADERBOARD_ENDPOINTS");
    for list in nodes.chain(endpoints.map(|(_, value)| value)) {
        *list = list.replacen("leaderboard", "https://leaderboard", 1).replace(',', ",https://");
    }
    let files = [
        ("HTTP_TLS_CERT", "http.pem"),
        ("HTTP_TLS_KEY", "http.key"),
        ("NODES_CA", "ca.pem"),
        ("CA", "ca.pem"),
    ];
    for (name, file) in files {
        spec.env.push((format!("LEADERBOARD_{name}"), format!("/run/secrets/leaderboard/{file}")));
    }
    spec
}

async fn assert_has_only_balancer_files(engine: &Engine, at: usize) -> Result<()> {
    let files = engine.exec(at, "ls /run/secrets/leaderboard").await?;
    assert_eq!(files, "ca.pem\nhttp.key\nhttp.pem\nkeys\n");
    Ok(())
}

async fn import_and_export(engine: &Engine) -> Result<()> {
    let import = r"printf 'player,score\nalice,10\n,5\n' | leaderboard import default - --add";
    let refused = engine.exec(0, &format!("{import} >&2 || true; cat import.refused.csv")).await?;
    assert!(refused.contains(",5"), "{refused}");
    let rows = engine.exec(0, "leaderboard export default -").await?;
    assert!(rows.contains("alice,10"), "{rows}");
    Ok(())
}

/// An export that outgrows its buffer needs a temporary file, and says so if that cannot grow.
async fn export_beyond_memory_buffer(engine: &mut Engine) -> Result<()> {
    let fill = r#"leaderboard boards set big
        seq -f '{"player":"player-%g","score":1}' 300 | leaderboard import big -"#;
    engine.exec(0, fill).await?;
    let export = "leaderboard export big - --buffer-bytes 1000";
    assert_eq!(engine.exec(0, export).await?.lines().count(), 301);
    engine.specs[0].has_tmp = false;
    assert_eq!(engine.exec(0, export).await?.lines().count(), 301);
    let limited = format!("trap '' XFSZ; ulimit -f 1; {export}");
    let error = engine.exec(0, &limited).await.err().ok_or("no file was needed")?.to_string();
    assert!(error.contains("Set TMPDIR"), "{error}");
    Ok(())
}

async fn wait_for_success(engine: &Engine, at: usize, line: &str) -> Result<()> {
    let polling = Polling::start();
    while let Err(why) = engine.exec(at, line).await {
        polling.sleep_or_fail(why.to_string()).await?;
    }
    Ok(())
}

/// Deletes a board, and brings it back in the backup's container, with the operators' key.
async fn undo_deletion(engine: &Engine, backup: usize) -> Result<()> {
    let archive = "/var/lib/leaderboard/archive";
    wait_for_success(engine, backup, &format!("leaderboard backup verify {archive}")).await?;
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
    let node = Server::Tls((engine.ip(at), 8081).into());
    let (status, view) = node.json(request.body(Full::default())?).await?;
    assert_eq!(status, StatusCode::OK, "{view}");
    Ok(view)
}

/// Players that each add 1 again and again, so every answer must be the number of their votes.
struct Load {
    balancer: Server,
    key: String,
    acknowledged: Cell<u64>,
    enough: Cell<bool>,
}

impl Load {
    fn new(balancer: Server) -> Result<Self> {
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
        for votes in 1.. {
            // The last vote begins after the last change.
            let is_last = self.enough.get();
            let sum = self.vote(player, votes).await?;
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
    async fn vote(&self, player: &str, number: u64) -> Result<Value> {
        let polling = Polling::start();
        loop {
            let request = Request::post("/add_vote")
                .header("Authorization", format!("Bearer {}", self.key))
                .header("Content-Type", "application/json")
                .header("Idempotency-Key", format!("{player}-{number}"));
            let body = json!({ "player": player, "score": 1 }).to_string();
            match self.balancer.json(request.body(Full::from(body))?).await? {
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
