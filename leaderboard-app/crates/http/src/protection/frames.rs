//! The sites that may show the ranking in a frame.
//!
//! Nodes serve each file with `frame-ancestors 'none'`. The guard replaces that in the answer, so
//! that the sites can also be named at a balancer alone.

use std::sync::Arc;

use http::header::CONTENT_SECURITY_POLICY;
use http::{HeaderMap, HeaderValue};

/// The only page that may be framed, because in a frame it only reads. On the pages of staff, the
/// outer site could lure a click onto a button (clickjacking).
pub(super) const RANKING_PAGE: &str = "/";

const DIRECTIVE: &str = "frame-ancestors";

/// That directive of a content security policy, with its sites.
#[derive(Clone, Debug)]
pub(super) struct FrameAncestors(Arc<str>);

impl FrameAncestors {
    pub(super) fn new(origins: impl Iterator<Item = String>) -> Self {
        let mut words = vec![DIRECTIVE.to_owned()];
        // These would end the directive. Without any site, it allows none.
        words.extend(origins.filter(|origin| !origin.contains([';', ','])));
        Self(words.join(" ").into())
    }

    /// Replaces the directive in the policy of an answer, and keeps all others.
    pub(super) fn apply(&self, headers: &mut HeaderMap) {
        let Some(policy) = headers.get_mut(CONTENT_SECURITY_POLICY) else { return };
        let Ok(text) = policy.to_str() else { return };
        let others = text.split(';').map(str::trim).filter(|it| !it.starts_with(DIRECTIVE));
        let directives: Vec<&str> = others.chain([&*self.0]).collect();
        *policy = HeaderValue::try_from(directives.join("; ")).expect("made of headers' values");
    }
}
