//! Wire encoding of batches.
//!
//! The caller encodes a call on its own core. A batch is a session followed by encoded calls; the
//! leader prepends its timestamp without parsing them.

use std::sync::LazyLock;

use bytes::{Bytes, BytesMut};
use tollgate_core::command::{Call, Command};
use tollgate_core::replica::{CallResult, Session};
use tollgate_proto::log;

/// The largest encoded size of a batch's session and stamp.
const HEADER_BYTES_MAX: usize = 128;

/// The longest encoded call: a batch of it alone is within the log's bounds.
pub(super) const CALL_BYTES_MAX: usize = log::BATCH_BYTES_MAX - HEADER_BYTES_MAX;

/// The batch at which a leader sets its clock. It has no session, because a repetition is harmless.
pub(super) static SET_CLOCK: LazyLock<Bytes> = LazyLock::new(|| internal_batch(Command::SetClock));

/// A call in its batch encoding.
#[derive(Clone, Debug)]
pub(super) struct EncodedCall {
    bytes: Vec<u8>,
    /// See [`Command::may_clear`].
    pub(super) may_clear: bool,
}

impl EncodedCall {
    pub(super) fn new(call: &Call) -> Self {
        Self { bytes: log::call_field(call), may_clear: call.command.may_clear() }
    }

    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }
}

/// The batch of these calls, without its stamp.
pub(super) fn encode_batch<'a>(
    session: Session,
    calls: impl Iterator<Item = &'a EncodedCall> + Clone,
) -> Bytes {
    let bytes = calls.clone().map(EncodedCall::len).sum::<usize>();
    let mut batch = BytesMut::with_capacity(HEADER_BYTES_MAX + bytes);
    log::encode_session(session, &mut batch);
    calls.for_each(|call| batch.extend_from_slice(&call.bytes));
    batch.freeze()
}

/// A batch with one of the leader's own commands.
pub(super) fn internal_batch(command: Command) -> Bytes {
    EncodedCall::new(&Call::new(command)).bytes.into()
}

/// Why a batch's reply has no responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReplyError {
    /// No replica could read the batch.
    Malformed,
    /// The responses cannot be decoded, or their count differs from that of the calls.
    Unreadable,
}

/// The answers to `count` calls.
pub(super) fn decode_reply(reply: &Bytes, count: usize) -> Result<Vec<CallResult>, ReplyError> {
    if reply.is_empty() {
        return Err(ReplyError::Malformed);
    }
    let responses = log::decode_replies(reply).map_err(|_| ReplyError::Unreadable)?;
    if responses.len() == count { Ok(responses) } else { Err(ReplyError::Unreadable) }
}
