//! Parsers of the options that name the members of a cluster.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use http::uri::Authority;
use leaderboard_app_http::listen::HOST_PORT;
use raft_core::NodeId;

/// The members that `option` lists, if it names none twice.
pub fn member_map(
    option: &str,
    list: Vec<(NodeId, String)>,
) -> Result<BTreeMap<NodeId, String>, String> {
    let mut members = BTreeMap::new();
    for (id, address) in list {
        if members.insert(id, address).is_some() {
            return Err(format!("{option} names node {} twice", id.get()));
        }
    }
    Ok(members)
}

/// Parses the id of a node.
pub fn parse_node_id(text: &str) -> Result<NodeId, String> {
    let id = text.parse().ok().and_then(NodeId::new);
    id.ok_or_else(|| "a node's id is a whole number from 1".to_owned())
}

/// Checks the address of a node that others connect to.
pub(crate) fn parse_peer_address(text: &str) -> Result<String, String> {
    let is_name = |name: Authority| {
        !name.host().is_empty() && !text.contains('@') && name.port_u16().is_some()
    };
    let is_address = text.parse::<SocketAddr>().is_ok() || text.parse().is_ok_and(is_name);
    is_address.then(|| text.to_owned()).ok_or_else(|| HOST_PORT.to_owned())
}

/// Parses `ID=HOST:PORT`.
pub fn parse_member(text: &str) -> Result<(NodeId, String), String> {
    let (id, address) = text
        .trim()
        .split_once('=')
        .ok_or_else(|| "a member is ID=HOST:PORT, as in 1=127.0.0.1:7081".to_owned())?;
    Ok((parse_node_id(id)?, parse_peer_address(address)?))
}
