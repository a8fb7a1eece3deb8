//! The TOML file of a program: the settings of its node, and a table for its own.

use std::path::Path;

use serde::Deserialize as _;
use serde::de::DeserializeOwned;
use serde::de::value::UnitDeserializer;
use toml::de::{DeTable, Deserializer, Error, ValueDeserializer};

use super::exit::BoxError;
use crate::config::NodeConfig;

/// Reads a TOML file. Its keys are the fields of [`NodeConfig`], and the table `[app]` has your own
/// settings. Give `T` the attribute `#[serde(deny_unknown_fields)]`, so that it too refuses a
/// misspelt key. Without settings of your own, `T` is `()`.
///
/// # Errors
/// If the file cannot be read, or has a mistake. The error names the file and the line.
pub fn read_config<T: DeserializeOwned>(
    path: impl AsRef<Path>,
) -> Result<(NodeConfig, T), BoxError> {
    let shown = path.as_ref().display();
    let text = std::fs::read_to_string(&path)
        .map_err(|why| format!("cannot read the settings in {shown}: {why}"))?;
    parse(&text).map_err(|why| format!("{shown}: {}", why.trim_end()).into())
}

fn parse<T: DeserializeOwned>(text: &str) -> Result<(NodeConfig, T), String> {
    let with_line = |mut error: Error| {
        error.set_input(Some(text));
        error.to_string()
    };
    let mut table = DeTable::parse(text).map_err(with_line)?;
    let own = table.get_mut().remove("app");
    let config = NodeConfig::deserialize(Deserializer::from(table)).map_err(with_line)?;
    let own = match own {
        Some(own) => T::deserialize(ValueDeserializer::from(own)).map_err(with_line)?,
        None => T::deserialize(UnitDeserializer::<Error>::new())
            .or_else(|_| toml::from_str(""))
            .map_err(|why| format!("add the table [app]: {}", why.message()))?,
    };
    Ok((config, own))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: &str =
        "cluster = 'a'\nid = 1\ndata_dir = 'd'\nlisten = '127.0.0.1:1'\npeers.1 = '127.0.0.1:1'\n";

    #[derive(Debug, serde::Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Own {
        port: u16,
    }

    #[test]
    fn own_settings_come_from_their_table() {
        let (config, own) = parse::<Own>(&format!("{NODE}[app]\nport = 80")).unwrap();
        assert_eq!((config.cluster.as_str(), own.port), ("a", 80));
        parse::<()>(NODE).unwrap();
    }

    #[test]
    fn mistake_in_either_part_is_refused_with_its_line() {
        for (more, reasons) in [
            ("jion = true\n[app]\nport = 80", ["line 6", "unknown field `jion`"]),
            ("[app]\nport = 80\nprot = 1", ["line 8", "unknown field `prot`"]),
            ("[app]\nport = 80\njoin = true", ["line 8", "unknown field `join`"]),
            ("", ["[app]", "missing field `port`"]),
        ] {
            let error = parse::<Own>(&format!("{NODE}{more}")).unwrap_err();
            assert!(reasons.iter().all(|it| error.contains(it)), "{more}: {error}");
        }
    }
}
