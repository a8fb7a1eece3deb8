//! Hosts of several groups: their directories, backups, metrics and ports.

use std::assert_matches;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::Cursor;
use std::process::Command;

use metrics_exporter_prometheus::PrometheusBuilder;
use node_tests::real::{Counter, TEST_TIMEOUT, configs, decode_number, id, number_command};
use raft_grpc::{
    Backup, BackupReader, Consistency, DirectoryId, Fatal, GroupConfig, GroupId, Host, Inspector,
    LogIndex, LogPosition, Membership, NodeConfig, NodeIo, RaftHandle, RaftService, StartError,
    StateMachine as _, Term, rescue_backup,
};
use raft_wal::{SharedLog, WalConfig};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

async fn start_group(host: &Host, group: u64) -> RaftHandle<Counter> {
    host.start_group(GroupId(group), Counter::default()).await.unwrap().0
}

async fn add(node: &RaftHandle<Counter>, addend: u64) -> u64 {
    decode_number(&node.propose(number_command(addend)).await.unwrap().response)
}

async fn restore(host: &Host, group: u64, backup: Backup) -> Result<(), StartError> {
    let mut bytes = Vec::new();
    backup.state.write(&mut bytes).unwrap();
    host.restore_group(
        GroupId(group),
        [id(1)],
        backup.position,
        backup.timestamp,
        Cursor::new(bytes),
    )
    .await
}

/// A node can change from one group to several, but not back.
#[test]
fn single_log_directory_migrates_to_group_0() {
    let dir = tempfile::tempdir().expect("a directory");
    let [config] = configs(dir.path());
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let (node, task) = raft_grpc::start(config.clone(), Counter::default()).await.unwrap();
        node.propose(number_command(5)).await.expect("it is written");
        let directory_id = node.status().directory_id;
        node.shutdown().await;
        task.wait().await.expect("it stops in order");

        let host = Host::start(config.clone()).await.expect("it starts");
        let (node, _) = host.start_group(GroupId(0), Counter::default()).await.unwrap();
        let applied = node.propose(number_command(2)).await.expect("it is written");
        assert_eq!(decode_number(&applied.response), 7);
        assert_eq!(node.status().directory_id, directory_id, "the others know it by that");
        host.shutdown().await;

        let refused = raft_grpc::start(config, Counter::default()).await.map(drop).unwrap_err();
        assert!(refused.is_safety_refusal(), "{refused}");
        assert!(refused.to_string().contains("several groups"), "{refused}");
    });
}

#[tokio::test]
async fn directory_of_another_host_is_refused_before_any_group_starts() {
    let dir = tempfile::tempdir().unwrap();
    let [one, mut two] = configs(dir.path());
    let host = Host::start(one.clone()).await.unwrap();
    start_group(&host, 5).await;
    host.shutdown().await;
    two.data_dir = one.data_dir;
    let refused = Host::start(two).await.unwrap_err();
    assert!(
        refused.is_safety_refusal() && refused.to_string().contains("belongs to n1"),
        "{refused}"
    );
}

#[tokio::test]
#[ignore = "slow: left to the gate"]
async fn any_group_is_rescued_and_restored() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [[old], [new]] = dirs.each_ref().map(|dir| configs(dir.path()));
    let host = Host::start(old.clone()).await.unwrap();
    for group in [0, 1, 2] {
        add(&start_group(&host, group).await, 10 + group).await;
    }
    let live = host.group::<Counter>(GroupId(2)).unwrap().backup().await.unwrap();
    host.shutdown().await;
    let rescue = |group: Option<u64>| {
        let directory = Inspector::open(&old.data_dir).unwrap();
        let directory =
            group.into_iter().fold(directory, |it, group| it.group(GroupId(group)).unwrap());
        rescue_backup(directory, Counter::default()).unwrap()
    };

    let (host, mut ids) = (Host::start(new).await.unwrap(), Vec::new());
    for (group, backup, sum) in
        [(0, rescue(None), 10), (1, rescue(Some(1)), 11), (2, live, 12), (3, rescue(Some(1)), 11)]
    {
        restore(&host, group, backup).await.unwrap();
        let node = start_group(&host, group).await;
        assert_eq!(add(&node, 0).await, sum);
        assert!(!ids.contains(&node.status().cluster_id));
        ids.push(node.status().cluster_id);
    }
    assert_matches!(restore(&host, 1, rescue(None)).await, Err(StartError::GroupRuns(_)));
    let _empty =
        host.start_group_with(GroupId(9), GroupConfig::join(), Counter::default()).await.unwrap();
    host.stop_group(GroupId(9)).await;
    assert!(restore(&host, 9, rescue(None)).await.is_err(), "even an empty log is deleted first");
    host.stop_group(GroupId(1)).await;
    assert!(
        restore(&host, 1, rescue(None)).await.unwrap_err().to_string().contains("delete it first")
    );
    host.delete_group(GroupId(1)).await.unwrap();
    let again = restore(&host, 1, rescue(Some(1))).await;
    assert_matches!(again, Err(StartError::GroupDeleted(_)), "it has voted under that id");
    host.shutdown().await;
}

