//! HOT PATH: what one request holds of the edge's pools, and for which caller.
//!
//! A request counts for its address until a decision has named its client.

use std::rc::Rc;

use bytes::Bytes;
use tollgate_runtime::share::{CallerId, Permit, ShortageError};
use tollgate_runtime::time_slice;

use crate::buffer::BufferBudget;
use crate::pools::EdgePools;

/// Bytes at the start of a body that are not counted. A stream's or connection's own memory covers
/// them.
const FREE_BODY_BYTES: u64 = 8 * 1_024;

/// One request's parts of the pools, until its response is written.
#[derive(Debug)]
pub(crate) struct RequestShares {
    pools: Rc<EdgePools>,
    caller: CallerId,
    /// The memory of an HTTP/2 stream, or of a long HTTP/1 head. The bound on connections covers the
    /// rest of HTTP/1.
    stream: Option<Permit>,
    /// The connections that the request occupies.
    connections: Option<Permit>,
}

/// Counts the pieces of a body that passes through, until each is written.
#[derive(Clone, Debug)]
pub(crate) struct PieceCounter {
    pools: Rc<EdgePools>,
    caller: CallerId,
}

/// A piece that is counted for as long as anybody refers to it.
struct CountedPiece {
    data: Bytes,
    _permit: Permit,
}

impl RequestShares {
    #[inline]
    pub(crate) fn new(pools: &Rc<EdgePools>, caller: CallerId, stream: Option<Permit>) -> Self {
        Self { pools: Rc::clone(pools), caller, stream, connections: None }
    }

    pub(crate) const fn caller(&self) -> CallerId {
        self.caller
    }

    /// Counts the request for this caller from now on.
    #[inline]
    pub(crate) fn identify(&mut self, caller: CallerId) -> Result<(), ShortageError> {
        self.caller = caller;
        if let Some(stream) = &mut self.stream {
            stream.transfer(caller)?;
        }
        if let Some(connections) = &mut self.connections {
            connections.transfer(caller)?;
        }
        Ok(())
    }

    /// Counts a long HTTP/1 head, which grows the buffers of its own connection and its upstream's,
    /// and waits for a slice in which to parse it.
    pub(crate) async fn admit_long_head(
        &mut self,
        head_bytes_max: usize,
    ) -> Result<(), ShortageError> {
        self.stream = Some(self.pools.buffers.take(self.caller, 3 * head_bytes_max)?);
        time_slice::next_of(self.caller).await;
        Ok(())
    }

    /// Takes the request's connections, unless it has them already.
    #[inline]
    pub(crate) fn occupy(&mut self, connections: usize) -> Result<(), ShortageError> {
        if connections > 0 && self.connections.is_none() {
            self.connections = Some(self.pools.requests.take(self.caller, connections)?);
        }
        Ok(())
    }

    /// Hands the connections over to a tunnel, which outlasts its request.
    pub(crate) fn take_connections(&mut self) -> Option<Permit> {
        self.connections.take()
    }

    /// The caller's share for whole bodies.
    pub(crate) fn buffers(&self) -> BufferBudget {
        BufferBudget::new(&self.pools.buffers, self.caller)
    }

    pub(crate) fn piece_counter(&self) -> PieceCounter {
        PieceCounter { pools: Rc::clone(&self.pools), caller: self.caller }
    }
}

impl PieceCounter {
    /// Whether a piece that ends so far into its body is counted.
    #[inline]
    pub(crate) const fn counts(end: u64) -> bool {
        end > FREE_BODY_BYTES
    }

    /// The same bytes, which now count against the caller's share.
    #[inline(never)]
    pub(crate) fn count(&self, data: Bytes) -> Result<Bytes, ShortageError> {
        let permit = self.pools.buffers.take(self.caller, data.len())?;
        Ok(Bytes::from_owner(CountedPiece { data, _permit: permit }))
    }
}

impl AsRef<[u8]> for CountedPiece {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}
