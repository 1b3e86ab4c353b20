//! What a member can do before it is removed, after that, and when it is added again.

use std::sync::Arc;
use std::time::Duration;

use openraft::network::{RPCOption, RaftNetworkFactory as _, RaftNetworkV2 as _};
use openraft::raft::VoteRequest;

use super::simulated::{NAMES, Nodes, PORT, options, pass, simulate, until};
use super::simulated_tests::{others, write};
use super::{Change, Cluster, NotChanged, NotWritten, Phase, changing};
use crate::group::NotProposed;
use crate::meta::{Expects, META_GROUP, Meta, Write};
use crate::network::Refusal;
use crate::types::{Member, RaftVote};

const A_SECOND: Duration = Duration::from_secs(1);

/// Has `by` remove a member. Right after a fault it may be refused.
async fn remove(nodes: &Nodes, by: &str, name: &str) {
    while nodes.node(by).spec().unwrap().named(name).is_some() {
        let _ = nodes.node(by).change(Change::Remove(name.into())).await;
        pass(Duration::from_millis(50)).await;
    }
}

fn writes() -> Vec<Write> {
    vec![Write { key: "k".into(), value: Some("v".into()), expects: Expects::Anything }]
}

/// Does something where a node's own work is done, by its own clock.
async fn at<T: Send + 'static>(
    node: &Cluster,
    work: impl Future<Output = T> + Send + 'static,
) -> T {
    node.resident.tasks.spawn_on(work, &node.resident.runtime).await.unwrap()
}

/// Has `from` bring writes to whoever leads group 0, whatever it thinks of itself.
async fn forward(nodes: &Nodes, from: &str, leader: &str) -> Result<(), NotProposed> {
    let (node, to) = (nodes.node(from), nodes.node(leader).id());
    let forwarder = node.forwarder().unwrap();
    let forwarded =
        async move { forwarder.forward(to, META_GROUP, Meta::writing(&writes())).await.map(drop) };
    at(&node, forwarded).await
}

/// Whether `to` looks at a vote of `from`, which is not granted.
async fn is_candidate(nodes: &Nodes, from: &str, to: &str) -> bool {
    let mut factory = nodes.node(from).resident.running().unwrap().factory.for_group(1);
    let id = nodes.node(to).id();
    let member = Member { name: to.into(), address: format!("{to}:{PORT}") };
    let request = VoteRequest::new(RaftVote::new(1, nodes.node(from).id()), None);
    let response = async move {
        let mut way = factory.new_heartbeat_client(id, &member).await;
        way.pre_vote(request, RPCOption::new(A_SECOND)).await.is_ok()
    };
    at(&nodes.node(from), response).await
}

fn is_removed(nodes: &Nodes, name: &str) -> bool {
    matches!(nodes.phase(name), Some(Phase::Removed(_)))
}

#[test]
fn a_removed_member_is_refused_until_readmitted() {
    simulate(21, options, |nodes| async move {
        nodes.are_members(&NAMES).await;
        let (leader, _) = nodes.leader(&NAMES, META_GROUP).unwrap();
        let [gone, other] = others(leader);
        let rest = others(gone);
        assert_eq!(forward(&nodes, gone, leader).await, Ok(()));
        assert!(is_candidate(&nodes, gone, other).await);

        remove(&nodes, other, gone).await;
        until("it knows of it", || is_removed(&nodes, gone)).await;
        let refused = nodes.node(gone).change(Change::Invite("d".into())).await.unwrap_err();
        let NotChanged::Refused(why) = refused else { panic!("{refused:?}") };
        assert!(why.contains(&format!("tollgate cluster add {gone}")), "{why}");
        assert_eq!(nodes.node(gone).write(writes()).await, Err(NotWritten::Removed));
        // The others do not rely on that.
        assert_eq!(forward(&nodes, gone, leader).await, Err(NotProposed::NotLeader(None)));
        let counted = nodes.node(leader).status().refusals;
        assert!(counted.iter().any(|(of, count)| *of == Refusal::NotMember && *count > 0));
        until("every group is without it", || {
            let id = nodes.node(gone).id();
            rest.iter().all(|name| (0..=2).all(|group| !nodes.group(name, group).has_voter(id)))
        })
        .await;
        nodes.are_members(&rest).await;
        assert!(!is_candidate(&nodes, gone, other).await);
        assert!(is_candidate(&nodes, leader, other).await);
        write(&nodes, &rest, 1, 10).await;

        nodes.node(other).change(Change::Invite(gone.into())).await.unwrap();
        nodes.crash(gone);
        nodes.bounce(gone);
        nodes.are_members(&NAMES).await;
        assert_eq!(nodes.node(gone).change(Change::Invite("d".into())).await, Ok(()));
    });
}

#[test]
fn a_member_removed_while_away_disturbs_nobody() {
    simulate(22, options, |nodes| async move {
        nodes.are_members(&NAMES).await;
        let gone = "c";
        let rest = others(gone);
        rest.iter().for_each(|name| turmoil::partition(gone, *name));
        until("the others go on", || (0..=2).all(|group| nodes.leader(&rest, group).is_some()))
            .await;
        remove(&nodes, rest[0], gone).await;
        // By then each of the two leads its share.
        pass(Duration::from_secs(15)).await;
        assert!(!is_removed(&nodes, gone), "it cannot know yet");
        let leaders = || [0, 1, 2].map(|group| nodes.leader(&rest, group));
        let before = leaders();
        rest.iter().for_each(|name| turmoil::repair(gone, *name));
        until("it knows of it", || is_removed(&nodes, gone)).await;
        pass(Duration::from_secs(2)).await;
        assert_eq!(leaders(), before);
    });
}

#[test]
fn nobody_resumes_from_a_removed_member() {
    simulate(24, options, |nodes| async move {
        nodes.are_members(&NAMES).await;
        let gone = "c";
        let rest = others(gone);
        remove(&nodes, rest[0], gone).await;
        until("it knows of it", || is_removed(&nodes, gone)).await;
        rest.into_iter().for_each(|name| nodes.crash(name));
        rest.into_iter().for_each(|name| nodes.bounce(name));
        let waits = |name: &&str| match nodes.phase(name) {
            Some(Phase::Waiting { missing }) => missing == [gone],
            _ => false,
        };
        until("they wait for it", || rest.iter().all(waits)).await;
        nodes.crash(gone);
        nodes.bounce(gone);
        nodes.are_members(&NAMES).await;
    });
}

#[test]
fn the_leader_refuses_changes_by_non_members() {
    simulate(23, options, |nodes| async move {
        nodes.are_members(&NAMES).await;
        let (leader, _) = nodes.leader(&NAMES, META_GROUP).unwrap();
        let node = nodes.node(leader);
        until("all know who they are", || {
            node.spec().unwrap().level() >= crate::meta::LEVEL_OF_CHANGE_SENDERS
        })
        .await;
        let ask = async |from: u64, name: &str| {
            let change = Change::Invite(name.into());
            let request = change.to_message(node.spec().unwrap().cluster(), from);
            let resident = Arc::clone(&node.resident);
            let answered = async move { changing::answer(&resident, request).await };
            at(&node, answered).await.unwrap().refused
        };
        for stranger in [0, 7] {
            assert!(ask(stranger, "d").await.contains("removed"), "{stranger}");
        }
        assert!(node.spec().unwrap().invited().is_empty());
        let [member, _] = others(leader);
        assert_eq!(ask(nodes.node(member).id(), "d").await, "");
        assert!(node.spec().unwrap().invited().contains("d"));
    });
}
