//! Derives the ledger's IDs from the session and sequence by which a caller numbers its calls.
//!
//! They depend on no secret of this process, because a retry may reach an agent or a node of another
//! version. For that reason the derivation must never change. The caller's session is the key.

use prost::Message as _;
use tollgate_core::bill::{BillId, BillKind, BillTag};
use tollgate_core::command::DecisionTag;
use tollgate_core::key::{KeySecret, ReservationId};
use tollgate_proto::v1::{AttemptView, CheckRequest, FieldErrorKind};

/// The low bits of a decision's sequence hold the request's hash, so another request under the
/// same sequence is another decision. The caller's sequence overflows into the session.
const HASH_BITS: u32 = 40;

/// The IDs that all attempts of one call share.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CallIds {
    pub(crate) decision: DecisionTag,
    pub(crate) bill: BillTag,
    pub(crate) hold: ReservationId,
}

/// One session of the holder of one token.
pub(crate) struct Session(KeySecret);

impl Session {
    pub(crate) fn new(text: &str, token: &[u8]) -> Result<Self, FieldErrorKind> {
        if !(16..=64).contains(&text.len()) {
            return Err(FieldErrorKind::Expected("16 to 64 random characters"));
        }
        let bytes = [&[text.len() as u8], text.as_bytes(), token].concat();
        let hash = KeySecret::new([0; 16]).fingerprint(&bytes);
        let key = u128::from(hash.high()) << 64 | u128::from(hash.low());
        Ok(Self(KeySecret::new(key.to_le_bytes())))
    }

    pub(crate) fn bill(&self, sequence: u64) -> BillId {
        BillId { sender: self.0.fingerprint(&[]).high(), sequence }
    }

    pub(crate) fn hold(&self, sequence: u64) -> ReservationId {
        self.0.reservation_id(sequence).in_groups(0)
    }

    /// The IDs of an attempt. `request` has all that can change the decision.
    pub(crate) fn ids(&self, attempt: AttemptView<'_>, request: &[u8]) -> CallIds {
        let AttemptView { sequence, oldest, is_retry, .. } = attempt;
        let bill = BillTag { id: self.bill(sequence), kind: BillKind::Numbered, oldest };
        let overflow = |number: u64| number >> (u64::BITS - HASH_BITS);
        let decision = DecisionTag {
            session: bill.id.sender.wrapping_add(overflow(sequence)),
            sequence: sequence << HASH_BITS | overflow(self.0.fingerprint(request).low()),
            oldest: if overflow(oldest) == overflow(sequence) { oldest << HASH_BITS } else { 0 },
            is_retry,
            ..DecisionTag::default()
        };
        CallIds { decision, bill, hold: self.hold(sequence) }
    }
}

/// The IDs of a check whose idempotency key is `call:SESSION:SEQUENCE:OLDEST`.
pub(crate) fn ids_of_check(check: &CheckRequest, token: &[u8]) -> Option<CallIds> {
    let mut parts = check.idempotency_key.strip_prefix("call:")?.rsplitn(3, ':');
    let (oldest, sequence) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    let session = parts.next().filter(|_| oldest <= sequence)?;
    let attempt = AttemptView { session, sequence, oldest, is_retry: false };
    let request = CheckRequest { timeout: None, idempotency_key: String::new(), ..check.clone() };
    Some(Session::new(session, token).ok()?.ids(attempt, &request.encode_to_vec()))
}
