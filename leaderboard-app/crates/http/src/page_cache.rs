//! Rendered pages of rankings, each valid for one entity tag of its board.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use http::{HeaderMap, HeaderValue};
use raft_env::sim;
use raft_env::sync::lock;

use crate::body::{Body, Response};

/// The bound of the cache. A full one starts anew, which costs each hot page one more rendering.
const BYTES_MAX: usize = 2 << 20;

/// An upper estimate for the headers and the bookkeeping of a page.
const PAGE_OVERHEAD_BYTES: usize = 4 << 10;

/// The newest rendering of each page.
#[derive(Debug, Default)]
pub struct PageCache(Mutex<Pages>);

#[derive(Debug, Default)]
struct Pages {
    by_key: HashMap<Box<str>, Arc<Page>>,
    bytes: usize,
}

#[derive(Debug)]
struct Page {
    tag: HeaderValue,
    headers: HeaderMap,
    body: Bytes,
}

impl PageCache {
    /// The page `key` of the state with this `tag`.
    ///
    /// # Errors
    /// Those of `render`, which are not cached.
    pub fn get_or_render<E>(
        &self,
        key: &str,
        tag: &HeaderValue,
        render: impl FnOnce() -> Result<Response, E>,
    ) -> Result<Response, E> {
        let cached = lock(&self.0).by_key.get(key).filter(|page| page.tag == tag).cloned();
        if let Some(page) = cached {
            let mut response = Response::new(Body::Full(page.body.clone()));
            *response.headers_mut() = page.headers.clone();
            if raft_env::is_simulated() {
                sim::probe("a page comes from the cache");
                assert!(render().is_ok_and(|it| page.equals(&it)), "{key} is outdated: {page:?}");
            }
            return Ok(response);
        }
        let response = render()?;
        if let Body::Full(body) = response.body()
            && size_bytes(key, body) <= BYTES_MAX / 4
        {
            // A copy has no spare capacity.
            let (headers, body) = (response.headers().clone(), Bytes::copy_from_slice(body));
            lock(&self.0).insert(key, Page { tag: tag.clone(), headers, body });
        }
        Ok(response)
    }
}

impl Page {
    /// Compares all but the cursors, which have the index at which the page was rendered.
    fn equals(&self, fresh: &Response) -> bool {
        let Body::Full(body) = fresh.body() else { return false };
        let without_cursors = |headers: &HeaderMap, body: &Bytes| -> String {
            let text = format!("{headers:?} {body:?}");
            let parts = text.split("cursor=");
            parts.map(|part| part.trim_start_matches(|it: char| it.is_ascii_hexdigit())).collect()
        };
        without_cursors(&self.headers, &self.body) == without_cursors(fresh.headers(), body)
    }
}

impl Pages {
    fn insert(&mut self, key: &str, page: Page) {
        self.bytes -= self.by_key.remove(key).map_or(0, |old| size_bytes(key, &old.body));
        let bytes = size_bytes(key, &page.body);
        if self.bytes + bytes > sim::knob("bytes of cached pages", BYTES_MAX, 8 << 10) {
            *self = Self::default();
        }
        self.bytes += bytes;
        self.by_key.insert(key.into(), Arc::new(page));
    }
}

fn size_bytes(key: &str, body: &Bytes) -> usize {
    key.len() + body.len() + PAGE_OVERHEAD_BYTES
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    /// Whether the page had to be rendered.
    fn misses(cache: &PageCache, key: &str, tag: &'static str, bytes: usize) -> bool {
        let mut is_rendered = false;
        let response = cache.get_or_render(key, &HeaderValue::from_static(tag), || {
            is_rendered = true;
            Ok::<_, ()>(Response::new(vec![0; bytes].into()))
        });
        assert_matches!(response.unwrap().body(), Body::Full(body) if body.len() == bytes);
        is_rendered
    }

    #[test]
    fn page_is_rendered_once_for_each_tag() {
        let cache = PageCache::default();
        let asked = [("a", "1", 5), ("a", "1", 5), ("b", "1", 6), ("a", "2", 7), ("a", "2", 7)];
        let missed = asked.map(|(key, tag, bytes)| misses(&cache, key, tag, bytes));
        assert_eq!(missed, [true, false, true, true, false]);
    }

    #[test]
    fn cache_with_many_or_huge_pages_stays_within_bound() {
        let cache = PageCache::default();
        for number in 0..1000 {
            misses(&cache, &number.to_string(), "1", number * number);
            let pages = lock(&cache.0);
            let held = pages.by_key.iter().map(|(key, page)| size_bytes(key, &page.body));
            assert_eq!(held.sum::<usize>(), pages.bytes);
            assert!(pages.bytes <= BYTES_MAX);
        }
    }
}
