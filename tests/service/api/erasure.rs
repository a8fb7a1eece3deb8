//! Erases a person in random histories, and searches the bytes of every disk and every answer for the
//! name. The times are those of the table in `docs/protection.md`.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use fastrand::Rng;
use http_body_util::BodyExt as _;
use leaderboard_app::cli::run_embedded;
use raft_testkit::{Machine, Work, World};
use serde_json::json;
use service_tests::client::{Client, Endpoint, request};
use service_tests::program::NodeArguments;
use test_size::run_seeds;
use tokio::time::{sleep, timeout};

/// In the person's ids, display name, metadata and reasons, and nowhere else.
const MARK: &str = "Zaphod";
const BOARDS: [&str; 2] = ["a", "b"];
const BACKUP: &str = "backup follow /archive --keep 8s --base-interval 4s";

fn has_mark(bytes: &[u8]) -> bool {
    bytes.windows(MARK.len()).any(|it| it == MARK.as_bytes())
}

fn marked_files(machine: &Machine) -> Vec<String> {
    let disk = machine.disk();
    let is_marked = |name: &String| {
        let bytes = disk.read(name).unwrap();
        has_mark(&bytes) || has_mark(&unscrambled(bytes))
    };
    disk.names().into_iter().filter(is_marked).collect()
}

