//! The newest state of a shared stream, and the message that takes a viewer there. There are no
//! queues: a slow viewer skips steps.

use std::sync::{Arc, Mutex, OnceLock};

use bytes::Bytes;
use raft_env::sync::lock;

use super::position::{List, ListAtIndex};

/// From how many different lists a step keeps the message. Most viewers have one of the last few.
const MESSAGES_MAX: usize = 16;

pub(super) struct Step {
    pub(super) position: ListAtIndex,
    /// `None` while no node is known to be up to date.
    leader: Option<u64>,
    /// The last event `resync`, and the index of the snapshot after it.
    resync: Option<(u64, Bytes)>,
    messages: Mutex<Vec<(Arc<List>, Bytes)>>,
    resync_message: OnceLock<Bytes>,
}

impl Step {
    pub(super) fn first(position: ListAtIndex, leader: Option<u64>) -> Self {
        Self {
            position,
            leader,
            resync: None,
            messages: Mutex::default(),
            resync_message: OnceLock::new(),
        }
    }

    /// The step after a node's event. Another node may have shown a later list already.
    pub(super) fn next(
        &self,
        position: &ListAtIndex,
        leader: Option<u64>,
        resync: Option<Bytes>,
    ) -> Self {
        let is_later = position.index > self.position.index;
        let resync = match resync {
            Some(event) if is_later => Some((position.index, event)),
            _ => self.resync.clone(),
        };
        Self {
            resync,
            ..Self::first(if is_later { position } else { &self.position }.clone(), leader)
        }
    }

    /// Moves a viewer to this step, unless it is further. Returns its message.
    pub(super) fn advance(&self, viewer: &mut ListAtIndex) -> Bytes {
        let to = &self.position;
        if viewer.index > to.index {
            return viewer.encode_bookmark(self.leader);
        }
        let from = std::mem::replace(viewer, to.clone());
        if let Some((_, resync)) = self.resync.as_ref().filter(|it| it.0 > from.index) {
            let encode = || [resync.clone(), to.list.encode_snapshot(to.index)].concat().into();
            return self.resync_message.get_or_init(encode).clone();
        }
        let mut messages = lock(&self.messages);
        if let Some((_, message)) = messages.iter().find(|it| it.0 == from.list) {
            return message.clone();
        }
        let message = match from.list == to.list {
            true => to.encode_bookmark(self.leader),
            false => to.list.encode_change(to.index, &from.list),
        };
        if messages.len() < MESSAGES_MAX {
            messages.push((from.list, message.clone()));
        }
        message
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn position(index: u64, rows: &[(u8, i64)]) -> ListAtIndex {
        let row =
            |(player, score): &(u8, i64)| json!({ "player": player.to_string(), "score": score });
        let snapshot = json!({ "index": index, "rows": Vec::from_iter(rows.iter().map(row)) });
        ListAtIndex::from_snapshot(&snapshot.to_string()).unwrap()
    }

    #[test]
    fn viewers_with_equal_lists_share_one_encoding() {
        let step = Step::first(position(9, &[(0, 2)]), Some(1));
        let [one, other] = [3, 5].map(|index| step.advance(&mut position(index, &[(0, 1)])));
        assert!(one.starts_with(b"event: delta\nid: 9\n") && one.as_ptr() == other.as_ptr());
    }

    #[test]
    fn older_list_takes_neither_step_nor_viewer_back() {
        let step = Step::first(position(5, &[(0, 2)]), None).next(&position(4, &[]), Some(1), None);
        assert_eq!(step.position, position(5, &[(0, 2)]));
        let mut viewer = position(6, &[(0, 3)]);
        assert!(step.advance(&mut viewer).starts_with(b"event: bookmark\nid: 6\n"));
        assert_eq!(viewer, position(6, &[(0, 3)]));
    }

    #[test]
    fn slow_viewer_gets_skipped_resync() {
        let step = Step::first(position(1, &[]), None).next(
            &position(2, &[]),
            None,
            Some("resync ".into()),
        );
        let step = step.next(&position(3, &[(0, 1)]), None, None);
        assert!(step.advance(&mut position(1, &[])).starts_with(b"resync event: snapshot\nid: 3"));
        assert!(step.advance(&mut position(2, &[])).starts_with(b"event: delta"));
    }
}
