//! The list of a stream, and its events as `docs/stream.md` describes them. Rows stay the text that
//! a node has sent, so they keep fields that this program does not know.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

/// A list, and the log entry that it reflects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) index: u64,
    pub(super) list: Arc<List>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct List {
    head: Head,
    rows: Vec<Arc<Row>>,
}

/// The fields of a snapshot that describe the ranking.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
struct Head {
    season: String,
    ended: bool,
    #[serde(default)]
    sealed: bool,
    ranking: String,
}

#[derive(Debug, PartialEq, Eq, Deserialize)]
struct Row {
    player: Option<String>,
    score: i64,
    /// Its JSON after the first field, which is its rank or place.
    #[serde(skip)]
    rest: String,
}

/// The data of a snapshot or a delta.
#[derive(Deserialize)]
struct Data<'a> {
    index: u64,
    #[serde(default)]
    gone: Vec<Option<String>>,
    #[serde(borrow)]
    rows: Vec<&'a RawValue>,
}

impl Data<'_> {
    /// The rows, each with the number after `prefix`.
    fn parse_rows(&self, prefix: &str) -> Option<Vec<(usize, Arc<Row>)>> {
        let parse = |json: &str| {
            let (number, rest) = json.strip_prefix(prefix)?.split_once(',')?;
            let row = Row { rest: rest.to_owned(), ..serde_json::from_str(json).ok()? };
            Some((number.parse().ok()?, Arc::new(row)))
        };
        self.rows.iter().map(|row| parse(row.get())).collect()
    }
}

