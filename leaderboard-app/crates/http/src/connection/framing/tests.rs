//! Tests of the gate: valid requests pass byte for byte, however they are split, and every invalid
//! one is refused with its reason.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

/// The bytes that pass from these pieces, and the refusal.
fn run_filter(pieces: Vec<Vec<u8>>) -> (io::Result<Vec<u8>>, Option<FramingError>) {
    let mut gate = FramingFilter::new(1024);
    let mut passed = Vec::new();
    for piece in pieces {
        gate.buffer().extend_from_slice(&piece);
        loop {
            let mut bytes = [0; 100];
            let mut to = ReadBuf::new(&mut bytes);
            match gate.read_validated(&mut to) {
                Ok(true) => passed.extend_from_slice(to.filled()),
                Ok(false) => break,
                Err(error) => return (Err(error), gate.framing_error()),
            }
        }
    }
    (Ok(passed), gate.framing_error())
}

fn framing_error_of(bytes: &str) -> Option<FramingError> {
    let (passed, refusal) = run_filter(vec![bytes.as_bytes().to_vec()]);
    if refusal.is_some() {
        assert!(passed.unwrap().ends_with(REFUSED_REQUEST), "{bytes:?}");
    }
    refusal
}

#[test]
fn ambiguous_head_is_rejected_with_specific_error() {
    let with = |headers: &str| {
        framing_error_of(&format!("POST / HTTP/1.1\r\nHost: a\r\n{headers}\r\n\r\n"))
    };
    assert_eq!(with("Content-Length: 0"), None);
    for (headers, refusal) in [
        ("Content-Length: 5\r\nContent-Length: 6", FramingError::RepeatedContentLength),
        ("Content-Length: 5\r\nContent-Length: 5", FramingError::RepeatedContentLength),
        ("Content-Length: 5, 5", FramingError::InvalidContentLength),
        ("Content-Length: +5", FramingError::InvalidContentLength),
        ("Content-Length: -5", FramingError::InvalidContentLength),
        ("Content-Length: 0x5", FramingError::InvalidContentLength),
        ("Content-Length:", FramingError::InvalidContentLength),
        ("Content-Length: 99999999999999999999", FramingError::InvalidContentLength),
        ("Content-Length: 5\r\nTransfer-Encoding: chunked", FramingError::TwoFramings),
        ("Transfer-Encoding: chunked\r\nContent-Length: 5", FramingError::TwoFramings),
        ("Transfer-Encoding: chunked\r\ncontent-length: 0", FramingError::TwoFramings),
        ("Transfer-Encoding: gzip, chunked", FramingError::UnknownTransferEncoding),
        ("Transfer-Encoding: identity", FramingError::UnknownTransferEncoding),
        ("Transfer-Encoding: xchunked", FramingError::UnknownTransferEncoding),
        (
            "Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked",
            FramingError::UnknownTransferEncoding,
        ),
        ("Transfer-Encoding:\x0bchunked", FramingError::UnknownTransferEncoding),
        ("Transfer-Encoding : chunked", FramingError::HeaderWithoutName),
        ("Content-Length : 5", FramingError::HeaderWithoutName),
        (": 5", FramingError::HeaderWithoutName),
        ("no colon", FramingError::HeaderWithoutName),
        ("X-Long: one\r\n two", FramingError::FoldedHeader),
        ("X-Long: one\r\n\tTransfer-Encoding: chunked", FramingError::FoldedHeader),
        ("X: one\nContent-Length: 5", FramingError::BareLineEnd),
        ("X: one\rContent-Length: 5", FramingError::BareLineEnd),
        ("X: one\r\r\nY: two", FramingError::BareLineEnd),
        ("X: \0", FramingError::ForbiddenByte),
        ("host: b", FramingError::NotOneHost),
        ("Connection: close, Idempotency-Key", FramingError::HidesHeader),
        ("Connection: close\r\nconnection:\tx-forwarded-for ,x", FramingError::HidesHeader),
    ] {
        assert_eq!(with(headers), Some(refusal), "{headers:?}");
    }
    assert_eq!(with(&"a: b\r\n".repeat(100)), Some(FramingError::TooManyHeaders));
    let host = |host: &str| framing_error_of(&format!("GET / HTTP/1.1\r\nHost: {host}\r\n\r\n"));
    for valid in ["", "a", "a_b.example:80", "[::1]:80", "127.0.0.1"] {
        assert_eq!(host(valid), None, "{valid}");
    }
    for invalid in ["a b", "a/b", "u@a", "a:b", "a,b:1:2", "<a>"] {
        assert_eq!(host(invalid), Some(FramingError::InvalidHost), "{invalid}");
    }
    assert_eq!(framing_error_of("GET / HTTP/1.1\nHost: a\n\n"), Some(FramingError::BareLineEnd));
    assert_eq!(
        framing_error_of("\nGET / HTTP/1.1\r\nHost: a\r\n\r\n"),
        Some(FramingError::BareLineEnd)
    );
    assert_eq!(framing_error_of("GET / HTTP/1.1\r\n\r\n"), Some(FramingError::NotOneHost));
    assert_eq!(framing_error_of("GET / HTTP/1.0\r\n\r\n"), None);
    let old = "POST / HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n";
    assert_eq!(framing_error_of(old), Some(FramingError::ChunkedInOldVersion));
    let long = format!("GET /{} HTTP/1.1\r\nHost: a\r\n\r\n", "x".repeat(1024));
    assert_eq!(framing_error_of(&long), Some(FramingError::HeadTooLarge));
}

