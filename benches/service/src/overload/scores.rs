//! The scores of the ledger's players: their start, and their check at each node.

use std::collections::BTreeMap;
use std::fs;

use leaderboard_app_ledger::Ledger;
use service_bench::Failure;
use service_bench::cluster::Cluster;

/// The players that exist from the start.
pub const PLAYERS: usize = Ledger::PLAYERS;

/// The beginning of the names that only fill a list or a file, beside its one counted score.
pub const FILLER: char = 'f';

/// Puts the players on the board `default`, with no points.
pub async fn import(cluster: &Cluster) -> Result<(), Failure> {
    let file = cluster.program.path("players.csv");
    let rows: String = (0..PLAYERS).map(|player| format!("p{player},0\n")).collect();
    fs::write(&file, format!("player,score\n{rows}"))?;
    cluster.program.run(&["import", "default", &file, "--endpoints", &cluster.endpoints()]).await?;
    Ok(())
}

/// Fails if a node has lost a write, doubled it, or applied it in spite of a refusal.
pub async fn check(cluster: &Cluster, ledger: &Ledger, board: &str) -> Result<(), Failure> {
    for node in &cluster.nodes {
        let file = cluster.program.path(&format!("scores-{board}-{}.csv", node.address.port()));
        let endpoint = node.address.to_string();
        cluster.program.run(&["export", board, &file, "--endpoints", &endpoint]).await?;
        let scores = parse(&fs::read_to_string(file)?);
        ledger.check(&scores.ok_or("the export has a row that no caller wrote")?)?;
    }
    Ok(())
}

/// The score of each of the ledger's players in an export.
fn parse(export: &str) -> Option<BTreeMap<usize, i64>> {
    let row = |line: &str| {
        let mut cells = line.strip_prefix('p')?.split(',');
        Some((cells.next()?.parse().ok()?, cells.next()?.parse().ok()?))
    };
    export.lines().skip(1).filter(|line| !line.starts_with(FILLER)).map(row).collect()
}
