//! In version 9 of commands, a replacement of a board's rules lists those that its request has left out.
//! `apply` refuses it if their defaults would end or discard seasons. No node writes such a command,
//! but logs have them, so **what this file decides must never change**.

use crate::board::{Board, Season, SeasonKind};
use crate::calendar::Window;
use crate::encoding::codec::{DecodeError, Reader};
use crate::rules::{Rules, RulesChange};

/// The rules on which seasons depend, in the order of their bits, the lowest first.
#[derive(Clone, Copy, Debug)]
enum Rule {
    Season,
    Windows,
    SeasonsKept,
    SealAfter,
    Zone,
    UtcOffset,
    WeekStart,
}

const RULES: [Rule; 7] = [
    Rule::Season,
    Rule::Windows,
    Rule::SeasonsKept,
    Rule::SealAfter,
    Rule::Zone,
    Rule::UtcOffset,
    Rule::WeekStart,
];

/// A set of rules that a request has left out, with a bit for each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct OmittedRules(u8);

impl OmittedRules {
    /// Whether one of them would cost this board a season, if it got this change.
    pub(crate) fn would_harm(self, board: Board<'_>, change: &RulesChange) -> bool {
        let new = change.applied_to(board.rules());
        let mut omitted = RULES.into_iter().filter(|&rule| self.0 & 1 << rule as u8 != 0);
        omitted.any(|rule| costs_season(rule, board, &new))
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let bits = Some(reader.u8()?).filter(|bits| (1..1 << RULES.len()).contains(bits));
        bits.map(Self).ok_or(DecodeError::Damaged("the omitted rules are not known"))
    }
}

/// Whether the value of this rule in `new` would end or discard a season of the board.
fn costs_season(rule: Rule, board: Board<'_>, new: &Rules) -> bool {
    let old = board.rules();
    let has_players = |window| {
        let is_current =
            |it: &Season<'_>| it.is_open() && it.kind() == SeasonKind::Calendar(window);
        board
            .seasons()
            .filter(is_current)
            .any(|it| it.scores().len() + it.scores().hidden_len() > 0)
    };
    let is_continued = |window| new.windows.has(window) && has_players(window);
    // Another calendar gives the open seasons another end, which may have passed.
    let moves_seasons = || Window::ALL.into_iter().any(is_continued);
    let discards_more_than = |rules: Rules| discarded(board, new) > discarded(board, &rules);
    match rule {
        Rule::Season => old.season.is_some(),
        Rule::Windows => old.windows != new.windows && old.windows.iter().any(has_players),
        Rule::SeasonsKept => {
            discards_more_than(Rules { seasons_kept: old.seasons_kept, ..new.clone() })
        }
        Rule::SealAfter => {
            discards_more_than(Rules { seal_after_seconds: old.seal_after_seconds, ..new.clone() })
        }
        Rule::Zone => old.zone.is_some() && moves_seasons(),
        Rule::UtcOffset => new.zone.is_none() && old.utc_offset_minutes != 0 && moves_seasons(),
        Rule::WeekStart => old.week_start != new.week_start && is_continued(Window::Week),
    }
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
