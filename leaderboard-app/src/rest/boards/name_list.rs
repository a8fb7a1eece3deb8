//! Sets the display names of many players, as an import has them.

use std::sync::Arc;

use http::StatusCode;
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::openapi::{Document, name_schema};
use leaderboard_app_http::routes;
use leaderboard_app_state::log::command::{Action, PlayerName, SCORES_MAX};
use leaderboard_app_state::outcome::Refusal;
use leaderboard_app_state::types::{BoardId, Player};
use serde::Deserialize;
use serde_json::json;

use super::display_names::check_display_name;
use super::list_result::{ListResult, RefusedItem};
use super::names;
use super::scores::{Reason, enter_slice_for_list};
use crate::rest::common::api::Api;
use crate::rest::common::params::Params;
use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::refusal::refusal_to_problem;
use crate::rest::common::response::json;
use crate::rest::common::write::{WriteOptions, mark_idempotency_unrecorded};

/// An item of `names`.
struct ParsedName {
    player: Player,
    /// A name that breaks the rules refuses only its own item.
    name: Result<String, Problem>,
}

impl ParsedName {
    const FIELDS: &[&str] = &["player", "display_name"];

    fn from_params(params: &mut Params) -> Result<Self, Problem> {
        let player = params.player("player")?;
        let text =
            params.text("display_name")?.ok_or_else(|| params.missing_error("display_name"))?;
        Ok(Self { player, name: check_display_name(&text) })
    }

    /// Parses an item in its usual form, several times faster than [`Self::from_params`].
    fn parse_fast(json: &str) -> Option<Self> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct PlainName<'a> {
            player: &'a str,
            display_name: &'a str,
        }
        // serde would take an array too.
        let item: PlainName<'_> =
            serde_json::from_str(json).ok().filter(|_| json.starts_with('{'))?;
        Some(Self {
            player: Player::new(item.player).ok()?,
            name: check_display_name(item.display_name),
        })
    }

    fn refused(&self, position: usize, problem: &Problem) -> RefusedItem<'_> {
        RefusedItem { position, player: self.player.as_str(), error: Reason::from_problem(problem) }
    }
}

/// `POST /v1/players:setNames`
pub(super) async fn set_names(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let (mut params, writing) =
        WriteOptions::parse(request, &["names"], api.request_timeout).await?;
    let slice = enter_slice_for_list(&api, writing.deadline).await?;
    let mut items = parse_names(&mut params)?;
    drop(slice);

    let players = items.iter().map(|item| item.player.clone()).collect();
    let players = names::normalize_names(&api, writing.deadline, players).await?;
    for (item, player) in items.iter_mut().zip(players) {
        match player {
            Ok(player) => item.player = player,
            Err(problem) => item.name = Err(problem),
        }
    }

    let (mut names, mut positions, mut refused) = (Vec::new(), Vec::new(), Vec::new());
    for (position, item) in items.iter().enumerate() {
        match &item.name {
            Ok(name) => {
                names.push(PlayerName { player: item.player.as_str(), name });
                positions.push(position);
            }
            Err(problem) => refused.push(item.refused(position, problem)),
        }
    }
    if names.is_empty() {
        let result = ListResult { index: None, changed: 0, refused };
        return Ok(mark_idempotency_unrecorded(json(&result)));
    }

    let writing = writing.for_batch(names.len());
    let decided = writing.propose(&api, Action::SetDisplayNames { names }).await?;
    for (position, outcome) in positions.into_iter().zip(decided.response.outcomes.as_slice()) {
        let Err(refusal) = *outcome else { continue };
        let problem = match refusal {
            Refusal::NameLocked => Problem::client_error(
                Code::NameLocked,
                "A moderator has set and locked this player's display name, so it stays.",
            ),
            Refusal::UnknownPlayer => Problem::client_error(
                Code::UnknownPlayer,
                "The player has no score, and may have been erased or renamed.",
            ),
            _ => {
                let problem = refusal_to_problem(refusal, &BoardId::default());
                return Err(decided.add_position_to_problem(problem));
            }
        };
        refused.push(items[position].refused(position, &problem));
    }
    refused.sort_by_key(|item| item.position);
    let index = Some(decided.position().index.0);
    Ok(decided.respond(&ListResult { index, changed: items.len() - refused.len(), refused }))
}

fn parse_names(params: &mut Params) -> Result<Vec<ParsedName>, Problem> {
    let items = params.map_objects(
        "names",
        SCORES_MAX,
        ParsedName::FIELDS,
        ParsedName::parse_fast,
        ParsedName::from_params,
        |problem, _| problem,
    )?;
    items.ok_or_else(|| params.missing_error("names"))?.into_iter().collect()
}

pub(super) fn add_to_openapi(document: &mut Document) {
    let item = json!({
        "type": "object", "required": ["player", "display_name"], "additionalProperties": false,
        "properties": { "player": name_schema(), "display_name": { "type": "string" } },
    });
    let body = json!({
        "type": "object", "required": ["names"], "additionalProperties": false,
        "properties": {
            "names": { "type": "array", "items": item, "minItems": 1, "maxItems": SCORES_MAX },
        },
    });
    let names = json!([{ "player": "alice", "display_name": "Alice" }]);
    let result = ListResult { index: Some(7), changed: 1, refused: Vec::new() };
    document
        .operation(&routes::SET_DISPLAY_NAMES, "setDisplayNames", "Set many players' display names")
        .with_description(
            "Each is set or refused on its own, and needs a player with a score. It locks no name, and replaces no locked one, whatever \
             the scope.",
        )
        .json_body(true, &body, &json!({ "names": { "value": { "names": names } } }))
        .conditional_write()
        .problem_codes(&[Code::CrossOrigin, Code::InvalidName])
        .json_response(StatusCode::OK, "Each name is set or refused", &result)
        .finish();
}
