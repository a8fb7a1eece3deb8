//! `leaderboard backup`: saves the state of a cluster to a file, and starts a new cluster from it.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Read};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use leaderboard_app_state::backup::Head;
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::snapshot::{self, Contents};
use raft_grpc::{
    Backup, Inspector, NodeConfig, NodeId, RescueError, rescue_backup, restore_backup,
};

use crate::client::Client;
use crate::client::args::EndpointArgs;
use crate::client::download::{
    PRIVATE, PartialFile, download, download_to_stdout, file_failure, recreate_file,
};
use crate::client::request_error::RequestError;
use crate::exit::{BAD_USAGE, DISK_FAILURE, FAILED, Failure, REFUSED_FOR_SAFETY};
use crate::output::{console, print_line, print_progress as tell, progress};
use crate::{exit, peers};

mod missing_logs;

pub(crate) const BACKUP_HELP: &str = "\
A backup contains all boards and idempotency keys, so a new cluster continues where
the old one was. It protects against what replication can't, such as boards that
were deleted by mistake.";

/// The first bytes of a file that gzip has made.
const GZIP: &[u8] = b"\x1f\x8b";

const SAVE_HELP: &str = "\
The file contains everything that was acknowledged before the command started.
Writes continue meanwhile. The file is checked before it gets its name.

Examples:
  leaderboard backup save monday.backup
  leaderboard backup save - | gzip > monday.backup.gz
  leaderboard backup save rescue.backup --data-dir /var/lib/leaderboard";

const RESTORE_HELP: &str = "\
Run this for EVERY node of the new cluster, with the same file, --peers and --cluster,
before you start the first one: nodes without restored data could start an empty
cluster. The new name keeps nodes of the old cluster away. Then start the nodes with
the same --cluster, --id, --peers and --data-dir.

Example, for the first of three:
  leaderboard backup restore monday.backup --cluster leaderboard-2 --id 1 \\
      --data-dir new/1 --peers 1=127.0.0.1:7081,2=127.0.0.1:7082,3=127.0.0.1:7083

Exit codes: 0 done, 1 failed, 2 bad usage, 3 the directory already has data.";

/// Options of `leaderboard backup`.
#[derive(Clone, Debug, Args)]
pub(crate) struct BackupArgs {
    #[command(subcommand)]
    what: BackupCommand,
}

#[derive(Clone, Debug, Subcommand)]
enum BackupCommand {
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
        #[command(flatten)]
        endpoints: EndpointArgs,
    },
    /// Check a backup file, and show its contents
    Verify {
        /// The backup file; `-` is standard input
        #[arg(value_name = "FILE")]
        file: PathBuf,
    },
    /// Create a node's data directory for a new cluster that starts from a backup
    #[command(after_help = RESTORE_HELP)]
    Restore {
        /// The backup file
        #[arg(value_name = "FILE")]
        file: PathBuf,
        #[command(flatten)]
        node: RestoreArgs,
    },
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
        BackupCommand::Save { file, data_dir: Some(dir), .. } => {
            if file == Path::new("-") {
                let message = "with --data-dir, FILE must be a file".to_owned();
                return Err(Failure { exit_code: BAD_USAGE, message });
            }
            let new = PartialFile::for_path(file)?;
            let written = save_from_data_dir(dir, &new.incomplete);
            new.finish(written, verify)
        }
        BackupCommand::Save { file, stale, data_dir: None, endpoints } => {
            let client = endpoints.client()?;
            if file == Path::new("-") && console::is_terminal(&io::stdout()) {
                let message = "a terminal can't show a backup: redirect the output".to_owned();
                return Err(Failure { exit_code: BAD_USAGE, message });
            }
            save(&client, file, *stale).await.map_err(|error| error.into_failure(client.guessing))
        }
        BackupCommand::Verify { file } => verify(file).map(|about| print_line(&about)),
        BackupCommand::Restore { file, node } => restore(file, node),
    }
}

