//! The option `--if-match`: a change is made only if no colleague has made another since the read.

use clap::Args;

use crate::client::Client;

#[derive(Clone, Debug, Args)]
pub(super) struct ConditionArgs {
    /// Fail if this tag is out of date: the player's `etag` from `players show -o json`, or the
    /// `seal_etag` from `seasons review -o json`
    #[arg(long, value_name = "ETAG", value_parser = parse_etag)]
    if_match: Option<String>,
}

impl ConditionArgs {
    /// The client for the change. `shown` is the tag of what the command itself has shown.
    pub(super) fn client(&self, client: &Client, shown: Option<String>) -> Client {
        self.if_match.clone().or(shown).map_or_else(|| client.clone(), |tag| client.if_match(tag))
    }
}

/// A shell may have taken the quotes away.
fn parse_etag(text: &str) -> Result<String, &'static str> {
    let tag = text.trim_matches('"');
    if tag.is_empty() || !tag.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'-') {
        return Err("give one tag, such as `etag` of `players show -o json`");
    }
    Ok(format!("\"{tag}\""))
}
