//! Compares what a balancer believes of a write with the copies that nodes have received. The copies
//! of one request of a client have one `X-Request-Id`.

use std::any::Any;
use std::collections::BTreeMap;

use http::HeaderValue;
use leaderboard_app::WriteFact;
use leaderboard_app_balancer::NothingApplied;

/// For each request, its copies that a node has received and not declined: these may count.
#[derive(Default)]
pub(crate) struct Copies(BTreeMap<HeaderValue, Vec<Protection>>);

/// The `Idempotency-Key` and the `Idempotency-Since` of a copy.
type Protection = [Option<HeaderValue>; 2];

impl Copies {
    pub(crate) fn observe(&mut self, fact: &dyn Any) -> Result<(), String> {
        if let Some(NothingApplied { request_id: id, .. }) = fact.downcast_ref()
            && self.0.contains_key(id)
        {
            return Err(format!(
                "belief: a node has a copy of {id:?}, but the balancer thinks that none counts"
            ));
        }
        match fact.downcast_ref() {
            Some(WriteFact::CopyReceived(headers)) => {
                let id = &headers["x-request-id"];
                let copy =
                    ["idempotency-key", "idempotency-since"].map(|it| headers.get(it).cloned());
                let open = self.0.entry(id.clone()).or_default();
                if let Some(other) = open.iter().find(|other| **other != copy || copy[1].is_none())
                {
                    return Err(format!(
                        "belief: two copies of {id:?} may count: {other:?} and {copy:?}"
                    ));
                }
                open.push(copy);
            }
            Some(WriteFact::CopyDeclined(id)) => {
                let mut open = self.0.remove(id).unwrap_or_default();
                open.pop();
                if !open.is_empty() {
                    self.0.insert(id.clone(), open);
                }
            }
            _ => {}
        }
        Ok(())
    }
}
