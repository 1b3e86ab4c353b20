//! Round-trip, bound and error tests for batches and replies.

use std::time::Duration;

use proptest::prelude::*;
use prost::Message as _;
use prost::bytes::{BufMut as _, Bytes, BytesMut};
use tollgate_core::command::{Atomicity, Command, Reply};
use tollgate_core::key::Key;
use tollgate_core::limit::{Algorithm, Penalty, Quota, Unit};
use tollgate_core::replica::Replica;
use tollgate_core::time::LogTime;

use super::fixtures::*;
use super::*;

/// The number of a field that no message has.
const UNKNOWN: u32 = 1_999;

fn with_unknown_fields(bytes: &[u8]) -> Bytes {
    let mut more = BytesMut::from(bytes);
    prost::encoding::string::encode(UNKNOWN, &"of a later version".to_owned(), &mut more);
    prost::encoding::uint64::encode(UNKNOWN + 1, &7, &mut more);
    more.freeze()
}

proptest! {
    #[test]
    fn batch_encoding_round_trips(batch in any_batch()) {
        let bytes = encode_batch(&batch);
        prop_assert_eq!(peek_timestamp(&bytes), Some(batch.at));
        prop_assert_eq!(decode_batch(&with_unknown_fields(&bytes)), Ok(batch.clone()));
        prop_assert_eq!(decode_batch(&bytes), Ok(batch));
    }

    /// A batch is assembled from three parts, and its time may be anywhere.
    #[test]
    fn batch_can_be_encoded_piecewise(batch in any_batch()) {
        let mut pieces = BytesMut::new();
        batch.calls.iter().for_each(|call| encode_call(call, &mut pieces));
        if let Some(session) = batch.session {
            encode_session(session, &mut pieces);
        }
        prop_assert_eq!(peek_timestamp(&pieces), None);
        prop_assert_eq!(decode_batch(&with_timestamp(&pieces, batch.at)), Ok(batch.clone()));
        pieces.extend_from_slice(&with_timestamp(&[], batch.at));
        prop_assert_eq!(peek_timestamp(&pieces), Some(batch.at));
        prop_assert_eq!(decode_batch(&pieces.freeze()), Ok(batch));
    }

    #[test]
    fn reply_encoding_round_trips(batches in proptest::collection::vec(any_batch(), 1..8)) {
        let mut replica = Replica::new();
        replica.apply(&batch(0, vec![call(Command::SetBounds(BOUNDS))]));
        let mut nanos = 0;
        for mut batch in batches {
            nanos += SECOND / 3;
            batch.at = at(nanos);
            let replies = replica.apply(&batch);
            let bytes = encode_replies(&replies);
            prop_assert_eq!(decode_replies(&with_unknown_fields(&bytes)), Ok(replies.to_vec()));
        }
    }

    #[test]
    fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        let bytes = Bytes::from(bytes);
        let _ = (peek_timestamp(&bytes), decode_batch(&bytes), decode_replies(&bytes));
    }

    /// A corrupted batch that still decodes can be applied.
    #[test]
    fn a_damaged_batch_does_no_harm(
        batch in any_batch(),
        damage in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
    ) {
        let mut bytes = BytesMut::from(&encode_batch(&batch)[..]);
        for (index, byte) in damage {
            let at = index.index(bytes.len());
            bytes[at] = byte;
        }
        let Ok(batch) = decode_batch(&bytes.freeze()) else { return Ok(()) };
        let mut replica = Replica::new();
        replica.apply(&super::fixtures::batch(0, vec![call(Command::SetBounds(BOUNDS))]));
        let replies = replica.apply(&batch);
        prop_assert_eq!(replies.len(), batch.calls.len());
        prop_assert_eq!(decode_replies(&encode_replies(&replies)), Ok(replies.to_vec()));
    }
}

fn quota() -> Quota {
    let algorithm = Algorithm::TokenBucket { burst: 100 };
    Quota { algorithm, counts_refused: false, ..Quota::per_unit(1_000, Unit::Minute) }
}

#[test]
fn charge_takes_about_100_bytes() {
    let mut one = BytesMut::new();
    let op = charge_op(1, quota());
    assert_eq!(op.text.len(), 38);
    encode_call(&hit(op), &mut one);
    assert!((80..=110).contains(&one.len()), "{}", one.len());
}

#[test]
fn largest_call_fits_a_batch() {
    let mut largest = charge_op(u64::MAX, quota());
    largest.text = "x".repeat(256).into();
    largest.quota.penalty = Some(Penalty::back_off(Duration::MAX));
    let charges = vec![largest; CHARGES_MAX];
    let batch = batch(u64::MAX, vec![call(Command::Charge { charges, atomicity: Atomicity::All })]);
    let bytes = encode_batch(&batch);
    assert!(bytes.len() < BATCH_BYTES_MAX / 2, "{}", bytes.len());
    assert!(decode_batch(&bytes).is_ok());
}

