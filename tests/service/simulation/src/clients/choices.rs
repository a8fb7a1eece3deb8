//! The random operations of a client.

use std::ops::Range;

use fastrand::Rng;

use super::model::{
    Action, CAPACITY, Extent, OPERATORS, PLAYERS, Player, Replacement, Rules, SEASONS, Season,
};
use super::reads::random_view;

const NAMES: u8 = 3;
/// The highest weight of each arm of [`random_actions`].
pub(super) const WEIGHTS: [usize; 25] =
    [12, 12, 5, 2, 1, 1, 2, 1, 3, 4, 2, 1, 3, 3, 2, 8, 5, 8, 3, 6, 3, 4, 8, 3, 4];
/// The arms that read.
pub(super) const READS: Range<usize> = 15..20;

/// A few operations of one kind. Those for the board `default` use the legacy routes.
pub(super) fn random_actions(rng: &mut Rng, kind: usize, is_legacy: bool) -> Vec<Action> {
    let row = |rng: &mut Rng| (rng.u8(..PLAYERS), rng.i64(-9..=20));
    let batch =
        |rng: &mut Rng, sizes| Action::Batch((0..rng.usize(sizes)).map(|_| row(rng)).collect());
    let (player, score) = row(rng);
    let season = (rng.u8(..4) == 0 && !is_legacy).then(|| rng.u8(..SEASONS));
    let rules = random_rules(rng);
    vec![match kind {
        0..15 | 23 | 24 if is_legacy => Action::Vote(player, score),
        0 | 1 => Action::Submit(season, player, score),
        2 => batch(rng, 1..6),
        3 => batch(rng, 14..80),
        4 => return vec![Action::Delete, Action::Create(rules), batch(rng, 2..6)],
        5 => Action::Delete,
        6 => Action::Put(rules),
        7 => Action::Create(rules),
        8 => Action::StartSeason(rng.u8(..=SEASONS).checked_sub(1)),
        9 => Action::Correct(season, player, score * 4),
        10 => Action::Remove(season, player),
        11 => Action::RemoveEverywhere(player),
        12 => Action::Rename(player, rng.u8(..PLAYERS)),
        13 => [Action::End, Action::Seal, Action::Seal, Action::Reopen][rng.usize(..4)](
            rng.u8(..SEASONS),
        ),
        // Most bans are lifted, so that most scores count.
        14 if rng.u8(..4) == 0 => Action::Ban(player),
        14 => Action::Unban(player),
        15 => Action::ReadTop(season),
        16 if !is_legacy && rng.bool() => Action::ReadStanding(season, player),
        16 => Action::ReadPlayer(season, player),
        17 => Action::ReadView(season, random_view(rng, player)),
        18 if rng.bool() => Action::ReadRules,
        18 => Action::ReadSeasons,
        19 => random_support_read(rng, season, player),
        // Most rows stay in sight.
        20 if rng.bool() => Action::Hide(random_extent(rng, season), player),
        20 | 21 => Action::Unhide(random_extent(rng, season), player),
        22 => Action::SetName(player, rng.u8(..=NAMES).checked_sub(1)),
        24 => {
            let rows = (0..rng.usize(1..=4)).map(|_| row(rng));
            let replacement =
                |(player, score)| Replacement { player, score: score * 4, previous: None };
            Action::Overwrite(season, rows.map(replacement).collect())
        }
        _ if rng.u8(..3) == 0 => {
            return vec![Action::SetName(player, Some(0)), Action::Claim(player, score, 1)];
        }
        _ => Action::Claim(player, score, rng.u8(..NAMES)),
    }]
}

fn random_rules(rng: &mut Rng) -> Rules {
    Rules {
        // Sums show every lost or doubled write.
        operator: OPERATORS[if rng.bool() { 0 } else { rng.usize(..OPERATORS.len()) }],
        ascending: rng.bool(),
        bounded: rng.u8(..4) == 0,
        capacity: (rng.u8(..4) == 0).then_some(CAPACITY),
        seals_later: rng.u8(..3) > 0,
    }
}

fn random_extent(rng: &mut Rng, season: Option<Season>) -> Extent {
    [Extent::Player, Extent::Player, Extent::Board, Extent::Ranking(season)][rng.usize(..4)]
}

fn random_support_read(rng: &mut Rng, season: Option<Season>, player: Player) -> Action {
    let name = rng.u8(..=NAMES).checked_sub(1);
    match rng.u8(..6) {
        0 | 1 => Action::ReadProfile(player),
        2 | 3 => Action::Review(season),
        4 => Action::Search(name),
        _ => Action::SearchRanking(season, name),
    }
}

/// Takes one player through the life of one season, with random changes of that player on the
/// way, and a look at the season after each. Independent draws seldom meet like that.
pub(super) fn random_story(rng: &mut Rng) -> Vec<Action> {
    let (player, other, it) = (rng.u8(..PLAYERS), rng.u8(..PLAYERS), rng.u8(..SEASONS));
    let look = |rng: &mut Rng| match rng.bool() {
        true => Action::ReadTop(Some(it)),
        false => random_support_read(rng, Some(it), player),
    };
    let rules = Rules { capacity: rng.bool().then_some(CAPACITY), ..random_rules(rng) };
    let mut actions = vec![Action::Delete, Action::Create(rules)];
    actions.extend([Action::Unban(player), Action::StartSeason(Some(it))]);
    actions.push(Action::Claim(player, 1, rng.u8(..NAMES)));
    let (is_hidden, extent) = (rng.bool(), random_extent(rng, Some(it)));
    if is_hidden {
        // The others tie with the player, and fill the capacity.
        let others = (0..PLAYERS).filter(|it| *it != player && *it != other);
        actions.extend([
            Action::Hide(extent, player),
            Action::Batch(others.map(|it| (it, 1)).collect()),
        ]);
    } else {
        actions.extend(random_actions(rng, 2, false));
    }
    if is_hidden && rng.u8(..4) == 0 {
        actions.extend([Action::Rename(player, other), look(rng), Action::Rename(other, player)]);
    } else if rng.u8(..4) == 0 {
        actions.extend([Action::End(it), Action::Ban(player), look(rng), Action::Unban(player)]);
    }
    let last = if rng.bool() { Action::Seal(it) } else { Action::Reopen(it) };
    for step in [Action::End(it), last] {
        let changes = [
            Action::Ban(player),
            Action::Ban(player),
            Action::Ban(player),
            Action::Unban(player),
            Action::Rename(player, other),
            Action::Rename(other, player),
            Action::RemoveEverywhere(player),
            Action::Remove(Some(it), player),
            Action::Correct(Some(it), player, 7),
            Action::Submit(None, player, 2),
            Action::SetName(player, Some(rng.u8(..NAMES))),
            if is_hidden { Action::Unhide(extent, player) } else { Action::Hide(extent, player) },
        ];
        actions.extend([step, look(rng)]);
        actions.extend(rng.choice(changes));
    }
    actions.extend([Action::ReadTop(Some(it)), Action::Unban(player)]);
    actions.extend([Action::Unhide(extent, player), look(rng)]);
    actions
}
