//! A snapshot corrupted in transit is never accepted.

use std::collections::BTreeMap;

use bytes::Bytes;
use tollgate_core::command::GroupBounds;

use super::*;
use crate::machine::{GroupState, StateView};
use crate::meta::{ClusterId, ClusterSpec, Incarnation, META_GROUP, MetaState};
use crate::types::{Member, Membership, NodeId, SnapshotMeta, log_id};

const OWNER: GroupRef = GroupRef { cluster: ClusterId(0x1234_5678_9abc), group: META_GROUP };

fn members() -> BTreeMap<NodeId, Member> {
    let named = |name: &str| Member { name: name.to_owned(), address: format!("{name}:8084") };
    [(11, named("a")), (12, named("b")), (13, named("c"))].into()
}

fn state() -> (SnapshotMeta, StateView) {
    let mut meta = MetaState::new();
    let initial_members =
        members().into_iter().map(|(id, member)| Incarnation { id, member }).collect();
    let bounds = GroupBounds { keys_max: 1_000, bytes_max: 1 << 20, reservations_max: 10 };
    let spec =
        ClusterSpec::new(OWNER.cluster, [7; 16], 3, bounds, initial_members).expect("a spec");
    meta.apply(&MetaState::bootstrap_entry(&spec));
    let membership = Membership::new(Some(log_id(1, 1)), members().into());
    let covers = SnapshotMeta { last_log_id: Some(log_id(4, 99)), last_membership: membership };
    (covers, GroupState::Meta(meta).view())
}

fn frames() -> Vec<Bytes> {
    let (covers, view) = state();
    SnapshotEncoder::new(OWNER, &covers, view).collect()
}

fn decode(owner: GroupRef, frames: &[Bytes]) -> Result<(SnapshotMeta, StateView), SnapshotError> {
    let mut decoder = SnapshotDecoder::new(owner);
    for frame in frames {
        decoder.push(frame)?;
    }
    decoder.finish().map(|(covers, data)| (covers, data.into_view()))
}

fn text(view: &StateView) -> String {
    format!("{view:?}")
}

#[test]
fn intact_snapshot_round_trips() {
    let (covers, view) = state();
    let (decoded_meta, decoded) = decode(OWNER, &frames()).expect("taken");
    assert_eq!(decoded_meta, covers);
    assert_eq!(text(&decoded), text(&view));
}

#[test]
fn flipped_bits_are_rejected() {
    let frames = frames();
    assert_eq!(frames.len(), 3);
    for at in 0..frames.len() {
        for byte in 0..frames[at].len() {
            for bit in [0x01, 0x10, 0x80] {
                let mut corrupted = frames.clone();
                let mut frame = corrupted[at].to_vec();
                frame[byte] ^= bit;
                corrupted[at] = frame.into();
                let decoded = decode(OWNER, &corrupted);
                assert!(decoded.is_err(), "frame {at}, byte {byte}, bit {bit:02x}: {decoded:?}");
            }
        }
    }
}

#[test]
fn incomplete_or_reordered_frames_are_rejected() {
    let frames = frames();
    for len in 0..frames.len() {
        assert_eq!(decode(OWNER, &frames[..len]).err(), Some(SnapshotError::Truncated));
    }
    for at in 0..frames.len() {
        let mut missing = frames.clone();
        missing.remove(at);
        assert!(decode(OWNER, &missing).is_err());
        let mut doubled = frames.clone();
        doubled.insert(at, frames[at].clone());
        assert!(decode(OWNER, &doubled).is_err());
        for cut in 0..frames[at].len() {
            let mut short = frames.clone();
            short[at].truncate(cut);
            assert!(decode(OWNER, &short).is_err());
        }
        for other in at + 1..frames.len() {
            let mut swapped = frames.clone();
            swapped.swap(at, other);
            assert!(decode(OWNER, &swapped).is_err());
        }
    }
    let mut trailed = frames.clone();
    trailed.push(frames[1].clone());
    assert_eq!(decode(OWNER, &trailed).err(), Some(SnapshotError::Order(2)));
}

#[test]
fn wrong_group_or_cluster_is_rejected() {
    for owner in [GroupRef { group: 1, ..OWNER }, GroupRef { cluster: ClusterId(9), ..OWNER }] {
        assert_eq!(decode(owner, &frames()).err(), Some(SnapshotError::WrongOwner(OWNER)));
    }
}

#[test]
fn mixed_snapshot_frames_are_rejected() {
    let first = frames();
    let (covers, _) = state();
    let mut other = MetaState::new();
    other.apply(b"\xff");
    let second: Vec<_> =
        SnapshotEncoder::new(OWNER, &covers, GroupState::Meta(other).view()).collect();
    let mixed = [first[0].clone(), second[1].clone(), first[2].clone()];
    assert!(decode(OWNER, &mixed).is_err());
    let mixed = [first[0].clone(), first[1].clone(), second[2].clone()];
    assert!(decode(OWNER, &mixed).is_err());
}

#[test]
fn oversized_frame_is_rejected_early() {
    let len = FRAME_BYTES_MAX + 1;
    let decoded = decode(OWNER, &[Bytes::from(vec![1; len])]);
    assert_eq!(decoded.err(), Some(SnapshotError::Length(len)));
}