#[tokio::test]
async fn deleted_group_is_restored_under_its_number_but_runs_only_once() {
    let dir = tempfile::tempdir().unwrap();
    let [config] = configs(dir.path());
    let host = Host::start(config).await.unwrap();
    let node = start_group(&host, 1).await;
    add(&node, 5).await;
    let mut backups = Vec::new();
    for _ in 0..3 {
        backups.push(node.backup().await.unwrap());
    }
    // The old group gets a higher term than the restored one will have.
    for _ in 0..2 {
        host.stop_group(GroupId(1)).await;
        add(&start_group(&host, 1).await, 100).await;
    }
    let mut restore_again = async || {
        host.delete_group(GroupId(1)).await.unwrap();
        restore(&host, 1, backups.remove(0)).await
    };
    restore_again().await.unwrap();
    restore_again().await.expect("the first one has never run");
    assert_eq!(add(&start_group(&host, 1).await, 1).await, 6);
    assert_matches!(restore_again().await, Err(StartError::GroupDeleted(_)));
    host.shutdown().await;
}

/// Four threads of the runtime make two event loops.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn groups_on_several_loops_share_log_and_survive_restart() {
    let dir = tempfile::tempdir().unwrap();
    for boot in 1..=2 {
        let [config] = configs(dir.path());
        let (host, mut writers) = (Host::start(config).await.unwrap(), tokio::task::JoinSet::new());
        for group in 0..8 {
            let node = start_group(&host, group).await;
            writers.spawn(async move {
                for _ in 0..20 {
                    add(&node, 1).await;
                }
                add(&node, 0).await
            });
        }
        assert_eq!(writers.join_all().await, [20 * boot; 8]);
        host.shutdown().await;
    }
}

fn unpack_hosts(release: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let archive = format!("{}/real/hosts-{release}.tar.gz", env!("CARGO_MANIFEST_DIR"));
    let unpacked = Command::new("tar").args(["-xzf", &archive, "-C"]).arg(dir.path()).status();
    assert!(unpacked.unwrap().success());
    dir
}

/// `hosts-0.1.1.tar.gz` has three hosts of commit `1dd6ca47` that were killed. Each of the groups 0,
/// 1 and 2 had added its number plus one a hundred times, and had snapshots. `n4` ran group 5 alone.
#[tokio::test]
#[ignore = "slow: left to the gate"]
async fn hosts_of_release_0_1_1_open_whole() {
    let dir = unpack_hosts("0.1.1");
    let [one, two, three, mut alone] = configs(dir.path());
    alone.peers.retain(|peer, _| *peer == id(4));
    let mut hosts = Vec::new();
    for mut config in [one, two, three] {
        config.peers.remove(&id(4));
        let host = Host::start(config).await.unwrap();
        for group in host.stored_groups() {
            start_group(&host, group.0).await;
        }
        hosts.push(host);
    }
    for (host, group) in hosts.iter().flat_map(|host| (0..3).map(move |group| (host, group))) {
        let node = host.group::<Counter>(GroupId(group)).unwrap();
        assert_eq!(node.query(Consistency::Linearizable, |it| it.sum).await, Ok(100 * (group + 1)));
    }
    hosts.push(Host::start(alone).await.unwrap());
    let node = start_group(&hosts[3], 5).await;
    assert_eq!(add(&node, 0).await, 600);
    let status = node.status();
    assert_eq!(
        status.cluster_id.map(DirectoryId::get),
        Some(status.directory_id),
        "as in its state files"
    );
    for host in hosts {
        host.shutdown().await;
    }
}

