//! The cost of a typed state machine. Needs Linux.
//!
//!     cargo bench -p raft-grpc --features typed --bench typed [-- PART]
//!
//! | `PART` | measures |
//! |---|---|
//! | `writes [CALLERS]` | the rate of writes, beside that of raw bytes without ids |
//! | `batches` | the rate of `call_all`, beside that of single calls, at the leader and at a follower |
//! | `subscriptions` | the rate of writes with 2,000 subscriptions, beside that with none |
//! | `state [KEYS [btree \| imbl]]` | the longest write, the processor time and the memory of a comparison and a snapshot |
//!
//! Without an argument all run, with a million keys, for less than five minutes.

mod load;
mod state;
mod subscriptions;
mod writes;

use std::env;
use std::error::Error;

type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

const USAGE: &str =
    "usage: typed [writes [CALLERS] | batches | subscriptions | state [KEYS [btree | imbl]]]";

const CALLERS: [u64; 3] = [1, 64, 256];
const KEYS: u64 = 1_000_000;
const COLLECTIONS: [&str; 2] = ["btree", "imbl"];

#[tokio::main]
async fn main() -> Outcome {
    let arguments = Vec::from_iter(env::args().skip(1).filter(|it| it != "--bench"));
    match Vec::from_iter(arguments.iter().map(String::as_str))[..] {
        [] => {
            writes::compare(&CALLERS).await?;
            writes::compare_batches().await?;
            subscriptions::compare().await?;
            state::measure(KEYS, &COLLECTIONS)
        }
        ["writes"] => writes::compare(&CALLERS).await,
        ["writes", callers] => writes::compare(&[callers.parse()?]).await,
        ["batches"] => writes::compare_batches().await,
        ["subscriptions"] => subscriptions::compare().await,
        ["state"] => state::measure(KEYS, &COLLECTIONS),
        ["state", keys] => state::measure(keys.parse()?, &COLLECTIONS),
        ["state", keys, collection] => state::measure(keys.parse()?, &[collection]),
        [state::RUN, keys, collection] => state::run(keys.parse()?, collection).await,
        _ => Err(USAGE.into()),
    }
}

fn median(values: impl IntoIterator<Item = f64>) -> f64 {
    let mut values = Vec::from_iter(values);
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}
