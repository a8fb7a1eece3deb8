//! Parsing takes a small multiple of the body, on every route and for every refusal.

use std::net::Ipv4Addr;

use http::Method;
use leaderboard_app_http::body::Body;
use leaderboard_app_http::routes::{self, Route};

use super::*;

fn body_bytes() -> usize {
    test_size::quick_or_full(16 << 10, 256 << 10)
}

/// The copies of a value on its way into a parameter, each in a vector that may have just doubled.
const BODY_MULTIPLE_MAX: usize = 8;

/// The handler, the answer, and the node's other tasks.
const FIXED_BYTES_MAX: usize = 256 << 10;

/// `item` as often as it fits into a body, with commas in between.
fn repeated(item: &str) -> String {
    vec![item; body_bytes() / (item.len() + 1)].join(",")
}

/// JSON whose tree is far larger than its text.
fn costly_values() -> [String; 6] {
    let members = Vec::from_iter((0..body_bytes() / 11).map(|at| format!("\"{at}\":0")));
    [
        format!("[{}]", repeated("0")),
        format!("[{}]", repeated("\"\"")),
        format!("[{}]", repeated(r#"{"t":1}"#)),
        format!("{{{}}}", members.join(",")),
        format!("\"{}\"", repeated("\u{fdfa}")),
        "[".repeat(body_bytes() / 2) + &"]".repeat(body_bytes() / 2),
    ]
}

/// The names in the route's JSON body, as `/openapi.json` has them.
fn member_names(document: &serde_json::Value, route: &Route) -> Vec<String> {
    fn collect(schema: &serde_json::Value, document: &serde_json::Value, names: &mut Vec<String>) {
        names
            .extend(schema["properties"].as_object().into_iter().flat_map(|it| it.keys().cloned()));
        let referred = schema["$ref"].as_str().and_then(|it| document.pointer(&it[1..]));
        let choices = ["oneOf", "allOf"].into_iter().filter_map(|it| schema[it].as_array());
        choices.flatten().chain(referred).for_each(|it| collect(it, document, names));
    }
    let operation = &document["paths"][route.pattern][route.method.as_str().to_lowercase()];
    let mut names = vec!["unknown".to_owned()];
    collect(
        &operation["requestBody"]["content"]["application/json"]["schema"],
        document,
        &mut names,
    );
    names.sort();
    names.dedup();
    names
}

fn request(route: &Route, body: String) -> http::Request<Body> {
    let path = route.pattern.replace("{board}", "default").replace("{member}", "9:promote");
    let path = path.replace("{player}", "ann").replace("{season}", "one:end");
    let request = http::Request::builder().method(&route.method).uri(path);
    request.header("content-type", "application/json").body(Body::from(body)).unwrap()
}

#[test]
#[ignore = "slow: left to the gate"]
fn costly_body_takes_a_small_multiple_of_its_bytes_on_every_route() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (directory, id) = (tempfile::tempdir().unwrap(), NodeId::new(1).unwrap());
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let peers = BTreeMap::from([(id, "127.0.0.1:1".to_owned())]);
    let raft = NodeConfig::new("test", id, directory.path(), address, peers);
    let mut settings = NodeSettings::new(raft, address);
    settings.protection.access = crate::protection::Access::Open;
    let node = runtime.block_on(Node::start(settings)).unwrap();
    let rest = Arc::new(Rest::new(Arc::clone(&node.api), Arc::clone(&node.api.guard)));
    let answer = |request| runtime.block_on(Arc::clone(&rest).handle(request, address.ip()));
    let document = answer(request(&routes::OPENAPI, String::new())).into_body();
    let document = runtime.block_on(http_body_util::BodyExt::collect(document)).unwrap();
    let document = serde_json::from_slice(&document.to_bytes()).unwrap();
    assert!(member_names(&document, &routes::SUBMIT_SCORES).contains(&"metadata".to_owned()));

    // An import is parsed on another thread, and has its own test.
    let has_body = |it: &&&Route| it.method != Method::GET && it.pattern != routes::IMPORT.pattern;
    let values = costly_values();
    for route in routes::all().iter().filter(has_body) {
        for name in member_names(&document, route) {
            for value in &values {
                let mut bodies = vec![format!(r#"{{"{name}":{value}}}"#)];
                if route.pattern == routes::SUBMIT_SCORES.pattern {
                    let score = format!(r#"{{"player":"ann","score":1,"{name}":{value}}}"#);
                    bodies.extend([format!(r#"{{"scores":[{score}]}}"#), score]);
                }
                for body in bodies {
                    let (start, request) =
                        (String::from_iter(body.chars().take(70)), request(route, body));
                    let peak = allocation_counter::measure(|| drop(answer(request))).bytes_max;
                    let bound = BODY_MULTIPLE_MAX * body_bytes() + FIXED_BYTES_MAX;
                    assert!(peak <= bound as u64, "{peak} bytes for {route:?} with {start}");
                }
            }
        }
    }
    runtime.block_on(node.stop()).unwrap();
}
