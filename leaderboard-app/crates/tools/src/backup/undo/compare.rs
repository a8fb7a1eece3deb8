//! The comparison of a restored board with the *live* board that it replaces: the preview for the
//! operator, and the conflicts that only the command finds, and not the nodes.
//!
//! The *mistake* is the log entries that an undo leaves out. The boards may differ in the players
//! and rules that it has changed. A board has a ranking for each season, and one for all time,
//! whose season is `None`. A ranking's *counterpart* is the same ranking on the other board. A
//! *seal* makes the ranks of an ended season final. Throughout, `old` is of the live board and
//! `new` of the restored one.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use leaderboard_app_state::board::{Board, Season};
use leaderboard_app_state::describe::{format_score, rules_of};
use leaderboard_app_state::ranking::standings::{Row, Scores};
use leaderboard_app_state::rules::{Operator, Order, Rules};
use leaderboard_app_state::text::{pluralize, quote_if_needed as quote};
use leaderboard_app_state::types::Score;

use super::conflicts::{Conflicts, Kind, place};
use super::mistake::Mistake;

/// How many rows of the top, and how many losers, a preview shows.
const LISTED_MAX: usize = 5;

/// The position of the first row of a ranking.
const TOP: u64 = 0;

/// Whether no client could tell the boards apart, except by their HTTP entity tags.
pub(super) fn is_same(live: Board<'_>, restored: Board<'_>) -> bool {
    fn head(it: Season<'_>) -> impl PartialEq {
        (it.name(), it.is_open(), it.until(), it.seal())
    }
    fn row(it: Row<'_>) -> impl PartialEq {
        (it.name(), it.place.score, it.metadata, it.time, it.hidden_by)
    }
    rules_of(live) == rules_of(restored)
        && live.seasons().map(head).eq(restored.seasons().map(head))
        && (live.rankings().zip(restored.rankings()))
            .all(|((_, old), (_, new))| old.all_rows().map(row).eq(new.all_rows().map(row)))
}

/// Finds the rules that differ, although the mistake has not changed them.
pub(super) fn check_rules(
    live: Board<'_>,
    restored: Board<'_>,
    mistake: &Mistake,
    to: &mut Conflicts,
) {
    for (name, change) in changed_rules(live, restored) {
        if !mistake.names_rule(&name) {
            to.add(Kind::RuleChanged, || change);
        }
    }
}

/// The name of each rule that differs, with a description of the change.
fn changed_rules(live: Board<'_>, restored: Board<'_>) -> Vec<(String, String)> {
    let new = rules_of(restored);
    let changed = rules_of(live).into_iter().filter(|(name, old)| new[name] != *old);
    changed
        .map(|(name, old)| (name.clone(), format!("{name} {} in place of {old}", new[&name])))
        .collect()
}

/// Finds the scores that an undo would cost, although they are no part of the mistake.
pub(super) fn check_losses(
    live: Board<'_>,
    restored: Board<'_>,
    mistake: &Mistake,
    to: &mut Conflicts,
) {
    for (season, old) in live.rankings() {
        // A change of a sealed season's ranks or scores is reported as a conflict of its seal.
        if season.and_then(Season::seal).is_some() {
            continue;
        }
        let Some(new) = restored.counterpart(season) else {
            // The restored board lacks this season. If the season is open, nothing is lost: its
            // scores have counted in the season that is open on the restored board instead.
            if let Some(season) = season
                && !season.is_open()
                && !old.is_empty()
            {
                to.add(Kind::SeasonLost, || quote(season.name()));
            }
            continue;
        };
        for row in old.all_rows() {
            let is_lost = match new.score_of(row.player) {
                Some(new_score) => has_less(live.rules(), new_score, row.place.score),
                None => true,
            };
            if is_lost && !mistake.names_player(row.player) {
                to.add(Kind::Loss, || place(Some(row.player), season.map(Season::name)));
            }
        }
    }
}

/// Whether the score `one` lacks a submission that `other` has, to judge by how the board combines
/// submissions. A sum is taken to lack one if it is nearer to zero, whichever end of the ranking is
/// the best. That is reliable only if the player's submissions all have the same sign.
fn has_less(rules: &Rules, one: Score, other: Score) -> bool {
    match rules.operator {
        Operator::Sum => one.get().abs() < other.get().abs(),
        Operator::Min => one > other,
        Operator::Max => one < other,
        _ => lead(rules, other, one) > 0,
    }
}

/// By how much `one` is better than `other`. It is negative if `one` is worse.
fn lead(rules: &Rules, one: Score, other: Score) -> i64 {
    if rules.order == Order::Desc { one.get() - other.get() } else { other.get() - one.get() }
}