/// Takes any file for a segment, as in `raft-wal/FORMAT.md`. So it also finds what no reader would replay.
fn unscrambled(mut bytes: Vec<u8>) -> Vec<u8> {
    let Some(salt) = bytes.get(24..32) else { return bytes };
    let salt = u64::from_le_bytes(salt.try_into().unwrap());
    for (number, sector) in (0_u64..).zip(bytes.chunks_mut(512)) {
        let x = salt.wrapping_add(number.wrapping_mul(0x9E37_79B9_7F4A_7C15));
        let x = (x ^ (x >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let x = (x ^ (x >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        let mask = (x ^ (x >> 31)).to_le_bytes();
        sector.iter_mut().zip(mask.iter().cycle()).for_each(|(byte, mask)| *byte ^= mask);
    }
    bytes
}

struct Studio {
    world: World,
    nodes: [Machine; 3],
    /// Has the archive, and runs the balancer and the commands.
    vault: Machine,
    /// Sends the requests.
    front: Machine,
}

impl Studio {
    fn new(world: World) -> Self {
        let (nodes, [vault, front]) = (
            ["n1", "n2", "n3"].map(|it| world.machine(it)),
            ["vault", "front"].map(|it| world.machine(it)),
        );
        let studio = Self { world, nodes, vault, front };
        (0..3).for_each(|it| studio.start_node(it));
        let nodes = studio.endpoints();
        serve(
            &studio.vault,
            &format!("balancer --listen 0.0.0.0:80 --no-api-keys --nodes {nodes}"),
        );
        serve(&studio.vault, &format!("{BACKUP} --endpoints {nodes}"));
        studio
    }

    fn endpoints(&self) -> String {
        self.nodes.each_ref().map(|it| format!("{}:80", it.ip())).join(",")
    }

    fn start_node(&self, at: usize) {
        let peers = [0, 1, 2].map(|it| format!("{}={}:70", it + 1, self.nodes[it].ip())).join(",");
        let (data_dir, http, raft) = (Path::new("/data"), "0.0.0.0:80", "0.0.0.0:70");
        let node = NodeArguments { id: at + 1, data_dir, http, raft, peers: &peers }.words();
        let options = "--no-api-keys --insecure-peers --segment-bytes 64KiB --election-timeout 1s \
                       --heartbeat-interval 250ms";
        serve(&self.nodes[at], &format!("{} {options}", node.join(" ")));
    }

    /// Returns the output of a command that fails.
    async fn try_run(&self, line: &str) -> Result<(), String> {
        self.output_of(line).await.map(drop)
    }

    async fn output_of(&self, line: &str) -> Result<String, String> {
        let words = line.split(' ').map(str::to_owned).collect();
        let ended = self.vault.spawn(run_embedded(words, std::future::pending())).await.unwrap();
        if ended.exit_code == 0 { Ok(ended.output) } else { Err(ended.output) }
    }

    /// Whether the node says that its disk is free of erased players.
    async fn purge(&self, node: &Machine) -> bool {
        self.request_snapshot(node, "60s").await["erased"].as_bool().unwrap()
    }

    async fn request_snapshot(&self, node: &Machine, timeout: &'static str) -> serde_json::Value {
        let to = Endpoint(SocketAddr::new(node.ip(), 80));
        let send = async move {
            to.send("POST", "/v1/snapshots", &[("request-timeout", timeout)], "").await.json()
        };
        self.front.spawn(send).await.unwrap()
    }

    /// Runs the commands of the manual for the person.
    async fn erase_as_manual_says(&self, endpoint: &Machine) -> Result<(), String> {
        let page = include_str!("../../../docs/protection.md");
        let section = page.split("\n## ").find(|it| it.starts_with("Erase a person")).unwrap();
        for line in section.lines().filter_map(|it| it.strip_prefix("$ leaderboard ")) {
            let line = line.replace("alice", MARK);
            self.try_run(&format!("{line} --endpoints {}:80", endpoint.ip())).await?;
        }
        Ok(())
    }

    async fn command(&self, line: &str) {
        self.try_run(&format!("{line} --endpoints {}", self.endpoints())).await.unwrap();
    }

    /// Returns the index of a write that has succeeded.
    async fn send(&self, line: String, body: serde_json::Value) -> Option<u64> {
        let to = Endpoint(SocketAddr::new(self.vault.ip(), 80));
        let send = async move {
            let (method, target) = line.split_once(' ').unwrap();
            let body = if body.is_null() { String::new() } else { body.to_string() };
            let answer =
                to.send(method, target, &[("content-type", "application/json")], body).await;
            assert!(![400, 405, 415].contains(&answer.status.as_u16()), "{line}: {answer:?}");
            answer.status.is_success().then(|| answer.raft_index())
        };
        self.front.spawn(send).await.unwrap()
    }

    /// Returns the person's last id.
    async fn play(&self, rng: &mut Rng) -> String {
        let mut id = format!("{MARK}-0");
        for step in 1..rng.u32(3..30) {
            let (board, score) = (rng.choice(BOARDS).unwrap(), rng.u8(..100));
            let (at, none) = (format!("/v1/boards/{board}"), json!(null));
            let (line, body) = match rng.u8(..16) {
                0 => (format!("DELETE {at}"), none),
                1 => (
                    format!("PUT {at}"),
                    json!({ "capacity": rng.u8(1..4), "season": format!("s{step}") }),
                ),
                2 => (format!("POST {at}/seasons/s{}:seal", rng.u32(..step)), none),
                3 => (
                    format!("PUT /v1/players/{id}/name"),
                    json!({ "display_name": format!("{MARK} B.") }),
                ),
                4 => {
                    (format!("PUT /v1/hidden/{id}"), json!({ "reason": format!("{MARK} cheats") }))
                }
                5 => (format!("DELETE {at}/players/{id}"), none),
                6 => (
                    format!("PATCH /v1/players/{id}"),
                    json!({ "player": format!("{MARK}-{step}") }),
                ),
                7 => {
                    self.command("snapshot").await;
                    continue;
                }
                8..=10 => (
                    format!("POST {at}/scores"),
                    json!({ "player": format!("p{step}"), "score": score }),
                ),
                _ => (
                    format!("POST {at}/scores"),
                    json!({ "player": id, "score": score, "metadata": { "by": MARK } }),
                ),
            };
            let is_rename = line.starts_with("PATCH");
            if self.send(line, body).await.is_some() && is_rename {
                id = format!("{MARK}-{step}");
            }
        }
        id
    }

    /// The requests to the nodes and the balancer whose answers have the name.
    async fn marked_answers(&self, targets: Vec<String>) -> Vec<String> {
        let servers = self.nodes.iter().chain([&self.vault]).map(|it| SocketAddr::new(it.ip(), 80));
        let ask = |to| targets.iter().map(move |it| marked_answer(to, it.clone()));
        let asked = futures_util::future::join_all(Vec::from_iter(servers.flat_map(ask)));
        self.front.spawn(asked).await.unwrap().into_iter().flatten().collect()
    }
}

fn serve(machine: &Machine, line: &str) {
    let words = line.split_whitespace().map(str::to_owned).collect();
    drop(machine.spawn(async {
        let ended = run_embedded(words, std::future::pending()).await;
        panic!("{ended:?}");
    }));
}

async fn marked_answer(to: SocketAddr, target: String) -> Option<String> {
    // A node sends only two backups and a few exports at a time.
    let mut answer = loop {
        match Client::new().open(to, request("GET", &target, &[], "")).await.unwrap() {
            busy if [429, 503].contains(&busy.status().as_u16()) => {
                sleep(Duration::from_millis(50)).await;
            }
            answer => break answer,
        }
    };
    assert!([200, 404].contains(&answer.status().as_u16()), "{target}: {answer:?}");
    let mut bytes = Vec::new();
    while let Ok(Some(frame)) = timeout(Duration::from_millis(300), answer.frame()).await {
        bytes.extend(frame.unwrap().into_data().unwrap_or_default());
    }
    has_mark(&bytes).then(|| format!("{to}{target}"))
}

fn reads(before: &[u64]) -> Vec<String> {
    let mut targets = Vec::from(
        ["/v1/backup", "/v1/hidden", "/v1/bans", "/v1/cluster", "/metrics"].map(str::to_owned),
    );
    for board in BOARDS {
        let resumed = before.iter().map(|it| format!("/stream?last_event_id={it}"));
        let plain = ["/top", "/export", "/seasons", "/stream"].map(str::to_owned);
        targets.extend(resumed.chain(plain).map(|it| format!("/v1/boards/{board}{it}")));
    }
    targets
}

async fn erase_and_search(world: World, seed: u64) {
    let (studio, rng) = (Studio::new(world), &mut Rng::with_seed(seed));
    studio.command("status --wait 30s").await;
    studio.world.sleep(Duration::from_secs(2)).await;
    for board in BOARDS {
        studio.command(&format!("boards set {board} --season s0")).await;
    }
    let score = json!({ "player": format!("{MARK}-0"), "score": 50 });
    let first = studio.send("POST /v1/boards/a/scores".to_owned(), score).await.unwrap();
    assert!(!studio.marked_answers(reads(&[])).await.is_empty(), "the search finds a name");
    let mut files = studio.nodes.iter().flat_map(marked_files);
    assert!(files.any(|it| it.starts_with("segment-")), "the search sees into a log");
    let id = studio.play(rng).await;
    let last =
        studio.send("POST /add_vote".to_owned(), json!({ "player": "other" })).await.unwrap();
    studio.marked_answers(reads(&[first])).await; // Fills the caches.
    studio.send(format!("DELETE /v1/players/{id}"), json!(null)).await; // There may be no row.
    if seed % 2 == 1 {
        studio.send(format!("PUT /v1/bans/{id}"), json!({ "keep_scores": false })).await.unwrap();
        studio.send(format!("DELETE /v1/bans/{id}"), json!(null)).await.unwrap();
    }
    if rng.u8(..3) == 0 {
        let node = rng.usize(..3);
        if rng.bool() {
            studio.command("snapshot").await;
        }
        studio.nodes[node].power_off();
        studio.start_node(node);
    }
    studio.command("status --wait 30s").await;
    let none: [String; 0] = [];
    assert_eq!(studio.marked_answers(reads(&[first, last])).await, none, "seed {seed}");

    studio.command("snapshot").await;
    assert_eq!(Vec::from_iter(studio.nodes.iter().flat_map(marked_files)), none, "seed {seed}");
    studio.world.sleep(Duration::from_secs(8 + 2 * 4)).await;
    assert_eq!(marked_files(&studio.vault), none, "seed {seed}");
    studio.world.sleep(Duration::from_secs(15)).await;
    let log = (0..=last + 1).map(|it| format!("/v1/log?after={it}")).collect();
    assert_eq!(studio.marked_answers(log).await, none, "seed {seed}");
}

#[test]
#[ignore = "slow: left to the gate"]
fn erased_name_leaves_every_disk_and_answer_in_its_time() {
    run_seeds(6, |seed| World::run(seed, async |world| erase_and_search(world, seed).await));
}

async fn studio_with_person(world: World) -> Studio {
    let studio = Studio::new(world);
    studio.command("status --wait 30s").await;
    studio.world.sleep(Duration::from_secs(2)).await;
    studio.send("POST /add_vote".to_owned(), json!({ "player": MARK })).await.unwrap();
    studio.command("status --wait 30s").await;
    studio
}

/// A cluster that has just erased a person.
async fn studio_with_erasure(world: World) -> Studio {
    let studio = studio_with_person(world).await;
    studio.send(format!("DELETE /v1/players/{MARK}"), json!(null)).await.unwrap();
    studio.command("status --wait 30s").await;
    studio
}

async fn vote_at(node: IpAddr, times: u32) {
    let to = Endpoint(SocketAddr::new(node, 80));
    let headers = [("content-type", "application/json")];
    for _ in 0..times {
        to.send("POST", "/add_vote", &headers, json!({ "player": "other" }).to_string()).await;
    }
}

async fn assert_purges(studio: &Studio, node: &Machine) {
    assert!(!marked_files(node).is_empty(), "the search sees into the log");
    assert!(studio.purge(node).await);
    assert_eq!(marked_files(node), [] as [String; 0]);
}

#[test]
#[ignore = "slow: left to the gate"]
fn purge_during_failover_succeeds() {
    // The same seed elects the same leader, so one of these runs pauses it.
    for paused in 0..3 {
        World::run(1, async |world| {
            let studio = studio_with_erasure(world).await;
            let node = &studio.nodes[(paused + 1) % 3];
            // Only on an open connection to the leader can a command be in doubt.
            studio.front.spawn(vote_at(node.ip(), 1)).await.unwrap();
            studio.nodes[paused].pause();
            assert_purges(&studio, node).await;
        });
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn purge_during_overload_succeeds() {
    World::run(1, async |world| {
        world.set_knob("queued proposals", 1);
        let studio = studio_with_erasure(world).await;
        for node in &studio.nodes {
            drop(studio.front.spawn(vote_at(node.ip(), 40)));
        }
        futures_util::future::join_all(studio.nodes.iter().map(|it| assert_purges(&studio, it)))
            .await;
    });
}

/// The time for a snapshot of a large state.
const SNAPSHOT_TIME: Duration = Duration::from_secs(5);

/// Runs the command. Only the first node is slow, and `meanwhile` begins during its first snapshot.
async fn purge_slowly(
    studio: &Studio,
    endpoint: &Machine,
    timeout: &str,
    meanwhile: impl Future<Output = ()>,
) -> Result<String, String> {
    studio.nodes[0].slow_down(Work::Snapshot, SNAPSHOT_TIME..=SNAPSHOT_TIME);
    let line = format!("snapshot --timeout {timeout} --endpoints {}:80", endpoint.ip());
    let later = async {
        studio.world.sleep(SNAPSHOT_TIME / 2).await;
        meanwhile.await;
    };
    futures_util::future::join(studio.output_of(&line), later).await.0
}

fn assert_no_disk_has_name(studio: &Studio) {
    assert_eq!(Vec::from_iter(studio.nodes.iter().flat_map(marked_files)), [""; 0]);
}

#[test]
fn command_shows_and_awaits_purge_that_outlasts_requests_and_further_removals() {
    World::run(1, async |world| {
        let studio = studio_with_erasure(world).await;
        studio.command("transfer 1").await;
        let removals = async {
            for _ in 0..20 {
                studio.send("POST /add_vote".to_owned(), json!({ "player": "other" })).await;
                studio.send("DELETE /v1/players/other".to_owned(), json!(null)).await.unwrap();
                studio.world.sleep(Duration::from_secs(1)).await;
            }
        };
        let output = purge_slowly(&studio, &studio.vault, "4s", removals).await.unwrap();
        for step in ["node 1 is writing a snapshot", "node 1 is writing a second snapshot"] {
            assert_eq!(output.matches(step).count(), 1, "{output}");
        }
        assert_no_disk_has_name(&studio);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn command_awaits_purge_through_restart_and_change_of_leader() {
    World::run(1, async |world| {
        let studio = studio_with_erasure(world).await;
        studio.command("transfer 1").await;
        let node = &studio.nodes[0];
        let restart = async {
            node.power_off();
            studio.start_node(0);
        };
        purge_slowly(&studio, node, "60s", restart).await.unwrap();
        assert_no_disk_has_name(&studio);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn command_names_node_that_stops_or_fills_its_disk_during_purge() {
    let faults: [fn(&Machine); 2] = [Machine::power_off, |it| it.disk().set_capacity(Some(0))];
    for fault in faults {
        World::run(1, async |world| {
            let studio = studio_with_erasure(world).await;
            studio.command("transfer 2").await;
            let node = &studio.nodes[0];
            let output =
                purge_slowly(&studio, node, "4s", async { fault(node) }).await.unwrap_err();
            assert!(output.contains("on the disk of node 1. "), "{output}");
        });
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn command_gives_up_on_node_that_crashes_in_each_purge() {
    World::run(1, async |world| {
        let studio = studio_with_erasure(world).await;
        studio.command("transfer 2").await;
        let node = &studio.nodes[0];
        let crashes = async {
            for _ in 0..8 {
                node.kill();
                studio.start_node(0);
                studio.world.sleep(SNAPSHOT_TIME).await;
            }
        };
        let output = purge_slowly(&studio, node, "60s", crashes).await.unwrap_err();
        assert!(output.contains("on the disk of node 1. "), "{output}");
    });
}

#[test]
fn repeated_request_goes_on_with_purge_and_tells_of_success_only_at_its_end() {
    World::run(1, async |world| {
        let studio = studio_with_erasure(world).await;
        let node = &studio.nodes[0];
        node.slow_down(Work::Snapshot, SNAPSHOT_TIME..=SNAPSHOT_TIME);
        assert_eq!(studio.request_snapshot(node, "4s").await["code"], "deadline_passed");
        assert_eq!(studio.request_snapshot(node, "4s").await["erased"], false);
        assert_eq!(studio.request_snapshot(node, "4s").await["erased"], true);
        assert_eq!(marked_files(node), [""; 0]);
    });
}

#[test]
fn purge_after_late_copy_of_erasure_or_score_purges_again() {
    World::run(1, async |world| {
        let studio = studio_with_person(world).await;
        let node = &studio.nodes[0];
        let score = json!({ "player": MARK }).to_string();
        let requests = [
            ("POST", "/add_vote".to_owned(), score),
            ("DELETE", format!("/v1/players/{MARK}"), String::new()),
        ];
        let send = async |(method, target, body): (&'static str, String, String)| {
            let to = Endpoint(SocketAddr::new(node.ip(), 80));
            let headers = [("content-type", "application/json"), ("idempotency-key", method)];
            let answer =
                studio.front.spawn(async move { to.send(method, &target, &headers, body).await });
            assert_eq!(answer.await.unwrap().status, 200);
            studio.command("status --wait 30s").await;
        };
        for request in requests.clone() {
            send(request).await;
        }
        assert_purges(&studio, node).await;
        for late_copy in requests {
            send(late_copy).await;
            assert_purges(&studio, node).await;
        }
    });
}

#[test]
fn erasure_during_purge_gets_purge_of_its_own() {
    World::run(1, async |world| {
        let studio = studio_with_person(world).await;
        studio.send("POST /add_vote".to_owned(), json!({ "player": "other" })).await.unwrap();
        studio.send("DELETE /v1/players/other".to_owned(), json!(null)).await.unwrap();
        let node = &studio.nodes[0];
        node.slow_down(Work::Snapshot, SNAPSHOT_TIME..=SNAPSHOT_TIME);
        assert_eq!(studio.request_snapshot(node, "1s").await["code"], "deadline_passed");
        studio.erase_as_manual_says(node).await.unwrap();
        assert_no_disk_has_name(&studio);
    });
}

#[test]
fn steps_of_manual_through_balancer_or_one_node_purge_every_member() {
    for is_balancer in [true, false] {
        World::run(1, async |world| {
            let studio = studio_with_person(world).await;
            let endpoint = if is_balancer { &studio.vault } else { &studio.nodes[1] };
            studio.erase_as_manual_says(endpoint).await.unwrap();
            assert_no_disk_has_name(&studio);
        });
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn steps_of_manual_name_member_that_lacks_erasure() {
    World::run(1, async |world| {
        let studio = studio_with_person(world).await;
        let [first, second, lagging] = &studio.nodes;
        studio.command("transfer 1").await;
        [first, second].into_iter().for_each(|it| studio.world.cut(it, lagging));
        let output = studio.erase_as_manual_says(first).await.unwrap_err();
        assert!(output.contains("on the disk of node 3. "), "{output}");
        assert!(!studio.purge(lagging).await && !marked_files(lagging).is_empty());
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn purge_after_restart_is_due_twelve_hours_after_erasure() {
    const HOUR_MS: i64 = 3_600_000;
    World::run(1, async |world| {
        let studio = studio_with_erasure(world).await;
        studio.world.sleep(Duration::from_secs(11)).await;
        for (hours, is_purged) in [(11, false), (13, true)] {
            for (at, node) in studio.nodes.iter().enumerate() {
                node.power_off();
                node.set_clock_offset_ms(hours * HOUR_MS);
                studio.start_node(at);
            }
            studio.world.sleep(Duration::from_secs(12)).await;
            let purged = studio.nodes.each_ref().map(|it| marked_files(it).is_empty());
            assert_eq!(purged, [is_purged; 3], "after {hours} hours");
        }
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn stopped_backup_is_reported_also_after_restart_of_nodes() {
    World::run(1, async |world| {
        let studio = studio_with_person(world).await;
        studio.vault.power_off();
        for (at, node) in studio.nodes.iter().enumerate() {
            node.power_off();
            studio.start_node(at);
        }
        studio.command("status --wait 20s").await;
        studio.world.sleep(Duration::from_secs(32)).await;
        let status = format!("status --endpoints {}", studio.endpoints());
        let output = studio.try_run(&status).await.unwrap_err();
        assert!(output.contains("the continuous backup has stopped"), "{output}");
    });
}
