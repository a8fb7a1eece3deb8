//! A row as a node has sent it.

use std::fmt;
use std::sync::Arc;

use serde::de::{DeserializeOwned, Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;

use super::Row;

type Fields = Vec<(String, Box<RawValue>)>;

/// It keeps the text of each value, and fields that only a later release knows. Clones share them.
#[derive(Clone, Debug)]
pub struct RelayedRow(Arc<Parsed>);

#[derive(Debug)]
struct Parsed {
    player: Option<String>,
    score: i64,
    fields: Fields,
}

impl RelayedRow {
    fn texts(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.fields.iter().map(|(name, value)| (name.as_str(), value.get()))
    }
}

impl Row for RelayedRow {
    fn player(&self) -> Option<&str> {
        self.0.player.as_deref()
    }

    fn score(&self) -> i64 {
        self.0.score
    }
}

impl PartialEq for RelayedRow {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.texts().eq(other.texts())
    }
}

impl Eq for RelayedRow {}

impl Serialize for RelayedRow {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(self.0.fields.iter().map(|(name, value)| (name, value)))
    }
}

impl<'de> Deserialize<'de> for RelayedRow {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(RowVisitor)
    }
}

struct RowVisitor;

impl<'de> Visitor<'de> for RowVisitor {
    type Value = RelayedRow;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a row")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<RelayedRow, A::Error> {
        let mut fields = Fields::new();
        while let Some(field) = map.next_entry()? {
            fields.push(field);
        }
        fields.retain(|(name, _)| name != "rank" && name != "at");
        let (player, score) = (parse_field(&fields, "player")?, parse_field(&fields, "score")?);
        Ok(RelayedRow(Arc::new(Parsed { player, score, fields })))
    }
}

fn parse_field<T: DeserializeOwned, E: Error>(
    fields: &Fields,
    wanted: &'static str,
) -> Result<T, E> {
    let (_, value) =
        fields.iter().find(|(name, _)| name == wanted).ok_or_else(|| E::missing_field(wanted))?;
    serde_json::from_str(value.get()).map_err(E::custom)
}
