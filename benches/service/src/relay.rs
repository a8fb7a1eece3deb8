//! A TCP relay that imitates a slow or long link. It runs on threads of its own: their sleep is
//! finer than tokio's timer, and busy clients do not delay them.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// The impairment of each direction of each connection.
#[derive(Clone, Copy, Debug)]
pub enum Link {
    BytesPerSecond(u32),
    Delay(Duration),
}

/// A listening relay. After it is dropped, its connections last until one of their ends closes.
pub struct Relay {
    address: SocketAddr,
    alive: Option<Arc<()>>,
}

impl Relay {
    pub fn start(address: SocketAddr, target: SocketAddr, link: Link) -> io::Result<Self> {
        let (listener, alive) = (TcpListener::bind(address)?, Arc::new(()));
        let owner = Arc::downgrade(&alive);
        thread::spawn(move || {
            for client in listener.incoming().take_while(|_| owner.strong_count() > 0).flatten() {
                // If the target does not listen yet, the client sees a closed connection.
                let Ok(server) = TcpStream::connect(target) else { continue };
                let (client, server) = (Arc::new(client), Arc::new(server));
                pass_on(Arc::clone(&client), Arc::clone(&server), link);
                pass_on(server, client, link);
            }
        });
        Ok(Self { address, alive: Some(alive) })
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.alive = None;
        // Wakes the thread that accepts.
        let _ = TcpStream::connect(self.address);
    }
}

/// Copies one direction. One thread reads and another writes, so that delays overlap.
fn pass_on(from: Arc<TcpStream>, to: Arc<TcpStream>, link: Link) {
    let (wire, arrivals) = mpsc::sync_channel(1024);
    thread::spawn(move || {
        let mut buffer = [0; 16 * 1024];
        while let Ok(length @ 1..) = (&*from).read(&mut buffer) {
            let delay = match link {
                Link::Delay(delay) => delay,
                Link::BytesPerSecond(rate) => {
                    thread::sleep(Duration::from_secs(length as u64) / rate);
                    Duration::ZERO
                }
            };
            if wire.send((Instant::now() + delay, buffer[..length].to_vec())).is_err() {
                break;
            }
        }
    });
    thread::spawn(move || {
        let _ = to.set_nodelay(true);
        for (due, bytes) in arrivals {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            if (&*to).write_all(&bytes).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });
}
