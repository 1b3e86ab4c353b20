//! Tests of the request encoder, against sockets that are slow or fail.

use std::task::Waker;

use http::{HeaderMap, Method, Uri};
use http_body::SizeHint;

use super::*;
use crate::upstream::Upload;

/// Takes `step` bytes at every other write, and fails once it has `capacity`.
struct Socket {
    written: Vec<u8>,
    step: usize,
    capacity: usize,
    error: io::ErrorKind,
    is_blocked: bool,
}

impl Socket {
    const fn new(step: usize) -> Self {
        let (capacity, error) = (usize::MAX, io::ErrorKind::BrokenPipe);
        Self { written: Vec::new(), step, capacity, error, is_blocked: false }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.is_blocked = !self.is_blocked;
        let before = self.written.len();
        match self.step.min(self.capacity - before) {
            _ if self.is_blocked => Poll::Pending,
            0 => Poll::Ready(Err(self.error.into())),
            count => {
                self.written.extend(parts.iter().flat_map(|part| part.iter()).take(count));
                Poll::Ready(Ok(self.written.len() - before))
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// A body of these parts, with this declared length.
fn upload(parts: &[&'static str], length: Option<u64>) -> Upload {
    let size = length.map_or_else(SizeHint::default, SizeHint::with_exact);
    Upload::from_parts(parts.iter().map(|part| Bytes::from(*part)).collect(), size)
}

/// Sends a request whose client declared two framings, neither of them true.
fn send(
    encoder: &mut RequestEncoder,
    method: Method,
    upload: &Upload,
    socket: &mut Socket,
) -> Result<(), Http1Error> {
    let lines = [("host", "api"), ("content-length", "99"), ("transfer-encoding", "chunked")];
    let parsed = lines.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
    let headers = HeaderMap::from_iter(parsed);
    encoder.start(&RequestHead { method, uri: Uri::from_static("/a?b"), headers }, upload.body());
    loop {
        if let Poll::Ready(result) =
            encoder.poll_write(&mut Context::from_waker(Waker::noop()), socket)
        {
            return result;
        }
    }
}

#[test]
fn requests_are_framed_by_their_bodies() {
    let chunks = "transfer-encoding: chunked\r\n\r\n2\r\nhe\r\nA\r\nllo, world\r\n0\r\n\r\n";
    let cases = [
        (Method::GET, Upload::empty(), "\r\n"),
        (Method::POST, Upload::empty(), "content-length: 0\r\n\r\n"),
        (Method::PUT, upload(&["he", "", "llo"], Some(5)), "content-length: 5\r\n\r\nhello"),
        (Method::GET, upload(&["he", "", "llo, world"], None), chunks),
        (Method::POST, upload(&["he", "llo, world", ""], None), chunks),
    ];
    // One encoder sends them all, as on a pooled connection.
    let mut encoder = RequestEncoder::default();
    for step in [1, 2, 7, 50, 1000] {
        for (method, upload, rest) in &cases {
            let mut socket = Socket::new(step);
            send(&mut encoder, method.clone(), upload, &mut socket).unwrap();
            let expected = format!("{method} /a?b HTTP/1.1\r\nhost: api\r\n{rest}");
            assert_eq!(String::from_utf8_lossy(&socket.written), expected, "{step} a write");
            assert!(encoder.is_complete());
        }
    }
}

#[test]
fn wrong_lengths_fail_the_request() {
    for length in [4, 6] {
        let (mut encoder, mut socket) = (RequestEncoder::default(), Socket::new(1000));
        let upload = upload(&["he", "llo"], Some(length));
        let result = send(&mut encoder, Method::PUT, &upload, &mut socket);
        assert!(matches!(result, Err(Http1Error::BodyLength)), "{result:?}");
        assert!(socket.written.ends_with(b"\r\n\r\nhe") && !encoder.is_complete());
    }
}

#[test]
fn early_close_leaves_response_readable() {
    let mut encoder = RequestEncoder::default();
    let mut socket = Socket { capacity: 10, ..Socket::new(1000) };
    send(&mut encoder, Method::PUT, &upload(&["he", "llo"], None), &mut socket).unwrap();
    assert!(encoder.has_written() && !encoder.is_complete());
}

#[test]
fn unwritten_or_stalled_requests_fail() {
    for (capacity, error) in [(0, io::ErrorKind::BrokenPipe), (10, io::ErrorKind::TimedOut)] {
        let mut encoder = RequestEncoder::default();
        let mut socket = Socket { capacity, error, ..Socket::new(1000) };
        let result = send(&mut encoder, Method::GET, &Upload::empty(), &mut socket);
        assert!(matches!(&result, Err(Http1Error::Io(io)) if io.kind() == error), "{result:?}");
        assert_eq!(encoder.has_written(), capacity > 0);
    }
}
