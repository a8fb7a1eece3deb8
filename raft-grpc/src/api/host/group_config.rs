//! How a group begins on a host, and its settings.

use std::fmt;
use std::sync::Arc;

use raft_core::{Membership, NodeId};

use crate::config::NodeConfig;
use crate::error::ConfigError;

type ConfigOverride = dyn Fn(&mut NodeConfig) + Send + Sync;

/// How [`Host::start_group_with`](crate::Host::start_group_with) begins a group that has no log on
/// this host, and the settings of the group. A group with a log continues from it, so a program can
/// pass the same at every start.
///
/// ```
/// # use std::time::Duration;
/// # use raft_grpc::{GroupConfig, NodeId};
/// let members = [1, 2, 3].into_iter().filter_map(NodeId::new);
/// let config = GroupConfig::found(members).settings(|it| it.request_timeout = Duration::from_secs(1));
/// ```
#[derive(Clone)]
#[non_exhaustive]
pub struct GroupConfig {
    /// `None` to join.
    pub(super) initial_members: Option<Vec<NodeId>>,
    settings: Vec<Arc<ConfigOverride>>,
}

impl GroupConfig {
    /// Bootstraps a new group with these voters, of which this host is one. Start it with the same
    /// list on each of them.
    ///
    /// An initial member first asks all hosts that it knows. If one has the group, or has had it,
    /// the group is not bootstrapped again: the node waits, and tells why in
    /// [`NodeStatus::founding`](crate::NodeStatus::founding) or
    /// [`joining`](crate::NodeStatus::joining).
    ///
    /// All initial members must start it, because a missing one may have the group's only data. A lone
    /// initial member waits until its host has run for 2.5 s, so that hosts which have the group
    /// can call.
    #[doc(alias = "initial_members")]
    #[must_use]
    pub fn found(initial_members: impl IntoIterator<Item = NodeId>) -> Self {
        Self { initial_members: Some(initial_members.into_iter().collect()), settings: Vec::new() }
    }

    /// Waits until a member of the group [adds](crate::RaftHandle::add_member) this host, or
    /// [moves](crate::RaftHandle::move_to) the group to it.
    #[must_use]
    pub const fn join() -> Self {
        Self { initial_members: None, settings: Vec::new() }
    }

    /// Changes the host's settings for this group: timeouts, priority, leases, sizes, limits and
    /// `version_max`. Those that say who and where the host is cannot differ, from `cluster` to `security`;
    /// nor can `log_bytes_max`. The groups share the host's log, so their own
    /// `segment_bytes` and `scrub_interval` have no effect. While the group is idle, the loss of its leader is noticed after the
    /// host's election timeout.
    #[must_use]
    pub fn settings(mut self, change: impl Fn(&mut NodeConfig) + Send + Sync + 'static) -> Self {
        self.settings.push(Arc::new(change));
        self
    }

    /// The checked settings of the group on this host.
    pub(super) fn apply_to(&self, host: &NodeConfig) -> Result<NodeConfig, ConfigError> {
        let mut config = host.clone();
        self.settings.iter().for_each(|change| change(&mut config));
        let of_host = [
            ("cluster", config.cluster == host.cluster),
            ("id", config.id == host.id),
            ("data_dir", config.data_dir == host.data_dir),
            ("listen", config.listen == host.listen),
            ("peers", config.peers == host.peers),
            ("join", config.join == host.join),
            ("advertise", config.advertise == host.advertise),
            ("metadata", config.metadata == host.metadata),
            ("incompatible_metadata", config.incompatible_metadata == host.incompatible_metadata),
            ("security", config.security == host.security),
            ("log_bytes_max", config.log_bytes_max == host.log_bytes_max),
            ("labelled_groups_max", config.labelled_groups_max == host.labelled_groups_max),
        ];
        if let Some((field, _)) = of_host.into_iter().find(|(_, is_same)| !is_same) {
            let rule = "belongs to the host, and cannot differ for a group";
            return Err(ConfigError { field, value: "another value".into(), rule });
        }
        config.validate().map(|()| config)
    }
}

/// Checks the initial members of a group on the host `own`, which has addresses for the `known` hosts.
pub(super) fn initial_membership(
    initial_members: &[NodeId],
    own: NodeId,
    known: &[NodeId],
) -> Result<Membership, ConfigError> {
    let refuse = |rule| {
        let ids: Vec<String> = initial_members.iter().take(16).map(ToString::to_string).collect();
        ConfigError { field: "founders", value: format!("[{}]", ids.join(", ")), rule }
    };
    let members =
        Membership::new(initial_members.iter().copied()).ok().filter(|it| it.contains(own));
    let members =
        members.ok_or_else(|| refuse("must include this host; any other joins the group"))?;
    if members.voters().len() > 255 {
        return Err(refuse("must be at most 255"));
    }
    if !members.nodes().all(|id| id == own || known.contains(&id)) {
        return Err(refuse(
            "must have known addresses: name them in `peers`, or call `Host::add_peer`",
        ));
    }
    Ok(members)
}

impl fmt::Debug for GroupConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupConfig")
            .field("founders", &self.initial_members)
            .finish_non_exhaustive()
    }
}
