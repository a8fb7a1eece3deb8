//! The rules that a `PUT` of a board leaves out, and whose defaults would end or discard seasons.

use leaderboard_app_state::board::{Board, Season, SeasonKind};
use leaderboard_app_state::calendar::Window;
use leaderboard_app_state::outcome::Refusal;
use leaderboard_app_state::rules::{Rules, RulesChange};

use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::write::Veto;

/// The refusal of a request that has `named` only these rules, if the others would cost a season.
pub(super) fn veto(board: Board<'_>, named: &RulesChange) -> Option<Veto> {
    let rules: Vec<_> =
        harmful_omissions(board, named).iter().map(|it| format!("`{it}`")).collect();
    (!rules.is_empty()).then(|| {
        let detail = format!(
            "PUT gives each missing rule its default, and that could end or discard seasons of \
             this board. Name {}, or use PATCH to change only some rules.",
            rules.join(" and ")
        );
        let problem = Problem::client_error(Code::InvalidRules, detail);
        Veto { refusal: Refusal::InvalidRules, problem }
    })
}

fn harmful_omissions(board: Board<'_>, named: &RulesChange) -> Vec<&'static str> {
    let (old, new) = (board.rules(), &named.applied_to(&Rules::default()));
    let has_players = |window| {
        let is_current =
            |it: &Season<'_>| it.is_open() && it.kind() == SeasonKind::Calendar(window);
        board
            .seasons()
            .filter(is_current)
            .any(|it| it.scores().len() + it.scores().hidden_len() > 0)
    };
    let is_continued = |window| new.windows.has(window) && has_players(window);
    let moves_seasons = Window::ALL.into_iter().any(is_continued);
    let discards_more_than = |rules: Rules| discarded(board, new) > discarded(board, &rules);
    let omits_offset = named.utc_offset_minutes.is_none();

    let mut found = Vec::new();
    let mut add = |rule, is_harmful: bool| found.extend(is_harmful.then_some(rule));
    if named.season.is_none() && old.season.is_some() {
        add("season", true);
    }
    if named.windows.is_none() && old.windows != new.windows {
        add("windows", old.windows.iter().any(has_players));
    }
    if named.seasons_kept.is_none() && old.seasons_kept > new.seasons_kept {
        let seasons_kept = old.seasons_kept;
        add("seasons_kept", discards_more_than(Rules { seasons_kept, ..new.clone() }));
    }
    if named.seal_after_seconds.is_none() && old.seal_after_seconds.is_some() {
        let seal_after_seconds = old.seal_after_seconds;
        add("seal_after_seconds", discards_more_than(Rules { seal_after_seconds, ..new.clone() }));
    }
    // Another calendar gives the open seasons another end, which may have passed.
    if named.zone.is_none() && omits_offset && old.zone.is_some() {
        add("time_zone", moves_seasons);
    }
    if omits_offset && new.zone.is_none() && old.utc_offset_minutes != 0 {
        add("utc_offset_minutes", moves_seasons);
    }
    if named.week_start.is_none() && old.week_start != new.week_start {
        add("week_start", is_continued(Window::Week));
    }
    found
}

/// How many seasons these rules would push out of the board.
fn discarded(board: Board<'_>, rules: &Rules) -> usize {
    let is_over = |season: &Season<'_>| match season.kind() {
        _ if !season.is_open() => true,
        SeasonKind::Calendar(window) => !rules.windows.has(window),
        SeasonKind::Named => rules.season != board.rules().season,
    };
    let awaits_seal = |it: &Season<'_>| rules.seal_after_seconds.is_some() && it.seal().is_none();
    let excess = |kind| {
        let counts = |it: &Season<'_>| it.kind() == kind && is_over(it) && !awaits_seal(it);
        board.seasons().filter(counts).count().saturating_sub(rules.seasons_kept.into())
    };
    Window::ALL.into_iter().map(SeasonKind::Calendar).chain([SeasonKind::Named]).map(excess).sum()
}
