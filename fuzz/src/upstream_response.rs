//! Fuzzes the edge's decoder of HTTP/1 responses, with hyper's client as its oracle.
//!
//! The first byte chooses the request's method and the size of the reads; the rest is what the
//! upstream sends before it closes. The target panics if the size of the reads matters, if hyper
//! reads an accepted response differently, or if hyper cannot read what would be forwarded.

use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};

use bytes::{Bytes, BytesMut};
use http::header::{CONTENT_LENGTH, TRANSFER_ENCODING};
use http::{HeaderMap, Method, Request, StatusCode};
use http_body_util::{BodyExt as _, Empty};
use hyper::rt::{Read, ReadBufCursor, Write};
use tollgate_edge::{Decoded, ResponseDecoder, ResponseError};

/// A complete response.
#[derive(Debug, Default, PartialEq, Eq)]
struct Message {
    status: StatusCode,
    headers: HeaderMap,
    body: Vec<u8>,
}

/// The fuzz target.
pub fn upstream_response(data: &[u8]) {
    let Some((flags, bytes)) = data.split_first() else { return };
    let method = if flags & 0x80 == 0 { Method::GET } else { Method::HEAD };
    let whole = decode(bytes, &method, bytes.len().max(1)).ok();
    let in_pieces = decode(bytes, &method, usize::from(flags & 0x7f) + 1).ok();
    assert_eq!(whole, in_pieces, "the size of the reads matters");
    let Some((mut message, length)) = whole else { return };
    // hyper refuses the syntax that the decoder repairs, and misreads a list that ends in a comma.
    let mut codings = message.headers.get_all(TRANSFER_ENCODING).iter();
    let last = codings.next_back().map(|codings| codings.as_bytes());
    if !last.is_some_and(|codings| codings.is_empty() || codings.ends_with(b","))
        && let Some(mut expected) = decode_with_hyper(&bytes[..length], method.clone())
    {
        // The decoder normalizes this header; the check below covers it.
        expected.headers.remove(CONTENT_LENGTH);
        for length in message.headers.get_all(CONTENT_LENGTH) {
            expected.headers.append(CONTENT_LENGTH, length.clone());
        }
        assert_eq!(message, expected);
    }
    message.headers.remove(TRANSFER_ENCODING);
    let lengths: Vec<_> = message.headers.get_all(CONTENT_LENGTH).iter().collect();
    assert!(lengths.len() <= 1, "the length is repeated");
    assert!(lengths.iter().all(|length| length.as_bytes().iter().all(u8::is_ascii_digit)));
    assert_eq!(decode_with_hyper(&encode(&message), method), Some(message));
}

/// The message as it is forwarded. Without a length, the close ends its body.
fn encode(message: &Message) -> Vec<u8> {
    let mut bytes = format!("HTTP/1.1 {} \r\n", message.status.as_str()).into_bytes();
    for (name, value) in &message.headers {
        bytes.extend([name.as_str().as_bytes(), b":", value.as_bytes(), b"\r\n"].concat());
    }
    [&bytes, &b"\r\n"[..], &message.body].concat()
}

/// The response, and how many bytes belong to it.
fn decode(bytes: &[u8], method: &Method, piece: usize) -> Result<(Message, usize), ResponseError> {
    let mut decoder = ResponseDecoder::new(method == Method::HEAD);
    let (mut message, mut buffer, mut unread) = (Message::default(), BytesMut::new(), bytes);
    loop {
        let decoded = match decoder.decode(&mut buffer)? {
            Some(decoded) => decoded,
            None if unread.is_empty() => decoder.decode_eof()?,
            None => {
                let (read, rest) = unread.split_at(piece.min(unread.len()));
                buffer.extend_from_slice(read);
                unread = rest;
                continue;
            }
        };
        match decoded {
            Decoded::Interim(_) => {}
            Decoded::Head(head) => {
                (message.status, message.headers) = (head.status(), head.headers().clone());
            }
            Decoded::Data(data) => message.body.extend_from_slice(&data),
            Decoded::Trailers(_) | Decoded::End => {
                return Ok((message, bytes.len() - unread.len() - buffer.len()));
            }
        }
    }
}

fn decode_with_hyper(bytes: &[u8], method: Method) -> Option<Message> {
    let cx = &mut Context::from_waker(Waker::noop());
    let upstream = Upstream { unread: bytes, has_request: false };
    let handshake = pin!(hyper::client::conn::http1::handshake(upstream)).poll(cx);
    let Poll::Ready(Ok((mut sender, connection))) = handshake else { return None };
    let request = Request::builder().method(method).body(Empty::<Bytes>::new()).ok()?;
    let mut message = pin!(async move {
        let (head, body) = sender.send_request(request).await.ok()?.into_parts();
        let body = body.collect().await.ok()?.to_bytes().to_vec();
        Some(Message { status: head.status, headers: head.headers, body })
    });
    let mut connection = Some(Box::pin(connection));
    // Nothing waits for the outside, so every few turns take at least one byte.
    (0..4 * bytes.len() + 16).find_map(|_| {
        if let Poll::Ready(message) = message.as_mut().poll(cx) {
            return Some(message);
        }
        connection.take_if(|connection| connection.as_mut().poll(cx).is_ready());
        None
    })?
}

/// Sends its bytes once it has a request, and then closes.
struct Upstream<'a> {
    unread: &'a [u8],
    has_request: bool,
}

impl Read for Upstream<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        mut buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.has_request {
            return Poll::Pending;
        }
        let (read, rest) = self.unread.split_at(buffer.remaining().min(self.unread.len()));
        buffer.put_slice(read);
        self.unread = rest;
        Poll::Ready(Ok(()))
    }
}

impl Write for Upstream<'_> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.has_request = true;
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
