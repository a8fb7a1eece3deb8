//! One result of a health check, and the causes by which alerts know it.

use schemars::JsonSchema;
use serde::Serialize;

use crate::recorder;

/// A problem of the cluster, or a note.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Finding {
    /// What is wrong, and what to do; commands are in backticks.
    pub text: String,
    pub kind: Severity,
    /// Private, so that no problem can be made without one.
    #[serde(skip)]
    cause: Option<Cause>,
}

/// The effect of a finding on the exit code of `leaderboard status`, and on its `--wait`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// No problem, but worth knowing.
    Note,
    /// A problem that may pass: an election, or news that has not arrived yet.
    Temporary,
    /// A problem that needs the operator.
    Lasting,
    /// A problem that a rolling restart may cure, so for `--wait` it is only a note.
    AllowsRestart,
}

impl Finding {
    pub const fn note(text: String) -> Self {
        Self { text, kind: Severity::Note, cause: None }
    }
}

macro_rules! causes {
    ($($cause:ident: $name:literal $kind:ident;)*) => {
        /// The cause of a problem. A test requires an alert with each name in its annotation `causes`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Cause { $($cause,)* }

        impl Cause {
            pub const ALL: &[Self] = &[$(Self::$cause,)*];

            pub const fn name(self) -> &'static str {
                match self { $(Self::$cause => $name,)* }
            }

            pub const fn to_finding(self, text: String) -> Finding {
                let kind = match self { $(Self::$cause => Severity::$kind,)* };
                Finding { text, kind, cause: Some(self) }
            }
        }
    };
}

causes! {
    NoAnswer: "no_answer" Lasting;
    RequestRefused: "request_refused" Lasting;
    BalancerUnconfirmed: "balancer_unconfirmed" Temporary;
    ClusterReplaced: "cluster_replaced" Lasting;
    FilesRefused: "files_refused" Lasting;
    CertificateInvalid: "certificate_invalid" Lasting;
    AuthorityExpiring: "authority_expiring" Note;
    Joining: "joining" Temporary;
    NotAMember: "not_a_member" Temporary;
    NoLeader: "no_leader" Temporary;
    LeaderNotAMember: "leader_not_a_member" Temporary;
    FollowerSilent: "follower_silent" Temporary;
    LinkFails: "link_fails" Temporary;
    CommitStalls: "commit_stalls" Temporary;
    ApplyStalls: "apply_stalls" Temporary;
    Unfit: "unfit" Temporary;
    Behind: "behind" Temporary;
    AheadOfLeader: "ahead_of_leader" Temporary;
    TwoLeaders: "two_leaders" Temporary;
    TwoClusters: "two_clusters" Lasting;
    Diverged: "diverged" Lasting;
    LogMissing: "log_missing" Lasting;
    EntriesLost: "entries_lost" Temporary;
    DiskFull: "disk_full" Lasting;
    DiskNearlyFull: "disk_nearly_full" Lasting;
    DiskHangs: "disk_hangs" Note;
    MemoryFull: "memory_full" AllowsRestart;
    Backup: "backup" AllowsRestart;
    ClocksApart: "clocks_apart" Lasting;
    BoardsAhead: "boards_ahead" Lasting;
}

impl Cause {
    /// The causes that a process finds by itself, and that no other metric shows.
    pub const EXPORTED: &[Self] = &[
        Self::BalancerUnconfirmed,
        Self::ClusterReplaced,
        Self::FilesRefused,
        Self::CertificateInvalid,
        Self::AuthorityExpiring,
        Self::Joining,
        Self::NotAMember,
        Self::NoLeader,
        Self::LeaderNotAMember,
        Self::FollowerSilent,
        Self::EntriesLost,
        Self::DiskHangs,
    ];
}

/// Appends the metric for what a process has found by itself.
pub fn append_finding_metric(text: &mut String, found: &[Finding]) {
    let help = "1 while this process sees this cause; `leaderboard status` has the details";
    let is_found = |cause| found.iter().any(|it| it.cause == Some(cause));
    let series = Cause::EXPORTED.iter().map(|&it| (it.name().to_owned(), u8::from(is_found(it))));
    recorder::append_metric(text, ("leaderboard_finding", "gauge", help), "cause", series);
}