/// `hosts-0.1.2.tar.gz` has three hosts of commit `a388bf15`. The groups 0 to 3 added their number
/// plus one 60 times, and took snapshots. Then group 2 was deleted. Group 3 was saved, went on, was
/// deleted, and was restored under its own number and as group 4. All added 40 times more, and the
/// hosts were killed. The last writes in the segments are zeroed, as by a power cut: the journals have them.
#[tokio::test]
#[ignore = "slow: left to the gate"]
async fn hosts_of_release_0_1_2_open_whole() {
    let dir = unpack_hosts("0.1.2");
    let sums = [(0, 100), (1, 200), (3, 400), (4, 440)];
    let mut hosts = Vec::new();
    for config in configs::<3>(dir.path()) {
        let host = Host::start(config).await.unwrap();
        assert_eq!(host.stored_groups(), sums.map(|(group, _)| GroupId(group)));
        for (group, _) in sums {
            start_group(&host, group).await;
        }
        hosts.push(host);
    }
    for (host, (group, sum)) in hosts.iter().flat_map(|host| sums.map(|it| (host, it))) {
        let node = host.group::<Counter>(GroupId(group)).unwrap();
        assert_eq!(node.query(Consistency::Linearizable, |it| it.sum).await, Ok(sum));
        assert_eq!(add(&node, 0).await, sum);
    }
    for host in &hosts {
        let again = host.start_group(GroupId(2), Counter::default()).await.map(drop);
        assert_matches!(again, Err(StartError::GroupDeleted(_)));
    }
    let restored = hosts[0].group::<Counter>(GroupId(3)).unwrap().status().cluster_id;
    assert_ne!(restored, hosts[0].group::<Counter>(GroupId(4)).unwrap().status().cluster_id);
    for host in hosts {
        host.shutdown().await;
    }
}

async fn start_hosts(configs: &[NodeConfig]) -> Vec<Host> {
    let mut hosts = Vec::new();
    for config in configs {
        hosts.push(Host::start(config.clone()).await.unwrap());
    }
    hosts
}

/// `hosts-0.1.3.tar.gz` has three killed hosts of commit `34b28bde`, each with a shared log of several
/// segments of 64 KiB. Each group that is left has added its number plus one a hundred times.
///
/// - Group 0 has no snapshot, so the cleaner has moved its first entries to later segments.
/// - Group 1 also got commands of 8 KiB, and was trimmed by a log budget of 1 MiB.
/// - Group 2 was deleted shortly before the end.
/// - The groups 3 and 4 were saved, went on for 100 terms, were deleted, and were restored under their
///   own numbers. Later `n1` alone deleted group 4 again, and stayed a voter.
#[tokio::test]
async fn hosts_of_release_0_1_3_open_whole() {
    let dir = unpack_hosts("0.1.3");
    let configs = configs::<3>(dir.path());
    // The sums, and the digests of all commands with their order and times.
    let mut states = BTreeMap::from([
        (0, (100, 0xee2f_6be8_74ce_df8a)),
        (1, (200, 0xf9a1_63ac_a4f8_375d)),
        (3, (400, 0x654f_d329_31b1_495d)),
        (4, (500, 0xbb9b_e8c2_f0f7_13d8)),
    ]);
    let stored: [&[u64]; 3] = [&[0, 1, 3], &[0, 1, 3, 4], &[0, 1, 3, 4]];
    let state_of = async |node: &RaftHandle<Counter>| {
        node.query(Consistency::Linearizable, |it| (it.sum, it.digest)).await.unwrap()
    };
    for _boot in 1..=2 {
        let (hosts, mut nodes) = (start_hosts(&configs).await, Vec::new());
        for (host, groups) in hosts.iter().zip(stored) {
            assert_eq!(host.stored_groups(), Vec::from_iter(groups.iter().copied().map(GroupId)));
            for &group in groups {
                let node = start_group(host, group).await;
                assert_eq!(node.status().log.degraded_until, None, "no peer has to repair it");
                nodes.push((group, node));
            }
            let again = host.start_group(GroupId(2), Counter::default()).await.map(drop);
            assert_matches!(again, Err(StartError::GroupDeleted(_)));
        }
        for (group, node) in &nodes {
            assert_eq!(state_of(node).await, states[group], "group {group}");
        }
        for (group, node) in &nodes {
            assert_eq!(add(node, 1).await, states[group].0 + 1);
            states.insert(*group, state_of(node).await);
        }
        for host in hosts {
            host.shutdown().await;
        }
    }
}

