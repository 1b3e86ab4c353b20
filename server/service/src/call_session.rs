//! Derives the ledger's IDs from the session and sequence by which a caller numbers its calls.
//!
//! They depend on no secret of this process, because a retry may reach an agent or a node of another
//! version. For that reason the derivation must never change. The caller's session is the key.

use tollgate_core::bill::{BillId, BillKind, BillTag};
use tollgate_core::key::{KeySecret, ReservationId};
use tollgate_proto::v1::FieldErrorKind;

/// One session of the holder of one token.
pub(crate) struct Session(pub(crate) KeySecret);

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
}

/// The bill of a check whose idempotency key is `call:SESSION:SEQUENCE:OLDEST`. Unlike a field of its
/// own, a key passes through older agents, and older nodes accept it.
pub(crate) fn bill_of_key(key: &str, token: &[u8]) -> Option<BillTag> {
    let mut parts = key.strip_prefix("call:")?.rsplitn(3, ':');
    let (oldest, sequence) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    let id = Session::new(parts.next()?, token).ok()?.bill(sequence);
    Some(BillTag { id, kind: BillKind::Numbered, oldest: sequence.min(oldest) })
}
