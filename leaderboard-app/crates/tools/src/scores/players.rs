//! `leaderboard players`: finds players, corrects their scores and names, and hides, bans and
//! removes them.

use clap::{Args, Subcommand};
use http::Method;
use serde_json::json;

use self::change::{erase, report, row_path, send};
use self::hiding::TargetArgs;
use self::profile::player_path;
use super::condition::ConditionArgs;
use super::input::parse_name;
use super::requests::player_query;
use super::score_input::ScoreInput;
use super::style::ScoreStyle;
use super::submit::{ScoreArgs, format_receipt};
use crate::client::Client;
use crate::client::args::EndpointArgs;
use crate::exit::Failure;
use crate::output::{Output, print_progress};

mod bans;
mod change;
mod correct;
mod hiding;
mod profile;
mod search;

const NAME_HELP: &str = "\
The display name shows beside the id in every ranking, also in sealed seasons. No score
changes. Several players may have the same display name.

The name is locked: only a key with the scope `moderate` can replace or remove it, so
the game's server cannot bring an offensive name back.

Examples:
  leaderboard players name u17 Kenji
  leaderboard players name u17 --clear";

const HIDE_HELP: &str = "\
Without --board, hides the player in all rankings that are not sealed, also in future
ones. New scores still count, out of sight. `players unhide` gives the places back,
except in seasons that were sealed meanwhile.

Examples:
  leaderboard players hide u17 --reason 'impossible lap'
  leaderboard players hide u17 --reason 'cut a corner' --board race \\
      --season 2026-W51";

const BAN_HELP: &str = "\
Hides the player's scores in all rankings that are not sealed, until `players unban`.

--delete-scores deletes those of all time and of open seasons, and only a backup brings
them back. The command asks first, if standard input is a terminal. In ended seasons
that wait for an automatic seal, the scores are then hidden. Other ended seasons keep
the player, and the command warns of those that are not sealed.";

const SET_HELP: &str = "\
The board's rules don't matter: the player has exactly this score afterwards. Only one
ranking changes: that of all time, or with --season that of a season, which may have
ended. The score keeps its metadata, unless you give --metadata; `null` removes it.

Examples:
  leaderboard players set race alice 1:11.250
  leaderboard players set race alice 1:11.250 --if-score 0:11.250
  leaderboard players set race alice 1:11.250 --season week
  leaderboard players set race alice 1:11.250 --season 2026-W51";

const RENAME_HELP: &str = "\
Scores and places stay, also among equal scores and in seasons that have ended. No
other player may have the new id. A player who was banned with --delete-scores keeps
the old id. `players name` changes only the display name.

Example:
  leaderboard players rename alice alicia";

const REMOVE_HELP: &str = "\
No undo brings back the scores of an erased player. Without --board, the command erases
the player from all boards and all of their seasons. If there is no such player, it
fails, but the name is still erased from the log. `players hide` deletes nothing.

A removal with --board is final too, unless you have a continuous backup: then
`backup restore-board --undo` takes it back.

Examples:
  leaderboard players remove alice
  leaderboard players remove alice --board race
  leaderboard players remove alice --board race --season current";

/// Options of `leaderboard players`.
#[derive(Clone, Debug, Args)]
pub(crate) struct PlayersArgs {
    #[command(subcommand)]
    what: PlayersCommand,
    /// Output format
    #[arg(short, long, global = true, value_name = "FORMAT", default_value = "text")]
    output: Output,
    #[command(flatten)]
    endpoints: EndpointArgs,
}

