//! Fills a cluster before a measurement.

use futures_util::future::try_join_all;

use crate::Failure;
use crate::client::connection::{Connection, Proxy, Request};
use crate::client::credentials::Sender;

const CONNECTIONS: usize = 128;

/// Sends so many requests; `request` gives the target and the body of each.
pub async fn send_all(
    node: &Proxy,
    method: &'static str,
    count: usize,
    request: impl Fn(usize) -> (String, String),
) -> Result<(), Failure> {
    let send_share = async |first: usize| {
        let mut connection = Connection::default();
        for number in (first..count).step_by(CONNECTIONS) {
            let request = || {
                let (target, body) = request(number);
                Request::get(Sender::Operator, target).with_method(method).with_json(body)
            };
            connection.insist(node, request).await?;
        }
        Ok::<(), Failure>(())
    };
    try_join_all((0..CONNECTIONS).map(send_share)).await.map(drop)
}
