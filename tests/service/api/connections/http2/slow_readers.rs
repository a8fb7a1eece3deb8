//! Large answers whose clients do not read them. A simulated socket takes any number of bytes, so these
//! clients stall by the windows of HTTP/2.

use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::*;

both_roles![simulate:
    stalled_readers_are_bounded_and_give_way,
    #[ignore = "slow: left to the gate"]
    slow_reader_keeps_its_answer_while_there_is_room,
    #[ignore = "slow: left to the gate"]
    stalled_writers_get_no_refusal_for_a_write_that_counts,
];

/// An answer of 900 kB, which fits a multiplexed connection, and one of 1.2 MB, which does not.
const PAGES: [&str; 2] = ["GET /v1/boards/b/top?n=220", "GET /v1/boards/b/top?n=300"];

/// With these, a server has the smallest budget for answers.
const SMALL: Limits = Limits { memory_max: Some(128 << 20), ..GENEROUS };

impl Client {
    async fn send_json(&mut self, line: &str, body: &Value) -> Response<Incoming> {
        let body = Full::from(body.to_string()).boxed();
        let request = request(line, &[("content-type", "application/json")], body);
        self.sender.send_request(request).await.unwrap()
    }

    /// Asks for a page, and reads only the head of the answer.
    async fn stall(&mut self, page: &str) -> Response<Incoming> {
        let request = request(page, &[("request-timeout", "200ms")], Body::default());
        self.sender.send_request(request).await.unwrap()
    }
}

async fn start_with_long_rows(role: Role) -> (TlsFront, Client) {
    let front = TlsFront::start(role, SMALL).await;
    let mut client = front.connect().await;
    let rules = json!({ "metadata_bytes_max": 4096 });
    assert_eq!(client.send_json("PUT /v1/boards/b", &rules).await.status(), 201);
    for first in [0, 150] {
        let row =
            |at| json!({ "player": format!("p{at}"), "score": at, "metadata": "x".repeat(4000) });
        let scores = json!({ "scores": Vec::from_iter((first..first + 150).map(row)) });
        assert_eq!(client.send_json("POST /v1/boards/b/scores", &scores).await.status(), 200);
    }
    (front, client)
}

/// Reads a page with a wide window.
async fn read_quickly(front: &TlsFront, line: &str) -> u16 {
    let mut sender = front.connect_bare().await;
    let (answer, _) =
        sender.send_request(request(line, &[], Body::default()).map(drop), true).unwrap();
    let (head, mut body) = answer.await.unwrap().into_parts();
    while let Some(data) = body.data().await {
        body.flow_control().release_capacity(data.unwrap().len()).unwrap();
    }
    head.status.as_u16()
}

async fn stalled_readers_are_bounded_and_give_way(role: Role) {
    let (front, mut client) = start_with_long_rows(role).await;
    let mut stalled = Vec::new();
    loop {
        let answer = client.stall(PAGES[0]).await;
        if answer.status() != 200 {
            let refusal = TestResponse::read(answer).await.unwrap();
            break refusal.assert_problem(503, "overloaded", "not_applied", "safe");
        }
        stalled.push(answer);
        assert!(stalled.len() < 20, "more than 16 MiB wait");
    }
    let begun = Instant::now();
    assert_eq!(read_quickly(&front, "GET /v1/boards/b/top?n=10").await, 200, "40 kB");
    assert_eq!(read_quickly(&front, "GET /v1/boards").await, 200);
    let list = json!({ "scores": vec![json!({ "player": "a", "score": 1 }); 200] });
    assert_eq!(client.send_json("POST /v1/boards/default/scores", &list).await.status(), 200);
    assert!(begun.elapsed() < Duration::from_millis(200));

    sleep(Duration::from_millis(1100)).await;
    for page in PAGES {
        assert_eq!(read_quickly(&front, page).await, 200);
    }
    assert!(stalled.remove(0).collect().await.is_err(), "the longest stalled one gives way");
}

async fn slow_reader_keeps_its_answer_while_there_is_room(role: Role) {
    let (front, mut client) = start_with_long_rows(role).await;
    for page in PAGES {
        let stalled = client.stall(page).await;
        sleep(Duration::from_secs(3)).await;
        assert_eq!(read_quickly(&front, page).await, 200);
        assert!(stalled.collect().await.unwrap().to_bytes().ends_with(b"}"));
    }
}

async fn stalled_writers_get_no_refusal_for_a_write_that_counts(role: Role) {
    let front = TlsFront::start(role, SMALL).await;
    let mut client = front.connect().await;
    // One score that counts, and many whose refusals make a long answer.
    let mut scores = vec![json!(0); 1000];
    scores[0] = json!({ "player": "a", "score": 1 });
    let (list, mut stalled) = (json!({ "scores": scores }), Vec::new());
    loop {
        let answer = client.send_json("POST /v1/boards/default/scores", &list).await;
        if answer.status() != 200 {
            let refusal = TestResponse::read(answer).await.unwrap();
            break refusal.assert_problem(503, "overloaded", "not_applied", "safe");
        }
        stalled.push(answer);
        assert!(stalled.len() < 50, "more than 4 MiB wait");
    }
    let vote = client.open("POST /add_vote?player=a&score=1").await;
    assert_eq!(TestResponse::read(vote).await.unwrap().json()["score"], stalled.len() + 1);
}
