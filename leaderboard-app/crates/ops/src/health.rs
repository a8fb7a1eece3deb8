//! The one verdict on a cluster: [`diagnose`] makes findings of the nodes' views. `leaderboard status`
//! prints them, and nodes and balancers send them to the page.

mod backup;
mod bootstrap;
mod credentials;
mod disk;
mod finding;
mod network;
mod problems;
mod versions;
pub mod view;

use std::time::Duration;

pub use backup::{BACKUP_TROUBLE_TIME, BackupTrouble};
pub use credentials::{Credential, CredentialTrouble};
pub use finding::{Cause, Finding, Severity, append_finding_metric};
pub use problems::{
    diagnose, report_outdated_nodes, report_replaced_cluster, report_silent_nodes,
    report_unconfirmed_balancer,
};
use tokio::time::Instant;
use view::ClusterView;

/// Nodes answer at different moments, so a temporary problem counts only after this time.
const SETTLE_TIME: Duration = Duration::from_secs(1);

/// Diagnoses a cluster again and again.
#[derive(Debug, Default)]
pub struct HealthCheck {
    before: Vec<ClusterView>,
    /// Since when each round has had a temporary problem.
    unsettled: Option<Instant>,
}

impl HealthCheck {
    /// The findings in these views, after those that the caller has `found` itself.
    pub fn next_round(&mut self, views: Vec<ClusterView>, mut found: Vec<Finding>) -> Vec<Finding> {
        found.extend(diagnose(&Vec::from_iter(&views), &Vec::from_iter(&self.before)));
        found.sort_by_key(|finding| finding.kind == Severity::Note); // Problems come first.
        self.before = views;
        let is_temporary = |it: &Finding| it.kind == Severity::Temporary;
        self.unsettled =
            found.iter().any(is_temporary).then(|| self.unsettled.unwrap_or_else(Instant::now));
        if self.unsettled.is_some_and(|since| since.elapsed() < SETTLE_TIME) {
            found.retain(|it| !is_temporary(it));
        }
        found
    }
}
