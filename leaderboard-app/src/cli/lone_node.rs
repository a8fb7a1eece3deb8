//! Defaults of `leaderboard node` without options: a cluster of one, with its data in the user's data directory.

use std::ffi::OsString;
use std::net::SocketAddr;

use clap::{Arg, ArgMatches, Command};
use leaderboard_app_ops::data_home::data_path;
use leaderboard_app_process::hostname::Hostname;

/// The same command with defaults for a node that is told neither its number nor the members. One that is told only
/// one of these may belong to a cluster, so the other is required.
pub(super) fn with_single_node_defaults(command: Command, args: &[OsString]) -> Command {
    // Mistakes in the arguments are reported when they are parsed for good.
    let found = command.clone().ignore_errors(true).try_get_matches_from(args).ok();
    let Some(node) = found.as_ref().and_then(|found| found.subcommand_matches("node")) else {
        return command;
    };
    let is_set = |flag| matches!(node.try_get_one(flag), Ok(Some(true)));
    let by_hostname = is_set("id_from_hostname");
    // An empty variable is a template that nobody has filled in: each machine would found a cluster.
    let is_left_out = |variable| std::env::var_os(variable).is_none();
    // A malformed value of the configuration file is missing from the matches.
    let is_in_file = |option| {
        let mut options =
            command.find_subcommand("node").into_iter().flat_map(Command::get_arguments);
        options.any(|arg| arg.get_id() == option && !arg.get_default_values().is_empty())
    };
    let is_alone = !(is_set("join") || by_hostname || is_in_file("id") || is_in_file("peers"))
        && option_value(node, "id").is_none()
        && option_value(node, "peers").is_none()
        && ["LEADERBOARD_ID", "LEADERBOARD_PEERS"].into_iter().all(is_left_out);
    // A host name without a number is reported when the node starts.
    let host = by_hostname.then(Hostname::current).and_then(Result::ok);
    let id = option_value(node, "id").unwrap_or(host.map_or(1, |it| it.id().get()).to_string());
    let raft = option_value(node, "raft").unwrap_or_default();
    let or_required = |arg: Arg, default: Option<OsString>| match default {
        _ if option_value(node, arg.get_id().as_str()).is_some() => arg,
        Some(default) => arg.default_value(default),
        None => arg.required(true),
    };
    command.mut_subcommand("node", |node| {
        node.mut_args(|arg| match arg.get_id().as_str() {
            "id" => or_required(arg, (is_alone || by_hostname).then(|| id.clone().into())),
            "peers" => {
                or_required(arg, is_alone.then(|| format!("1={}", with_nonzero_port(&raft)).into()))
            }
            "data_dir" => or_required(arg, data_path(&format!("node-{id}")).map(Into::into)),
            // The nodes that join it later tell each other where it is.
            "advertise" if is_alone && is_advertisable_address(&raft) => {
                arg.default_value(raft.clone())
            }
            _ => arg,
        })
    })
}

/// The value of an option from the command line, its variable or the configuration file.
fn option_value(node: &ArgMatches, option: &str) -> Option<String> {
    let value = node.try_get_raw(option).ok()??.next()?;
    Some(value.to_string_lossy().into_owned())
}

/// The address as a valid one: a port that the system chooses is not known yet, and nobody needs it.
fn with_nonzero_port(listen: &str) -> String {
    listen.strip_suffix(":0").map_or_else(|| listen.to_owned(), |host| format!("{host}:1"))
}

/// Whether others can connect to the address at which this node listens.
fn is_advertisable_address(listen: &str) -> bool {
    let address = listen.parse::<SocketAddr>();
    address.map_or(!listen.is_empty() && !listen.ends_with(":0"), |address| {
        !address.ip().is_unspecified() && address.port() != 0
    })
}
