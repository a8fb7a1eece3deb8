//! HTTP/1.1 messages in the frames of a multiplexed connection (RFC 9112 §2.1), read by the parser
//! of hyper.

use std::mem::MaybeUninit;

use bytes::{BufMut as _, Bytes, BytesMut};
use http::header::HOST;
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri};

use crate::headers::USUAL;

/// Maximum number of headers: the hundred that hyper reads, and those that a balancer adds.
const HEADERS_MAX: usize = 128;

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
    out.put_slice(method.as_str().as_bytes());
    out.put_u8(b' ');
    out.put_slice(target.as_bytes());
    out.put_slice(b" HTTP/1.1\r\n");
    put_header(out, &HOST, host);
    for (name, value) in *headers {
        if instead.as_ref().is_none_or(|(replaced, _)| replaced != name) {
            put_header(out, name, value);
        }
    }
    if let Some((name, value)) = instead {
        put_header(out, name, value);
    }
    out.put_slice(b"\r\n");
    out.put_slice(body);
}

/// Appends a response.
pub(super) fn put_response(
    out: &mut BytesMut,
    status: StatusCode,
    headers: &HeaderMap,
    body: &[u8],
) {
    out.reserve(64 + 64 * headers.len() + body.len());
    out.put_slice(b"HTTP/1.1 ");
    out.put_slice(status.as_str().as_bytes());
    out.put_slice(b" \r\n");
    for (name, value) in headers {
        put_header(out, name, value);
    }
    out.put_slice(b"\r\n");
    out.put_slice(body);
}

fn put_header(out: &mut BytesMut, name: &HeaderName, value: &HeaderValue) {
    out.put_slice(name.as_str().as_bytes());
    out.put_slice(b": ");
    out.put_slice(value.as_bytes());
    out.put_slice(b"\r\n");
}

/// Parses a request; `None` if it is malformed.
pub(super) fn parse_request(message: &Bytes) -> Option<Request<Bytes>> {
    let mut headers = [const { MaybeUninit::uninit() }; HEADERS_MAX];
    let mut parsed = httparse::Request::new(&mut []);
    let status = parsed.parse_with_uninit_headers(message, &mut headers);
    let httparse::Status::Complete(head) = status.ok()? else { return None };
    let mut request = Request::new(message.slice(head..));
    *request.method_mut() = Method::from_bytes(parsed.method?.as_bytes()).ok()?;
    let target = message.slice_ref(parsed.path?.as_bytes());
    *request.uri_mut() = Uri::from_maybe_shared(target).ok()?;
    *request.headers_mut() = to_header_map(message, parsed.headers)?;
    Some(request)
}

/// Parses a response; `None` if it is malformed.
pub(super) fn parse_response(message: &Bytes) -> Option<Response<Bytes>> {
    let mut headers = [const { MaybeUninit::uninit() }; HEADERS_MAX];
    let mut parsed = httparse::Response::new(&mut []);
    let status = httparse::ParserConfig::default().parse_response_with_uninit_headers(
        &mut parsed,
        message,
        &mut headers,
    );
    let httparse::Status::Complete(head) = status.ok()? else { return None };
    let mut response = Response::new(message.slice(head..));
    *response.status_mut() = StatusCode::from_u16(parsed.code?).ok()?;
    *response.headers_mut() = to_header_map(message, parsed.headers)?;
    Some(response)
}

/// Converts headers, whose values share the memory of the message.
fn to_header_map(message: &Bytes, parsed: &[httparse::Header<'_>]) -> Option<HeaderMap> {
    let mut headers = HeaderMap::with_capacity(parsed.len());
    for header in parsed {
        let name = match USUAL.iter().find(|usual| usual.as_str() == header.name) {
            Some(usual) => usual.clone(),
            None => HeaderName::from_bytes(header.name.as_bytes()).ok()?,
        };
        let value = HeaderValue::from_maybe_shared(message.slice_ref(header.value)).ok()?;
        headers.append(name, value);
    }
    Some(headers)
}
