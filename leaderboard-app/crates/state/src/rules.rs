//! The rules of a board: operator, order, shared ranks, capacity, bounds, seasons and calendar.

use std::fmt;
use std::num::NonZeroU64;
use std::sync::Arc;

use raft_state_machine::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, Serializer};

use crate::calendar::{Span, WeekStart, Window};
use crate::types::{self, Score};
use crate::version::Version;
use crate::zone::Zone;

mod change;
mod codec;

pub use change::RulesChange;

/// The upper limit of [`Rules::metadata_bytes_max`].
pub const METADATA_BYTES_MAX: u16 = 4096;
/// The upper limit of [`Rules::seasons_kept`] and [`Rules::named_seasons_kept`].
pub const SEASONS_KEPT_MAX: u16 = 400;
/// The upper limit of [`Rules::seal_after_seconds`]: a year.
pub const SEAL_AFTER_MAX: i64 = 366 * 24 * 60 * 60;
/// The upper limit of [`Rules::decimals`].
pub const DECIMALS_MAX: i64 = 9;

/// All operators, each at the index that is its byte in the log.
pub const OPERATORS: [Operator; 6] = [
    Operator::Best,
    Operator::Latest,
    Operator::Sum,
    Operator::Min,
    Operator::Max,
    Operator::First,
];
/// All orders, each at the index that is its byte in the log.
pub const ORDERS: [Order; 2] = [Order::Desc, Order::Asc];
/// All kinds of ranks, each at the index that is its byte in the log.
pub const RANKINGS: [Ranking; 3] = [Ranking::Ordinal, Ranking::Competition, Ranking::Dense];

/// How a submitted score changes the score that the player has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Operator {
    /// The better score counts, by the board's [`Order`].
    #[default]
    Best,
    /// The last score counts.
    Latest,
    /// The scores add up.
    Sum,
    /// The lower score counts.
    Min,
    /// The higher score counts.
    Max,
    /// The first score counts, and no other.
    First,
}

impl Operator {
    /// The score of a player who has had one; `None` if it is beyond the range of [`Score`].
    #[must_use]
    pub fn combine(self, order: Order, previous: Score, submitted: Score) -> Option<Score> {
        Some(match (self, order) {
            (Self::Sum, _) => return previous.checked_add(submitted),
            (Self::Latest, _) => submitted,
            (Self::First, _) => previous,
            (Self::Max, _) | (Self::Best, Order::Desc) => previous.max(submitted),
            (Self::Min, _) | (Self::Best, Order::Asc) => previous.min(submitted),
        })
    }
}

/// Whether high or low scores are better.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Order {
    /// High scores are better, as in most games.
    #[default]
    Desc,
    /// Low scores are better, as in a race.
    Asc,
}

/// The ranks of players with equal scores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Ranking {
    /// 1, 2, 3, 4: the player who reached the score first ranks first.
    #[default]
    Ordinal,
    /// 1, 2, 2, 4: the players share a rank, and the next ranks are skipped.
    Competition,
    /// 1, 2, 2, 3: the players share a rank, and no rank is skipped.
    Dense,
}

impl Ranking {
    /// The ranks to which a board with scores can switch. Dense ranks need an index of their own.
    pub(crate) const fn counterpart(self) -> Option<Self> {
        match self {
            Self::Ordinal => Some(Self::Competition),
            Self::Competition => Some(Self::Ordinal),
            Self::Dense => None,
        }
    }
}

/// How people see a score.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum ScoreFormat {
    /// A number, as in 71.255.
    #[default]
    Number,
    /// Seconds, shown with minutes and hours, as in 1:11.255.
    Time,
}

/// The lowest and the highest score that a player can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Bounds {
    /// The lowest score.
    pub min: Score,
    /// The highest score.
    pub max: Score,
}

impl Default for Bounds {
    fn default() -> Self {
        Self { min: Score::MIN, max: Score::MAX }
    }
}

