//! Starts the program, and sends requests.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use mini_leaderboard::http::{self, Request};
use serde_json::Value;
use tokio::sync::Mutex;

/// Ends with the test. By SIGTERM, so that the cluster's process also ends its nodes.
pub(crate) struct Process(pub(crate) Child);

impl Drop for Process {
    fn drop(&mut self) {
        if let Ok(None) = self.0.try_wait() {
            kill("TERM", &self.0.id().to_string());
        }
        let _ = self.0.wait();
    }
}

pub(crate) fn kill(signal: &str, process: &str) -> bool {
    let command = format!("kill -s {signal} {process}");
    Command::new("sh").args(["-c", &command]).status().is_ok_and(|it| it.success())
}

/// The tests would choose the same ports, so they run one at a time.
pub(crate) static PORTS: Mutex<()> = Mutex::const_new(());

/// An address for the balancer at which the ports of all processes are free.
pub(crate) fn free_balancer_address() -> SocketAddr {
    // An address of the loopback network for this process alone. macOS has only 127.0.0.1.
    let [_, a, b, c] = std::process::id().to_be_bytes();
    let private = Ipv4Addr::new(127, 100 + a, b, c);
    let ip = if TcpListener::bind((private, 0)).is_ok() { private } else { Ipv4Addr::LOCALHOST };
    let is_free = |offset: &u16| {
        (8000..=8003).chain(7101..=7103).all(|port| TcpListener::bind((ip, port + offset)).is_ok())
    };
    // Above the ports that people choose, and below those that the system gives to connections.
    let offset = (10_000..20_000).step_by(10).find(is_free).unwrap();
    (ip, 8000 + offset).into()
}

pub(crate) fn program(balancer: SocketAddr, data: &Path) -> Command {
    let mut command = Command::new(crate::PROGRAM);
    command.arg(format!("--address={}", balancer.ip()));
    command.arg(format!("--port-offset={}", balancer.port() - 8000));
    command.arg("--data").arg(data).stdout(Stdio::piped());
    command
}

pub(crate) fn vote(form: &str) -> Request {
    hyper::Request::post("/add_vote").body(form.to_owned().into()).unwrap()
}

pub(crate) async fn ask(at: SocketAddr, request: Request) -> (u16, Value) {
    let response = http::send(at, request).await.unwrap();
    (response.status().as_u16(), serde_json::from_slice(response.body()).unwrap())
}