#[test]
fn bytes_after_rejected_head_are_dropped() {
    let first = "GET /first HTTP/1.1\r\nHost: a\r\n\r\n";
    let bad = "POST /bad HTTP/1.1\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nx";
    let smuggled = "GET /smuggled HTTP/1.1\r\nHost: a\r\n\r\n";
    let (passed, refusal) =
        run_filter(vec![format!("{first}{bad}{smuggled}").into(), smuggled.into()]);
    assert_eq!(refusal, Some(FramingError::RepeatedContentLength));
    assert_eq!(passed.unwrap(), [first.as_bytes(), REFUSED_REQUEST].concat());
}

#[test]
fn malformed_chunked_body_ends_connection() {
    for body in [
        "5\nhello\r\n0\r\n\r\n",
        "\r\n",
        ";x\r\n",
        "5\r\nhello0\r\n\r\n",
        "5\r\nhello\n0\r\n\r\n",
        "-1\r\n",
        "5 \r\nhello\r\n",
        "5;a\nb\r\nhello\r\n",
        "fffffffffffffffff\r\n",
        "0\r\nX: 1\n\r\n",
    ] {
        let bytes =
            format!("POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n{body}");
        let (passed, _) = run_filter(vec![bytes.into_bytes()]);
        assert_eq!(passed.unwrap_err().kind(), io::ErrorKind::InvalidData, "{body:?}");
    }
}

/// A request that no parser can misread.
fn valid_request() -> impl Strategy<Value = Vec<u8>> {
    let chunk = (vec(any::<u8>(), 1..40), "(;[a-z]{1,5}(=[a-z]{1,5})?)?");
    let body = prop_oneof![
        Just(Vec::from("\r\n")),
        vec(any::<u8>(), 0..200).prop_map(|body| {
            let head = format!("Content-Length: {}\r\n\r\n", body.len());
            [head.into_bytes(), body].concat()
        }),
        (vec(chunk, 0..4), "(X-Trailer: [a-z]{0,9}\r\n){0,2}").prop_map(|(chunks, trailer)| {
            let mut bytes = Vec::from("transfer-encoding: Chunked\r\n\r\n");
            for (data, extension) in chunks {
                bytes.extend(format!("{:X}{extension}\r\n", data.len()).bytes());
                bytes.extend(data);
                bytes.extend(b"\r\n");
            }
            bytes.extend(format!("0\r\n{trailer}\r\n").bytes());
            bytes
        }),
    ];
    ("(\r\n){0,2}", "/[a-z:]{0,20}", "([A-Za-z-]{1,8}x: [ -~]{0,20}\r\n){0,4}", body).prop_map(
        |(blank, path, headers, body)| {
            let head = format!("{blank}POST {path} HTTP/1.1\r\nHost: a\r\n{headers}");
            [head.into_bytes(), body].concat()
        },
    )
}

/// Splits the bytes at these positions (in thousandths of the length).
fn split_at_permille(bytes: &[u8], mut places: Vec<usize>) -> Vec<Vec<u8>> {
    places.sort_unstable();
    let mut pieces = Vec::new();
    let mut from = 0;
    for to in places.into_iter().map(|place| bytes.len() * place / 1000).chain([bytes.len()]) {
        pieces.push(bytes[from..to].to_vec());
        from = to;
    }
    pieces
}

proptest! {
    #[test]
    fn valid_requests_pass_unchanged_under_any_split(
        requests in vec(valid_request(), 0..5),
        places in vec(0_usize..=1000, 0..12),
    ) {
        let bytes = requests.concat();
        let (passed, refusal) = run_filter(split_at_permille(&bytes, places));
        prop_assert_eq!(refusal, None);
        prop_assert_eq!(passed.unwrap(), bytes);
    }

    #[test]
    fn framing_result_is_independent_of_split(
        prefix in valid_request(),
        bytes in vec(any::<u8>(), 0..300),
        places in vec(0_usize..=1000, 0..12),
    ) {
        let bytes = [prefix, bytes].concat();
        let (whole, refusal) = run_filter(vec![bytes.clone()]);
        let (in_pieces, refusal_in_pieces) = run_filter(split_at_permille(&bytes, places));
        prop_assert_eq!(refusal, refusal_in_pieces);
        prop_assert_eq!(whole.ok(), in_pieces.ok());
    }

    #[test]
    fn pipelined_requests_pass_when_fed_bytewise(
        request in valid_request(),
        next in valid_request(),
    ) {
        let bytes = [request, next].concat();
        let (passed, refusal) = run_filter(bytes.iter().map(|&byte| vec![byte]).collect());
        prop_assert_eq!(refusal, None);
        prop_assert_eq!(passed.unwrap(), bytes);
    }
}
