//! Whether a client has the scope `moderate`, on a route that the scope `submit` opens too.

use http::HeaderMap;
use http::header::AUTHORIZATION;

use super::{Guard, Principal, check_local_key};
use crate::headers::API_KEY_REQUIRED;
use crate::protection::scope::Scope;

impl Guard {
    /// Whether the client of an allowed request may moderate. This counts for no rate limit.
    pub async fn may_moderate(&self, headers: &HeaderMap) -> bool {
        let scopes = Scope::Moderate.and_above();
        if let Some(keys) = &self.keys {
            let ring = keys.current();
            let principal = self.authenticate(Some(&ring), headers);
            return matches!(principal, Ok(Principal::Key(key)) if scopes.contains(key.scope));
        }
        if let Some(file) = &self.local_key {
            // A game's server sends no key, and need not wait for the file.
            return headers.contains_key(AUTHORIZATION)
                && check_local_key(file.clone(), headers, scopes).await.is_ok();
        }
        // An open server gives each client every scope, unless a balancer before it has not.
        !headers.contains_key(API_KEY_REQUIRED)
    }
}
