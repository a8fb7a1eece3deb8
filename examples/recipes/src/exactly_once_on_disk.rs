use std::{collections::BTreeMap, io};

use raft_grpc::{CommandId, IdRefusal, LogIndex};

/// Keys are in the order of their bytes.
pub type Key = [u8; 16];

/// Implement this for the transaction of a batch.
pub trait AnswerTables {
    fn answer(&mut self, key: Key) -> io::Result<Option<Vec<u8>>>;
    fn insert_answer(&mut self, key: Key, answer: &[u8]) -> io::Result<()>;
    /// Store this number if your database would have to count the rows.
    fn answer_count(&mut self) -> io::Result<usize>;
    /// Deletes the answer with the least key, and stores that key for `last_dropped`.
    fn drop_oldest_answer(&mut self) -> io::Result<()>;
    fn last_dropped(&mut self) -> io::Result<Option<Key>>;
}

/// `act` carries out the command in the same transaction. An `IdRefusal` is the command's response.
/// After an `io::Error`, roll the transaction back, and return the error from `try_apply`.
pub fn try_apply_once<T: AnswerTables>(
    transaction: &mut T,
    kept: usize,
    id: CommandId,
    index: LogIndex,
    act: impl FnOnce(&mut T) -> io::Result<Vec<u8>>,
) -> io::Result<Result<Vec<u8>, IdRefusal>> {
    let key = id.to_bytes();
    if Some(key) <= transaction.last_dropped()? {
        return Ok(Err(IdRefusal::TooOld));
    }
    if id.after() >= index {
        return Ok(Err(IdRefusal::AheadOfLog));
    }
    if let Some(answer) = transaction.answer(key)? {
        return Ok(Ok(answer));
    }
    let answer = act(transaction)?;
    transaction.insert_answer(key, &answer)?;
    // After each command, not at the end of a batch: nodes have different batches.
    for _ in kept..transaction.answer_count()? {
        transaction.drop_oldest_answer()?;
    }
    Ok(Ok(answer))
}

/// The tables in memory: a model for yours, and for their tests.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Tables {
    pub answers: BTreeMap<Key, Vec<u8>>,
    pub dropped: Option<Key>,
}

impl AnswerTables for Tables {
    fn answer(&mut self, key: Key) -> io::Result<Option<Vec<u8>>> {
        Ok(self.answers.get(&key).cloned())
    }

    fn insert_answer(&mut self, key: Key, answer: &[u8]) -> io::Result<()> {
        self.answers.insert(key, answer.to_vec());
        Ok(())
    }

    fn answer_count(&mut self) -> io::Result<usize> {
        Ok(self.answers.len())
    }

    fn drop_oldest_answer(&mut self) -> io::Result<()> {
        self.dropped = self.answers.pop_first().map(|(oldest, _)| oldest);
        Ok(())
    }

    fn last_dropped(&mut self) -> io::Result<Option<Key>> {
        Ok(self.dropped)
    }
}

/// The rule for that model.
pub fn apply_once(
    tables: &mut Tables,
    kept: usize,
    id: CommandId,
    index: LogIndex,
    act: impl FnOnce() -> Vec<u8>,
) -> Result<Vec<u8>, IdRefusal> {
    try_apply_once(tables, kept, id, index, |_| Ok(act())).expect("tables in memory cannot fail")
}
