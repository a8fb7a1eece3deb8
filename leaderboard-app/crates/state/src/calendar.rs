//! The calendar: the names, begins and ends of days, weeks and months.

use std::cell::RefCell;
use std::sync::Arc;

use jiff::civil::{Date, DateTime, Time, date};
use jiff::{SignedDuration, ToSpan as _};
use raft_state_machine::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::zone::Transition;

/// The moment from which a [`Timestamp`] counts, in UTC.
pub const EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);

/// The calendar library ends a year later, so that there is always a next day.
const LAST_DAY: Date = date(9998, 12, 31);

const DAY_MS: u64 = 86_400_000;

thread_local! {
    /// The last span of each window, and the number of the day for which it was computed. At
    /// midnight all boards ask for the same span, and then share its label.
    static LAST_SPANS: RefCell<[Option<(u64, Span)>; 3]> = const { RefCell::new([const { None }; 3]) };
}

/// A season that the calendar begins and ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Window {
    /// From midnight to midnight, called `2026-12-18`.
    Day,
    /// From Monday on, called `2026-W51` as in ISO 8601.
    Week,
    /// From the first of the month on, called `2026-12`.
    Month,
}

/// The first day of a week.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
#[expect(missing_docs, reason = "the days of the week")]
pub enum WeekStart {
    #[default]
    Monday,
    Sunday,
    Saturday,
    Friday,
    Thursday,
    Wednesday,
    Tuesday,
}

impl WeekStart {
    /// Each is at the index of the number of days by which it comes before Monday.
    pub const ALL: [Self; 7] = [
        Self::Monday,
        Self::Sunday,
        Self::Saturday,
        Self::Friday,
        Self::Thursday,
        Self::Wednesday,
        Self::Tuesday,
    ];
}

/// One day, week or month.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) label: Arc<str>,
    pub(crate) from: Timestamp,
    /// The first moment after the end.
    pub(crate) until: Timestamp,
}

impl Window {
    /// All windows, the shortest first.
    pub const ALL: [Self; 3] = [Self::Day, Self::Week, Self::Month];

    /// The span of this moment in the players' time. A week that begins earlier has the name of its Monday.
    pub(crate) fn local_span_at(
        self,
        moment: Timestamp,
        transitions: &[Transition],
        week_start: WeekStart,
    ) -> Span {
        let days = if self == Self::Week { week_start as i64 } else { 0 };
        // The first and the last moment of each offset, and how far it shifts the calendar.
        let ends = transitions.iter().skip(1).map(|next| next.0.0 - 1).chain([u64::MAX]);
        let periods = transitions.iter().zip(ends).map(|(&(from, minutes), last)| {
            (from.0, last, (i64::from(minutes) + days * 24 * 60) * 60_000)
        });
        // The latest local time so far: clocks that go back over midnight do not bring a day back.
        let begun = periods.clone().filter(|(first, ..)| *first <= moment.0);
        let latest =
            begun.map(|(_, last, shift)| last.min(moment.0).saturating_add_signed(shift)).max();
        let local = self.span_at(latest.map_or(moment, Timestamp));
        // The first moment at or after a local time, which clocks may skip or show twice.
        let to_utc = |local: Timestamp| {
            let within = |(first, last, shift): (u64, u64, i64)| {
                Some(local.0.saturating_add_signed(-shift).max(first)).filter(|it| *it <= last)
            };
            periods.clone().find_map(within).map_or(local, Timestamp)
        };
        let until = if local.until.0 == u64::MAX { local.until } else { to_utc(local.until) };
        Span { label: local.label, from: to_utc(local.from).min(moment), until }
    }

    /// The day, week or month in UTC that contains this moment. The last ones of the year 9998 never end.
    pub(crate) fn span_at(self, moment: Timestamp) -> Span {
        let day = moment.0 / DAY_MS;
        LAST_SPANS.with_borrow_mut(|spans| {
            let last = &mut spans[self as usize];
            last.take_if(|it| it.0 != day);
            last.get_or_insert_with(|| (day, self.compute_span_at(moment))).1.clone()
        })
    }

    fn compute_span_at(self, moment: Timestamp) -> Span {
        let day = day_of(moment);
        let (label, from, until) = match self {
            Self::Day => (day.to_string(), day, day + 1.day()),
            Self::Week => {
                let week = day.iso_week_date();
                let monday = day - day.weekday().to_monday_zero_offset().days();
                (format!("{:04}-W{:02}", week.year(), week.week()), monday, monday + 1.week())
            }
            Self::Month => {
                let first = day.first_of_month();
                (format!("{:04}-{:02}", day.year(), day.month()), first, first + 1.month())
            }
        };
        let until = if until > LAST_DAY { Timestamp(u64::MAX) } else { start_of_day(until) };
        Span { label: label.into(), from: start_of_day(from), until }
    }
}

