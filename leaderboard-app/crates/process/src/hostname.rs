//! Host names that end with an ordinal, as the pods of a StatefulSet have: `leaderboard-0` is node 1.

use std::str::FromStr;

use raft_core::NodeId;

use crate::peers::parse_peer_address;

/// The host name of this process's UTS namespace.
const HOSTNAME_FILE: &str = "/proc/sys/kernel/hostname";

/// The first label of a host name, and the id that its ordinal stands for.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Hostname {
    stem: String,
    id: NodeId,
}

impl FromStr for Hostname {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let label = name.split('.').next().unwrap_or_default();
        let parsed = label.rsplit_once('-').and_then(|(stem, digits)| {
            // One spelling for each ordinal, so that two hosts of a set never share an id.
            let ordinal = digits.parse::<u32>().ok().filter(|it| it.to_string() == digits)?;
            Some(Self { stem: stem.to_owned(), id: NodeId::new(u64::from(ordinal) + 1)? })
        });
        parsed.ok_or_else(|| {
            format!("--id-from-hostname needs a host name like leaderboard-0, not {name:?}")
        })
    }
}

impl Hostname {
    /// The name of this host.
    pub fn current() -> Result<Self, String> {
        let name = std::fs::read_to_string(HOSTNAME_FILE)
            .map_err(|error| format!("--id-from-hostname cannot read {HOSTNAME_FILE}: {error}"))?;
        name.trim().parse()
    }

    /// The id of the node on this host.
    #[must_use]
    pub const fn id(&self) -> NodeId {
        self.id
    }

    /// Checks that no option has given the node another id.
    pub fn check_id(&self, id: NodeId) -> Result<(), String> {
        if id == self.id {
            return Ok(());
        }
        Err(self.expand("with --id-from-hostname, {hostname} is node {id}: leave out --id"))
    }

    /// Replaces `{id}` and `{hostname}`.
    #[must_use]
    pub fn expand(&self, template: &str) -> String {
        let id = self.id.get();
        template.replace("{id}", &id.to_string()).replace("{hostname}", &self.label_of(id))
    }

    fn label_of(&self, id: u64) -> String {
        format!("{}-{}", self.stem, id - 1)
    }
}

/// Checks an address that may have the placeholders of [`Hostname::expand`].
pub fn parse_address_template(text: &str) -> Result<String, String> {
    parse_peer_address(&"host-0".parse::<Hostname>()?.expand(text)).map(|_| text.to_owned())
}

/// Checks that no placeholder is left in an address.
pub fn check_expanded(address: &str) -> Result<(), String> {
    if address.contains('{') {
        return Err(format!("the placeholder in {address} needs --id-from-hostname"));
    }
    Ok(())
}

/// The address of node `id`, if `address`, of node `owner`, begins with that node's host name.
pub fn sibling_address(address: &str, owner: u64, id: u64) -> Option<String> {
    let (scheme, rest) = address.split_at(address.find("://").map_or(0, |at| at + "://".len()));
    let (label, rest) = rest.split_at(rest.find(['.', ':'])?);
    let host = label.parse::<Hostname>().ok().filter(|host| host.id.get() == owner)?;
    Some(format!("{scheme}{}{rest}", host.label_of(id)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hostname_with_ordinal_gives_next_id() {
        let expanded = |name: &str| name.parse().map(|it: Hostname| it.expand("{hostname} {id}"));
        assert_eq!(expanded("db-0").unwrap(), "db-0 1");
        assert_eq!(expanded("eu-1-db-10.db-7.svc").unwrap(), "eu-1-db-10 11");
        for name in ["", "db", "db0", "db-", "db-01", "db-+1", "db.x-1", "db-99999999999"] {
            assert!(expanded(name).unwrap_err().contains("leaderboard-0"), "{name}");
        }
    }

    #[test]
    fn address_with_placeholder_needs_expansion() {
        let template = parse_address_template("{hostname}.db:7081").unwrap();
        assert!(check_expanded(&template).unwrap_err().contains("--id-from-hostname"));
        assert!(parse_address_template("{host}.db:7081").is_err());
        assert!(parse_address_template("{hostname}").is_err());
    }

    #[test]
    fn sibling_address_needs_ordinal_of_owner() {
        assert_eq!(sibling_address("db-1.db-1:7081", 2, 5).unwrap(), "db-4.db-1:7081");
        assert_eq!(sibling_address("https://db-0:8081", 1, 2).unwrap(), "https://db-1:8081");
        for address in ["db-2:7081", "10.0.0.1:7081", "[::1]:7081", "db-1"] {
            assert_eq!(sibling_address(address, 2, 3), None, "{address}");
        }
    }
}
