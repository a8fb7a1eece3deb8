//! The events of a node reach the clients that listen.

use std::time::Instant;

use serde_json::Value;
use service_tests::client::Endpoint;
use service_tests::embedded::Server;
use service_tests::polling::TEST_TIMEOUT;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// A client that listens to the events of a node.
struct EventSubscriber {
    stream: TcpStream,
    heard: String,
}

impl EventSubscriber {
    async fn start(client: Endpoint, headers: &str) -> Self {
        let mut stream = TcpStream::connect(client.0).await.unwrap();
        let request =
            format!("GET /v1/cluster/events HTTP/1.1\r\nhost: localhost\r\n{headers}\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        Self { stream, heard: String::new() }
    }

    /// Listens until the stream has contained `words`. Returns false if the stream ends first.
    async fn wait_for_text(&mut self, words: &str) -> bool {
        let listening = async {
            let mut buffer = [0; 4096];
            // Each message is one chunk, which ends like this.
            while !self.heard.contains(words) || !self.heard.ends_with("\n\n\r\n") {
                match self.stream.read(&mut buffer).await.unwrap() {
                    0 => return false,
                    length => self.heard += std::str::from_utf8(&buffer[..length]).unwrap(),
                }
            }
            true
        };
        let heard = timeout(TEST_TIMEOUT, listening).await;
        heard.unwrap_or_else(|_| panic!("waited too long for {words}"))
    }

    /// The received events, with their ids.
    fn events(&self) -> Vec<(String, Value)> {
        let messages = self.heard.split("\nid: ").skip(1);
        let parse = |message: &str| {
            let (id, rest) = message.split_once('\n').unwrap();
            let (_, data) = rest.split_once("data: ").unwrap();
            let data = serde_json::from_str(data.lines().next().unwrap()).unwrap();
            (id.to_owned(), data)
        };
        messages.map(parse).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn event_stream_sends_past_and_new_events_until_shutdown() {
    let server = Server::start().await;
    let mut early = EventSubscriber::start(server.client, "").await;
    assert!(early.wait_for_text("\"role\":\"leader\"").await);
    assert!(early.heard.contains("content-type: text/event-stream"), "{}", early.heard);
    let events = early.events();
    let last = events.last().unwrap();
    assert!(last.1["timestamp_ms"].as_u64().unwrap() > 0, "{last:?}");
    let numbers: Vec<u64> = events.iter().map(|(_, it)| it["number"].as_u64().unwrap()).collect();
    assert!(numbers.iter().copied().eq(1..=numbers.len() as u64), "{numbers:?}");

    // A client that reconnects gets only new events.
    let mut late =
        EventSubscriber::start(server.client, &format!("last-event-id: {}\r\n", last.0)).await;
    let learner = r#"{"id":2,"raft":"127.0.0.1:2","learner":true}"#;
    let added = server.client.post_json("/v1/cluster/members", learner).await;
    assert_eq!(added.status, 200, "{added:?}");
    for listener in [&mut early, &mut late] {
        assert!(listener.wait_for_text("event: membership_changed\n").await);
    }
    let first = late.events().remove(0).1;
    assert_eq!(first["number"], *numbers.last().unwrap() + 1, "{}", late.heard);

    let document = server.client.get("/v1/cluster").await.json();
    assert_eq!(document["events"].as_array().unwrap().last(), late.events().last().map(|it| &it.1));
    assert_eq!(document["queues"]["proposals"], 0);

    let begin = Instant::now();
    server.stop().await;
    assert!(begin.elapsed().as_millis() < 4000, "listeners keep no node from stopping");
    assert!(
        !early.wait_for_text("what nobody says").await
            && !late.wait_for_text("what nobody says").await
    );
}
