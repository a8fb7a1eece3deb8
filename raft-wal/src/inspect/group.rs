//! Inspection of a group whose log is in a shared one.

use raft_core::{Entry, GroupId};

use super::{
    IdentitySummary, Inspection, Inspector, RecoveryAction, RecoveryForecast, RecoveryOutcome,
    placeholder_membership,
};
use crate::config::WalConfig;
use crate::error::OpenError;
use crate::format::shared::SHARED_FORMAT_VERSION;
use crate::identity::Identity;
use crate::recovery::group::{GroupPlan, StoredLog};

type SharedGroup = (Identity, GroupId, StoredLog);

pub(super) fn identity_summary(identity: &Identity) -> IdentitySummary {
    let (identity, format_version) = (identity.clone(), SHARED_FORMAT_VERSION);
    IdentitySummary { identity, is_initialized: true, intact: true, format_version }
}

impl Inspector {
    pub(super) fn plan_shared(
        &self,
        (identity, group, log): &SharedGroup,
        names: &[String],
    ) -> Result<GroupPlan, OpenError> {
        log.clone().plan(
            &self.disk,
            names,
            &WalConfig { group: *group, ..self.inferred_config(identity) },
        )
    }

    pub(super) fn inspect_shared(&self, shared: &SharedGroup, names: &[String]) -> Inspection {
        let mut inspection = self.inspect_each_file(names, RecoveryOutcome::Create);
        inspection.identity = Some(identity_summary(&shared.0));
        inspection.mark_temporary_files_removed();
        let GroupPlan { restored, snapshots, report } = match self.plan_shared(shared, names) {
            Ok(plan) => plan,
            Err(error) => {
                return Inspection { start: RecoveryOutcome::Refuse(error), ..inspection };
            }
        };
        for file in &mut inspection.files {
            if snapshots.obsolete.contains(&file.name) {
                file.action = RecoveryAction::Removed;
            } else if snapshots.broken.contains(&file.name) {
                file.action = RecoveryAction::Quarantined;
            }
        }
        let members = restored.configurations().pop().map(|it| it.1);
        inspection.members = members.filter(|it| *it != placeholder_membership());
        inspection.damages.extend(report.damage.clone());
        let base = restored.base.position;
        inspection.start = RecoveryOutcome::Open(Box::new(RecoveryForecast {
            report,
            hard_state: restored.hard_state,
            disk_epoch: restored.disk_epoch,
            lost: restored.lost,
            base,
            last: restored.entries.last().map_or(base, Entry::position),
            begins_behind_snapshot: restored.snapshot.is_some()
                && base != shared.2.head.base.position,
            snapshot: restored.snapshot,
        }));
        inspection
    }
}
