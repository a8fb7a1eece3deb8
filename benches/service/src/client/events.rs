//! A stream of events, on a connection of its own.

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

use super::answer::Reading;
use super::connection::{Connection, Proxy, Request, Stream};
use crate::Failure;

const BUFFER_BYTES: usize = 2048;

/// The body of the answer. Over HTTP/1.1, it includes the sizes of its chunks.
pub type Events = BufReader<Box<dyn Stream>>;

/// `None` if the stream is refused.
pub async fn subscribe(proxy: &Proxy, mut request: Request) -> Result<Option<Events>, Failure> {
    proxy.authorize(&mut request);
    if proxy.is_http2 {
        return Box::pin(subscribe_http2(proxy, request)).await;
    }
    let mut stream = proxy.connect(Reading::Quick).await?;
    stream.write_all(request.to_http1().as_bytes()).await?;
    stream.flush().await?;
    let (mut events, mut head) = (Events::with_capacity(BUFFER_BYTES, stream), String::new());
    while !head.ends_with("\r\n\r\n") && events.read_line(&mut head).await? > 0 {}
    Ok(head.starts_with("HTTP/1.1 200").then_some(events))
}

async fn subscribe_http2(proxy: &Proxy, request: Request) -> Result<Option<Events>, Failure> {
    let (head, mut body) = Connection::default().send_http2(proxy, request).await?.into_parts();
    let (events, mut pipe) = tokio::io::duplex(2 * BUFFER_BYTES);
    tokio::spawn(async move {
        while let Some(Ok(data)) = body.data().await
            && body.flow_control().release_capacity(data.len()).is_ok()
            && pipe.write_all(&data).await.is_ok()
        {}
        pipe.shutdown().await
    });
    Ok(head.status.is_success().then(|| Events::with_capacity(BUFFER_BYTES, Box::new(events))))
}