impl Position {
    pub(super) fn from_snapshot(json: &str) -> Option<Self> {
        let data: Data<'_> = serde_json::from_str(json).ok()?;
        let rows = data.parse_rows(r#"{"rank":"#)?.into_iter().map(|it| it.1).collect();
        Some(Self {
            index: data.index,
            list: Arc::new(List { head: serde_json::from_str(json).ok()?, rows }),
        })
    }

    /// `None` if the delta does not fit this list.
    pub(super) fn after_delta(&self, json: &str) -> Option<Self> {
        let data: Data<'_> = serde_json::from_str(json).ok()?;
        let inserted = data.parse_rows(r#"{"at":"#)?;
        let named: HashSet<_> =
            data.gone.iter().chain(inserted.iter().map(|it| &it.1.player)).collect();
        let mut kept = self.list.rows.iter().filter(|row| !named.contains(&row.player)).cloned();
        let mut rows = Vec::with_capacity(self.list.rows.len());
        for (at, row) in &inserted {
            for _ in 0..at.checked_sub(rows.len())? {
                rows.push(kept.next()?);
            }
            rows.push(Arc::clone(row));
        }
        rows.extend(kept);
        Some(Self {
            index: data.index,
            list: Arc::new(List { head: self.list.head.clone(), rows }),
        })
    }

    pub(super) fn encode_snapshot(&self) -> String {
        let Head { season, ended, sealed, ranking } = &self.list.head;
        let (mut rank, mut last) = (0, None);
        let rows = self.list.rows.iter().enumerate().map(|(at, row)| {
            let is_tied = last.replace(row.score) == Some(row.score);
            rank = match ranking.as_str() {
                "competition" | "dense" if is_tied => rank,
                "dense" => rank + 1,
                _ => at + 1,
            };
            format!(r#"{{"rank":{rank},{}"#, row.rest)
        });
        let (rows, season, ranking) =
            (rows.collect::<Vec<_>>().join(","), json!(season), json!(ranking));
        let sealed = if *sealed { r#""sealed":true,"# } else { "" };
        let fields = format!(
            r#""season":{season},"ended":{ended},{sealed}"ranking":{ranking},"rows":[{rows}]"#
        );
        self.encode("snapshot", &fields)
    }

    pub(super) fn encode_bookmark(&self, leader: Option<u64>) -> String {
        self.encode("bookmark", &format!(r#""leader":{}"#, json!(leader)))
    }

    /// The events that lead from another list to this one.
    pub(super) fn encode_change(&self, from: &List) -> String {
        let (before, now) = (&from.head, &self.list.head);
        let resync = |why| {
            format!("event: resync\ndata: {{\"why\":\"{why}\"}}\n\n{}", self.encode_snapshot())
        };
        if before.ranking != now.ranking {
            resync("board_replaced")
        } else if before.season != now.season || now.ended && !before.ended {
            resync("season_over")
        } else if before != now || now.sealed {
            // A delta finds rows by their players, and a sealed season may have rows without one.
            self.encode_snapshot()
        } else {
            self.encode_delta(from)
        }
    }

    fn encode_delta(&self, from: &List) -> String {
        let mut places: HashMap<_, _> = from.rows.iter().map(|row| &row.player).zip(0..).collect();
        let (mut rows, mut next) = (Vec::new(), 0_usize);
        for (at, row) in self.list.rows.iter().enumerate() {
            // Tied rows can change places while they look the same.
            match places.remove(&row.player).filter(|&was| was >= next && from.rows[was] == *row) {
                Some(was) => next = was + 1,
                None => rows.push(format!(r#"{{"at":{at},{}"#, row.rest)),
            }
        }
        let gone: Vec<_> =
            from.rows.iter().map(|row| &row.player).filter(|it| places.contains_key(it)).collect();
        self.encode("delta", &format!(r#""gone":{},"rows":[{}]"#, json!(gone), rows.join(",")))
    }

    fn encode(&self, name: &str, fields: &str) -> String {
        let index = self.index;
        format!("event: {name}\nid: {index}\ndata: {{\"index\":{index},{fields}}}\n\n")
    }
}

#[cfg(test)]
pub(super) mod tests {
    use proptest::prelude::*;

    use super::*;

    fn snapshot(index: u64, ranking: &str, rows: &[(usize, u8, i64)]) -> String {
        let row = |&(rank, player, score): &_| {
            format!(r#"{{"rank":{rank},"player":"\"{player}","score":{score},"new":1e2}}"#)
        };
        let rows = rows.iter().map(row).collect::<Vec<_>>().join(",");
        format!(
            r#"{{"index":{index},"season":"all","ended":false,"ranking":"{ranking}","rows":[{rows}]}}"#
        )
    }

    pub(in crate::streams) fn position(index: u64, rows: &[(u8, i64)]) -> Position {
        let rows: Vec<_> = rows.iter().map(|&(player, score)| (1, player, score)).collect();
        Position::from_snapshot(&snapshot(index, "ordinal", &rows)).unwrap()
    }

    fn data(event: &str) -> &str {
        event.split_once("data: ").unwrap().1.trim_end()
    }

    fn any_rows() -> impl Strategy<Value = Vec<(u8, i64)>> {
        prop::collection::btree_map(0..9_u8, 0..2_i64, 0..8).prop_map(Vec::from_iter).prop_shuffle()
    }

    proptest! {
        #[test]
        fn delta_between_any_lists_leads_to_the_second(from in any_rows(), to in any_rows()) {
            let (from, to) = (position(1, &from), position(2, &to));
            prop_assert_eq!(from.after_delta(data(&to.encode_change(&from.list))), Some(to));
        }
    }

    #[test]
    fn snapshot_with_ties_is_encoded_as_it_came() {
        for (ranking, tied, last) in [("ordinal", 2, 3), ("competition", 1, 3), ("dense", 1, 2)] {
            let json = snapshot(7, ranking, &[(1, 0, 9), (tied, 1, 9), (last, 2, 5)]);
            assert_eq!(data(&Position::from_snapshot(&json).unwrap().encode_snapshot()), json);
        }
    }

    #[test]
    fn delta_beyond_end_of_list_is_refused() {
        let delta = r#"{"index":2,"gone":[],"rows":[{"at":2,"player":"a","score":1}]}"#;
        assert_eq!(position(1, &[(0, 1)]).after_delta(delta), None);
    }
}
