//! Deduplication of calls. Only the ids decide whether a command acts. The responses are kept apart,
//! because another release may give longer ones, and so have room for fewer.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes};
use raft_core::LogIndex;
use raft_state_machine::{CommandId, ExactlyOnce, IdRefusal};

/// This decides which commands act, so it never changes.
const IDS_MAX: u64 = 100_000;

const RESPONSES_BYTES_MAX: usize = 16 << 20;

/// The ids of recent calls, and the responses to the newest of them.
#[derive(Clone)]
pub(super) struct Responses {
    /// All its answers are empty.
    ids: ExactlyOnce,
    kept: BTreeMap<CommandId, Arc<[u8]>>,
    /// The sum of their lengths.
    kept_bytes: usize,
}

impl Default for Responses {
    fn default() -> Self {
        Self::with_ids(ExactlyOnce::with_limits(IDS_MAX, u64::MAX))
    }
}

impl Responses {
    const fn with_ids(ids: ExactlyOnce) -> Self {
        Self { ids, kept: BTreeMap::new(), kept_bytes: 0 }
    }

    /// Refuses as too old every id that was made at this index or before.
    pub(super) fn refusing_until(index: LogIndex) -> Self {
        // Without room, it drops the id at once, and from then on refuses all up to that one.
        let mut ids = ExactlyOnce::with_limits(0, 0);
        let _ = ids.apply(CommandId::new(index, u64::MAX), LogIndex(u64::MAX), Bytes::new);
        ids.set_limits(IDS_MAX, u64::MAX);
        Self::with_ids(ids)
    }

    /// Calls `act` if `id` is new, and returns the first response to `id`. `None` if that is gone.
    pub(super) fn apply(
        &mut self,
        id: CommandId,
        index: LogIndex,
        act: impl FnOnce() -> Vec<u8>,
    ) -> Result<Option<Vec<u8>>, IdRefusal> {
        let mut new = None;
        self.ids.apply(id, index, || {
            new = Some(act());
            Bytes::new()
        })?;
        let Some(response) = new else { return Ok(self.get(id).map(<[u8]>::to_vec)) };
        self.keep(id, &response);
        Ok(Some(response))
    }

    pub(super) fn get(&self, id: CommandId) -> Option<&[u8]> {
        self.kept.get(&id).map(|response| &**response)
    }

    /// Drops the responses. The ids stay, so no command acts again.
    pub(super) fn drop_kept(&mut self) {
        (self.kept, self.kept_bytes) = Default::default();
    }

    fn keep(&mut self, id: CommandId, response: &[u8]) {
        self.kept_bytes += response.len();
        self.kept.insert(id, response.into());
        while (self.kept.len() as u64 > IDS_MAX || self.kept_bytes > RESPONSES_BYTES_MAX)
            && let Some((_, oldest)) = self.kept.pop_first()
        {
            self.kept_bytes -= oldest.len();
        }
    }

    pub(super) fn write_to(&self, to: &mut Vec<u8>) {
        self.ids.write_to(to).expect("a vector takes all bytes");
        to.put_u32(self.kept.len() as u32);
        for (id, response) in &self.kept {
            to.put_slice(&id.to_bytes());
            to.put_u32(response.len() as u32);
            to.put_slice(response);
        }
    }

    /// Takes what [`write_to`](Self::write_to) has written. `None` for other bytes.
    pub(super) fn read_from(from: &mut &[u8]) -> Option<Self> {
        let mut responses = Self::with_ids(ExactlyOnce::read_from(from).ok()?);
        let mut previous = None;
        for _ in 0..from.try_get_u32().ok()? {
            let id = CommandId::from_bytes(from.try_get_u128().ok()?.to_be_bytes());
            let length = from.try_get_u32().ok()? as usize;
            if previous.replace(id) >= Some(id) {
                return None;
            }
            responses.keep(id, from.split_off(..length)?);
        }
        Some(responses)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u64) -> CommandId {
        CommandId::new(LogIndex(number), 7)
    }

    fn apply(to: &mut Responses, number: u64, bytes: usize) -> Result<Option<usize>, IdRefusal> {
        let response = to.apply(id(number), LogIndex(1 << 40), || vec![0; bytes])?;
        Ok(response.map(|it| it.len()))
    }

    #[test]
    fn long_responses_displace_responses_but_no_ids() {
        let (mut short, mut long) = (Responses::default(), Responses::default());
        for number in 2..=20 {
            apply(&mut short, number, 1).unwrap();
            apply(&mut long, number, 1 << 20).unwrap();
        }
        assert_eq!(short.ids, long.ids);
        assert_eq!((apply(&mut short, 2, 9), apply(&mut long, 2, 9)), (Ok(Some(1)), Ok(None)));
        assert_eq!((apply(&mut short, 1, 9), apply(&mut long, 1, 9)), (Ok(Some(9)), Ok(Some(9))));
        assert_eq!(apply(&mut long, 20, 9), Ok(Some(1 << 20)));
    }

    #[test]
    fn id_is_too_old_after_hundred_thousand_newer_ones() {
        let mut responses = Responses::default();
        for number in 1..=100_001 {
            apply(&mut responses, number, 1).unwrap();
        }
        assert_eq!(apply(&mut responses, 1, 9), Err(IdRefusal::TooOld));
        assert_eq!(apply(&mut responses, 2, 9), Ok(Some(1)));
        assert_eq!(responses.kept.len(), 100_000);
    }

    #[test]
    fn converted_responses_refuse_exactly_the_earlier_ids() {
        let mut responses = Responses::refusing_until(LogIndex(50));
        assert_eq!(apply(&mut responses, 50, 1), Err(IdRefusal::TooOld));
        assert_eq!(apply(&mut responses, 51, 1), Ok(Some(1)));
        assert_eq!(apply(&mut responses, 51, 9), Ok(Some(1)));
    }
}
