//! `leaderboard backup`: its options, and the commands for backup files.
//!
//! A *backup file* has the state of one moment. An *archive* is a directory with such files and the
//! log between them, so a replay can produce a past state. An *erasure* removes a player from all
//! boards. By default a past state leaves out the players who were erased later.
//!
//! | module | contents |
//! |---|---|
//! | [`archive`] | the files of a continuous backup, and the replay of their log |
//! | [`follow`], [`log_reader`] | `backup follow`, which copies the cluster's log into an archive |
//! | [`change_history`] | `backup history`, which lists the changes in that log |
//! | [`undo`] | `backup restore-board`, which undoes such changes, or brings a board back |

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Read};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use leaderboard_app_process::peers;
use leaderboard_app_state::backup::BackupHead;
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::log::batch::EntryId;
use leaderboard_app_state::snapshot::{self, Contents};
use raft_env::durable::Draft;
use raft_grpc::{Backup, Inspector, NodeConfig, NodeId, rescue_backup, restore_backup};

use self::archive::erasures::{apply_later_erasures, unknown_after};
use self::archive::point::PointArgs;
use self::archive::replay::Replay;
use self::archive::scrub;
use self::archive::source::{Source, refuse_pipe};
use self::missing_logs::BackupSource;
use crate::client::Client;
use crate::client::args::EndpointArgs;
use crate::client::download::{
    BUFFER_BYTES, PRIVATE, PartialFile, download, download_to_stdout, file_failure,
};
use crate::client::request_error::RequestError;
use crate::exit;
use crate::exit::{BAD_USAGE, Failure};
use crate::output::{console, print_line, print_progress as tell, progress};

mod archive;
mod change_history;
mod follow;
mod log_reader;
mod missing_logs;
mod restore_mark;
mod undo;

pub(crate) const BACKUP_HELP: &str = "\
A backup protects against what replication can't, such as a board that was deleted
by mistake. `follow` keeps an archive, which has the state at any moment. `save`
writes a file with the state of one moment.";

/// The first bytes of a file that gzip has made.
const GZIP: &[u8] = b"\x1f\x8b";

const SAVE_HELP: &str = "\
The file contains everything that was acknowledged before the command started.
Writes continue meanwhile. The file is checked before it gets its name.

Examples:
  leaderboard backup save monday.backup
  leaderboard backup save - | gzip > monday.backup.gz
  leaderboard backup save rescue.backup --data-dir /var/lib/leaderboard
  leaderboard backup save noon.backup --archive /backups/archive \\
      --at 2026-12-29T12:00:00Z";

/// clap does not wrap the usage, which has too many required options for one line.
const RESTORE_USAGE: &str = "\
leaderboard backup restore [OPTIONS] --id <ID> --data-dir <DIR>
           --peers <ID=HOST:PORT,…> --cluster <NAME> <FILE>";

const RESTORE_HELP: &str = "\
Run this for EVERY node of the new cluster, with the same source, --peers and --cluster,
before you start the first one: nodes without restored data could start an empty
cluster. The new name keeps nodes of the old cluster away. Then start the nodes with
the same --cluster, --id, --peers and --data-dir.

Example, for the first of three:
  leaderboard backup restore monday.backup --cluster leaderboard-2 --id 1 \\
      --data-dir new/1 \\
      --peers 1=127.0.0.1:7081,2=127.0.0.1:7082,3=127.0.0.1:7083

Exit codes: 0 done, 1 failed, 2 bad usage, 3 the directory already has data.";

/// Options of `leaderboard backup`.
#[derive(Clone, Debug, Args)]
pub(crate) struct BackupArgs {
    #[command(subcommand)]
    what: BackupCommand,
}

impl BackupArgs {
    /// Whether the command runs until it is stopped, and writes a log.
    pub(crate) const fn is_service(&self) -> bool {
        matches!(self.what, BackupCommand::Follow(_))
    }
}