/// Finds the false scores that a board of the past would rank. `players` were unhidden after its
/// moment, perhaps because a moderator had corrected their scores. So it is a conflict if the
/// restored board ranks such a player with a better score than the live board has.
pub(super) fn check_unhidden(
    live: Board<'_>,
    restored: Board<'_>,
    players: &BTreeSet<String>,
    to: &mut Conflicts,
) {
    for (season, new) in restored.rankings() {
        let Some(old) = live.counterpart(season) else { continue };
        for player in players.iter().filter(|it| new.ranks(it)) {
            let is_better_than_live = match (new.score_of(player), old.score_of(player)) {
                (Some(new_score), Some(old_score)) => lead(live.rules(), new_score, old_score) > 0,
                // The live board has no row of this player.
                _ => true,
            };
            if is_better_than_live {
                to.add(Kind::Uncorrected, || place(Some(player), season.map(Season::name)));
            }
        }
    }
}

/// What would change, in lines for people.
pub(super) fn preview(live: Option<Board<'_>>, restored: Board<'_>) -> String {
    let mut text = String::new();
    for (season, new) in restored.rankings() {
        let is_all_time = season.is_none();
        let name =
            season.map_or("all time".to_owned(), |it| format!("season {}", quote(it.name())));
        let rows = describe_rows(live.and_then(|it| it.counterpart(season)), new);
        let is_newly_sealed = season.is_some_and(|it| has_new_seal(it, live));

        // The ranking of all time always gets a line, and a season only if it changes.
        if rows.is_some() || is_all_time {
            let _ = writeln!(text, "{name}: {}", rows.as_deref().unwrap_or("no score changes"));
        }
        if (is_all_time || is_newly_sealed) && !new.is_empty() {
            let label = if is_newly_sealed {
                format!("sealed top of {name}")
            } else {
                "new top".to_owned()
            };
            let _ = writeln!(text, "  {label}: {}", describe_top(restored, new));
        }
        if is_all_time
            && let Some(live) = live
            && let Some(losers) = describe_losers(live, restored)
        {
            let _ = writeln!(text, "  loses most: {losers}");
        }
    }

    let Some(live) = live else { return text };
    for season in live.seasons().filter(|it| restored.counterpart(Some(*it)).is_none()) {
        let rows = pluralize(season.scores().len(), "row");
        let _ = writeln!(text, "season {}: goes, with {rows}", quote(season.name()));
    }
    for (_, change) in changed_rules(live, restored) {
        let _ = writeln!(text, "rule: {change}");
    }
    text
}

/// Whether a season of the restored board has a seal that the live board lacks.
fn has_new_seal(season: Season<'_>, live: Option<Board<'_>>) -> bool {
    let live_seal = live.and_then(|live| live.season(season.name())?.seal());
    season.seal().is_some_and(|seal| Some(seal) != live_seal)
}

fn describe_top(board: Board<'_>, ranking: Scores<'_>) -> String {
    let top = ranking.rows_at(TOP).take(LISTED_MAX).map(|row| {
        let player = row.name().map_or("(erased)".to_owned(), quote);
        format!("{}. {player} {}", row.rank, format_score(Some(board), row.place.score))
    });
    Vec::from_iter(top).join(", ")
}

/// Counts the differences of a ranking. Returns `None` if no row comes, goes, gets another score,
/// or is hidden or unhidden.
fn describe_rows(old: Option<Scores<'_>>, new: Scores<'_>) -> Option<String> {
    let mut kept = 0;
    let mut changed: u64 = 0;
    let mut removed = 0;
    for row in old.into_iter().flat_map(Scores::all_rows) {
        let Some(score) = new.score_of(row.player) else {
            removed += 1;
            continue;
        };
        kept += 1;
        let was_ranked = !row.hidden_by.any();
        if score != row.place.score || new.ranks(row.player) != was_ranked {
            changed += 1;
        }
    }
    let added = new.len() + new.hidden_len() - kept;
    if added + changed + removed == 0 {
        return None;
    }
    Some(format!("{} added, {changed} changed, {removed} removed", pluralize(added, "row")))
}

/// The ranked players whose scores of all time get worse by most, or `None` if nobody loses.
fn describe_losers(live: Board<'_>, restored: Board<'_>) -> Option<String> {
    struct Loser<'a> {
        loss: i64,
        player: &'a str,
        old: Score,
        new: Option<Score>,
    }
    // The greatest loss comes first.
    let mut losers: Vec<Loser<'_>> = Vec::new();
    for row in live.all_time().rows_at(TOP) {
        let old = row.place.score;
        let new = restored.all_time().score_of(row.player);
        let loss = match new {
            Some(new) => lead(live.rules(), old, new),
            // A player who goes loses the whole score, and is a loser even with a score of 0.
            None => old.get().abs().max(1),
        };
        let rank = losers.partition_point(|other| other.loss >= loss);
        if loss > 0 && rank < LISTED_MAX {
            losers.insert(rank, Loser { loss, player: row.player, old, new });
            losers.truncate(LISTED_MAX);
        }
    }
    let words = losers.iter().map(|&Loser { player, old, new, .. }| {
        let new = new.map_or("none".to_owned(), |it| format_score(Some(restored), it));
        format!("{} from {} to {new}", quote(player), format_score(Some(live), old))
    });
    if losers.is_empty() { None } else { Some(Vec::from_iter(words).join(", ")) }
}