impl Bounds {
    /// Whether the score is within the bounds.
    #[must_use]
    pub fn hold(self, score: Score) -> bool {
        (self.min..=self.max).contains(&score)
    }
}

/// The name of a season that an operator begins and ends. It follows the rules for a player's name,
/// but must not be a name that the calendar gives, nor one that selects the current season.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeasonName(Arc<str>);

/// Why a text cannot name a season.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SeasonNameError {
    /// The text breaks the rules for all names.
    #[error(transparent)]
    Name(#[from] types::NameError),
    /// The calendar uses the name, or it selects the current season.
    #[error("must not begin with a digit, nor be all, day, week, month or current")]
    Reserved,
}

impl SeasonName {
    /// Creates a season name.
    ///
    /// # Errors
    /// If the name breaks the rules of [`SeasonName`].
    pub fn new(name: &str) -> Result<Self, SeasonNameError> {
        let name = types::checked(name)?;
        let reserved = matches!(name, "all" | "day" | "week" | "month" | "current")
            || name.starts_with(|first: char| first.is_ascii_digit());
        if reserved { Err(SeasonNameError::Reserved) } else { Ok(Self(Arc::from(name))) }
    }

    /// The name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// A set of [`Window`]s.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Windows(u8);

impl Windows {
    /// The empty set.
    pub const NONE: Self = Self(0);

    /// Adds a window to the set.
    #[must_use]
    pub const fn and(self, window: Window) -> Self {
        Self(self.0 | 1 << window as u8)
    }

    /// Whether the window is in the set.
    #[must_use]
    pub const fn has(self, window: Window) -> bool {
        self.0 & 1 << window as u8 != 0
    }

    /// Iterates over the windows, the shortest first.
    pub fn iter(self) -> impl Iterator<Item = Window> {
        Window::ALL.into_iter().filter(move |window| self.has(*window))
    }
}

impl FromIterator<Window> for Windows {
    fn from_iter<I: IntoIterator<Item = Window>>(windows: I) -> Self {
        windows.into_iter().fold(Self::NONE, Self::and)
    }
}

impl fmt::Debug for Windows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

impl Serialize for Windows {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter())
    }
}

impl Serialize for SeasonName {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

/// The configuration of a board. Its JSON is that of the HTTP interface.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Rules {
    /// How a submitted score changes the score that the player has.
    pub operator: Operator,
    /// Whether high or low scores are better.
    pub order: Order,
    /// The ranks of players with equal scores.
    pub ranking: Ranking,
    /// The maximum number of players in each season: only the best are kept.
    pub capacity: Option<NonZeroU64>,
    /// The range of allowed scores. Scores from before the range was set may be outside.
    pub bounds: Bounds,
    /// The maximum size of a score's metadata.
    pub metadata_bytes_max: u16,
    /// The calendar seasons that the board keeps besides the ranking of all time.
    #[schemars(with = "Vec<Window>")]
    pub windows: Windows,
    /// The season that an operator has begun by name, if any.
    #[schemars(with = "Option<String>")]
    pub season: Option<SeasonName>,
    /// The number of ended days, of ended weeks and of ended months that stay readable.
    pub seasons_kept: u16,
    /// The number of ended named seasons that stay readable.
    pub named_seasons_kept: u16,
    /// The time zone of days, weeks and months, in minutes east of UTC: 540 for Tokyo.
    pub utc_offset_minutes: i16,
    /// The first day of a week.
    pub week_start: WeekStart,
    /// When the open named season ends by itself, in milliseconds since 1970.
    pub season_until_ms: Option<u64>,
    /// How long after its end a season is sealed by itself.
    pub seal_after_seconds: Option<u32>,
    /// The range of one submitted score.
    pub submission_bounds: Bounds,
    /// Whether scores are shown as numbers or as times.
    pub format: ScoreFormat,
    /// How many of a score's digits are shown behind the decimal point.
    pub decimals: u8,
    /// The time zone, in place of a fixed offset: with it, `utc_offset_minutes` is 0.
    #[serde(skip)]
    pub zone: Option<Zone>,
}