#[derive(Clone, Debug, Subcommand)]
enum BackupCommand {
    /// Back up the cluster continuously into a directory, the archive
    #[command(after_help = follow::HELP)]
    Follow(follow::FollowArgs),
    /// List what administrators have changed, or the scores of a board or a player
    #[command(after_help = change_history::HELP)]
    History(change_history::HistoryArgs),
    /// Bring one board back into a running cluster, or undo a change of it
    #[command(after_help = undo::HELP)]
    RestoreBoard(undo::RestoreBoardArgs),
    /// Save the state of the cluster to a new file
    #[command(after_help = SAVE_HELP)]
    Save {
        /// Backup file to create; it must not exist yet. With `-`, the backup goes to standard
        /// output, and is not verified
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Save the state of a single running node, even if it is out of date. A node that was
        /// restarted without a majority has only its last snapshot to save: use --data-dir then
        #[arg(long)]
        stale: bool,
        /// Save everything that a stopped node has on its disk. Use this when most nodes are lost for
        /// good, and choose the node whose log ends last, according to `leaderboard log verify`
        #[arg(long, value_name = "DIR", conflicts_with = "stale")]
        data_dir: Option<PathBuf>,
        /// Save the last state in an archive, or that of --at or --before
        #[arg(long, value_name = "DIR", conflicts_with_all = ["stale", "data_dir"])]
        archive: Option<PathBuf>,
        #[command(flatten)]
        past: PastArgs,
        #[command(flatten)]
        endpoints: EndpointArgs,
    },
    /// Check a backup file or an archive, and show its contents
    Verify {
        /// The backup file or the archive; `-` is standard input
        #[arg(value_name = "FILE")]
        file: PathBuf,
    },
    /// Create a node's data directory for a new cluster that starts from a backup
    #[command(after_help = RESTORE_HELP, override_usage = RESTORE_USAGE)]
    Restore {
        /// The backup file; or, with --at or --before, an archive or the data directory of a stopped node
        #[arg(value_name = "FILE")]
        file: PathBuf,
        #[command(flatten)]
        past: PastArgs,
        #[command(flatten)]
        node: RestoreArgs,
    },
}

/// A past state of the whole cluster.
#[derive(Clone, Copy, Debug, Args)]
struct PastArgs {
    #[command(flatten)]
    point: PointArgs,
    /// Keep the players who were erased after that moment; they are left out otherwise
    #[arg(long, requires = "point")]
    with_erased: bool,
}

impl PastArgs {
    fn is_given(self) -> bool {
        self.point.get().is_some()
    }

    /// Rebuilds the chosen state from an archive, a stopped node's directory or a backup file.
    /// Without `--at` or `--before`, that is the last state there.
    fn replay(self, dir: &Path) -> Result<Replay, Failure> {
        let source = Source::open(dir)?;
        let mut replay = Replay::at(&source, source.resolve(self.point.get())?)?;
        if self.with_erased {
            tell(
                "This state has the players who were erased later: repeat those erasures after a restore.",
            );
        } else {
            for note in apply_later_erasures(&source, &mut replay) {
                tell(&note);
            }
        }
        Ok(replay)
    }
}

#[derive(Clone, Debug, Args)]
struct RestoreArgs {
    /// The new node's number in the cluster, from 1
    #[arg(long, value_name = "ID", value_parser = peers::parse_node_id)]
    id: NodeId,
    /// The new node's data directory, which must be empty or missing
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// Raft addresses of all members of the new cluster, including this node
    #[arg(long, value_name = "ID=HOST:PORT,…", value_delimiter = ',', required = true, value_parser = peers::parse_member)]
    peers: Vec<(NodeId, String)>,
    /// Name of the new cluster; it must differ from the old one
    #[arg(long, value_name = "NAME")]
    cluster: String,
}

pub(crate) async fn backup(args: &BackupArgs) -> Result<(), Failure> {
    match &args.what {
        BackupCommand::Follow(args) => follow::run(args).await,
        BackupCommand::History(args) => change_history::run(args).await,
        BackupCommand::RestoreBoard(args) => undo::run(args).await,
        // The last state of a stopped node.
        BackupCommand::Save { file, data_dir: Some(dir), past, .. } if !past.is_given() => {
            save_offline(file, |to| save_from_data_dir(dir, to))
        }
        // A past state of a stopped node, or any state of an archive.
        BackupCommand::Save { file, data_dir: Some(dir), past, .. }
        | BackupCommand::Save { file, archive: Some(dir), past, .. } => save_offline(file, |to| {
            let replay = past.replay(dir)?;
            write_file(to, |file| replay.write(file))
        }),
        BackupCommand::Save { past, .. } if past.is_given() => {
            let message =
                "a running cluster has only its current state: add --archive or --data-dir"
                    .to_owned();
            Err(Failure { exit_code: BAD_USAGE, message })
        }
        // The current state of a running cluster.
        BackupCommand::Save { file, stale, endpoints, .. } => {
            let client = endpoints.client()?;
            if file == Path::new("-") && console::is_terminal(&io::stdout()) {
                let message = "a terminal can't show a backup: redirect the output".to_owned();
                return Err(Failure { exit_code: BAD_USAGE, message });
            }
            let saved = save(&client, file, *stale).await;
            if !stale {
                missing_logs::warn_of_missing_logs(&client).await;
            }
            let uses_default_endpoints = client.guessing;
            saved.map_err(|error| error.into_failure(uses_default_endpoints))
        }
        BackupCommand::Verify { file } if file.is_dir() => verify_archive(file),
        BackupCommand::Verify { file } => verify(file).map(|about| print_line(&about)),
        BackupCommand::Restore { file, past, node } => {
            restore_mark::with_mark(&node.data_dir, || restore(file, *past, node))
        }
    }
}

