//! Writes a small response's head and body as one buffer.
//!
//! `writev` passes through the kernel's file layer, and `send` does not. Copying costs less.

use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncWrite, ReadBuf};

/// Longer writes are not copied.
const JOINED_BYTES_MAX: usize = 2048;

/// Like [`AsyncWrite::poll_write_vectored`].
pub(super) fn poll_write_joined(
    stream: &mut (impl AsyncWrite + Unpin),
    cx: &mut Context<'_>,
    parts: &[IoSlice<'_>],
) -> Poll<io::Result<usize>> {
    if let [part] = parts {
        return Pin::new(stream).poll_write(cx, part);
    }
    if parts.iter().map(|part| part.len()).sum::<usize>() > JOINED_BYTES_MAX {
        return Pin::new(stream).poll_write_vectored(cx, parts);
    }
    let mut space = [const { MaybeUninit::uninit() }; JOINED_BYTES_MAX];
    let mut joined = ReadBuf::uninit(&mut space);
    for part in parts {
        joined.put_slice(part);
    }
    Pin::new(stream).poll_write(cx, joined.filled())
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    #[test]
    fn parts_arrive_in_order() {
        for length in [0, 1, JOINED_BYTES_MAX - 4, JOINED_BYTES_MAX - 3] {
            let body = vec![b'x'; length];
            let parts = [&b"head"[..], b"", &body];
            let (mut written, mut cx) = (Vec::new(), Context::from_waker(Waker::noop()));
            let polled = poll_write_joined(&mut written, &mut cx, &parts.map(IoSlice::new));
            assert!(matches!(polled, Poll::Ready(Ok(count)) if count == length + 4), "{length}");
            assert_eq!(written, parts.concat());
        }
    }
}
