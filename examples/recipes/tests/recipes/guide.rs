//! What the guide shows is what runs.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::TcpListener;
use std::process::Command;

use raft_grpc::{LocalCluster, NodeConfig, PeerSecurity, TlsFiles};
use recipes::counter::Counter;
use recipes::{found_group, own_server};

use crate::{ms, n};

const GUIDE: &str = "../../docs/library.md";
const OPERATIONS: &str = "../../docs/library-operations.md";
const DATABASE: &str = "../../docs/database.md";
const GROUPS: &str = "../../docs/groups.md";
const TYPED: &str = "../../docs/typed.md";
const BYTES: &str = "../../docs/bytes.md";
const PAGES: [&str; 6] = [GUIDE, TYPED, BYTES, OPERATIONS, DATABASE, GROUPS];

/// A block of Rust begins with this, and the name of its file.
const FILE_COMMENT: &str = "// examples/recipes/src/";

#[test]
fn guide_code_equals_the_files() {
    let mut shown = BTreeSet::from(["lib.rs".into()]);
    for page in PAGES {
        let text = fs::read_to_string(page).unwrap();
        let mut parts = text.split("```rust");
        let mut expected = parts.next().unwrap().to_owned();
        for part in parts {
            let (code, prose) = part.split_once("```").unwrap();
            let name = code.lines().nth(1).and_then(|line| line.strip_prefix(FILE_COMMENT));
            let name = name.unwrap_or_else(|| panic!("this code names no file:{code}"));
            let file = fs::read_to_string(format!("src/{name}")).unwrap();
            expected += &format!("```rust\n{FILE_COMMENT}{name}\n{file}```{prose}");
            shown.insert(name.into());
        }
        if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
            fs::write(page, expected).unwrap();
        } else {
            assert!(text == expected, "{page}: edit the file, and run with UPDATE_GOLDENFILES=1");
        }
    }
    assert_eq!(shown, fs::read_dir("src").unwrap().map(|it| it.unwrap().file_name()).collect());
}

/// A link to the other page's file would lead nowhere in rustdoc.
#[test]
fn guide_links_between_pages_have_targets_for_rustdoc() {
    let module = fs::read_to_string("../../raft-grpc/src/guide.rs").unwrap();
    let pages = PAGES.map(|page| fs::read_to_string(page).unwrap()).concat();
    for (file, path) in [
        ("library.md", "crate::guide"),
        ("library-operations.md", "crate::guide::operations"),
        ("typed.md", "crate::guide::typed"),
        ("bytes.md", "crate::guide::bytes"),
        ("database.md", "crate::guide::database"),
        ("groups.md", "crate::guide::groups"),
    ] {
        for line in pages.lines().filter(|it| it.contains(file)) {
            let definition = line.replace(file, path);
            assert!(module.contains(&definition), "raft-grpc/src/guide.rs lacks {definition}");
        }
    }
}

#[test]
fn guide_alerts_name_metrics_of_the_library() {
    let guide = fs::read_to_string(OPERATIONS).unwrap();
    let table = guide.split_once("| metric | alert if |").unwrap().1.split_once("\n\n").unwrap().0;
    let names: Vec<_> = table.lines().filter_map(|row| row.split('`').nth(1)).collect();
    assert!(!names.is_empty());
    for name in names {
        let mut grep = Command::new("grep");
        grep.args(["-rqF", &format!("\"{name}\""), "../../raft-grpc/src", "../../raft-wal/src"]);
        assert!(grep.status().unwrap().success(), "{name}");
    }
}

#[tokio::test]
#[ignore = "needs OpenSSL 3: left to the gate"]
async fn guide_openssl_commands_make_certificates_that_nodes_accept() {
    let guide = fs::read_to_string(OPERATIONS).unwrap();
    let mut blocks = guide.split("```").filter_map(|block| block.strip_prefix("text\n"));
    let script = blocks.find(|block| block.contains("openssl req")).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let made = Command::new("sh").args(["-ec", script]).current_dir(&dir).output().unwrap();
    assert!(made.status.success(), "{made:?}");
    let configure = |config: &mut NodeConfig| {
        config.cluster = "prod".into();
        config.security = PeerSecurity::Tls(TlsFiles {
            ca: dir.path().join("ca.pem"),
            certificate: dir.path().join(format!("{}.pem", config.id)),
            key: dir.path().join(format!("{}.key", config.id)),
        });
    };
    let cluster = LocalCluster::start_with(dir.path(), 3, |_| Counter::default(), configure);
    let cluster = cluster.await.unwrap();
    assert!(cluster.leader(ms(60_000)).await.is_some());
    cluster.shutdown().await.unwrap();
}

#[tokio::test]
async fn hosts_on_own_servers_elect_leader() {
    // An address of the loopback network for this process alone, so that its ports are free.
    let [_, a, b, c] = std::process::id().to_be_bytes();
    let private = format!("127.{}.{b}.{c}", 100 + a);
    // macOS has only one such address.
    let ip = if TcpListener::bind((&*private, 0)).is_ok() { &private } else { "127.0.0.1" };
    // Below the ports that the system gives to connections.
    let addresses = (16_000..17_000).map(|port| format!("{ip}:{port}"));
    let free = addresses.filter(|address| TcpListener::bind(address).is_ok());
    let peers = BTreeMap::from_iter([1, 2, 3].map(n).into_iter().zip(free));
    let dir = tempfile::tempdir().unwrap();
    let mut running = Vec::new();
    for (&id, address) in &peers {
        let data = dir.path().join(id.to_string());
        let config = NodeConfig::new("own", id, data, address.parse().unwrap(), peers.clone());
        let host = own_server::serve(config).await.unwrap();
        running.push((found_group::found::<Counter>(&host).await.unwrap(), host));
    }
    for (shard, _) in &running {
        shard.read_within(raft_grpc::Consistency::Linearizable, ms(60_000)).await.unwrap();
    }
    for (_, host) in running {
        host.close().await;
    }
}
