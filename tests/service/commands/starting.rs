//! A node that loads its log is alive, and says that it is starting.

use std::path::Path;
use std::time::Duration;

use leaderboard_app::cli::run_embedded;
use leaderboard_app::node::Node;
use raft_testkit::World;
use service_tests::client::Endpoint;
use service_tests::embedded::lone_settings;
use service_tests::worlds::{run_on, seed};

#[test]
fn starting_node_serves_only_livez() {
    World::run(seed(), async |world| {
        let (machine, client) = (world.machine("n1"), Endpoint("127.0.0.1:8081".parse().unwrap()));
        let mut settings = lone_settings(Path::new("/data"), 1);
        settings.http = client.0;
        machine.set_sync_time(Some(Duration::from_hours(1))); // The log cannot be opened.
        let _running = machine.spawn(async move {
            let _node = Node::start(settings).await.unwrap();
            std::future::pending::<()>().await;
        });
        world.sleep(Duration::from_millis(100)).await;
        let while_starting = async move {
            assert_eq!(client.get("/livez").await.status, 200);
            for (method, target) in [("GET", "/readyz"), ("POST", "/add_vote?player=a")] {
                let refused = client.send(method, target, &[], "").await;
                refused.assert_problem(503, "loading", "not_applied", "safe");
            }
            let transfer = vec!["transfer".to_owned(), format!("--endpoints={}", client.0)];
            let ended = run_embedded(transfer, std::future::pending()).await;
            assert!(ended.exit_code == 1 && ended.output.contains("is starting"), "{ended:?}");
        };
        run_on(&world, &machine, while_starting).await;

        machine.set_sync_time(None);
        let afterwards = async move {
            client.wait_until_ready().await;
            assert_eq!(client.vote("a", 1).await.json()["score"], 1);
        };
        run_on(&world, &machine, afterwards).await;
    });
}
