//! What a member can do before it is removed, after that, and when it is added again.

use std::sync::Arc;
use std::time::Duration;

use openraft::network::{RPCOption, RaftNetworkV2 as _};
use openraft::raft::VoteRequest;

use super::cluster_tests::{others, write};
use super::fixture::{NAMES, Nodes, PORT, advance, options, run_on, simulate, wait_until};
use super::{ChangeError, ClusterChange, Phase, WriteError, admin};
use crate::group::ProposeError;
use crate::meta::{META_GROUP, MetaState, Precondition, RecordWrite};
use crate::network::Refusal;
use crate::types::{Member, RaftVote};

const A_SECOND: Duration = Duration::from_secs(1);

/// Has `by` remove a member. Right after a fault it may be refused.
async fn remove(nodes: &Nodes, by: &str, name: &str) {
    while nodes.node(by).spec().unwrap().by_name(name).is_some() {
        let _ = nodes.node(by).change(ClusterChange::Remove(name.into())).await;
        advance(Duration::from_millis(50)).await;
    }
}

fn writes() -> Vec<RecordWrite> {
    vec![RecordWrite { key: "k".into(), value: Some("v".into()), precondition: Precondition::Any }]
}

/// Forwards writes from `from` to group 0's leader, bypassing its own membership check.
async fn forward(nodes: &Nodes, from: &str, leader: &str) -> Result<(), ProposeError> {
    let (node, to) = (nodes.node(from), nodes.node(leader).id());
    let forwarder = node.forwarder().unwrap();
    let forwarded = async move {
        forwarder.forward(to, META_GROUP, MetaState::write_entry(&writes())).await.map(drop)
    };
    run_on(&node, forwarded).await
}

/// Whether `to` considers a vote request of `from`; it is never granted.
async fn is_candidate(nodes: &Nodes, from: &str, to: &str) -> bool {
    let factory = nodes.node(from).inner.running().unwrap().factory.for_group(1);
    let id = nodes.node(to).id();
    let member = Member { name: to.into(), address: format!("{to}:{PORT}") };
    let request = VoteRequest::new(RaftVote::new(1, nodes.node(from).id()), None);
    let response = async move {
        let mut client = factory.network(id, &member);
        client.pre_vote(request, RPCOption::new(A_SECOND)).await.is_ok()
    };
    run_on(&nodes.node(from), response).await
}

fn is_removed(nodes: &Nodes, name: &str) -> bool {
    matches!(nodes.phase(name), Some(Phase::Removed(_)))
}

#[test]
fn removed_member_is_refused_until_readmitted() {
    simulate(21, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let (leader, _) = nodes.leader(&NAMES, META_GROUP).unwrap();
        let [gone, other] = others(leader);
        let rest = others(gone);
        assert_eq!(forward(&nodes, gone, leader).await, Ok(()));
        assert!(is_candidate(&nodes, gone, other).await);

        remove(&nodes, other, gone).await;
        wait_until("it knows of it", || is_removed(&nodes, gone)).await;
        let refused = nodes.node(gone).change(ClusterChange::Invite("d".into())).await.unwrap_err();
        let ChangeError::Refused(reason) = refused else { panic!("{refused:?}") };
        assert!(reason.contains(&format!("tollgate cluster add {gone}")), "{reason}");
        assert_eq!(nodes.node(gone).write(writes()).await, Err(WriteError::Removed));
        // The others do not rely on that.
        assert_eq!(forward(&nodes, gone, leader).await, Err(ProposeError::NotLeader(None)));
        let counted = nodes.node(leader).status().refusals;
        assert!(counted.iter().any(|(of, count)| *of == Refusal::NotMember && *count > 0));
        wait_until("every group is without it", || {
            let id = nodes.node(gone).id();
            rest.iter().all(|name| (0..=2).all(|group| !nodes.group(name, group).has_voter(id)))
        })
        .await;
        nodes.wait_members(&rest).await;
        assert!(!is_candidate(&nodes, gone, other).await);
        assert!(is_candidate(&nodes, leader, other).await);
        write(&nodes, &rest, 1, 10).await;

        nodes.node(other).change(ClusterChange::Invite(gone.into())).await.unwrap();
        nodes.crash(gone);
        nodes.bounce(gone);
        nodes.wait_members(&NAMES).await;
        assert_eq!(nodes.node(gone).change(ClusterChange::Invite("d".into())).await, Ok(()));
    });
}

#[test]
fn removal_during_partition_keeps_leaders() {
    simulate(22, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let gone = "c";
        let rest = others(gone);
        rest.iter().for_each(|name| turmoil::partition(gone, *name));
        wait_until("the others go on", || {
            (0..=2).all(|group| nodes.leader(&rest, group).is_some())
        })
        .await;
        remove(&nodes, rest[0], gone).await;
        // By then each of the two leads its share.
        advance(Duration::from_secs(15)).await;
        assert!(!is_removed(&nodes, gone), "it cannot know yet");
        let leaders = || [0, 1, 2].map(|group| nodes.leader(&rest, group));
        let before = leaders();
        rest.iter().for_each(|name| turmoil::repair(gone, *name));
        wait_until("it knows of it", || is_removed(&nodes, gone)).await;
        advance(Duration::from_secs(2)).await;
        assert_eq!(leaders(), before);
    });
}

#[test]
fn nobody_resumes_from_a_removed_member() {
    simulate(24, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let gone = "c";
        let rest = others(gone);
        remove(&nodes, rest[0], gone).await;
        wait_until("it knows of it", || is_removed(&nodes, gone)).await;
        rest.into_iter().for_each(|name| nodes.crash(name));
        rest.into_iter().for_each(|name| nodes.bounce(name));
        let waits = |name: &&str| match nodes.phase(name) {
            Some(Phase::Waiting { missing }) => missing == [gone],
            _ => false,
        };
        wait_until("they wait for it", || rest.iter().all(waits)).await;
        nodes.crash(gone);
        nodes.bounce(gone);
        nodes.wait_members(&NAMES).await;
    });
}

#[test]
fn leader_refuses_changes_by_non_members() {
    simulate(23, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let (leader, _) = nodes.leader(&NAMES, META_GROUP).unwrap();
        let node = nodes.node(leader);
        let invite = async |from: u64, name: &str| {
            let change = ClusterChange::Invite(name.into());
            let request = change.to_message(node.spec().unwrap().cluster(), from);
            let inner = Arc::clone(&node.inner);
            let result = async move { admin::handle_change(&inner, request).await };
            run_on(&node, result).await.unwrap().refused
        };
        for non_member in [0, 7] {
            assert_eq!(invite(non_member, "d").await, admin::SENDER_REMOVED, "{non_member}");
        }
        assert!(node.spec().unwrap().invited().is_empty());
        let [member, _] = others(leader);
        assert_eq!(invite(nodes.node(member).id(), "d").await, "");
        assert!(node.spec().unwrap().invited().contains("d"));
    });
}