fn day_of(moment: Timestamp) -> Date {
    let since_1970 = SignedDuration::from_millis(i64::try_from(moment.0).unwrap_or(i64::MAX));
    EPOCH.checked_add(since_1970).map_or(LAST_DAY, |time| time.date().min(LAST_DAY))
}

fn start_of_day(day: Date) -> Timestamp {
    let since_1970 = day.to_datetime(Time::midnight()).duration_since(EPOCH);
    // The week of the first day of 1970 began in 1969.
    Timestamp(u64::try_from(since_1970.as_millis()).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn calendar_labels(seconds: u64) -> [String; 3] {
        Window::ALL.map(|window| window.span_at(Timestamp(seconds * 1000)).label.to_string())
    }

    #[test]
    fn calendar_labels_follow_iso_8601() {
        assert_eq!(calendar_labels(0), ["1970-01-01", "1970-W01", "1970-01"]);
        // 2027-01-01 is a Friday, and belongs to the last week of the previous year.
        assert_eq!(calendar_labels(1_798_761_600), ["2027-01-01", "2026-W53", "2027-01"]);
        assert_eq!(calendar_labels(1_798_761_599), ["2026-12-31", "2026-W53", "2026-12"]);
        assert_eq!(calendar_labels(951_782_400), ["2000-02-29", "2000-W09", "2000-02"]);
    }

    /// The calendar decides what `apply` does, so no update of its library may change a span.
    #[test]
    #[ignore = "slow: left to the gate"]
    fn spans_of_a_whole_cycle_stay_the_same() {
        // A whole cycle of 400 years, and the end of the calendar.
        let days = (0..150_000).chain(2_930_000..2_940_000);
        let moments = days.map(|day| day * DAY_MS + [0, DAY_MS / 2, DAY_MS - 1][day as usize % 3]);
        let mut hash = xxhash_rust::xxh3::Xxh3::new();
        for moment in moments.chain([i64::MAX as u64, u64::MAX]) {
            for Span { label, from, until } in Window::ALL.map(|it| it.span_at(Timestamp(moment))) {
                hash.update(label.as_bytes());
                hash.update(&from.0.to_le_bytes());
                hash.update(&until.0.to_le_bytes());
            }
        }
        assert_eq!(hash.digest(), 0x57ba_b90f_61a2_68e9);
    }

    #[test]
    fn calendar_periods_follow_utc_offset_and_week_start() {
        // Saturday, 2026-12-26, 15:00 UTC, is the first moment of Sunday in Tokyo.
        let midnight = 1_798_297_200_000;
        let in_tokyo = |window: Window, ms| {
            window.local_span_at(Timestamp(ms), &[(Timestamp(0), 540)], WeekStart::Sunday)
        };
        for (window, before, after) in
            [(Window::Day, "2026-12-26", "2026-12-27"), (Window::Week, "2026-W52", "2026-W53")]
        {
            let (ending, next) = (in_tokyo(window, midnight - 1), in_tokyo(window, midnight));
            assert_eq!((&*ending.label, ending.until.0), (before, midnight));
            assert_eq!((&*next.label, next.from.0), (after, midnight));
        }
        assert_eq!(in_tokyo(Window::Month, midnight).until.0, midnight + 5 * 86_400_000);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(test_size::share(256)))]

        #[test]
        fn local_calendar_period_contains_its_timestamp(
            moment in prop_oneof![0_u64..1_000_000_000, 0_u64..4_000_000_000_000, 0..u64::MAX],
            offset in -720_i16..=840,
            week_start in prop::sample::select(&WeekStart::ALL[..]),
        ) {
            for window in Window::ALL {
                let span = window.local_span_at(Timestamp(moment), &[(Timestamp(0), offset)], week_start);
                prop_assert!((span.from.0..span.until.0).contains(&moment));
            }
        }

        #[test]
        fn remembered_span_matches_computed_one(
            moments in prop::collection::vec(prop_oneof![9 => 0..3 * DAY_MS, 1 => any::<u64>()], 1..20),
        ) {
            for moment in moments.into_iter().map(Timestamp) {
                for window in Window::ALL {
                    prop_assert_eq!(window.span_at(moment), window.compute_span_at(moment));
                }
            }
        }

        /// Each moment is in exactly one span of each kind, and the next span begins where it ends.
        #[test]
        fn calendar_periods_are_contiguous(
            moment in prop_oneof![0_u64..4_000_000_000_000, any::<u64>()],
        ) {
            let moment = Timestamp(moment);
            for window in Window::ALL {
                let span = window.span_at(moment);
                prop_assert!(span.from <= moment);
                prop_assert_eq!(&window.span_at(span.from), &span);
                prop_assert_eq!(&window.span_at(Timestamp(span.until.0 - 1)), &span);
                if span.until.0 < u64::MAX {
                    prop_assert!(moment < span.until);
                    prop_assert_eq!(window.span_at(span.until).from, span.until);
                }
            }
        }
    }
}