fn verify_archive(dir: &Path) -> Result<(), Failure> {
    let mut source = Source::open(dir)?;
    source.last_index()?; // This fails if the archive has nothing to restore yet.
    // A running `backup follow` may have deleted expired files meanwhile, which looks like damage.
    while let Err(damage) = scrub::verify(&source) {
        let Some(newer) = source.reopen_after_expiry() else { return Err(damage) };
        source = newer;
    }
    print_line(&format!("undamaged; {}", source.describe()));
    Ok(())
}

/// Saves a backup without a running cluster. `write` fills a temporary file, which gets its name
/// only after it has passed `verify`.
fn save_offline(
    file: &Path,
    write: impl FnOnce(&PartialFile) -> Result<BufWriter<Draft<'static>>, Failure>,
) -> Result<(), Failure> {
    if file == Path::new("-") {
        let message = "with --data-dir or --archive, FILE must be a file".to_owned();
        return Err(Failure { exit_code: BAD_USAGE, message });
    }
    let new = PartialFile::for_path(file, PRIVATE)?;
    new.finish(write(&new)?, verify)
}

fn write_file(
    to: &PartialFile,
    content: impl FnOnce(&mut dyn io::Write) -> io::Result<()>,
) -> Result<BufWriter<Draft<'static>>, Failure> {
    let mut file = to.create()?;
    content(&mut file).map_err(|error| to.write_failure(&error))?;
    Ok(file)
}

/// Downloads a backup. With `stale`, one node sends its own state, even if that is out of date.
async fn save(client: &Client, file: &Path, stale: bool) -> Result<(), RequestError> {
    let save_from = async |client: &Client, stale: bool| {
        let path = if stale { "/v1/backup?consistency=stale" } else { "/v1/backup" };
        if file == Path::new("-") {
            console::make_private(&io::stdout());
            let is_useful_in_part = false;
            download_to_stdout(client, path, is_useful_in_part, BUFFER_BYTES).await
        } else {
            let check = if stale { verify_backup_of_one_node } else { verify };
            download(client, path, file, PRIVATE, check).await
        }
    };
    match save_from(client, stale).await {
        // The nodes have refused the request, or could not be reached. They may be unable to elect
        // a leader because they have lost their log files. Their memory still has the state, so the
        // fallback is a stale backup of the most up-to-date node.
        Err(error @ (RequestError::Refused(_) | RequestError::NotSent(_))) if !stale => {
            let Some(BackupSource { node, address, doubt }) =
                missing_logs::find_backup_source(client).await
            else {
                return Err(error);
            };
            tell(&format!(
                "too many nodes have lost their log files: saving the memory of node {node}"
            ));
            if let Some(why) = doubt {
                tell(&format!(
                    "warning: this backup may lack acknowledged writes, because {why}. Keep the \
                    other nodes' data, and see \"A data directory was deleted\" in the manual"
                ));
            }
            let stale = true;
            save_from(&client.with_endpoints(vec![address]), stale).await
        }
        saved => saved,
    }
}

fn verify_backup_of_one_node(file: &Path) -> Result<String, Failure> {
    let about = verify(file)?;
    let head = File::open(file).and_then(|it| BackupHead::read(&mut BufReader::new(it)));
    tell_last_entry(&head.map_err(|error| file_failure(file, &error))?);
    Ok(about)
}

/// Helps the operator to choose among the backups of several nodes. The term is shown too, because
/// a longer log of an earlier term can lack acknowledged writes.
fn tell_last_entry(BackupHead { position, .. }: &BackupHead) {
    tell(&format!(
        "this node's state ends in term {}, at entry {}",
        position.term.0, position.index.0
    ));
}

