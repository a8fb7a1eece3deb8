//! The player tokens that `key sign` makes, at a node.

use std::fs;

use service_tests::client::{Endpoint, JSON};
use service_tests::single_node::SingleNode;
use service_tests::worlds;

#[test]
fn signed_token_reads_more_boards_than_it_writes() {
    let mut node = SingleNode::start_with_keys(&[("operator", "admin")]);
    let secret = node.command("key new-secret --name game").output().unwrap().stdout;
    let secrets = node.path("token-keys");
    fs::write(&secrets, secret).unwrap();
    node.replace("with-tokens", &["--token-keys", secrets.to_str().unwrap()]);

    let sign = "key sign --token-keys token-keys --player ann --board-prefix track- \
                --read-board points --read-board-prefix clan-";
    let token = String::from_utf8(node.command(sign).output().unwrap().stdout).unwrap();
    let bearer = format!("Bearer {}", token.trim());
    let status_of = |method: &str, path: String, body: &str| {
        let (endpoint, headers) =
            (Endpoint(node.at.parse().unwrap()), [JSON, ("Authorization", &bearer)]);
        worlds::run(endpoint.send(method, &path, &headers, body.to_owned())).status.as_u16()
    };

    for (board, read, write) in
        [("track-1", 200, 200), ("points", 200, 403), ("clan-1", 200, 403), ("other", 403, 403)]
    {
        node.run_as("admin", &format!("boards set {board}"), 0);
        let score = r#"{"player":"ann","score":1}"#;
        assert_eq!(status_of("GET", format!("/v1/boards/{board}/top"), ""), read, "{board}");
        assert_eq!(
            status_of("POST", format!("/v1/boards/{board}/scores"), score),
            write,
            "{board}"
        );
    }
}
