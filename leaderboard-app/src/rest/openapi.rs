//! The description of the whole API: `GET /openapi.json`, and for people `GET /docs`.
//!
//! Each module describes its own routes, beside the handlers. A test finds routes without one.

use std::sync::LazyLock;

use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::openapi::Document;
use leaderboard_app_http::routes;
use raft_env::task::spawn_blocking;
use tokio::sync::OnceCell;

use super::admin::{backup, cluster, events, log, metrics, operations, reset_time, snapshot};
use super::boards;
use super::boards::{rankings, stream, votes};
use super::common::page::{self, FileHandler};
use super::common::problem::{Code, Problem};
use super::common::router::Routes;

const _: () = assert!(
    leaderboard_app_http::openapi::NAME_BYTES_MAX == leaderboard_app_state::types::NAME_BYTES_MAX
);

/// Serves the description. Made at the first request, so that a start does not wait for it.
/// The lock keeps the work of a request that is cancelled meanwhile.
static HANDLER: LazyLock<FileHandler> = LazyLock::new(|| {
    let json = serde_json::to_vec(&build_document().finish()).expect("a JSON value can be written");
    Box::new(page::file_handler("application/json", json.into()))
});

/// Adds the route of the description.
pub(super) fn routes(routes: Routes) -> Routes {
    routes.route(&routes::OPENAPI, |_, request| serve(request))
}

async fn serve(request: Request) -> Result<Response, Problem> {
    static MADE: OnceCell<&FileHandler> = OnceCell::const_new();
    // On a busy machine, making it on this thread would delay heartbeats until an election.
    let made = MADE.get_or_try_init(|| spawn_blocking(|| LazyLock::force(&HANDLER))).await;
    let handler = made.map_err(|error| {
        Problem::client_error(Code::Internal, format!("The description failed: {error}."))
    })?;
    Ok(handler(request.headers()))
}

fn build_document() -> Document {
    let mut document = Document::default();
    document.tag("Votes", "The board `default`, on which votes add up.");
    votes::add_to_openapi(&mut document);
    rankings::add_to_openapi(&mut document);
    document.tag("Boards", "Boards with rules and seasons of their own.");
    boards::add_to_openapi(&mut document);
    stream::add_to_openapi(&mut document);
    document.tag("Cluster", "The nodes, and requests for operators.");
    cluster::add_to_openapi(&mut document);
    events::add_to_openapi(&mut document);
    operations::add_to_openapi(&mut document);
    snapshot::add_to_openapi(&mut document);
    reset_time::add_to_openapi(&mut document);
    backup::add_to_openapi(&mut document);
    log::add_to_openapi(&mut document);
    metrics::add_to_openapi(&mut document);
    document.tag("Documents", "What people read.");
    page::add_to_openapi(&mut document);
    document
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use leaderboard_app_http::routes::Route;
    use serde_json::Value;

    use super::*;

    #[test]
    fn openapi_document_covers_every_route() {
        let document = build_document();
        let is_described = |route: &&&Route| {
            let mut paths = document.paths.iter();
            let method = route.method.as_str().to_lowercase();
            paths.any(|(path, methods)| {
                routes::find(path).pattern == route.pattern && methods.contains_key(&method)
            })
        };
        let missing: Vec<_> = routes::all().iter().filter(|it| !is_described(it)).collect();
        assert!(missing.is_empty(), "these are not described: {missing:?}");
        let mut paths = document.paths.keys();
        assert_eq!(paths.find(|path| routes::find(path).pattern == "unknown"), None, "not there");
    }

    #[test]
    fn openapi_refs_resolve_and_operation_ids_are_unique() {
        let whole = build_document().finish();
        let top = &whole["paths"]["/v1/boards/{board}/top"]["get"]["responses"];
        assert!(top["304"].is_object(), "reads of boards know what a client has");
        let (mut references, mut ids) = (Vec::new(), Vec::new());
        visit_json(&whole, &mut |key, value| match (key, value) {
            ("$ref", Value::String(target)) => references.push(target.clone()),
            ("operationId", Value::String(id)) => ids.push(id.clone()),
            _ => {}
        });
        for reference in references {
            let target = whole.pointer(reference.strip_prefix('#').unwrap());
            assert!(target.is_some(), "{reference}");
        }
        let count = ids.len();
        ids.sort();
        ids.dedup();
        assert_eq!(ids.len(), count, "an operation has the id of another");
    }

    /// Generators of clients spell all names in one style, wherever a parameter is sent.
    #[test]
    fn openapi_parameters_of_an_operation_differ_in_any_spelling() {
        let document = build_document();
        let paths = document.paths.clone();
        let whole = document.finish();

        for operation in paths.values().flat_map(|methods| methods.values()) {
            let mut names = BTreeSet::new();
            for parameter in operation["parameters"].as_array().unwrap() {
                let parameter = match parameter["$ref"].as_str() {
                    Some(target) => whole.pointer(target.strip_prefix('#').unwrap()).unwrap(),
                    None => parameter,
                };
                let name = parameter["name"].as_str().unwrap().to_lowercase();
                let is_new = names.insert(name.replace(['-', '_'], ""));
                assert!(is_new, "{} has {name} twice", operation["operationId"]);
            }
        }
    }

    #[test]
    fn openapi_object_schema_is_never_repeated() {
        let mut objects = BTreeSet::new();
        visit_json(&build_document().finish(), &mut |key, value| {
            if key == "properties" {
                let is_new = objects.insert(value.to_string());
                assert!(is_new, "give this a name with `Document::define_schema`: {value}");
            }
        });
        assert!(objects.len() > 50, "{objects:?}");
    }

    #[test]
    fn reference_page_gives_each_operation_one_task_and_begins_with_scores() {
        let lists = include_str!("../../reference/reference.js").split("ids: [").skip(1);
        let lists = lists.map(|rest| rest.split_once(']').unwrap().0);
        let mut listed: Vec<_> = lists.flat_map(|it| it.split('"').skip(1).step_by(2)).collect();
        assert_eq!(listed[..2], ["submitScores", "top"]);
        let document = build_document();
        let operations = document.paths.values().flat_map(|methods| methods.values());
        let mut ids: Vec<_> = operations.map(|it| it["operationId"].as_str().unwrap()).collect();
        listed.sort_unstable();
        ids.sort_unstable();
        assert_eq!(listed, ids, "TASKS in reference.js must name each operation");
    }

    fn visit_json(value: &Value, to: &mut impl FnMut(&str, &Value)) {
        match value {
            Value::Array(items) => items.iter().for_each(|item| visit_json(item, to)),
            Value::Object(members) => {
                for (key, value) in members {
                    to(key, value);
                    visit_json(value, to);
                }
            }
            _ => {}
        }
    }
}
