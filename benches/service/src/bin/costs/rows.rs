//! The jobs. Each has a cluster of its own.

use std::fmt::Write as _;
use std::fs;

use service_bench::Failure;
use service_bench::client::connection::{Connection, Request};
use service_bench::client::credentials::Sender;
use service_bench::fill::send_all;

use crate::Comparison;
use crate::leader::{Cost, Leader};

const COMMAND_PASSES: usize = 10;
const READ_PASSES: usize = 2000;

const TRACKS: usize = 40;
const LEAGUES: usize = 200;
const SEASONS: usize = 365;

/// `players correct` on one board, for a player who has rows on all.
pub async fn correct(leader: &Leader, boards: usize) -> Result<Comparison, Failure> {
    let cost_among = async |prefix: &str, boards: usize| {
        create_boards(leader, prefix, boards, r#"{"windows":["day","week","month"]}"#).await?;
        let score = format!(r#"{{"player":"{prefix}","score":{}}}"#, COMMAND_PASSES + 1);
        let submission = |number| (format!("/v1/boards/{prefix}{number}/scores"), score.clone());
        send_all(&leader.node, "POST", boards, submission).await?;

        let board = format!("{prefix}0");
        let lower_by_one = async |pass| {
            let from = format!("--from={}", COMMAND_PASSES + 1 - pass);
            let to = format!("--to={}", COMMAND_PASSES - pass);
            leader
                .run(&["players", "correct", &board, prefix, &from, &to, "--season=all", "--yes"])
                .await
        };
        leader.measure(COMMAND_PASSES, lower_by_one).await
    };
    let alone = cost_among("lone", 1).await?;
    let among = cost_among("busy", boards).await?;
    Ok(Comparison {
        job: (format!("`players correct` of a player on {boards} boards"), among),
        baseline: ("on one board", alone),
    })
}

/// Every row of the second file has another score.
pub async fn overwrite(leader: &Leader, rows: usize) -> Result<Comparison, Failure> {
    create_boards(leader, "game", 1, r#"{"operator":"sum"}"#).await?;
    let first = write_file(leader, "p", rows, 0)?;
    let import =
        leader.measure(1, async |_| leader.run(&["import", "game0", &first]).await).await?;

    let corrected = write_file(leader, "p", rows, 1)?;
    let command = ["import", "game0", &corrected, "--overwrite", "--yes"];
    let overwrite = leader.measure(1, async |_| leader.run(&command).await).await?;
    Ok(Comparison {
        job: (format!("`import --overwrite` of {rows} rows"), overwrite),
        baseline: ("their import", import),
    })
}

/// The single reads alternate between a record and a player's row.
pub async fn standings(leader: &Leader, players: usize) -> Result<Comparison, Failure> {
    create_boards(leader, "track", TRACKS, "{}").await?;
    let file = write_file(leader, "p", players, 0)?;
    for track in 0..TRACKS {
        leader.run(&["import", &format!("track{track}"), &file]).await?;
    }

    let single = |pass: usize| {
        let board = format!("/v1/boards/track{}", pass / 2 % TRACKS);
        match pass % 2 {
            0 => format!("{board}/top?n=1"),
            _ => format!("{board}/players/p{}", pass % players),
        }
    };
    let screen = |pass: usize| format!("/v1/standings?prefix=track&player=p{}", pass % players);
    Ok(Comparison {
        baseline: ("a single read", send_in_turn(leader, "GET", READ_PASSES, single).await?),
        job: (
            format!("the records and a player's rows of {TRACKS} tracks with {players} players"),
            send_in_turn(leader, "GET", READ_PASSES, screen).await?,
        ),
    })
}

/// Each import brings new players.
pub async fn names(leader: &Leader, players: usize) -> Result<Comparison, Failure> {
    create_boards(leader, "game", 2, "{}").await?;
    let file = write_file(leader, "p", players, 0)?;
    let without =
        leader.measure(1, async |_| leader.run(&["import", "game0", &file]).await).await?;

    let mut text = String::from("player,score,nickname\n");
    for number in 0..players {
        writeln!(text, "q{number},{},Racer {number:x}", score_of(number))?;
    }
    fs::write(&file, text)?;
    let command = ["import", "game1", &file, "--name-column=nickname"];
    let with = leader.measure(1, async |_| leader.run(&command).await).await?;
    Ok(Comparison {
        job: (format!("`import` of {players} scores with their names"), with),
        baseline: ("without names", without),
    })
}

/// Leagues of three players.
pub async fn seal(leader: &Leader, players: usize) -> Result<Comparison, Failure> {
    let cost_of_seal = async |prefix: &str| {
        create_boards(leader, prefix, LEAGUES, r#"{"season":"spring"}"#).await?;
        let scores =
            Vec::from_iter((0..3).map(|at| format!(r#"{{"player":"p{at}","score":{at}}}"#)));
        let list = format!(r#"{{"scores":[{}]}}"#, scores.join(","));
        let board = |league| format!("/v1/boards/{prefix}{league}");
        send_all(&leader.node, "POST", LEAGUES, |league| (board(league) + "/scores", list.clone()))
            .await?;

        send_in_turn(leader, "POST", LEAGUES, |league| board(league) + "/seasons/spring:end")
            .await?;
        send_in_turn(leader, "POST", LEAGUES, |league| board(league) + "/seasons/spring:seal").await
    };
    let alone = cost_of_seal("early").await?;
    import_world(leader, players).await?;
    take_snapshot(leader).await?;
    let beside = cost_of_seal("late").await?;
    Ok(Comparison {
        job: (format!("a seal beside {players} players"), beside),
        baseline: ("alone", alone),
    })
}

/// A board with ten rows and a year of seasons. The banned players have rows on another board.
pub async fn restore(leader: &Leader, bans: usize) -> Result<Comparison, Failure> {
    let season = |number| {
        ("/v1/boards/cup".into(), format!(r#"{{"season":"s{number}","seasons_kept":400}}"#))
    };
    send_all(&leader.node, "PUT", SEASONS, season).await?;
    leader.run(&["import", "cup", &write_file(leader, "x", 10, 0)?]).await?;
    let backup = leader.path("cup.backup");
    leader.run(&["backup", "save", &backup]).await?;
    import_world(leader, bans).await?;

    let command = ["backup", "restore-board", &backup, "cup", "--replace", "--yes"];
    let cost_of_restore = async || {
        take_snapshot(leader).await?;
        leader.measure(COMMAND_PASSES, async |_| leader.run(&command).await).await
    };
    let without = cost_of_restore().await?;
    send_all(&leader.node, "PUT", bans, |number| (format!("/v1/bans/p{number}"), "{}".into()))
        .await?;
    let beside = cost_of_restore().await?;
    Ok(Comparison {
        job: (format!("`backup restore-board` of ten rows beside {bans} bans"), beside),
        baseline: ("without bans", without),
    })
}

async fn create_boards(
    leader: &Leader,
    prefix: &str,
    count: usize,
    rules: &str,
) -> Result<(), Failure> {
    let board = |number| (format!("/v1/boards/{prefix}{number}"), rules.to_owned());
    send_all(&leader.node, "PUT", count, board).await
}

async fn import_world(leader: &Leader, players: usize) -> Result<(), Failure> {
    create_boards(leader, "world", 1, "{}").await?;
    leader.run(&["import", "world0", &write_file(leader, "p", players, 0)?]).await
}

/// So that no snapshot of the preparations falls into a measurement.
async fn take_snapshot(leader: &Leader) -> Result<(), Failure> {
    leader.run(&["snapshot"]).await
}

/// A thousand scores, so that many players tie.
const fn score_of(player: usize) -> usize {
    1 + player * 7919 % 1000
}

/// Writes the scores of so many players, each with this bonus. Returns the path.
fn write_file(
    leader: &Leader,
    prefix: &str,
    players: usize,
    bonus: usize,
) -> Result<String, Failure> {
    let mut text = String::from("player,score\n");
    for number in 0..players {
        writeln!(text, "{prefix}{number},{}", score_of(number) + bonus)?;
    }
    let path = leader.path("scores.csv");
    fs::write(&path, text)?;
    Ok(path)
}

/// The cost of one of so many requests without a body, which go one after the other.
async fn send_in_turn(
    leader: &Leader,
    method: &'static str,
    count: usize,
    target: impl Fn(usize) -> String,
) -> Result<Cost, Failure> {
    let mut connection = Connection::open(&leader.node).await?;
    let send = async |pass| {
        let request = || Request::get(Sender::Operator, target(pass)).with_method(method);
        connection.insist(&leader.node, request).await
    };
    leader.measure(count, send).await
}
