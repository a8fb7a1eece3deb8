//! A TCP proxy, with which a test moves an address to another server, or harms one link.

use std::net::SocketAddr;

use tokio::io::{self, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::cluster::unique_loopback;

/// The largest packet that passes a narrow link.
const NARROW_BYTES: usize = 4000;

/// An address that leads to a server, or to none. Its connections end with it.
pub struct Proxy {
    pub address: SocketAddr,
    /// A notification breaks the open connections.
    route: watch::Sender<Route>,
}

struct Route {
    target: Option<SocketAddr>,
    is_narrow: bool,
}

impl Proxy {
    pub async fn start(target: SocketAddr) -> Self {
        let listener = TcpListener::bind(unique_loopback()).await.unwrap();
        let address = listener.local_addr().unwrap();
        let (route, mut current) = watch::channel(Route { target: Some(target), is_narrow: false });
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let Some(target) = current.borrow_and_update().target else { continue };
                let (route, mut broken) = (current.clone(), current.clone());
                tokio::spawn(async move {
                    tokio::select! {
                        biased;
                        _ = broken.changed() => {}
                        _ = relay(client, target, route) => {}
                    }
                });
            }
        });
        Self { address, route }
    }

    /// Breaks the open connections, and leads new ones to this server.
    pub fn retarget(&self, target: SocketAddr) {
        self.route.send_modify(|route| route.target = Some(target));
    }

    /// Like [`Self::retarget`], but open connections stay, as when a name moves.
    pub fn retarget_new_connections(&self, target: SocketAddr) {
        self.change_quietly(|route| route.target = Some(target));
    }

    /// Breaks the open connections, and closes new ones at once.
    pub fn cut(&self) {
        self.route.send_modify(|route| route.target = None);
    }

    /// Blocks each connection from its client's first large packet on, as a wrong MTU does.
    pub fn narrow(&self) {
        self.change_quietly(|route| route.is_narrow = true);
    }

    fn change_quietly(&self, change: impl FnOnce(&mut Route)) {
        self.route.send_if_modified(|route| {
            change(route);
            false
        });
    }
}

async fn relay(
    mut client: TcpStream,
    target: SocketAddr,
    route: watch::Receiver<Route>,
) -> io::Result<()> {
    let mut server = TcpStream::connect(target).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((mut requests, mut back), (mut replies, mut forth)) = (client.split(), server.split());
    let forward = async {
        let mut packet = vec![0; 1 << 16];
        while let length @ 1.. = requests.read(&mut packet).await? {
            if length > NARROW_BYTES && route.borrow().is_narrow {
                std::future::pending::<()>().await;
            }
            forth.write_all(&packet[..length]).await?;
        }
        forth.shutdown().await
    };
    let backward = async {
        io::copy(&mut replies, &mut back).await?;
        back.shutdown().await
    };
    tokio::try_join!(forward, backward).map(drop)
}
