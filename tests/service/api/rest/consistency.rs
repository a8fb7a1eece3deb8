//! The consistency of reads, on a leader and on a node without one, and conditional requests.

use http::StatusCode;
use leaderboard_app::node::Node;
use service_tests::client::Endpoint;
use service_tests::embedded::{Server, lone_settings};
use service_tests::response::{TestResponse, resolve_relative};

/// Paths that read a board.
const READS: [&str; 2] = ["/top_n_scores", "/player_rankings"];

async fn get(client: Endpoint, target: &str, headers: &[(&str, &str)]) -> TestResponse {
    client.send("GET", target, headers, "").await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn read_reports_effective_consistency_level() {
    let server = Server::start().await;
    let client = server.client;
    let index = client.vote("a", 1).await.header("raft-index").unwrap().to_owned();
    let unseen = format!("{}0;seen", index);
    let seen = format!("{index};seen");
    for path in READS {
        for (asked, least, used) in [
            ("linearizable", None, "linearizable"),
            ("leader", None, "leader"),
            ("session", None, "stale"),
            ("stale", None, "stale"),
            ("session", Some(&index), "session"),
            ("stale", Some(&seen), "session"),
            ("leader", Some(&seen), "leader"),
            // The log has never reached this index, so it must come from another cluster.
            ("session", Some(&unseen), "linearizable"),
            ("stale", Some(&unseen), "linearizable"),
            ("leader", Some(&unseen), "linearizable"),
            ("linearizable", Some(&unseen), "linearizable"),
        ] {
            let least = least.map(|least| ("raft-min-index", least.as_str()));
            let by_parameter = format!("{path}?consistency={asked}");
            let headers: Vec<_> = least.into_iter().collect();
            let named: Vec<_> = least.into_iter().chain([("consistency", asked)]).collect();
            for answer in [
                get(client, &by_parameter, &headers).await,
                get(client, path, &named).await,
                get(client, &by_parameter, &named).await,
            ] {
                assert_eq!(answer.status, StatusCode::OK, "{answer:?}");
                assert_eq!(answer.header("consistency"), Some(used), "{path} {asked} {least:?}");
                assert_eq!(answer.header("raft-index"), Some(index.as_str()));
            }
        }
    }
    let missing = client.get("/player_rankings?player=b&consistency=stale").await;
    assert_eq!(missing.status, StatusCode::NOT_FOUND);
    assert_eq!(missing.header("consistency"), Some("stale"));
    assert_eq!((missing.header("raft-index"), missing.header("etag")), (Some(&*index), None));
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_consistency_options_are_rejected() {
    let server = Server::start().await;
    for path in READS {
        let of_parameter = |value: &str| format!("{path}?consistency={value}");
        for (target, headers, code) in [
            (of_parameter("strong"), vec![], "out_of_range"),
            (of_parameter(""), vec![], "out_of_range"),
            (of_parameter("stale&consistency=stale"), vec![], "duplicate_parameter"),
            (of_parameter("stale"), vec![("consistency", "session")], "conflicting_parameters"),
            (path.to_owned(), vec![("consistency", "Stale")], "invalid_header"),
            (
                path.to_owned(),
                vec![("consistency", "stale"), ("consistency", "stale")],
                "invalid_header",
            ),
            (path.to_owned(), vec![("raft-min-index", "")], "invalid_header"),
            (path.to_owned(), vec![("raft-min-index", "-1")], "invalid_header"),
            (path.to_owned(), vec![("raft-min-index", "+1")], "invalid_header"),
            (path.to_owned(), vec![("raft-min-index", "1;sen")], "invalid_header"),
            (path.to_owned(), vec![("raft-min-index", ";seen")], "invalid_header"),
            (path.to_owned(), vec![("raft-min-index", "99999999999999999999")], "invalid_header"),
        ] {
            let answer = get(server.client, &target, &headers).await;
            assert!(answer.status.is_client_error(), "{target} {headers:?}: {answer:?}");
            assert_eq!(answer.json()["code"], code, "{target} {headers:?}");
            assert_eq!(answer.json()["retry"], "never");
        }
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn session_read_waits_for_min_index() {
    let server = Server::start().await;
    let client = server.client;
    let index = client.vote("a", 1).await.raft_index();
    let next = (index + 1).to_string();
    let target = "/player_rankings?player=a&consistency=session";
    let least = ("raft-min-index", next.as_str());
    let too_soon = get(client, target, &[least, ("request-timeout", "50ms")]).await;
    assert_eq!(too_soon.status, StatusCode::GATEWAY_TIMEOUT);
    let problem = too_soon.json();
    assert_eq!((&problem["code"], &problem["retry"]), (&"deadline_passed".into(), &"safe".into()));

    let headers = [least, ("request-timeout", "20s")];
    let reading = get(client, target, &headers);
    let (answer, _) = tokio::join!(reading, client.vote("a", 1));
    assert_eq!(answer.json()["score"], 2);
    assert!(answer.raft_index() > index);
    server.stop().await;
}

/// Only one of the three members runs.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn node_without_quorum_serves_only_stale_reads() {
    let directory = tempfile::tempdir().unwrap();
    let node = Node::start(lone_settings(directory.path(), 3)).await.unwrap();
    let client = Endpoint(node.http_address());
    let stale = client.get("/top_n_scores?consistency=stale").await;
    assert_eq!((stale.status, &*stale.body), (StatusCode::OK, &b"[]"[..]));
    assert_eq!(stale.header("raft-index"), Some("0"));
    let tag = stale.header("etag").unwrap();
    let soon = ("request-timeout", "60ms");
    let nothing_seen = get(client, "/top_n_scores", &[("consistency", "session"), soon]).await;
    assert_eq!(nothing_seen.status, StatusCode::OK);
    for headers in [
        // The local state may match the tag although the cluster has changed.
        vec![soon, ("if-none-match", tag)],
        vec![soon, ("consistency", "leader")],
        vec![soon, ("consistency", "session"), ("raft-min-index", "1")],
        vec![soon, ("consistency", "stale"), ("raft-min-index", "1;seen")],
    ] {
        let answer = get(client, "/top_n_scores", &headers).await;
        assert!(answer.status.is_server_error(), "{headers:?}: {answer:?}");
        assert_eq!(answer.json()["retry"], "safe", "{headers:?}");
    }
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn matching_etag_returns_not_modified() {
    let server = Server::start().await;
    let client = server.client;
    client.vote("a", 1).await;
    client.vote("b", 1).await;
    for target in ["/top_n_scores", "/player_rankings?limit=1", "/player_rankings?player=a"] {
        let whole = client.get(target).await;
        let tag = whole.header("etag").unwrap().to_owned();
        assert_eq!(whole.header("cache-control"), Some("no-cache"));
        let weak = format!("W/{tag}");
        let list = format!("\"x\", {tag}");
        for known in [&*tag, &*weak, &*list, "*"] {
            let answer = get(client, target, &[("if-none-match", known)]).await;
            assert_eq!(answer.status, StatusCode::NOT_MODIFIED, "{target} {known}");
            assert_eq!(answer.body, "");
            for name in ["etag", "cache-control", "link", "raft-index", "raft-term", "consistency"]
            {
                assert_eq!(answer.header(name), whole.header(name), "{target} {name}");
            }
        }
        // Add a vote that changes nothing, then one that does.
        client.vote("b", 0).await;
        let same = get(client, target, &[("if-none-match", &tag)]).await;
        assert_eq!(same.status, StatusCode::NOT_MODIFIED);
        assert!(same.raft_index() > whole.raft_index(), "as of now");
        client.vote("a", 1).await;
        let changed = get(client, target, &[("if-none-match", &tag)]).await;
        assert_eq!(changed.status, StatusCode::OK);
        assert_ne!(changed.header("etag"), Some(&*tag));
    }
    let missing = get(client, "/player_rankings?player=c", &[("if-none-match", "*")]).await;
    assert_eq!(missing.status, StatusCode::NOT_FOUND, "there is nothing that could be known");
    let tag = client.get(READS[0]).await.header("etag").unwrap().to_owned();
    let server = Server::start_in(server.stop().await, |_| {}).await;
    let again = server.client.get(READS[0]).await;
    assert_eq!(again.header("etag"), Some(&*tag), "it is the state's, not the node's");
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn next_page_of_stale_read_uses_session_consistency() {
    let server = Server::start().await;
    let client = server.client;
    client.vote("a", 1).await;
    client.vote("b", 1).await;
    let first = client.get("/player_rankings?limit=1&consistency=stale").await;
    let next = first.header("link").unwrap().split(['<', '>']).nth(1).unwrap();
    let second = client.get(&resolve_relative("/player_rankings", next)).await;
    assert_eq!(second.json()[0]["player"], "b");
    assert_eq!(second.header("consistency"), Some("session"), "not older than the first");
    server.stop().await;
}
