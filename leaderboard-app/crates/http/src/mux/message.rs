//! HTTP/1.1 messages in the frames of a multiplexed connection (RFC 9112 §2.1).

use bytes::{BufMut as _, Bytes, BytesMut};
use http::header::HOST;
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri};
use memchr::memchr;

use super::header_cache::HeaderCache;

/// The part of a request before its body.
#[derive(Debug)]
pub struct RequestHead<'a> {
    pub method: &'a Method,
    pub target: &'a PathAndQuery,
    /// Without `Host`, which is the node's own address.
    pub headers: &'a HeaderMap,
    /// A header that replaces all others of its name.
    pub instead: Option<(HeaderName, HeaderValue)>,
}

/// Appends a request.
pub(super) fn put_request(
    out: &mut BytesMut,
    head: &RequestHead<'_>,
    host: &HeaderValue,
    body: &[u8],
) {
    let RequestHead { method, target, headers, instead } = head;
    let target = target.as_str();
    out.reserve(128 + target.len() + 64 * headers.len() + body.len());
    out.extend_from_slice(method.as_str().as_bytes());
    out.put_u8(b' ');
    out.extend_from_slice(target.as_bytes());
    out.extend_from_slice(b" HTTP/1.1\r\n");
    put_header(out, &HOST, host);
    for (name, value) in *headers {
        if instead.as_ref().is_none_or(|(replaced, _)| replaced != name) {
            put_header(out, name, value);
        }
    }
    if let Some((name, value)) = instead {
        put_header(out, name, value);
    }
    out.extend_from_slice(b"\r\n");
    out.extend_from_slice(body);
}

/// Appends a response.
pub(super) fn put_response(
    out: &mut BytesMut,
    status: StatusCode,
    headers: &HeaderMap,
    body: &[u8],
) {
    out.reserve(64 + 64 * headers.len() + body.len());
    out.extend_from_slice(b"HTTP/1.1 ");
    out.extend_from_slice(status.as_str().as_bytes());
    out.extend_from_slice(b" \r\n");
    for (name, value) in headers {
        put_header(out, name, value);
    }
    out.extend_from_slice(b"\r\n");
    out.extend_from_slice(body);
}

fn put_header(out: &mut BytesMut, name: &HeaderName, value: &HeaderValue) {
    out.extend_from_slice(name.as_str().as_bytes());
    out.extend_from_slice(b": ");
    out.extend_from_slice(value.as_bytes());
    out.extend_from_slice(b"\r\n");
}

/// Parses a request; `None` if it is malformed.
pub(super) fn parse_request(message: &Bytes, known: &mut HeaderCache) -> Option<Request<Bytes>> {
    let (line, headers, body) = split(message, known)?;
    let line = line.strip_suffix(b" HTTP/1.1\r")?;
    let (method, target) = line.split_at(memchr(b' ', line)?);
    let mut request = Request::new(body);
    *request.method_mut() = Method::from_bytes(method).ok()?;
    *request.uri_mut() = Uri::from_maybe_shared(message.slice_ref(&target[1..])).ok()?;
    *request.headers_mut() = headers;
    Some(request)
}

/// Parses a response; `None` if it is malformed.
pub(super) fn parse_response(message: &Bytes, known: &mut HeaderCache) -> Option<Response<Bytes>> {
    let (line, headers, body) = split(message, known)?;
    let status = line.strip_prefix(b"HTTP/1.")?.split(u8::is_ascii_whitespace).nth(1)?;
    let mut response = Response::new(body);
    *response.status_mut() = StatusCode::from_bytes(status).ok()?;
    *response.headers_mut() = headers;
    Some(response)
}

/// The first line, the headers and the body.
fn split<'a>(message: &'a Bytes, known: &mut HeaderCache) -> Option<(&'a [u8], HeaderMap, Bytes)> {
    let line_end = memchr(b'\n', message)?;
    let (headers, head_end) = known.parse(message, line_end + 1)?;
    Some((&message[..line_end], headers, message.slice(head_end..)))
}
