//! Buffers whole bodies for transformation or composition.
//!
//! Each body is bounded in size and time. It counts against its caller's share of the buffers until
//! the last byte is written, or slow readers could exhaust memory.

mod encoding;

use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use http_body::Body;
use tokio::time::timeout;
use tollgate_runtime::long_work;
use tollgate_runtime::share::{CallerId, Permit, Pool, ShortageError};

pub(crate) use self::encoding::{Encoding, decompress, gzip};

/// The longest body that can be buffered, whatever its route allows.
pub(crate) const BODY_BYTES_MAX: u64 = 128 << 20;

/// Timeout for reading a body after its head.
pub const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// One caller's access to the buffers.
#[derive(Clone, Debug)]
pub struct BufferBudget {
    pool: Pool,
    caller: CallerId,
}

/// A body that was read.
#[derive(Debug)]
pub struct BufferedBody {
    pub(crate) bytes: Vec<u8>,
    permit: Permit,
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
    /// The buffers are short, and the caller has its share already.
    Full,
    /// The content encoding is unsupported or corrupt.
    Encoding,
}

impl From<ShortageError> for BufferError {
    fn from(_: ShortageError) -> Self {
        Self::Full
    }
}

impl BufferBudget {
    /// The share that this caller has of `pool`, which counts bytes.
    pub fn new(pool: &Pool, caller: CallerId) -> Self {
        Self { pool: pool.clone(), caller }
    }

    pub(crate) const fn caller(&self) -> CallerId {
        self.caller
    }

    /// A pool of its own that no test exhausts.
    #[cfg(test)]
    pub(crate) fn ample() -> Self {
        Self::new(&Pool::new(1 << 30), CallerId::default())
    }

    /// A body without bytes, to which [`BufferedBody::push`] adds.
    pub fn empty(&self) -> BufferedBody {
        BufferedBody { bytes: Vec::new(), permit: self.pool.permit(self.caller) }
    }

    /// Whether the caller may hold so many more bytes now.
    pub(crate) fn has_room(&self, bytes: usize) -> bool {
        self.pool.has_room(self.caller, bytes)
    }

    /// Accounts for a locally built body.
    ///
    /// # Errors
    /// [`BufferError::Full`].
    pub fn hold(&self, bytes: Vec<u8>) -> Result<BufferedBody, BufferError> {
        Ok(BufferedBody { permit: self.pool.take(self.caller, bytes.len())?, bytes })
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

impl BufferedBody {
    /// Appends bytes.
    ///
    /// # Errors
    /// [`BufferError`] if the body would exceed `max`, or the caller its share.
    pub fn push(&mut self, data: &[u8], max: u64) -> Result<(), BufferError> {
        let length = self.bytes.len() + data.len();
        if length as u64 > max.min(BODY_BYTES_MAX) {
            return Err(BufferError::TooLong);
        }
        self.permit.resize(length)?;
        self.bytes.extend_from_slice(data);
        Ok(())
    }

    /// Counts the body for another caller.
    ///
    /// # Errors
    /// [`BufferError::Full`].
    pub fn transfer(&mut self, caller: CallerId) -> Result<(), BufferError> {
        Ok(self.permit.transfer(caller)?)
    }

    /// Moves the bytes and their share out.
    #[must_use]
    pub fn take(&mut self) -> Self {
        let empty = Self { bytes: Vec::new(), permit: self.permit.sibling() };
        std::mem::replace(self, empty)
    }

    /// Runs work that decodes or parses the body, so that other requests need not wait for it.
    pub(crate) async fn process<R: Send + 'static>(
        self,
        encoding: Encoding,
        work: impl FnOnce(Self) -> R + Send + 'static,
    ) -> R {
        // The length of a compressed body says nothing about the time that it takes.
        let is_plain = encoding == Encoding::Identity || self.bytes.is_empty();
        let bytes = if is_plain { self.bytes.len() } else { usize::MAX };
        long_work::run(self.permit.caller(), bytes, move || work(self)).await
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

    pub(super) fn budget(bytes: usize) -> BufferBudget {
        BufferBudget::new(&Pool::new(bytes), CallerId::default())
    }

    #[test]
    fn body_counts_until_its_last_reference() {
        let buffers = budget(8_000);
        let body = |length: usize| Full::new(Bytes::from(vec![0; length]));
        let read = |length| buffers.collect(&mut body(length), u64::MAX).now_or_never().unwrap();
        let first = read(3_500).unwrap();
        let shared = Bytes::from(read(3_500).unwrap());
        assert_eq!(read(1).unwrap_err(), BufferError::Full);
        drop(first);
        let part = shared.slice(..1);
        drop(shared);
        assert_eq!(read(3_501).unwrap_err(), BufferError::Full);
        drop(part);
        assert_eq!(read(7_000).unwrap().bytes.len(), 7_000);
        assert_eq!(buffers.pool.used(), 0);
    }

    #[test]
    fn body_size_bound_is_enforced() {
        let buffers = budget(100);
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
