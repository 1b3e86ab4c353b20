//! Buffers whole bodies for transformation or composition.
//!
//! Each body is bounded in size and time. A core's total is bounded too, until the last byte is
//! written, or slow readers could exhaust memory.

mod encoding;

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use http_body::Body;
use tokio::time::timeout;

pub(crate) use self::encoding::{Encoding, decompress, gzip};

/// Bytes of bodies that a core holds at once.
const HELD_MAX: usize = 128 << 20;

/// The longest body that can be buffered, whatever its route allows.
pub(crate) const BODY_BYTES_MAX: u64 = HELD_MAX as u64;

/// Timeout for reading a body after its head.
pub const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// Tracks a core's buffered bytes.
#[derive(Clone, Debug, Default)]
pub struct BufferBudget(Arc<AtomicUsize>);

/// A share of the core's budget.
#[derive(Debug)]
pub(crate) struct BufferPermit {
    held: Arc<AtomicUsize>,
    bytes: usize,
}

/// A body that was read.
#[derive(Debug)]
pub struct BufferedBody {
    pub(crate) bytes: Vec<u8>,
    permit: BufferPermit,
}

/// Why a body was not read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BufferError {
    /// The body exceeds its size limit.
    TooLong,
    /// The body was cut short.
    Truncated,
    /// The body timed out.
    Timeout,
    /// The core holds too much already.
    Full,
    /// The content encoding is unsupported or corrupt.
    Encoding,
}

impl BufferBudget {
    pub(crate) fn permit(&self) -> BufferPermit {
        BufferPermit { held: Arc::clone(&self.0), bytes: 0 }
    }

    /// A body without bytes, to which [`BufferedBody::push`] adds.
    pub fn empty(&self) -> BufferedBody {
        BufferedBody { bytes: Vec::new(), permit: self.permit() }
    }

    /// Accounts for bytes that are stored elsewhere.
    pub(crate) fn reserve(&self, bytes: usize) -> Result<BufferPermit, BufferError> {
        let mut permit = self.permit();
        permit.resize(bytes).map(|()| permit)
    }

    /// Accounts for a locally built body.
    pub(crate) fn hold(&self, bytes: Vec<u8>) -> Result<BufferedBody, BufferError> {
        Ok(BufferedBody { permit: self.reserve(bytes.len())?, bytes })
    }

    /// Reads a body within the given size and time.
    pub(crate) async fn read(
        &self,
        body: &mut (impl Body<Data = Bytes> + Unpin),
        max: u64,
        time_max: Duration,
    ) -> Result<BufferedBody, BufferError> {
        let max = max.min(BODY_BYTES_MAX);
        if body.size_hint().lower() > max {
            return Err(BufferError::TooLong);
        }
        timeout(time_max, self.collect(body, max)).await.unwrap_or(Err(BufferError::Timeout))
    }

    async fn collect(
        &self,
        body: &mut (impl Body<Data = Bytes> + Unpin),
        max: u64,
    ) -> Result<BufferedBody, BufferError> {
        let mut read = self.empty();
        while let Some(frame) = poll_fn(|cx| Pin::new(&mut *body).poll_frame(cx)).await {
            if let Ok(data) = frame.map_err(|_| BufferError::Truncated)?.into_data() {
                read.push(&data, max)?;
            }
        }
        Ok(read)
    }
}

impl BufferPermit {
    pub(crate) fn resize(&mut self, bytes: usize) -> Result<(), BufferError> {
        let more = bytes.saturating_sub(self.bytes);
        if more > 0 && self.held.load(Relaxed).saturating_add(more) > HELD_MAX {
            return Err(BufferError::Full);
        }
        self.held.fetch_add(more, Relaxed);
        self.held.fetch_sub(self.bytes.saturating_sub(bytes), Relaxed);
        self.bytes = bytes;
        Ok(())
    }
}

impl Drop for BufferPermit {
    fn drop(&mut self) {
        self.held.fetch_sub(self.bytes, Relaxed);
    }
}

impl BufferedBody {
    /// Appends bytes.
    ///
    /// # Errors
    /// [`BufferError`] if the body would exceed `max`, or the core its budget.
    pub fn push(&mut self, data: &[u8], max: u64) -> Result<(), BufferError> {
        let length = self.bytes.len() + data.len();
        if length as u64 > max.min(BODY_BYTES_MAX) {
            return Err(BufferError::TooLong);
        }
        self.permit.resize(length)?;
        self.bytes.extend_from_slice(data);
        Ok(())
    }

    /// Moves the bytes and their share out.
    pub(crate) fn take(&mut self) -> Self {
        let empty = BufferBudget(Arc::clone(&self.permit.held)).empty();
        std::mem::replace(self, empty)
    }

    /// Replaces the bytes and adjusts the accounting.
    pub(crate) fn replace(mut self, bytes: Vec<u8>) -> Result<Self, BufferError> {
        self.permit.resize(bytes.len())?;
        Ok(Self { bytes, permit: self.permit })
    }
}

/// The bytes stay accounted for until the last reference is dropped.
impl From<BufferedBody> for Bytes {
    fn from(buffered: BufferedBody) -> Self {
        Self::from_owner(buffered)
    }
}

impl AsRef<[u8]> for BufferedBody {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures_util::FutureExt as _;
    use http_body_util::{BodyExt as _, Full, StreamBody};

    use super::*;

    #[test]
    fn core_buffer_budget_is_enforced() {
        let buffers = BufferBudget::default();
        let body = |length: usize| Full::new(Bytes::from(vec![0; length]));
        let read = |length| buffers.collect(&mut body(length), u64::MAX).now_or_never().unwrap();
        let max = HELD_MAX / 2;
        let (first, second) = (read(max).unwrap(), read(max).unwrap());
        assert_eq!(read(1).unwrap_err(), BufferError::Full);
        drop(first);
        let shared = Bytes::from(second);
        let part = shared.slice(..1);
        drop(shared);
        assert_eq!(read(max + 1).unwrap_err(), BufferError::Full);
        drop(part);
        assert_eq!(read(2 * max).unwrap().bytes.len(), 2 * max);
        assert_eq!(buffers.0.load(Relaxed), 0);
    }

    #[test]
    fn body_size_bound_is_enforced() {
        let buffers = BufferBudget::default();
        let frames = || {
            let frames = [b"abc", b"def"].map(|data| Ok::<_, Infallible>(Bytes::from_static(data)));
            let frames = frames.map(|data| data.map(http_body::Frame::data));
            StreamBody::new(futures_util::stream::iter(frames)).boxed()
        };
        let read = |max| buffers.collect(&mut frames(), max).now_or_never().unwrap();
        assert_eq!(read(6).unwrap().bytes, b"abcdef");
        assert_eq!(read(5).unwrap_err(), BufferError::TooLong);
    }
}
