//! Derives the ledger's IDs for a call from its `attempt`.
//!
//! They depend on no secret of this process, because a retry may reach an agent or a node of another
//! version. For that reason the derivation must never change. The caller's session is the key.

use tollgate_core::bill::{BillId, BillKind, BillTag};
use tollgate_core::command::DecisionTag;
use tollgate_core::key::{KeySecret, ReservationId};
use tollgate_proto::v1::{AttemptView, AuthorizeView, FieldError, FieldErrorKind};

use super::Caller;
use crate::authorize::CallIds;

/// The low bits of a decision's sequence hold the request's hash, so another request under the
/// same sequence is another decision. The caller's sequence overflows into the session.
const HASH_BITS: u32 = 40;

/// One session of one caller.
pub(super) struct Session(KeySecret);

impl Session {
    pub(super) fn new(text: &str, caller: Caller<'_>, field: &str) -> Result<Self, FieldError> {
        if !(16..=64).contains(&text.len()) {
            return Err(FieldErrorKind::Expected("16 to 64 random characters").at(field));
        }
        let bytes = [&[text.len() as u8], text.as_bytes(), caller.token].concat();
        let hash = KeySecret::new([0; 16]).fingerprint(&bytes);
        let key = u128::from(hash.high()) << 64 | u128::from(hash.low());
        Ok(Self(KeySecret::new(key.to_le_bytes())))
    }

    pub(super) fn bill(&self, sequence: u64) -> BillId {
        BillId { sender: self.0.fingerprint(&[]).high(), sequence }
    }

    pub(super) fn hold(&self, sequence: u64) -> ReservationId {
        self.0.reservation_id(sequence).in_groups(0)
    }
}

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
    let session = Session::new(session, caller, "attempt.session")?;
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
    key.fingerprint(&bytes).low()
}