/// Checks the whole backup, and describes its contents. The memory for this does not grow with the
/// backup.
fn verify(file: &Path) -> Result<String, Failure> {
    let read = || {
        let (file, bytes): (Box<dyn Read>, _) = if file == Path::new("-") {
            (Box::new(io::stdin()), None)
        } else {
            let file = File::open(file)?;
            let bytes = file.metadata()?.len();
            (Box::new(file), Some(bytes))
        };
        let bar = progress::byte_progress_bar("reading", bytes);
        let mut from = BufReader::new(bar.wrap_read(file));
        if from.fill_buf()?.starts_with(GZIP) {
            return Err(io::Error::other("it is compressed: unpack it first, with gunzip"));
        }
        Ok((BackupHead::read(&mut from)?, snapshot::check(&mut from)?))
    };
    let (head, contents) = read().map_err(|error: io::Error| file_failure(file, &error))?;
    let Contents { boards, scores, digest } = contents;
    Ok(format!(
        "whole; cluster {:?} as of entry {}, boards: {boards}, scores: {scores}, digest: {digest}",
        head.cluster, head.position.index.0,
    ))
}

/// Writes a backup of what a stopped node has on its disk.
fn save_from_data_dir(dir: &Path, to: &PartialFile) -> Result<BufWriter<Draft<'static>>, Failure> {
    let read = || {
        let inspector = Inspector::open(dir)?;
        let bar = progress::byte_progress_bar("reading", inspector.bytes().ok());
        rescue_backup(inspector.with_progress(move |bytes| bar.inc(bytes)), Leaderboard::default())
    };
    let Backup { cluster, position, timestamp, state, lost, .. } = read().map_err(|error| {
        let exit_code = exit::code_of_rescue(&error);
        Failure { exit_code, message: format!("{}: {error}", dir.display()) }
    })?;
    if let Some(last_lost) = lost {
        tell(&format!("its disk has lost entries, up to {last_lost}: another node may have them"));
    }
    let head = BackupHead { cluster, position, taken: timestamp };
    tell_last_entry(&head);
    write_file(to, |file| head.write(file).and_then(|()| state.write(file)))
}

/// Opens the backup to restore: a past state that a replay has built, or a file that was verified.
fn open_backup(file: &Path, past: PastArgs) -> Result<Box<dyn Read>, Failure> {
    let failed = |error: io::Error| file_failure(file, &error);
    refuse_pipe(file)?;
    if past.is_given() {
        let mut bytes = Vec::new();
        past.replay(file)?.write(&mut bytes).map_err(failed)?;
        return Ok(Box::new(io::Cursor::new(bytes)));
    }
    if file.is_dir() {
        let source = Source::open(file)?;
        return Err(source.failure(format!(
            "all nodes need the same state, so name it with --at or --before\n{}",
            source.describe()
        )));
    }
    verify(file)?;
    Ok(Box::new(BufReader::new(File::open(file).map_err(failed)?)))
}

fn restore(file: &Path, past: PastArgs, args: &RestoreArgs) -> Result<(), Failure> {
    let mut from = open_backup(file, past)?;
    let head = BackupHead::read(&mut from).map_err(|error| file_failure(file, &error))?;
    let usage = |message: String| Failure { exit_code: BAD_USAGE, message };
    if args.cluster == head.cluster {
        return Err(usage(format!(
            "the old cluster is called {:?} too: choose another name with --cluster, so that the \
             nodes of the two clusters can't mix",
            head.cluster
        )));
    }

    let peers = peers::member_map("--peers", args.peers.clone()).map_err(usage)?;
    // The address where the node will listen does not matter for its directory.
    let listen = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let mut config = NodeConfig::new(&args.cluster, args.id, &args.data_dir, listen, peers);
    config.advertise = config.peers.get(&args.id).cloned();
    restore_backup(&config, head.position, head.taken, &mut from).map_err(|error| Failure {
        exit_code: exit::code_of(&error),
        message: error.to_string(),
    })?;

    print_line(&format!("{} is ready for node {}", args.data_dir.display(), args.id.get()));
    // For a past state, `PastArgs::replay` has already told the operator about later erasures.
    if !past.is_given() {
        tell(&unknown_after(EntryId::new(head.position, head.taken)));
    }
    let others: Vec<String> =
        config.peers.keys().filter(|id| **id != args.id).map(ToString::to_string).collect();
    if !others.is_empty() {
        tell(&format!("Do the same for {} before you start any of them.", others.join(" and ")));
        if past.is_given() && !past.with_erased {
            tell(
                "The source must get no erasure meanwhile, or the nodes refuse each other. If it may, restore them all from one file of `backup save`.",
            );
        }
    }
    Ok(())
}