/// The tombstone of group 4 on `n1` has two lineages. If the first one bound `n1` in the restored
/// group, it would wait there for an entry of term 101.
#[tokio::test]
#[ignore = "slow: left to the gate"]
async fn hosts_of_release_0_1_3_keep_promises_of_each_lineage() {
    let dir = unpack_hosts("0.1.3");
    let configs = configs::<3>(dir.path());
    let first_last = LogPosition::new(Term(101), LogIndex(167));
    let restored_last = LogPosition::new(Term(2), LogIndex(4_294_967_380));
    let first = DirectoryId::new(0x614c_6705_b3f1_e747_a039_5a3b_36fd_2859);
    let restored = DirectoryId::new(0xf102_a00d_3d38_93cc_60e5_6261_636b_7570);
    let wal =
        WalConfig::new(&configs[0].data_dir, "test", id(1), Membership::new([id(1)]).unwrap());
    for boot in 1..=2 {
        let log = SharedLog::open(&wal, configs[0].log_bytes_max).unwrap();
        let tombstone = log.claim(GroupId(4)).unwrap().tombstone().unwrap().unwrap();
        assert_eq!([first, restored].map(|it| tombstone.last_in(it)), [first_last, restored_last]);
        drop(log);

        let hosts = start_hosts(&configs).await;
        let join = hosts[0].start_group_with(GroupId(4), GroupConfig::join(), Counter::default());
        let (rejoined, _) = join.await.unwrap();
        if boot == 1 {
            // It does not know yet which lineage it joins.
            assert_eq!(rejoined.status().log.degraded_until, Some(first_last));
        }
        for host in &hosts[1..] {
            start_group(host, 4).await;
        }
        assert_eq!(rejoined.query(Consistency::Linearizable, |it| it.sum).await, Ok(500));
        let mut status = rejoined.watch_status();
        let whole =
            status.wait_for(|it| it.cluster_id == restored && it.log.degraded_until.is_none());
        tokio::time::timeout(TEST_TIMEOUT, whole).await.unwrap().unwrap();
        for host in hosts {
            host.shutdown().await;
        }
    }
}

/// `hosts-0.1.4.tar.gz` has a host of commit `ff4af7f0` that had lost its disk, and then
/// bootstrapped the groups 0, 7 and 8 alone. Each added its number plus 100. Then `n2` told of
/// older lineages of 0 and 7.
#[tokio::test]
async fn host_of_release_0_1_4_keeps_its_verdicts() {
    let dir = unpack_hosts("0.1.4");
    let [config] = configs(dir.path());
    for _boot in 1..=2 {
        let host = Host::start(config.clone()).await.unwrap();
        let end_of = async |group| {
            host.start_group(GroupId(group), Counter::default()).await.unwrap().1.wait().await
        };
        assert_matches!(end_of(0).await, Err(Fatal::LostDirectory { by }) if by == id(2));
        assert_matches!(end_of(7).await, Err(Fatal::OlderHistory { by }) if by == id(2));
        assert_eq!(add(&start_group(&host, 8).await, 0).await, 108);
        host.shutdown().await;
    }
}

/// `hosts-0.1.5.tar.gz` has `n1` of commit `e7a72f89`: as a host of the groups 0 and 7, and in `plain/` as a
/// node. Each log added 1 and 20, and took a snapshot. Then the other two voters returned from copies
/// without the 20.
#[tokio::test]
async fn contradicted_logs_of_release_0_1_5_stay_stopped() {
    let dir = unpack_hosts("0.1.5");
    let [of_host, ..] = configs::<3>(dir.path());
    let [of_node, ..] = configs::<3>(&dir.path().join("plain"));
    for _boot in 1..=2 {
        let host = Host::start(of_host.clone()).await.unwrap();
        for started in [
            raft_grpc::start(of_node.clone(), Counter::default()).await,
            host.start_group(GroupId(0), Counter::default()).await,
            host.start_group(GroupId(7), Counter::default()).await,
        ] {
            let (_node, task) = started.unwrap();
            let end = tokio::time::timeout(TEST_TIMEOUT, task.wait()).await.unwrap();
            assert_matches!(end, Err(Fatal::Contradicted { by, .. }) if by == id(2));
        }
        host.shutdown().await;
    }
}

