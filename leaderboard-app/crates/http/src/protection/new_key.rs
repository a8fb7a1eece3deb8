//! `leaderboard key`: creates API keys and signing keys with the lines for their files, signs player
//! tokens, and prints the local admin key.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::ArgPredicate;
use clap::{Args, Subcommand};
use raft_env::reload::Followed;
use serde_json::json;
use unicode_normalization::is_nfc;

use super::keys::{format_key_line, random_secret, validate_name};
use super::local_key::LocalKeyFile;
use super::scope::Scope;
use super::tokens::SigningKeys;

/// Options of `leaderboard key`.
#[derive(Clone, Debug, Args)]
pub struct KeyArgs {
    #[command(subcommand)]
    what: KeyCommand,
}

impl KeyArgs {
    /// Whether the secret goes to standard output, and not to standard error.
    pub const fn prints_secret_to_stdout(&self) -> bool {
        !matches!(self.what, KeyCommand::New { .. })
    }
}

#[derive(Clone, Debug, Subcommand)]
enum KeyCommand {
    /// Print your local admin key, which your nodes and balancers require if they have no --api-keys
    Show,
    /// Create a key: prints the key once, and its line for the --api-keys file
    #[command(after_help = NEW_HELP)]
    New {
        /// Name of the key in the file: letters, digits and -._
        #[arg(long, value_name = "NAME", value_parser = parse_name)]
        name: String,
        /// What the key allows
        #[arg(long, value_name = "SCOPE")]
        scope: Scope,
    },
    /// Create a key that signs player tokens: prints its line, with the secret, for the --token-keys file
    NewSecret {
        /// Name of the key in the file: letters, digits and -._
        #[arg(long, value_name = "NAME", value_parser = parse_name)]
        name: String,
    },
    /// Sign a player token for testing; it is valid for an hour
    Sign {
        /// File with the signing keys; the last key in it signs the token
        #[arg(long, value_name = "FILE")]
        token_keys: PathBuf,
        /// The player for whom the token submits
        #[arg(long, value_name = "NAME")]
        player: String,
        /// A board that the token may read and submit to; can be repeated
        #[arg(
            long = "board",
            value_name = "NAME",
            default_value = "default",
            default_value_ifs(
                ["board_prefixes", "read_boards", "read_board_prefixes"]
                    .map(|other| (other, ArgPredicate::IsPresent, None::<&str>))
            )
        )]
        boards: Vec<String>,
        /// Allow all boards whose names begin like this; can be repeated
        #[arg(long = "board-prefix", value_name = "PREFIX", value_parser = parse_prefix)]
        board_prefixes: Vec<String>,
        /// A further board that the token may only read; can be repeated
        #[arg(long = "read-board", value_name = "NAME")]
        read_boards: Vec<String>,
        /// Let the token read all boards whose names begin like this; can be repeated
        #[arg(long = "read-board-prefix", value_name = "PREFIX", value_parser = parse_prefix)]
        read_board_prefixes: Vec<String>,
        /// Allow no scores
        #[arg(long)]
        read_only: bool,
        /// The name that rankings show once the player has submitted a score
        #[arg(long, value_name = "NAME")]
        display_name: Option<String>,
    },
}

const NEW_HELP: &str = "\
The file contains only a hash of the key, so it can't be used to log in. Give all
nodes and balancers the same file. They load changes within seconds. To revoke a
key, remove its line.

The line goes to standard output and the key to standard error, so this works:
  leaderboard key new --name game --scope submit >> keys";

/// No error, and no silent change: a ranking may have a player with exactly this spelling.
const NOT_NFC_WARNING: &str = "\
warning: --player is not in Unicode NFC, so the token cannot submit for a new player. \
Give the name in its composed spelling.\n";

/// The prefix of keys, for tools that search for leaked secrets.
const PREFIX: &str = "lbk_";

/// The same for the secrets that sign player tokens.
const SECRET_PREFIX: &str = "lbs_";

const TOKEN_LIFETIME: Duration = Duration::from_hours(1);

/// Runs the command; returns the texts for standard error and for standard output.
pub fn run(args: &KeyArgs) -> Result<(String, String), String> {
    let (for_people, line) = match &args.what {
        KeyCommand::Show => show_local_key(&LocalKeyFile::of_user())?,
        KeyCommand::New { name, scope } => {
            let secret = random_secret(PREFIX)?;
            let line = format_key_line(name, *scope, &secret);
            (format!("The key, which is shown only this once:\n{secret}\n"), line)
        }
        KeyCommand::NewSecret { name } => {
            (String::new(), format!("{name} HS256 {}", random_secret(SECRET_PREFIX)?))
        }
        KeyCommand::Sign {
            token_keys,
            player,
            boards,
            board_prefixes,
            read_boards,
            read_board_prefixes,
            read_only,
            display_name,
        } => {
            let list = |names: &[String]| (!names.is_empty()).then(|| json!(names));
            let optional = [
                ("board_prefixes", list(board_prefixes)),
                ("read_boards", list(read_boards)),
                ("read_board_prefixes", list(read_board_prefixes)),
                ("read_only", read_only.then_some(json!(true))),
                ("display_name", display_name.as_ref().map(|name| json!(name))),
            ];
            let given = optional.into_iter().filter_map(|(name, value)| Some((name, value?)));
            let claims = given.chain([("sub", json!(player)), ("boards", json!(boards))]).collect();
            let keys = Followed::open(vec![token_keys.clone()], SigningKeys::from_files);
            let keys = keys.map_err(|why| why.to_string())?.current();
            let warning = if is_nfc(player) { "" } else { NOT_NFC_WARNING };
            (warning.to_owned(), keys.sign(claims, TOKEN_LIFETIME)?)
        }
    };
    Ok((for_people, format!("{line}\n")))
}

/// Returns a notice for people, and the key.
fn show_local_key(file: &LocalKeyFile) -> Result<(String, String), String> {
    let is_new = file.is_missing();
    let key = file.read_or_create().map_err(|why| file.explain(why))?;
    if !is_new {
        return Ok((String::new(), key));
    }

    // A server creates its key at its start, so one that runs may be looking elsewhere.
    let notice = format!(
        "created a new {}. A server of another user, or with another XDG_DATA_HOME, does not \
         accept it: that server's log names its own file\n",
        file.describe()
    );
    Ok((notice, key))
}

fn parse_name(text: &str) -> Result<String, String> {
    validate_name(text).map(str::to_owned).map_err(str::to_owned)
}

fn parse_prefix(prefix: &str) -> Result<String, &'static str> {
    match prefix {
        "" => Err("an empty prefix would match every board"),
        _ => Ok(prefix.to_owned()),
    }
}
