//! The health of the continuous backup, from what it has told the nodes.

use std::time::Duration;

use super::view::ClusterView;
use crate::duration::format_duration;

/// A backup that has not reported for longer has stopped.
const AGE_MAX_SECONDS: u64 = 30;

/// A backup repeats its trouble twice a second. For so long, no report of another backup covers it.
pub const BACKUP_TROUBLE_TIME: Duration = Duration::from_secs(3);

/// Why the archive of a backup that runs cannot be relied on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupTrouble {
    Displaced,
    Unwritable,
    Damaged,
    BaseOverdue,
    ExpiryOverdue,
}

impl BackupTrouble {
    pub const ALL: [Self; 5] =
        [Self::Displaced, Self::Unwritable, Self::Damaged, Self::BaseOverdue, Self::ExpiryOverdue];

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.name() == name)
    }

    pub const fn name(self) -> &'static str {
        match self {
            Self::Displaced => "displaced",
            Self::Unwritable => "unwritable",
            Self::Damaged => "damaged",
            Self::BaseOverdue => "base_overdue",
            Self::ExpiryOverdue => "expiry_overdue",
        }
    }

    /// What is wrong, and what to do.
    pub const fn advice(self) -> &'static str {
        match self {
            Self::Displaced => {
                "the directory of its archive was unmounted, moved or deleted. Put it back; or \
                 restart the backup, which continues the archive that it finds, or begins a new one"
            }
            Self::Unwritable => "it cannot write its archive. Check its disk, and read its log",
            Self::Damaged => {
                "its archive is damaged, so some moments cannot be restored. `leaderboard backup \
                 verify` names the file: put a copy back, or begin a new archive"
            }
            Self::BaseOverdue => {
                "a base backup is overdue, so nothing expires, and erased names stay. Check the \
                 free space of its disk, and read its log"
            }
            Self::ExpiryOverdue => {
                "its archive has files that should have expired, so erased names stay. Read its \
                 log; if it was only stopped, and the clocks are right, start it once with --expire-now"
            }
        }
    }
}

/// A backup reports to one node at a time, so its newest report counts, and only all members
/// together can tell that there is none.
pub(super) fn report(views: &[&ClusterView], reference: &ClusterView) -> Option<String> {
    let current = views.iter().filter_map(|view| view.backup_age_seconds).min();
    let troubles = views.iter().filter_map(|view| view.backup_trouble.as_ref());
    let trouble = troubles.min_by_key(|it| it.age_seconds);
    let outdated_at = current.map_or(u64::MAX, |it| it.max(BACKUP_TROUBLE_TIME.as_secs()));
    let trouble = trouble.filter(|it| it.age_seconds < outdated_at);
    if let Some(trouble) = trouble.filter(|it| it.age_seconds <= AGE_MAX_SECONDS) {
        let why = BackupTrouble::from_name(&trouble.kind).map_or("read its log", |it| it.advice());
        return Some(format!("the continuous backup is not healthy: {why}"));
    }
    let age = current.or(trouble.map(|it| it.age_seconds))?;
    let knows_all = reference.members.iter().all(|it| views.iter().any(|view| view.node == it.id));
    (knows_all && age > AGE_MAX_SECONDS).then(|| {
        format!(
            "the continuous backup has stopped, or is behind, since {}: start `leaderboard backup follow ARCHIVE`, or read its log. If you have ended it for good, delete the file `backup-seen-…` in each data directory, and restart the nodes",
            format_duration(Duration::from_secs(age))
        )
    })
}
