//! Links with a limited bandwidth.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::harness::{Cluster, address, id};

/// The links of a cluster.
#[derive(Clone, Debug)]
pub(crate) struct Wires {
    /// The bandwidth of each connection, in each direction.
    bytes_per_second: u64,
    carried: Arc<AtomicU64>,
}

impl Wires {
    /// Puts a slow link between all nodes. Call this before they start.
    pub(crate) fn between(cluster: &mut Cluster, bytes_per_second: u64) -> Self {
        let wires = Self { bytes_per_second, carried: Arc::default() };
        let listen: Vec<SocketAddr> = cluster.configs.iter().map(|config| config.listen).collect();
        for (from, config) in cluster.configs.iter_mut().enumerate() {
            for (to, target) in listen.iter().enumerate().filter(|(to, _)| *to != from) {
                let address = wires.clone().lay(*target);
                config.peers.insert(id(to + 1), address.to_string());
            }
        }
        wires
    }

    pub(crate) fn carried(&self) -> u64 {
        self.carried.load(Ordering::Relaxed)
    }

    /// Creates a link to `target`, and returns the address to connect to.
    fn lay(self, target: SocketAddr) -> SocketAddr {
        let listener = TcpListener::bind(address()).expect("the address is free");
        let begin = listener.local_addr().expect("it is bound");
        std::thread::spawn(move || {
            for from in listener.incoming().filter_map(Result::ok) {
                let Ok(to) = TcpStream::connect(target) else { continue };
                let back = (to.try_clone(), from.try_clone());
                if let (Ok(to_back), Ok(from_back)) = back {
                    let (there, here) = (self.clone(), self.clone());
                    std::thread::spawn(move || there.pass(from, to));
                    std::thread::spawn(move || here.pass(to_back, from_back));
                }
            }
        });
        begin
    }

    fn pass(self, mut from: TcpStream, mut to: TcpStream) {
        let _ = to.set_nodelay(true);
        let mut buffer = [0; 16 << 10];
        let mut free_at = Instant::now();
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            let takes = length as f64 / self.bytes_per_second as f64;
            free_at = free_at.max(Instant::now()) + Duration::from_secs_f64(takes);
            std::thread::sleep(free_at.saturating_duration_since(Instant::now()));
            self.carried.fetch_add(length as u64, Ordering::Relaxed);
            if to.write_all(&buffer[..length]).is_err() {
                break;
            }
        }
        let _ = (to.shutdown(Shutdown::Both), from.shutdown(Shutdown::Both));
    }
}