async fn save(client: &Client, file: &Path, stale: bool) -> Result<(), RequestError> {
    let from = async |client: &Client, stale: bool| {
        let path = if stale { "/v1/backup?consistency=stale" } else { "/v1/backup" };
        if file == Path::new("-") {
            download_to_stdout(client, path, false).await
        } else {
            download(client, path, file, PRIVATE, verify).await
        }
    };
    match from(client, stale).await {
        Err(error @ (RequestError::Refused(_) | RequestError::NotSent(_))) if !stale => {
            let Some((node, address)) = missing_logs::find_backup_source(client).await else {
                return Err(error);
            };
            tell(&format!(
                "too many nodes have lost their log files: saving the memory of node {node}"
            ));
            let mut client = client.clone();
            client.endpoints = vec![address];
            from(&client, true).await
        }
        saved => saved,
    }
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
        Ok((Head::read(&mut from)?, snapshot::check(&mut from)?))
    };
    let (head, contents) = read().map_err(|error: io::Error| file_failure(file, &error))?;
    let Contents { boards, scores, digest } = contents;
    Ok(format!(
        "whole; cluster {:?} as of entry {}, boards: {boards}, scores: {scores}, digest: {digest}",
        head.cluster, head.position.index.0,
    ))
}

/// Writes a backup of what a stopped node has on its disk.
fn save_from_data_dir(dir: &Path, to: &Path) -> Result<(), Failure> {
    let read = || {
        let inspector = Inspector::open(dir)?;
        let bar = progress::byte_progress_bar("reading", inspector.bytes().ok());
        rescue_backup(inspector.watched_by(move |bytes| bar.inc(bytes)), Leaderboard::default())
    };
    let Backup { cluster, position, timestamp, state, lost, .. } = read().map_err(|error| {
        let exit_code = match &error {
            RescueError::Log(error) if error.is_safety_refusal() => REFUSED_FOR_SAFETY,
            RescueError::Log(error) if error.is_disk_failure() => DISK_FAILURE,
            _ => FAILED,
        };
        Failure { exit_code, message: format!("{}: {error}", dir.display()) }
    })?;
    if let Some(lost) = lost {
        tell(&format!("its disk has lost entries, up to {lost}: another node may have them"));
    }
    let write = || {
        let mut file = BufWriter::new(recreate_file(to, PRIVATE)?);
        Head { cluster, position, taken: timestamp }.write(&mut file)?;
        state.write(&mut file)?;
        file.into_inner().map_err(io::IntoInnerError::into_error)?.sync_all()
    };
    write().map_err(|error| file_failure(to, &error))
}

fn restore(file: &Path, args: &RestoreArgs) -> Result<(), Failure> {
    if file == Path::new("-") {
        let message = "restore reads the backup twice, so it must be a file".to_owned();
        return Err(Failure { exit_code: BAD_USAGE, message });
    }
    // Checks the whole file before anything is written.
    verify(file)?;
    let failed = |error: io::Error| file_failure(file, &error);
    let mut from = BufReader::new(File::open(file).map_err(failed)?);
    let head = Head::read(&mut from).map_err(failed)?;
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
    restore_backup(&config, head.position, head.taken, &mut from).map_err(|error| {
        let is_used = matches!(&error, raft_grpc::StartError::Backup(why) if why.kind() == io::ErrorKind::AlreadyExists);
        let exit_code = if is_used { REFUSED_FOR_SAFETY } else { exit::code_of(&error) };
        Failure { exit_code, message: error.to_string() }
    })?;
    print_line(&format!("{} is ready for node {}", args.data_dir.display(), args.id.get()));
    let others: Vec<String> =
        config.peers.keys().filter(|id| **id != args.id).map(ToString::to_string).collect();
    if !others.is_empty() {
        tell(&format!("Do the same for {} before you start any of them.", others.join(" and ")));
    }
    Ok(())
}
