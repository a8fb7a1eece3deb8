//! The table of the commands that talk to a cluster.

use clap::Subcommand;
use futures_util::future::LocalBoxFuture;

use crate::admin::{members, snapshot, status, transfer};
use crate::backup;
use crate::exit::Failure;
use crate::output::cluster_options;
use crate::scores::{bench, boards, export, import, players, seasons, submit, watch};

/// A command for a running cluster, for a program to flatten into its own subcommands.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
#[expect(private_interfaces, reason = "only clap makes the options")]
pub enum ClientCommand {
    /// Show the health of a cluster and its nodes
    #[command(after_help = status::STATUS_HELP)]
    Status(status::StatusArgs),
    /// List, add, promote and remove members of a cluster
    Members(members::MembersArgs),
    /// Transfer leadership to another node
    #[command(after_help = transfer::TRANSFER_HELP)]
    Transfer(transfer::TransferArgs),
    /// Take a snapshot on the nodes now
    #[command(after_help = snapshot::SNAPSHOT_HELP)]
    Snapshot(snapshot::SnapshotArgs),
    /// Back up and restore a cluster or a board, and undo mistakes
    #[command(after_help = backup::BACKUP_HELP)]
    Backup(backup::BackupArgs),
    /// List, create, change and delete boards
    Boards(boards::BoardsArgs),
    /// List, end, review, seal and reopen the seasons of a board
    Seasons(seasons::SeasonsArgs),
    /// Find, hide, ban and remove players; correct scores and names
    Players(players::PlayersArgs),
    /// Submit a score
    #[command(after_help = submit::SUBMIT_HELP)]
    Submit(submit::SubmitArgs),
    /// Submit the scores of a file
    #[command(after_help = import::IMPORT_HELP)]
    Import(Box<import::ImportArgs>),
    /// Write a board's ranking to a file
    #[command(after_help = export::EXPORT_HELP)]
    Export(export::ExportArgs),
    /// Show the best players of a board
    #[command(after_help = submit::TOP_HELP)]
    Top(submit::TopArgs),
    /// Show a player's rank
    #[command(after_help = submit::RANK_HELP)]
    Rank(submit::RankArgs),
    /// Show a board's ranking and follow its changes
    #[command(after_help = watch::WATCH_HELP)]
    Watch(submit::TopArgs),
    /// Measure throughput, and check that every score was counted
    #[command(after_help = bench::BENCH_HELP)]
    Bench(bench::BenchArgs),
}

impl ClientCommand {
    /// Runs the command, which may be interrupted at any time. Boxed, because one future with all
    /// commands takes long to compile.
    pub fn run(&self) -> LocalBoxFuture<'_, Result<(), Failure>> {
        Box::pin(cluster_options::scope(Self::augment_subcommands, self.dispatch()))
    }

    fn dispatch(&self) -> LocalBoxFuture<'_, Result<(), Failure>> {
        match self {
            Self::Status(args) => Box::pin(status::run(args)),
            Self::Members(args) => Box::pin(members::run(args)),
            Self::Transfer(args) => Box::pin(transfer::run(args)),
            Self::Snapshot(args) => Box::pin(snapshot::run(args)),
            Self::Backup(args) => Box::pin(backup::backup(args)),
            Self::Boards(args) => Box::pin(boards::boards(args)),
            Self::Seasons(args) => Box::pin(seasons::seasons(args)),
            Self::Players(args) => Box::pin(players::players(args)),
            Self::Submit(args) => Box::pin(submit::submit(args)),
            Self::Import(args) => Box::pin(import::import(args)),
            Self::Export(args) => Box::pin(export::export(args)),
            Self::Top(args) => Box::pin(submit::top(args)),
            Self::Rank(args) => Box::pin(submit::rank(args)),
            Self::Watch(args) => Box::pin(watch::watch(args)),
            Self::Bench(args) => Box::pin(bench::bench(args)),
        }
    }

    /// Whether the command may have many files open at once, such as all those of a long log.
    #[must_use]
    pub const fn opens_many_files(&self) -> bool {
        matches!(self, Self::Backup(_))
    }

    /// Whether the command runs until it is stopped, and writes a log.
    #[must_use]
    pub const fn is_service(&self) -> bool {
        matches!(self, Self::Backup(args) if args.is_service())
    }

    /// Whether the command can share a process with others: it starts no threads of its own.
    #[must_use]
    pub const fn can_be_embedded(&self) -> bool {
        !matches!(self, Self::Bench(_))
    }
}
