//! Tests of blocks: lookups against a naive model, expiry and agents' copies.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use proptest::prelude::*;
use serde_json::json;
use tollgate_auth::Identity;
use tollgate_core::time::{Clock as _, ManualClock};
use tollgate_testing::block_on::BlockOn as _;

use super::*;
use crate::Registry;

const NOW: Wall = Wall::from_nanos(1_800_000_000_000_000_000);

fn block(target: BlockTarget) -> Block {
    Block {
        target,
        reason: "test".into(),
        created: NOW,
        until: None,
        scope: crate::ProviderScope::default(),
    }
}

fn network(text: &str) -> Block {
    block(BlockTarget::network(text).unwrap())
}

fn registry() -> Arc<Registry> {
    Registry::in_memory(Arc::new(ManualClock::default()))
}

#[test]
fn block_ends_and_is_swept() {
    let clock = Arc::new(ManualClock::starting_at(NOW));
    let registry = Registry::in_memory(Arc::clone(&clock) as _);
    let lifetime = Duration::from_secs(60);
    let end = NOW.plus(lifetime);
    let timed = Block { until: Some(end), ..network("192.0.2.9/24") };
    registry.block(std::slice::from_ref(&timed), NOW).block_on().unwrap();
    let find = |text: &str, now| registry.blocks().for_address(text.parse().ok(), now);
    assert_eq!(find("192.0.2.200", NOW).as_deref(), Some(&timed));
    assert_eq!(find("::ffff:192.0.2.1", NOW).as_deref(), Some(&timed));
    assert_eq!(
        [find("192.0.3.1", NOW), find("::c000:201", NOW), find("192.0.2.1", end)],
        [None, None, None]
    );
    registry.block(&[network("2001:db8::/32")], end).block_on().unwrap();
    assert!(find("192.0.2.1", NOW).is_some(), "only the wall clock has moved");
    clock.advance(lifetime);
    registry.block(&[network("2001:db8::/32")], end.plus(lifetime)).block_on().unwrap();
    assert_eq!(registry.blocks().len(), 1);
    assert!(find("2001:db8:1::1", end).is_some());
}

#[test]
fn issuer_narrows_a_users_block() {
    let registry = registry();
    let user =
        |issuer: &str| block(BlockTarget::User { name: "ann".into(), issuer: issuer.into() });
    let ann = |issuer: Option<&str>| Identity {
        user: Some("ann".into()),
        claims: issuer.and_then(|iss| json!({"iss": iss}).as_object().cloned().map(Arc::new)),
        ..Identity::default()
    };
    let is_blocked = |who: Identity| registry.blocks().for_identity(Some(&who), NOW).is_some();
    let blocked = || [Some("a"), Some("b"), None].map(|issuer| is_blocked(ann(issuer)));
    registry.block(&[user("a"), block(BlockTarget::Client("ann".into()))], NOW).block_on().unwrap();
    assert_eq!(blocked(), [true, false, false]);
    assert!(is_blocked(Identity { client: Some("ann".into()), ..Identity::default() }));
    registry.block(&[user("")], NOW).block_on().unwrap();
    assert_eq!(blocked(), [true; 3]);
    registry.unblock(&[user("").target.id(), user("a").target.id()]).block_on().unwrap();
    assert_eq!(blocked(), [false; 3]);
}

#[test]
fn agent_copies_many_blocks_in_parts() {
    let (node, agent) = (BlockTable::default(), BlockTable::default());
    let client = |index| block(BlockTarget::Client(format!("{index:0200}").into()));
    node.replace((0..5_000).map(client));
    let synchronize = || {
        let responses = std::iter::repeat_with(|| node.changes(&agent.changes_request()));
        let responses = responses.inspect(|response| agent.apply_changes(response));
        let last = responses.enumerate().find(|(_, response)| !response.has_more).unwrap();
        assert_eq!((agent.digest(), agent.len()), (node.digest(), node.len()));
        (last.0 + 1, last.1.partitions.len())
    };
    assert!(synchronize().0 > 1);
    node.update(|blocks| blocks.remove(client(7).target.id()));
    assert_eq!(synchronize(), (1, 1));
    node.update(|blocks| blocks.insert(Block { until: Some(NOW), ..client(8) }));
    assert_eq!(synchronize(), (1, 1));
    assert_eq!(agent.find(client(8).target.id()).unwrap().until, Some(NOW));
}

proptest! {
    #[test]
    fn lookups_agree_with_a_list(
        changes in prop::collection::vec((0..64_u32, 25..=32_u8, any::<bool>()), 0..40),
    ) {
        let (table, mut model) = (BlockTable::default(), Vec::new());
        for (bits, length, is_added) in changes {
            let network = IpNet::new(Ipv4Addr::from_bits(bits).into(), length).unwrap().trunc();
            let target = BlockTarget::Network(network);
            model.retain(|other| *other != network);
            model.extend(is_added.then_some(network));
            table.update(|all| if is_added { all.insert(block(target)) } else { all.remove(target.id()) });
        }
        for address in (0..130).map(|bits| IpAddr::from(Ipv4Addr::from_bits(bits))) {
            let expected = model.iter().any(|network| network.contains(&address));
            prop_assert_eq!(table.for_address(Some(address), NOW).is_some(), expected);
        }
        prop_assert_eq!(table.digest() == 0, model.is_empty());
    }
}

#[test]
fn full_table_makes_room_by_time_but_not_by_a_step() {
    let day = Duration::from_hours(24);
    let clock = Arc::new(ManualClock::starting_at(NOW.plus(day)));
    let registry = Registry::in_memory(Arc::clone(&clock) as _);
    let until = NOW.plus(day * 2);
    let timed =
        |n: usize| Block { until: Some(until), ..block(BlockTarget::Client(n.to_string().into())) };
    for part in Vec::from_iter((0..crate::BLOCKS_MAX).map(timed)).chunks(1_000) {
        registry.block(part, clock.wall()).block_on().unwrap();
    }
    let add = || registry.block(&[network("192.0.2.0/24")], until).block_on();
    assert_eq!(add(), Err(crate::BlockError::Full));
    assert_eq!(registry.blocks().len(), crate::BLOCKS_MAX);
    // The node has run for only half of their lifetime.
    clock.advance(day);
    assert_eq!(add(), Ok(()));
}