#[derive(Clone, Debug, Subcommand)]
enum PlayersCommand {
    /// Find players by id, or by a display name or a word in it
    Find {
        /// An id, or the beginning of a display name or of a word in it. Case and accents don't matter
        #[arg(value_name = "TEXT")]
        text: String,
        /// Maximum number of players
        #[arg(short, value_name = "N", default_value = "20", value_parser = clap::value_parser!(u8).range(1..=100))]
        n: u8,
    },
    /// Show a player's scores, ranks and standing on all boards
    #[command(after_help = "A rank in brackets is the rank that a hidden score would have.")]
    Show {
        /// Id of the player
        #[arg(value_name = "PLAYER", value_parser = parse_name)]
        player: String,
    },
    /// Set a player's score
    #[command(after_help = SET_HELP)]
    Set {
        #[command(flatten)]
        new: ScoreArgs,
        /// Season in which to set the score: day, week, month, current, or a season's name
        /// [default: all time]
        #[arg(long, value_name = "SEASON", value_parser = parse_name)]
        season: Option<String>,
        /// Fail unless the player still has this score in that ranking
        #[arg(long, value_name = "SCORE", allow_hyphen_values = true)]
        if_score: Option<ScoreInput>,
        #[command(flatten)]
        id: NewIdArgs,
    },
    /// Take one false score out of all rankings of a board that have it
    #[command(after_help = correct::HELP, override_usage = correct::USAGE)]
    Correct(correct::CorrectArgs),
    /// Set or clear a player's display name
    #[command(after_help = NAME_HELP)]
    Name {
        /// Id of the player
        #[arg(value_name = "PLAYER", value_parser = parse_name)]
        player: String,
        /// The display name, of at most 128 bytes
        #[arg(value_name = "NAME", required_unless_present = "clear")]
        name: Option<String>,
        /// Remove the display name
        #[arg(long, conflicts_with = "name")]
        clear: bool,
        /// Let the game's server replace the name. A key with the scope `submit` needs this
        #[arg(long, conflicts_with = "clear")]
        no_lock: bool,
        #[command(flatten)]
        condition: ConditionArgs,
        #[command(flatten)]
        id: NewIdArgs,
    },
    /// Change a player's id on all boards
    #[command(after_help = RENAME_HELP)]
    Rename {
        /// Id of the player
        #[arg(value_name = "PLAYER", value_parser = parse_name)]
        player: String,
        /// The new id
        #[arg(value_name = "NAME", value_parser = parse_name)]
        to: String,
    },
    /// Final, and asks no question: erase a player from all boards, or with --board from one
    #[command(after_help = REMOVE_HELP)]
    Remove {
        /// Id of the player
        #[arg(value_name = "PLAYER", value_parser = parse_name)]
        player: String,
        /// Remove the player only from this board
        #[arg(long, value_name = "BOARD", value_parser = parse_name)]
        board: Option<String>,
        /// Remove the player only from this season of --board: day, week, month, current, or a
        /// season's name
        #[arg(long, value_name = "SEASON", value_parser = parse_name, requires = "board")]
        season: Option<String>,
        #[command(flatten)]
        id: NewIdArgs,
    },
    /// Take a player or single scores out of the ranks, and delete nothing
    #[command(after_help = HIDE_HELP)]
    Hide {
        #[command(flatten)]
        target: TargetArgs,
        /// The reason, for other moderators: one line of at most 200 bytes
        #[arg(long, value_name = "TEXT")]
        reason: String,
        #[command(flatten)]
        condition: ConditionArgs,
    },
    /// Undo a `players hide` that had the same --board and --season
    Unhide {
        #[command(flatten)]
        target: TargetArgs,
        #[command(flatten)]
        condition: ConditionArgs,
    },
    /// List the hidden players. `seasons review` also lists single hidden scores
    Hidden,
    /// Refuse a player's new scores, and hide or delete the present ones
    #[command(after_help = BAN_HELP)]
    Ban {
        /// Id of the player
        #[arg(value_name = "PLAYER", value_parser = parse_name)]
        player: String,
        #[command(flatten)]
        terms: bans::Terms,
        /// Don't ask for confirmation
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        id: NewIdArgs,
    },
    /// Lift a ban. The scores that it has kept come back, except in seasons that were sealed meanwhile
    Unban {
        /// Id of the player
        #[arg(value_name = "PLAYER", value_parser = parse_name)]
        player: String,
        #[command(flatten)]
        condition: ConditionArgs,
    },
    /// List the banned players
    Bans,
}

/// The option of commands that also take an id which the cluster does not know yet.
#[derive(Clone, Debug, Args)]
struct NewIdArgs {
    /// Take PLAYER as an id, even if it is known only as another player's display name
    #[arg(long)]
    exact_id: bool,
}

