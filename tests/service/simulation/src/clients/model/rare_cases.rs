//! The steps of the model that a campaign must reach, because the workload seldom meets them.

use super::table::Table;
use super::{Action as A, Condition, Operation, PLAYERS, State};

/// Each case, and whether this successful operation is one.
pub(super) fn rare_cases(
    before: &State,
    Operation { action, condition, .. }: &Operation,
    after: &State,
) -> [(&'static str, bool); 14] {
    let any = |test: &dyn Fn(&Table, &Table) -> bool| {
        let [old, new] =
            [before, after].map(|it| it.board.iter().flat_map(|it| it.tables.values()));
        old.zip(new).any(|(old, new)| test(old, new))
    };
    let hides = |table: &Table, player| table.get(player).is_some_and(|it| !it.is_shown());
    let is_hidden = |player| any(&|old, _| hides(old, player));
    let is_hidden_and_changes =
        |player| any(&|old, new| hides(old, player) && old.get(player) != new.get(player));
    let returns = |player| any(&|old, new| hides(old, player) && !hides(new, player));
    let wins_tie = |player| {
        any(&|old, new| {
            let mut rows = new.shown().skip_while(|it| it.player != player).map(|it| it.score);
            hides(old, player) && rows.next().is_some_and(|it| rows.next() == Some(it))
        })
    };
    let is_sealed_out = |player| any(&|old, _| old.is_sealed && hides(old, player));
    let evicts = || any(&|old, new| new.entries.len() < old.entries.len());
    let name = |player| after.players.name(player);
    [
        ("an unhidden row wins a tie", matches!(*action, A::Unhide(_, it) if wins_tie(it))),
        ("an unhidden row evicts one", matches!(action, A::Unhide(..)) && evicts()),
        ("a seal keeps a row hidden", matches!(*action, A::Unhide(_, it) if is_sealed_out(it))),
        ("a hidden row takes a score", matches!(*action, A::Submit(_, it, _) if is_hidden(it))),
        ("a hidden row is corrected", matches!(*action, A::Correct(_, it, _) if is_hidden(it))),
        (
            "a hidden row is overwritten",
            matches!(action, A::Overwrite(_, rows) if rows.iter().any(|it| is_hidden_and_changes(it.player))),
        ),
        ("a hidden row is renamed", matches!(*action, A::Rename(it, _) if returns(it))),
        ("a hidden row is erased", matches!(*action, A::RemoveEverywhere(it) if is_hidden(it))),
        ("a lifted ban shows a row", matches!(*action, A::Unban(it) if returns(it))),
        (
            "an undo keeps a row hidden",
            matches!(action, A::Undo { .. })
                && (0..PLAYERS).any(|it| any(&|_, new| hides(new, it))),
        ),
        ("a token sets a name", matches!(action, A::Claim(..)) && before.players != after.players),
        ("a token loses to a name", matches!(*action, A::Claim(it, _, to) if name(it) != Some(to))),
        ("the tag of a row matches", matches!(condition, Some(Condition::Row(..)))),
        ("if_score matches", matches!(condition, Some(Condition::Score(_)))),
    ]
}