#[test]
fn oversized_input_is_refused() {
    let excess = |bytes: &[u8]| match decode_batch(bytes) {
        Err(MalformedError::TooMany { what, found, max }) => (what, found, max),
        other => panic!("{other:?}"),
    };
    let too_many = |calls| excess(&encode_batch(&batch(0, calls)));
    let charges = vec![charge_op(1, quota()); CHARGES_MAX + 1];
    let charge = call(Command::Charge { charges, atomicity: Atomicity::Independent });
    assert_eq!(too_many(vec![charge]), ("charges", 1_025, 1_024));
    let keys = vec![Key::from_halves(0, 0); RESET_MAX + 1];
    assert_eq!(
        too_many(vec![call(Command::Reset { keys, keeps_refunds: true })]),
        ("keys", 129, 128)
    );
    let ticks = vec![call(Command::Tick); CALLS_MAX + 1];
    assert_eq!(too_many(ticks), ("calls", 1_025, 1_024));
    let long = Bytes::from(vec![0; BATCH_BYTES_MAX + 1]);
    assert!(matches!(excess(&long), (_, 1_048_577, 1_048_576)));
}

#[test]
fn errors_name_the_invalid_field() {
    let error_for = |change: fn(&mut generated::ChargeOp)| {
        let mut op = generated::ChargeOp::from(&charge_op(1, quota()));
        change(&mut op);
        let charge = generated::Charge { charges: vec![op], ..Default::default() };
        let command = Some(generated::call::Command::Charge(charge));
        let calls =
            vec![generated::Call { bill: None, decision: None, idempotency: None, command }];
        let at = Some(at(1).into());
        let batch = generated::Batch { at, session: None, calls };
        decode_batch(&batch.encode_to_vec()).unwrap_err()
    };
    assert_eq!(
        error_for(|c| c.slot = 4_096),
        MalformedError::OutOfRange { what: "charge.slot", found: 4_096 }
    );
    assert_eq!(error_for(|c| c.quota = None), MalformedError::Missing("charge.quota"));
    let long = error_for(|c| c.text = "x".repeat(1_025));
    assert!(matches!(long, MalformedError::TooMany { found: 1_025, max: 1_024, .. }), "{long}");
    fn quota_of(op: &mut generated::ChargeOp) -> &mut generated::Quota {
        op.quota.as_mut().unwrap()
    }
    assert_eq!(
        error_for(|c| quota_of(c).window = 999_999),
        MalformedError::OutOfRange { what: "window", found: 999_999 }
    );
    assert_eq!(
        error_for(|c| quota_of(c).algorithm = 9),
        MalformedError::Unknown { what: "algorithm", found: 9 }
    );
    let mut unknown = BytesMut::from(&with_timestamp(&[], at(1))[..]);
    // A call with a command of a later version, and one without any.
    for call in [&[0xfa, 0x7c, 0x00][..], &[]] {
        let mut with = unknown.clone();
        prost::encoding::encode_key(3, prost::encoding::WireType::LengthDelimited, &mut with);
        with.put_u8(call.len() as u8);
        with.extend_from_slice(call);
        let error = decode_batch(&with.freeze()).unwrap_err();
        assert_eq!(error, MalformedError::Missing("call.command"));
    }
    unknown.clear();
    assert_eq!(decode_batch(&unknown.freeze()), Err(MalformedError::Missing("batch.at")));
}

#[test]
fn encoding_truncates_long_text() {
    let mut long = charge_op(1, quota());
    long.text = "ü".repeat(2_000).into();
    let batch = decode_batch(&encode_batch(&batch(0, vec![hit(long)]))).unwrap();
    let Command::Charge { charges, .. } = &batch.calls[0].command else { panic!("{batch:?}") };
    assert_eq!(charges[0].text.len(), TEXT_BYTES_MAX);
}

#[test]
fn replies_keep_their_own_times() {
    let mut replica = Replica::new();
    replica.apply(&batch(0, vec![call(Command::SetBounds(BOUNDS))]));
    let idempotency = tollgate_core::command::Idempotency {
        key: "word".into(),
        fingerprint: tollgate_core::key::Fingerprint::from_halves(1, 2),
    };
    let again = tollgate_core::command::Call {
        idempotency: Some(idempotency),
        ..hit(charge_op(1, quota()))
    };
    replica.apply(&batch(5, vec![again.clone()]));
    let replies = replica.apply(&batch(9, vec![again, call(Command::Tick)]));
    let read = decode_replies(&encode_replies(&replies)).unwrap();
    let times: Vec<_> = read.iter().map(|result| result.at.log).collect();
    assert_eq!(times, [LogTime::from_nanos(5), LogTime::from_nanos(9)]);
    assert_eq!(read[1].reply, Reply::Done);
}