impl Default for Rules {
    /// Snapshots and digests have only what differs from these rules, so they never change. A new
    /// board begins with [`Rules::of_new_board`].
    fn default() -> Self {
        Self {
            operator: Operator::default(),
            order: Order::default(),
            ranking: Ranking::default(),
            capacity: None,
            bounds: Bounds::default(),
            metadata_bytes_max: 256,
            windows: Windows::NONE,
            season: None,
            seasons_kept: 10,
            named_seasons_kept: 10,
            utc_offset_minutes: 0,
            week_start: WeekStart::default(),
            season_until_ms: None,
            seal_after_seconds: None,
            submission_bounds: Bounds::default(),
            format: ScoreFormat::default(),
            decimals: 0,
            zone: None,
        }
    }
}

impl Rules {
    /// The rules of the board `default`, on which votes add up.
    #[must_use]
    pub fn of_votes() -> Self {
        Self { operator: Operator::Sum, ..Self::default() }
    }

    /// The rules of a board that is created without any, in a cluster of this version.
    #[must_use]
    pub fn of_new_board(cluster: Version) -> Self {
        if cluster.keeps_named_seasons_apart() {
            // Only an operator begins a named season, so they do not pile up as days do.
            Self { named_seasons_kept: SEASONS_KEPT_MAX, ..Self::default() }
        } else {
            Self::default()
        }
    }

    /// Whether a cluster of this version can hold these rules.
    pub(crate) fn fit_version(&self, cluster: Version) -> bool {
        cluster.keeps_named_seasons_apart() || self.named_seasons_kept == self.seasons_kept
    }

    /// Whether a board could have these rules.
    #[must_use]
    pub(crate) fn are_valid(&self) -> bool {
        self.bounds.min <= self.bounds.max
            && self.metadata_bytes_max <= METADATA_BYTES_MAX
            && self.seasons_kept <= SEASONS_KEPT_MAX
            && self.named_seasons_kept <= SEASONS_KEPT_MAX
    }

    /// Whether scores have the same meaning and the same ranks under both rules.
    #[must_use]
    pub(crate) fn has_same_ranking_rules(&self, other: &Self) -> bool {
        (self.operator, self.order, self.ranking) == (other.operator, other.order, other.ranking)
    }

    /// Whether the other rules differ from these in how ties are ranked, and leave each row in its place.
    pub(crate) fn switches_ranking_to(&self, other: &Self) -> bool {
        (self.operator, self.order, self.ranking.counterpart())
            == (other.operator, other.order, Some(other.ranking))
    }

    /// The day, week or month of this moment.
    pub(crate) fn span_at(&self, window: Window, moment: Timestamp) -> Span {
        let fixed = [(Timestamp(0), self.utc_offset_minutes)];
        let transitions = self.zone.as_ref().map_or(&fixed[..], Zone::transitions);
        window.local_span_at(moment, transitions, self.week_start)
    }

    pub(crate) fn has_same_calendar(&self, other: &Self) -> bool {
        (self.utc_offset_minutes, self.week_start, &self.zone)
            == (other.utc_offset_minutes, other.week_start, &other.zone)
    }

    /// Whether a planned end has its season, and is still to come.
    pub(crate) fn has_valid_season_end(&self, now: Timestamp) -> bool {
        self.season_until_ms.is_none_or(|until| self.season.is_some() && until > now.0)
    }

