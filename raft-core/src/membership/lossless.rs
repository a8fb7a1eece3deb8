//! The serialized form of a membership in entries and snapshots, for `#[serde(with)]`.
//!
//! The `Serialize` of `Membership` itself is meant for a status, and writes only node ids. This
//! form also has the ids of the members' data directories and of the cluster, so it can be read
//! back.

use serde::de::Error as _;
use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer};

use super::{Lists, Membership};

pub(crate) fn serialize<S: Serializer>(members: &Membership, to: S) -> Result<S::Ok, S::Error> {
    Lists::serialize(&members.lists, to)
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Membership, D::Error> {
    let Lists { voters, outgoing, learners, directories, cluster } = Lists::deserialize(from)?;
    let members = Membership::from_parts(voters, outgoing, learners).map_err(D::Error::custom)?;

    // `named` silently drops the directory of a node that is no member, and a second one of the
    // same member. So a shorter list shows that the input had one of these.
    let listed_count = directories.len();
    let members = members.named(cluster, directories);
    if members.lists.directories.len() != listed_count {
        return Err(D::Error::custom("only members have a directory, and each at most one"));
    }
    Ok(members)
}
