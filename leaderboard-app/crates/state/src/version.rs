//! The versions of commands, and how they differ in meaning. All nodes must decide alike about old
//! entries, so a command keeps the meaning of the version in which it was written.

/// The maximum number of boards that commands of version 1 create.
const BOARDS_MAX: usize = 1000;

/// How many players a command of version 1 may remove from a board by a change of its rules.
const EVICTIONS_MAX: u64 = 100_000;

/// A version of commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Version(pub(crate) u8);

impl Version {
    pub(crate) const V1: Self = Self(1);
    pub(crate) const V2: Self = Self(2);
    pub(crate) const V3: Self = Self(3);
    pub(crate) const V4: Self = Self(4);
    pub(crate) const V5: Self = Self(5);
    /// The first version that has all kinds of commands in one layout.
    pub const V6: Self = Self(6);
    pub(crate) const V7: Self = Self(7);
    pub(crate) const V8: Self = Self(8);
    pub(crate) const V9: Self = Self(9);
    /// The first version in which an erasure clears the reason of a ban.
    pub const V10: Self = Self(10);
    /// The first version that guards the unit of scores, locks display names, and has one tag for a player.
    pub const V11: Self = Self(11);

    /// The version of a cluster whose log has raised none.
    pub const BASE: Self = Self::V5;
    /// The oldest version that a node writes. It raises a cluster to this before it takes a write.
    pub const OLDEST_WRITTEN: Self = Self::V10;
    /// The newest version that this program knows.
    pub const NEWEST: Self = Self::V11;

    /// The version with this number, which this program need not know.
    #[must_use]
    pub const fn new(number: u8) -> Self {
        Self(number)
    }

    /// The number of the version.
    #[must_use]
    pub const fn get(self) -> u8 {
        self.0
    }

    /// The version in which a node writes to a cluster that has this one.
    #[must_use]
    pub fn written(self) -> Self {
        self.max(Self::OLDEST_WRITTEN)
    }

    pub(crate) fn boards_max(self) -> usize {
        if self == Self::V1 { BOARDS_MAX } else { usize::MAX }
    }

    /// How many players one change of the rules may remove from a board.
    pub(crate) fn evictions_max(self) -> u64 {
        if self == Self::V1 { EVICTIONS_MAX } else { u64::MAX }
    }

    /// Whether each of several scores is recorded under a key of its own, instead of all under one.
    pub(crate) fn records_each_score(self) -> bool {
        self == Self::V1
    }

    /// Whether all refusals are recorded under their key, and not only those of scores.
    pub(crate) fn records_all_refusals(self) -> bool {
        self != Self::V2
    }

    /// Whether a board has extra rules and seals, and reports which seasons a change has ended.
    #[must_use]
    pub fn extends_boards(self) -> bool {
        self >= Self::V5
    }

    /// Whether the state refuses requests whose keys it may have dropped.
    pub(crate) fn has_watermarks(self) -> bool {
        self >= Self::V6
    }

    /// Whether boards can be restored, and scores can count for all time only.
    #[must_use]
    pub(crate) fn takes_old_data(self) -> bool {
        self >= Self::V6
    }

    /// Whether the state has hidden rows, display names, times of scores and time zones.
    #[must_use]
    pub(crate) fn has_moderation(self) -> bool {
        self >= Self::V6
    }

    /// Whether an undo is recorded, and a ban has a time, may have a reason, and may keep the scores.
    #[must_use]
    pub fn records_undos_and_bans(self) -> bool {
        self >= Self::V7
    }

    /// Whether a cluster refuses a rename that would leave the player's ban with the old id.
    pub(crate) fn guards_bans_against_renames(self) -> bool {
        self >= Self::V8
    }

    /// Whether what a request leaves out can stay: metadata, or the reason of a ban.
    pub(crate) fn has_omissions(self) -> bool {
        self >= Self::V9
    }

    /// Whether a command can list [`OmittedRules`](crate::omissions::OmittedRules).
    pub(crate) fn lists_omitted_rules(self) -> bool {
        self == Self::V9
    }

    /// Whether an erasure clears the reason of the player's ban.
    pub(crate) fn erases_ban_reasons(self) -> bool {
        self >= Self::V10
    }

    /// Whether the state has an [`ErasureMark`](crate::erasure_mark::ErasureMark).
    pub(crate) fn marks_erasures(self) -> bool {
        self >= Self::V9
    }

    /// Whether a condition can name the digest of facts, and a correction several rows.
    pub(crate) fn has_facts(self) -> bool {
        self >= Self::V10
    }

    /// Whether the state notes the changes by staff, so that a player's tag can be a
    /// [condition](crate::leaderboard::condition).
    pub(crate) fn has_player_tags(self) -> bool {
        self >= Self::V11
    }

    /// Whether a subtraction keeps the row's metadata, and staff can set no time of zero or less.
    pub(crate) fn guards_corrections(self) -> bool {
        self >= Self::V11
    }

    /// Whether the leader names the boards whose seasons an entry ends, and a change of a player ends
    /// only those of that player's boards.
    pub(crate) fn rolls_over_in_parts(self) -> bool {
        self >= Self::V11
    }

    /// Whether a board with scores can switch between ordinal and competition ranks.
    pub(crate) fn switches_ranking(self) -> bool {
        self >= Self::V10
    }

    /// Whether a command carries [`Overrides`](crate::log::command::Overrides), and a cluster refuses
    /// the changes that need one without it.
    #[must_use]
    pub fn has_overrides(self) -> bool {
        self >= Self::V11
    }

    /// Whether a board can keep another number of named seasons than of days, weeks and months.
    #[must_use]
    pub fn keeps_named_seasons_apart(self) -> bool {
        self >= Self::V11
    }

    /// Whether the [effects](crate::board::Effects) of a change count the rows that it has dropped.
    pub(crate) fn counts_dropped_rows(self) -> bool {
        self >= Self::V11
    }

    /// Whether a board keeps seasons that end without players.
    pub(crate) fn keeps_empty_seasons(self) -> bool {
        self >= Self::V5
    }
}