pub(crate) async fn players(args: &PlayersArgs) -> Result<(), Failure> {
    let (client, output) = (&args.endpoints.client()?, args.output);
    args.what.check_id(client).await?;
    match &args.what {
        PlayersCommand::Find { text, n } => search::find(client, text, *n, output).await,
        PlayersCommand::Show { player } => profile::show(client, player, output).await,
        PlayersCommand::Set { new, season, if_score, .. } => {
            set_score(client, new, season.as_deref(), if_score.as_ref(), output).await
        }
        PlayersCommand::Correct(correction) => correction.run(client, output).await,
        PlayersCommand::Name { player, name, no_lock, condition, .. } => {
            let client = &condition.client(client, None);
            set_name(client, player, name.as_deref(), !no_lock, output).await
        }
        PlayersCommand::Rename { player, to } => {
            let body = Some(json!({ "player": to }));
            let answer = send(client, Method::PATCH, &player_path(player), body, to).await?;
            report(output, &answer, &format!("{player} is {to} now"));
            Ok(())
        }
        PlayersCommand::Remove { player, board, season, .. } => {
            let answer = match board {
                Some(board) => {
                    let path = row_path(board, "players", player, season.as_deref());
                    send(client, Method::DELETE, &path, None, player).await?
                }
                None => erase(client, &player_path(player), player).await?,
            };
            report(output, &answer, &format!("{player} is removed"));
            if matches!(output, Output::Text) {
                print_progress(match board {
                    Some(_) => {
                        "That is for this board only, and final unless you undo it from a continuous backup."
                    }
                    None => "That is for all boards, and final: no undo brings the scores back.",
                });
                if answer["banned"] == true {
                    print_progress("The id stays in the list of bans until `players unban`.");
                }
            }
            Ok(())
        }
        PlayersCommand::Hide { target, reason, condition } => {
            target.hide(client, reason, condition, output).await
        }
        PlayersCommand::Unhide { target, condition } => {
            target.unhide(client, condition, output).await
        }
        PlayersCommand::Hidden => hiding::list(client, output).await,
        PlayersCommand::Ban { player, terms, yes, .. } => {
            bans::ban(client, player, terms, *yes, output).await
        }
        PlayersCommand::Unban { player, condition } => {
            bans::unban(client, player, condition, output).await
        }
        PlayersCommand::Bans => bans::list(client, output).await,
    }
}

impl PlayersCommand {
    /// Fails if the command has a display name in place of an id.
    async fn check_id(&self, client: &Client) -> Result<(), Failure> {
        let (player, advice) = match self {
            Self::Set { new: ScoreArgs { player, .. }, id, .. }
            | Self::Name { player, id, .. }
            | Self::Remove { player, id, .. }
            | Self::Ban { player, id, .. } => match id.exact_id {
                true => return Ok(()),
                false => (player, " If you mean a new id, add --exact-id."),
            },
            Self::Show { player } | Self::Rename { player, .. } | Self::Unban { player, .. } => {
                (player, "")
            }
            Self::Hide { target, .. } | Self::Unhide { target, .. } => (&target.player, ""),
            Self::Correct(correction) => (&correction.player, ""),
            Self::Find { .. } | Self::Hidden | Self::Bans => return Ok(()),
        };
        search::check_id(client, player, advice).await
    }
}

async fn set_score(
    client: &Client,
    new: &ScoreArgs,
    season: Option<&str>,
    if_score: Option<&ScoreInput>,
    output: Output,
) -> Result<(), Failure> {
    let style = ScoreStyle::try_fetch(client, &new.board).await?;
    let mut body = new.metadata.as_ref().map_or_else(|| json!({}), |it| json!({ "metadata": it }));
    for (field, score) in [("score", Some(&new.score)), ("if_score", if_score)] {
        let Some(score) = score else { continue };
        body[field] = score.resolve(style)?.into();
    }
    let path = row_path(&new.board, "players", &new.player, season);
    let answer = send(client, Method::PUT, &path, Some(body), &new.player).await?;
    // Maybe the id has a mistake.
    let remark = if answer["previous"].is_null() { ", and was not there before" } else { "" };
    report(output, &answer, &(format_receipt(answer.clone(), style)? + remark));
    Ok(())
}

async fn set_name(
    client: &Client,
    player: &str,
    name: Option<&str>,
    locks: bool,
    output: Output,
) -> Result<(), Failure> {
    let path = format!("/v1/players/-/name?{}", player_query(player));
    let method = if name.is_some() { Method::PUT } else { Method::DELETE };
    let body = match name {
        Some(name) if locks => Some(json!({ "display_name": name, "lock": true })),
        Some(name) => Some(json!({ "display_name": name })),
        None => None,
    };
    let answer = send(client, method, &path, body, player).await?;
    let line = match answer["display_name"].as_str() {
        Some(name) => format!("{player} is shown as {name}"),
        None => format!("{player} has no display name"),
    };
    report(output, &answer, &line);
    Ok(())
}