    /// The player's score after a submission; `None` if it is beyond the range of [`Score`].
    pub(crate) fn next_score(&self, previous: Option<Score>, submitted: Score) -> Option<Score> {
        previous.map_or(Some(submitted), |it| self.operator.combine(self.order, it, submitted))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::encoding::codec::Reader;

    impl RulesChange {
        /// A change that sets all basic rules, and leaves the others.
        pub(crate) fn basic_of(rules: &Rules) -> Self {
            Self { resets_extra: false, ..Self::default().replacing(rules) }
        }
    }

    fn arb_score() -> impl Strategy<Value = Score> {
        (Score::MIN.get()..=Score::MAX.get()).prop_map(|score| Score::new(score).unwrap())
    }

    pub(crate) fn arb_rules_change() -> impl Strategy<Value = RulesChange> {
        let season = prop::option::of("[a-c]").prop_map(|name| name.map(|name| season_name(&name)));
        let windows = (0_u8..8).prop_map(Windows);
        (
            prop::option::of(prop::sample::select(&OPERATORS)),
            prop::option::of(prop::sample::select(&ORDERS)),
            prop::option::of(prop::sample::select(&RANKINGS)),
            prop::option::of((0_u64..5).prop_map(NonZeroU64::new)),
            prop::option::weighted(0.2, (arb_score(), arb_score())),
            prop::option::of(0..=METADATA_BYTES_MAX + 1),
            prop::option::of(windows),
            prop::option::of(season),
            prop::option::of(0_u16..3),
        )
            .prop_map(
                |(operator, order, ranking, capacity, bounds, metadata, windows, season, kept)| {
                    let bounds = bounds.map(|(min, max)| Bounds { min, max });
                    let (metadata_bytes_max, seasons_kept) = (metadata, kept);
                    RulesChange {
                        operator,
                        order,
                        ranking,
                        capacity,
                        bounds,
                        metadata_bytes_max,
                        windows,
                        season,
                        seasons_kept,
                        ..RulesChange::default()
                    }
                },
            )
    }

    fn season_name(name: &str) -> SeasonName {
        SeasonName::new(name).unwrap()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(test_size::share(256)))]

        #[test]
        fn rules_change_encoding_round_trips(change in arb_rules_change(), rules in arb_rules_change()) {
            let mut bytes = Vec::new();
            change.encode_basic_into(&mut bytes);
            let mut reader = Reader(&bytes);
            prop_assert_eq!(RulesChange::read_basic(&mut reader), Ok(change));
            prop_assert_eq!(reader.expect_end(), Ok(()));
            let rules = rules.applied_to(&Rules::default());
            let few = RulesChange::basic_diff_from_default(&rules);
            prop_assert_eq!(few.applied_to(&Rules::default()), rules.clone());
            prop_assert_eq!(RulesChange::basic_of(&rules).applied_to(&Rules::of_votes()), rules);
        }

        #[test]
        fn arbitrary_rules_bytes_are_rejected_or_round_trip(
            bytes in prop::collection::vec(0_u8..12, 0..30),
        ) {
            let mut reader = Reader(&bytes);
            if let Ok(change) = RulesChange::read_basic(&mut reader) {
                let mut again = Vec::new();
                change.encode_basic_into(&mut again);
                prop_assert_eq!(&again[..], &bytes[..bytes.len() - reader.0.len()]);
            }
        }
    }

    #[test]
    fn score_operator_combines_previous_and_new_score() {
        let score = |number| Score::new(number).unwrap();
        for (operator, order, expected) in [
            (Operator::Best, Order::Desc, 5),
            (Operator::Best, Order::Asc, 3),
            (Operator::Latest, Order::Desc, 3),
            (Operator::Sum, Order::Asc, 8),
            (Operator::Min, Order::Desc, 3),
            (Operator::Max, Order::Asc, 5),
            (Operator::First, Order::Asc, 5),
        ] {
            let rules = Rules { operator, order, ..Rules::default() };
            assert_eq!(
                rules.next_score(Some(score(5)), score(3)),
                Some(score(expected)),
                "{operator:?}"
            );
            assert_eq!(rules.next_score(None, score(3)), Some(score(3)));
        }
        assert_eq!(Rules::of_votes().next_score(Some(Score::MAX), score(1)), None);
    }

    #[test]
    fn reserved_season_names_are_rejected() {
        for name in ["all", "day", "2026-12", "7", "current"] {
            assert_eq!(SeasonName::new(name), Err(SeasonNameError::Reserved), "{name}");
        }
        assert!(SeasonName::new("").is_err());
        assert!(SeasonName::new("winter 26").is_ok());
    }
}
