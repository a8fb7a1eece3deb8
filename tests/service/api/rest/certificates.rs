//! Certificates that have expired, or whose files are refused, are reported for `status`.

use std::fs;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use leaderboard_app_http::protection::{Authorities, Guard};
use leaderboard_app_tools::offline::certs::{self, CertsArgs};
use raft_grpc::{PeerSecurity, TlsFiles};
use raft_testkit::World;
use serde_json::{Value, json};
use service_tests::access::open_protection;
use service_tests::embedded::Server;
use service_tests::worlds::{run_in_simulation, seed};
use tokio::time::sleep;

/// A process refuses a file when it has seen it twice, a second apart.
const REFUSAL_TIME: Duration = Duration::from_secs(3);

/// Runs a test with a directory of certificates, fifty years after they were made.
fn simulate_after_expiry(test: impl AsyncFnOnce(&Path) + 'static) {
    let directory = tempfile::tempdir().unwrap();
    let args = CertsArgs {
        out: directory.path().to_owned(),
        cluster: "test".to_owned(),
        nodes: vec![raft_grpc::NodeId::new(1).unwrap()],
        http: vec!["localhost".to_owned()],
        days: 1,
        renew: false,
    };
    certs::make(&args).unwrap();
    World::run(seed(), async |world| {
        world.set_epoch(UNIX_EPOCH.elapsed().unwrap() + Duration::from_hours(50 * 365 * 24));
        run_in_simulation(&world, async move { test(directory.path()).await }).await;
    });
}

fn describe(troubles: &Value) -> Vec<String> {
    let words = |it: &Value| ["credential", "state"].map(|key| it[key].as_str().unwrap()).join(" ");
    troubles.as_array().unwrap().iter().map(words).collect()
}

#[test]
fn certificate_for_nodes_reports_expired_authority_and_refused_file() {
    simulate_after_expiry(async |directory| {
        let [ca, certificate, key] = ["ca.pem", "n1.pem", "n1.key"].map(|it| directory.join(it));
        let security = PeerSecurity::Tls(TlsFiles { ca, certificate, key: key.clone() });
        let data = tempfile::tempdir().unwrap();
        let server = Server::start_in(data, |it| it.raft.security = security).await;
        let troubles = async || {
            describe(&server.client.get("/v1/cluster").await.json()["credential_troubles"])
        };
        assert_eq!(troubles().await, ["node_certificate expired", "node_authority expired"]);
        fs::remove_file(key).unwrap();
        sleep(REFUSAL_TIME).await;
        assert_eq!(troubles().await[0], "node_certificate refused");
    });
}

#[test]
fn certificate_for_clients_reports_expired_authority_and_refused_file() {
    simulate_after_expiry(async |directory| {
        let files = certs::http_files(directory);
        let chain = ["http.pem", "ca.pem"].map(|it| fs::read(directory.join(it)).unwrap());
        fs::write(&files.certificate, chain.concat()).unwrap();
        let mut protection = open_protection();
        protection.tls = Some(files.clone());
        let guard = Guard::open(&protection, ([127, 0, 0, 1], 0).into()).unwrap();
        let troubles = || describe(&json!(guard.credential_troubles()));
        assert_eq!(troubles(), ["http_certificate expired", "http_authority expired"]);
        fs::remove_file(files.key).unwrap();
        sleep(REFUSAL_TIME).await;
        assert_eq!(troubles()[0], "http_certificate refused");
    });
}

#[test]
fn authorities_of_balancer_report_refused_file() {
    simulate_after_expiry(async |directory| {
        let file = directory.join("ca.pem");
        let authorities = Authorities::open(&file).unwrap();
        tokio::spawn(authorities.clone().watch_file());
        assert!(authorities.trouble().is_none());
        fs::write(file, "nonsense").unwrap();
        sleep(REFUSAL_TIME).await;
        assert_eq!(describe(&json!([authorities.trouble()])), ["node_authority refused"]);
    });
}
