//! The claims `read_boards` and `read_board_prefixes`, by which a token reads more boards than it writes.

use serde_json::json;

use super::{ADMIN, Service, score, token_with};

#[tokio::test(flavor = "multi_thread")]
async fn token_reads_but_cannot_write_boards_of_its_read_claims() {
    let service = Service::start().await;
    let [node, _] = service.endpoints();
    for board in ["points", "points2"] {
        assert_eq!(node.status(&format!("PUT /v1/boards/{board}"), ADMIN, "{}").await, 201);
    }

    let by_name = token_with("read_boards", json!(["points"]));
    let by_prefix = token_with("read_board_prefixes", json!(["points"]));
    for at in service.endpoints() {
        for (bearer, status_of_longer_name) in [(&by_name, 403), (&by_prefix, 200)] {
            let read =
                async |board| at.status(&format!("GET /v1/boards/{board}"), bearer, "").await;
            assert_eq!(read("points").await, 200);
            assert_eq!(read("points2").await, status_of_longer_name);
            assert_eq!(read("point").await, 403);

            let refused =
                at.send("POST /v1/boards/points/scores", bearer, &[], &score("alice")).await;
            refused.assert_problem(403, "scope_required", "not_applied", "never");
            assert!(refused.text().contains("only reads this board"), "{refused:?}");
            assert_eq!(at.submit(bearer, "alice").await.status, 200);
        }
    }
    assert!(service.players("points").await.is_empty());
}

/// The balancer does not read the answer, so the node must leave out the other boards for it.
#[tokio::test(flavor = "multi_thread")]
async fn private_balancer_before_public_node_shows_only_boards_of_token() {
    let service = Service::start_with(|node, _| node.public_rankings = true).await;
    let [node, balancer] = service.endpoints();
    let bearer = token_with("boards", json!(["cup"]));
    assert_eq!(
        node.send("GET /v1/standings", &bearer, &[], "").await.json()["boards"][1]["board"],
        "default"
    );

    let header = "player-token-required";
    for headers in [&[][..], &[(header, "true")], &[("connection", header)]] {
        let page = balancer.send("GET /v1/standings", &bearer, headers, "").await;
        assert_eq!(page.json()["boards"][0]["board"], "cup");
        assert!(!page.text().contains("default"), "{headers:?}: {page:?}");

        let listed = balancer.send("GET /v1/standings?board=default", &bearer, headers, "").await;
        listed.assert_problem(403, "scope_required", "not_applied", "never");
    }
}
