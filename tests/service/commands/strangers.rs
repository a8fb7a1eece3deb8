//! Another web server at an address in `--endpoints`.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::path::Path;

use service_tests::access::{DATA_HOME, LOCAL_KEY};
use service_tests::program::{
    add_api_key, leaderboard_command, node_command, start_node, start_single_node,
};

/// With `X-Request-Id`, as behind a balancer of an earlier release.
const ANSWERS: [&str; 5] = [
    "HTTP/1.1 200 OK\r\nx-request-id: 1\r\ncontent-length: 2\r\n\r\n{}",
    "HTTP/1.1 302 Found\r\nlocation: /\r\ncontent-length: 0\r\n\r\n",
    "HTTP/1.1 404 -\r\ncontent-type: application/problem+json\r\ncontent-length: 2\r\n\r\n{}",
    "HTTP/1.1 500 -\r\ncontent-length: 0\r\n\r\n",
    "220 ready\r\n",
];

/// Gives these answers in turn, and the last one for ever. Returns its address.
fn start_server(answers: &[&'static str]) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, mut answers) = (listener.local_addr().unwrap().to_string(), answers.to_vec());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            let answer = if answers.len() > 1 { answers.remove(0) } else { answers[0] };
            let _ = stream.write_all(answer.as_bytes());
            // An unread body would reset the connection.
            let _ = std::io::copy(&mut stream, &mut std::io::sink());
        }
    });
    address
}

/// Whether the command succeeds, and all that it prints.
fn run_at(words: &str, endpoints: &str) -> (bool, String) {
    run_with_data_home(words, endpoints, &DATA_HOME)
}

fn run_with_data_home(words: &str, endpoints: &str, home: &Path) -> (bool, String) {
    let mut command = leaderboard_command(&Vec::from_iter(words.split(' ')));
    let done =
        command.env("XDG_DATA_HOME", home).args(["--endpoints", endpoints]).output().unwrap();
    (done.status.success(), String::from_utf8_lossy(&[done.stdout, done.stderr].concat()).into())
}

#[test]
#[ignore = "slow: left to the gate"]
fn command_with_stranger_as_first_endpoint_uses_next() {
    let directory = tempfile::tempdir().unwrap();
    let (_node, at) = start_single_node(directory.path());
    for (answer, score) in ANSWERS.into_iter().zip(1..) {
        let endpoints = format!("{},{at}", start_server(&[answer]));
        for (words, told) in [
            ("submit default ann 1", &*format!("ann has {score},")),
            ("export default -", &format!("ann,{score}")),
            (&format!("boards create a/{score}"), ""),
            ("transfer 1", ""),
        ] {
            let (is_done, said) = run_at(words, &endpoints);
            assert!(is_done && said.contains(told), "{answer}: {words}: {said}");
        }
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn command_with_only_stranger_fails_and_write_has_unknown_outcome() {
    // With a key, the write would not even be sent.
    let keyless = tempfile::tempdir().unwrap();
    for answer in &ANSWERS[..4] {
        let at = start_server(&[answer]);
        for words in ["boards delete b --yes", "export b -", "watch b"] {
            let (is_done, said) =
                run_with_data_home(&format!("{words} --timeout 150ms"), &at, keyless.path());
            assert!(!is_done && said.contains("not a leaderboard node"), "{words}: {said}");
            assert_eq!(said.contains("outcome is unknown"), words.contains("delete"), "{said}");
        }
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn command_refused_by_proxy_names_remedy() {
    for (answer, remedy) in [
        (ANSWERS[0], "must pass on that header"),
        (ANSWERS[1], "use https://"),
        ("HTTP/1.1 401 -\r\ncontent-length: 0\r\n\r\n", "cannot sign in"),
    ] {
        for words in ["boards list", "boards delete b --yes"] {
            let (_, said) = run_at(&format!("{words} --timeout 1s"), &start_server(&[answer]));
            assert!(said.contains(remedy) && !said.contains("running?"), "{words}: {said}");
        }
    }
}

#[test]
fn command_behind_proxy_waits_for_balancer_and_takes_its_refusal() {
    let at = start_server(&[
        "HTTP/1.1 502 Bad Gateway\r\ncontent-length: 0\r\n\r\n",
        "HTTP/1.1 401 -\r\ncontent-type: application/problem+json\r\ncontent-length: 63\r\n\r\n\
         {\"code\":\"key_required\",\"outcome\":\"not_applied\",\"retry\":\"never\"}",
    ]);
    let (is_done, said) = run_at("boards list", &at);
    assert!(!is_done && said.contains("LEADERBOARD_API_KEY"), "{said}");
}

#[test]
fn write_after_read_that_went_on_to_another_cluster_does_not_follow() {
    let directory = tempfile::tempdir().unwrap();
    let (_node, other) = start_single_node(directory.path());
    let electing = start_server(&["HTTP/1.1 503 -\r\nconnection: close\r\nraft-node: 1\r\n\
         raft-cluster: 00000000000000000000000000000007\r\ncontent-length: 59\r\n\r\n\
         {\"code\":\"no_leader\",\"outcome\":\"not_applied\",\"retry\":\"safe\"}"]);
    let (is_done, said) = run_at("boards set monza --timeout 2s", &format!("{electing},{other}"));
    assert!(!is_done, "{said}");
    assert!(!run_at("boards list", &other).1.contains("monza"));
}

#[test]
fn api_key_reaches_node_but_no_stranger() {
    let directory = tempfile::tempdir().unwrap();
    let keys = directory.path().join("keys");
    let key = add_api_key(&keys, "a", "admin");
    let mut node = node_command(&directory.path().join("data"));
    node.arg("--api-keys").arg(&keys);
    let (_node, at) = start_node(node);

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (stranger, (heard, lines)) = (listener.local_addr().unwrap(), std::sync::mpsc::channel());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let head = BufReader::new(&stream).lines().map_while(Result::ok);
            head.take_while(|it| !it.is_empty()).for_each(|it| drop(heard.send(it)));
            let _ = stream.write_all(ANSWERS[2].as_bytes());
        }
    });
    let (is_done, said) =
        run_at(&format!("boards set b --api-key {key}"), &format!("{stranger},{at}"));
    let heard = String::from_iter(lines.try_iter());
    assert!(is_done, "{said}");
    assert!(!heard.is_empty() && !heard.contains(&key), "{heard}");

    let (is_done, said) = run_at("boards set b", &format!("{stranger},{at}"));
    let heard = String::from_iter(lines.try_iter());
    assert!(!is_done && said.contains("Send an API key"), "{said}");
    assert!(!heard.is_empty() && !heard.contains(&*LOCAL_KEY), "{heard}");
}
