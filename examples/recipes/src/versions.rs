use std::io;

use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};

/// One release raises the first, and the next release the second.
const NEWEST_READ: u8 = 1;
const WRITTEN: u8 = 1;

/// Fails unless the bytes read back as an equal value. JSON would turn a NaN into `null`, for instance.
pub fn encode<T: Serialize + DeserializeOwned + PartialEq>(value: &T) -> io::Result<Bytes> {
    let mut bytes = vec![WRITTEN];
    serde_json::to_writer(&mut bytes, value)?;
    if decode::<T>(&bytes)? != *value {
        return Err(io::Error::other("JSON would change this value"));
    }
    Ok(bytes.into())
}

/// Fails unless it reads all of the bytes.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    // Old versions stay in logs and snapshots for ever. So a new one only adds variants, or
    // fields with `#[serde(default)]`. Any other change must convert the old version here.
    let [1..=NEWEST_READ, json @ ..] = bytes else {
        return Err(io::Error::other("the version is unknown"));
    };
    // By itself, serde drops the fields that it does not know.
    let (mut json, mut unknown) = (serde_json::Deserializer::from_slice(json), None);
    let value = serde_ignored::deserialize(&mut json, |field| unknown = Some(field.to_string()))?;
    json.end()?;
    match unknown {
        Some(field) => Err(io::Error::other(format!("unknown field `{field}`"))),
        None => Ok(value),
    }
}
