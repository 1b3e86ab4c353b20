//! Derives the ledger's IDs for a call from its `attempt`.
//!
//! A retry may reach another version, so the derivation must never change.

use tollgate_core::bill::{BillKind, BillTag};
use tollgate_core::command::DecisionTag;
use tollgate_core::key::KeySecret;
use tollgate_proto::v1::{AttemptView, AuthorizeView, FieldError, FieldErrorKind};

use super::Caller;
use crate::authorize::CallIds;
use crate::call_session::Session;

/// The low bits of a decision's sequence hold the request's hash, so another request under the
/// same sequence is another decision. The caller's sequence overflows into the session.
const HASH_BITS: u32 = 40;

/// The IDs of a call that has an `attempt`.
pub(super) fn ids(
    message: &AuthorizeView<'_>,
    caller: Caller<'_>,
) -> Result<Option<CallIds>, FieldError> {
    let Some(AttemptView { session, sequence, oldest, is_retry }) = message.attempt else {
        return Ok(None);
    };
    if oldest > sequence {
        let fault = FieldErrorKind::OutOfRange { found: oldest, min: 0, max: sequence };
        return Err(fault.at("attempt.oldest"));
    }
    let session = Session::new(session, caller.token).map_err(|it| it.at("attempt.session"))?;
    let bill = BillTag { id: session.bill(sequence), kind: BillKind::Numbered, oldest };
    let overflow = |number: u64| number >> (u64::BITS - HASH_BITS);
    let hash = overflow(hash_request(message, &session.0));
    let decision = DecisionTag {
        session: bill.id.sender.wrapping_add(overflow(sequence)),
        sequence: sequence << HASH_BITS | hash,
        oldest: if overflow(oldest) == overflow(sequence) { oldest << HASH_BITS } else { 0 },
        is_retry,
        ..DecisionTag::default()
    };
    Ok(Some(CallIds { decision, bill, hold: session.hold(sequence) }))
}

/// Hashes all that can change the decision, each part with its length.
fn hash_request(message: &AuthorizeView<'_>, key: &KeySecret) -> u64 {
    let AuthorizeView { route, method, scheme, host, path, ip, certificate, .. } = message;
    let mut bytes = Vec::with_capacity(1_024);
    let mut add = |part: &[u8]| {
        bytes.extend_from_slice(&(part.len() as u32).to_le_bytes());
        bytes.extend_from_slice(part);
    };
    add(&[message.can_hold.into(), message.can_wait.into(), message.values.len() as u8]);
    let values = message.values.iter().flat_map(|(name, value)| [name, value]);
    for text in [route, method, scheme, host, path, ip, certificate].into_iter().chain(values) {
        add(text.as_bytes());
    }
    for (name, value) in &message.headers {
        add(name.as_bytes());
        add(value);
    }
    if !message.counted.is_empty() {
        add(message.counted.as_bytes());
    }
    key.fingerprint(&bytes).low()
}
