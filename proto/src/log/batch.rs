//! Codec for a log entry: a batch of calls, assembled by the receiving node and timestamped by the
//! leader.
//!
//! Protobuf lets the fields of a message be written separately and concatenated: each call is
//! encoded where it is made, a node's batch is its session and its calls, and the leader puts the
//! time before them without reading the rest.

use prost::Message as _;
use prost::bytes::{Bytes, BytesMut};
use prost::encoding::{DecodeContext, WireType, decode_key, message, skip_field};
use tollgate_core::command::Call;
use tollgate_core::replica::{Batch, Session};
use tollgate_core::time::Now;

use super::bounds::{BATCH_BYTES_MAX, CALLS_MAX};
use super::error::MalformedError;
use super::generated as wire;
use super::primitives::required;

/// The numbers of the fields of `Batch` in log.proto.
const AT: u32 = 1;
const SESSION: u32 = 2;
const CALLS: u32 = 3;
/// The number of `Call.top_up`.
const TOP_UP: u32 = 18;

/// Appends the session to a partial batch.
pub fn encode_session(session: Session, to: &mut BytesMut) {
    message::encode(SESSION, &wire::Session { node: session.node, seq: session.seq }, to);
}

/// Appends a call to a partial batch. A call within the bounds of this module never makes a batch
/// of its own that is larger than [`BATCH_BYTES_MAX`].
pub fn encode_call(call: &Call, to: &mut BytesMut) {
    message::encode(CALLS, &wire::Call::from(call), to);
}

/// The bytes that [`encode_call`] appends, in one allocation.
pub fn call_field(call: &Call) -> Vec<u8> {
    let call = wire::Call::from(call);
    let mut field = Vec::with_capacity(message::encoded_len(CALLS, &call));
    message::encode(CALLS, &call, &mut field);
    field
}

/// Prepends the timestamp to a partial batch.
pub fn with_timestamp(calls: &[u8], at: Now) -> Bytes {
    let at = wire::Now::from(at);
    let mut to = BytesMut::with_capacity(message::encoded_len(AT, &at) + calls.len());
    message::encode(AT, &at, &mut to);
    to.extend_from_slice(calls);
    to.freeze()
}

/// A whole batch.
pub fn encode_batch(batch: &Batch) -> Bytes {
    let mut calls = BytesMut::new();
    batch.session.into_iter().for_each(|session| encode_session(session, &mut calls));
    batch.calls.iter().for_each(|call| encode_call(call, &mut calls));
    with_timestamp(&calls, batch.at)
}

/// The time of a batch, without reading its calls; `None` if it has none.
pub fn peek_timestamp(mut batch: &[u8]) -> Option<Now> {
    while !batch.is_empty() {
        let (field, kind) = decode_key(&mut batch).ok()?;
        if field == AT && kind == WireType::LengthDelimited {
            let mut at = wire::Now::default();
            message::merge(kind, &mut at, &mut batch, DecodeContext::default()).ok()?;
            return Some(at.into());
        }
        skip_field(kind, field, &mut batch, DecodeContext::default()).ok()?;
    }
    None
}

/// Whether a batch has a top-up. It reads only the kinds of the calls.
pub fn has_top_up(batch: &[u8]) -> bool {
    fields(batch).any(|(field, call)| field == CALLS && fields(call).any(|(it, _)| it == TOP_UP))
}

/// The numbers of a message's fields, with the contents of those that are messages.
fn fields(mut message: &[u8]) -> impl Iterator<Item = (u32, &[u8])> {
    std::iter::from_fn(move || {
        if message.is_empty() {
            return None;
        }
        let (field, kind) = decode_key(&mut message).ok()?;
        if kind != WireType::LengthDelimited {
            skip_field(kind, field, &mut message, DecodeContext::default()).ok()?;
            return Some((field, &[][..]));
        }
        let length = prost::decode_length_delimiter(&mut message).ok()?;
        Some((field, message.split_off(..length)?))
    })
}

/// Reads a batch.
///
/// # Errors
/// [`MalformedError`], the same on every node for the same bytes.
pub fn decode_batch(mut batch: &[u8]) -> Result<Batch, MalformedError> {
    MalformedError::check_max(BATCH_BYTES_MAX, "batch bytes", batch.len())?;
    // One call at a time: a list of them in both forms would cost more than their execution.
    let (mut head, mut calls) = (wire::Batch::default(), Vec::new());
    while !batch.is_empty() {
        let ((field, kind), before) = (decode_key(&mut batch)?, batch.len());
        if field != CALLS {
            head.merge_field(field, kind, &mut batch, DecodeContext::default())?;
            continue;
        }
        let mut call = wire::Call::default();
        message::merge(kind, &mut call, &mut batch, DecodeContext::default())?;
        if calls.is_empty() {
            calls.reserve_exact(before.div_ceil(before - batch.len()).min(CALLS_MAX));
        }
        MalformedError::check_max(CALLS_MAX, "calls", calls.len() + 1)?;
        calls.push(call.try_into()?);
    }
    let session = head.session.map(|session| Session { node: session.node, seq: session.seq });
    Ok(Batch { at: required("batch.at", head.at)?.into(), session, calls })
}
