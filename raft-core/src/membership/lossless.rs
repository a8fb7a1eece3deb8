//! The serialized form of a membership in entries and snapshots, for `#[serde(with)]`. Unlike that
//! of a status, it has the directories and the cluster.

use serde::de::Error as _;
use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer};

use super::{Lists, Membership};

pub(crate) fn serialize<S: Serializer>(members: &Membership, to: S) -> Result<S::Ok, S::Error> {
    Lists::serialize(&members.lists, to)
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Membership, D::Error> {
    let Lists { voters, outgoing, learners, directories, cluster } = Lists::deserialize(from)?;
    let members = Membership::from_parts(voters, outgoing, learners).map_err(D::Error::custom)?;
    let listed_count = directories.len();
    let members = members.named(cluster, directories);
    if members.lists.directories.len() != listed_count {
        return Err(D::Error::custom("only members have a directory, and each at most one"));
    }
    Ok(members)
}