/// `counter.backup` is of that node. `long.backup` has its head, and a state of three chunks.
#[tokio::test]
async fn backups_of_release_0_1_5_are_restored() {
    let dir = unpack_hosts("0.1.5");
    let open = |name| BackupReader::new(File::open(dir.path().join(name)).unwrap()).unwrap();
    let mut long = Vec::new();
    std::io::copy(&mut open("long.backup"), &mut long).unwrap();
    assert!(long.into_iter().eq((0..251).cycle().take(150_000)));

    let file = open("counter.backup");
    assert!(file.has_checksums());
    assert_eq!((file.cluster.as_str(), file.lost), ("test", None));
    assert_eq!(file.position, LogPosition::new(Term(4), LogIndex(7)));
    assert_eq!(file.timestamp.0, 1_798_928_593_557);
    let [config] = configs(&dir.path().join("restored"));
    let host = Host::start(config).await.unwrap();
    host.restore_group(GroupId(1), [id(1)], file.position, file.timestamp, file).await.unwrap();
    assert_eq!(add(&start_group(&host, 1).await, 0).await, 21);
    host.shutdown().await;
}

#[tokio::test]
async fn damaged_backup_leaves_no_log_of_group() {
    let dir = tempfile::tempdir().unwrap();
    let [config] = configs(dir.path());
    let host = Host::start(config).await.unwrap();
    let (state, mut whole) = (Counter { sum: 5, ..Counter::default() }.snapshot(), Vec::new());
    let mut backup = start_group(&host, 1).await.backup().await.unwrap();
    backup.state = state;
    backup.write_to(&mut whole).unwrap();
    let restore = async |bytes: &[u8]| {
        let file = BackupReader::new(Cursor::new(bytes.to_vec())).unwrap();
        host.restore_group(GroupId(2), [id(1)], file.position, file.timestamp, file).await
    };
    assert_matches!(restore(&whole[..whole.len() - 1]).await, Err(StartError::Backup(_)));
    assert_eq!(host.stored_groups(), [GroupId(1)]);
    restore(&whole).await.unwrap();
    restore(&whole).await.expect_err("the group has a log, which must stay");
    assert_eq!(add(&start_group(&host, 2).await, 1).await, 6);
    host.shutdown().await;
}

#[tokio::test]
#[ignore = "slow: left to the gate"]
async fn mounted_hosts_share_their_port_with_other_routes() {
    let dir = tempfile::tempdir().unwrap();
    let (mut hosts, mut nodes) = (Vec::new(), Vec::new());
    for config in configs::<2>(dir.path()) {
        let raft = RaftService::default();
        let app = axum::Router::new().route_service(RaftService::ROUTE, raft.clone());
        let app = app.route("/own", axum::routing::get(async || "of the program"));
        let listener = tokio::net::TcpListener::bind(config.listen).await.unwrap();
        tokio::spawn(async { axum::serve(listener, app).await });
        hosts.push(Host::start_with(NodeIo::default().mounted(&raft), config).await.unwrap());
        nodes.push(start_group(&hosts[hosts.len() - 1], 1).await);
    }
    assert_eq!([add(&nodes[0], 1).await, add(&nodes[1], 1).await], [1, 2]);
    let mut client = tokio::net::TcpStream::connect(hosts[0].local_addr()).await.unwrap();
    client.write_all(b"GET /own HTTP/1.0\r\n\r\n").await.unwrap();
    let mut answer = String::new();
    client.read_to_string(&mut answer).await.unwrap();
    assert!(answer.ends_with("of the program"), "{answer}");
    for host in hosts {
        host.shutdown().await;
    }
}

/// The recorder is that of this thread, on which the whole runtime runs.
#[tokio::test]
async fn metrics_label_first_groups_and_pool_the_rest() {
    let (dir, recorder) = (tempfile::tempdir().unwrap(), PrometheusBuilder::new().build_recorder());
    let _recording = metrics::set_default_local_recorder(&recorder);
    let [mut config] = configs(dir.path());
    config.labelled_groups_max = 1;
    let host = Host::start(config).await.unwrap();
    for group in [7, 8, 9].map(GroupId) {
        let started = host.start_group_with(group, GroupConfig::found([id(1)]), Counter::default());
        add(&started.await.unwrap().0, 1).await;
    }
    let text = recorder.handle().render();
    for line in [
        r#"raft_is_leader{group="7"} 1"#,
        r#"raft_proposal_seconds_count{group="7"} 1"#,
        r#"raft_proposal_seconds_count{group="other"} 2"#,
        r#"apply_seconds_count{group="other"}"#,
    ] {
        assert!(text.contains(line), "{line} in {text}");
    }
    assert!(
        !text.contains(r#"raft_is_leader{group="other"}"#) && !text.contains(r#"group="8""#),
        "{text}"
    );
    host.shutdown().await;
}
