//! The options that say where a server listens, and their errors.

use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;
use std::{fmt, io};

/// The message for a wrong address.
pub const HOST_PORT: &str = "an address is HOST:PORT, as in 127.0.0.1:8081 or [::1]:8081";

/// `HOST:PORT` as the user gave it. Port 0 takes a free port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListenAddress {
    Numeric(SocketAddr),
    Named { host: String, port: u16 },
}

impl ListenAddress {
    pub fn host_name(&self) -> Option<&str> {
        match self {
            Self::Numeric(_) => None,
            Self::Named { host, .. } => Some(host),
        }
    }

    /// The first address of the host. The error names the `option` that has this value.
    pub async fn resolve(&self, option: &str) -> Result<SocketAddr, String> {
        let (host, port) = match self {
            Self::Numeric(address) => return Ok(*address),
            Self::Named { host, port } => (host, *port),
        };
        let found = raft_env::net::lookup(host.clone()).await.and_then(|found| {
            found.first().copied().ok_or_else(|| io::Error::other("the name has no address"))
        });
        let mut address = found.map_err(|why| {
            format!("{option} {self}: cannot resolve the host name: {why}; check the name and DNS")
        })?;
        address.set_port(port);
        let last_label = host.trim_end_matches('.').rsplit('.').next().unwrap_or_default();
        // Debian maps a machine's own name to 127.0.1.1.
        if address.ip().is_loopback() && !last_label.eq_ignore_ascii_case("localhost") {
            tracing::warn!(
                "{option} {self} is the loopback address {address} here, which other machines \
                 cannot reach. If they must, correct the name in /etc/hosts, or listen on \
                 0.0.0.0:{port}"
            );
        }
        Ok(address)
    }
}

impl FromStr for ListenAddress {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let Ok(address) = text.parse() {
            return Ok(Self::Numeric(address));
        }
        let (host, port) = text.rsplit_once(':').ok_or(HOST_PORT)?;
        let port = port.parse().map_err(|_| HOST_PORT)?;
        // A password before `@` must not reach a name server.
        if host.is_empty() || host.contains(char::is_whitespace) || host.contains('@') {
            return Err(HOST_PORT);
        }
        Ok(match host.parse::<IpAddr>() {
            // IPv6 without brackets.
            Ok(ip) => Self::Numeric((ip, port).into()),
            Err(_) => Self::Named { host: host.to_owned(), port },
        })
    }
}

impl From<SocketAddr> for ListenAddress {
    fn from(address: SocketAddr) -> Self {
        Self::Numeric(address)
    }
}

impl fmt::Display for ListenAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Numeric(address) => address.fmt(f),
            Self::Named { host, port } => write!(f, "{host}:{port}"),
        }
    }
}

/// The message of [`ListenAddress::resolve`], as the cause of an [`io::Error`].
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Unresolved(pub String);

/// Why the address of `option` cannot be bound, and what to do.
pub fn explain_bind_error(option: &str, address: &dyn fmt::Display, error: &io::Error) -> String {
    // It names its own option and advice.
    if let Some(cause) = error.get_ref()
        && cause.is::<Unresolved>()
    {
        return error.to_string();
    }
    let advice = match error.kind() {
        io::ErrorKind::AddrInUse => "free the port or choose another",
        io::ErrorKind::AddrNotAvailable => "choose an address of this machine",
        io::ErrorKind::PermissionDenied => {
            "a port below 1024 needs a privilege: add AmbientCapabilities=CAP_NET_BIND_SERVICE to \
             the systemd unit, or choose a higher port"
        }
        _ => "choose another address",
    };
    format!("cannot listen on {address}: {error}; {advice} with {option}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bind_error_at_privileged_port_names_capability() {
        let denied = io::ErrorKind::PermissionDenied.into();
        let told = explain_bind_error("--listen", &"0.0.0.0:443", &denied);
        assert!(told.contains("CAP_NET_BIND_SERVICE") && told.ends_with("with --listen"), "{told}");
    }
}
