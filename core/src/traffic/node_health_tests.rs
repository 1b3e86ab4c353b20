//! Tests of the choice among nodes, and of the timeouts for them.

use super::*;

const SECOND: Duration = Duration::from_secs(1);

const fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

fn respond(node: &NodeHealth, elapsed: u64) -> Duration {
    node.record_check(NodeCheck::Responded { state: NodeState::Serving, elapsed: millis(elapsed) })
}

fn node(round_trip: u64) -> NodeHealth {
    let node = NodeHealth::default();
    respond(&node, round_trip);
    node
}

fn best(nodes: &[NodeHealth]) -> Vec<usize> {
    (0..nodes.len()).filter(|index| BestNodes::among(nodes).contains(&nodes[*index])).collect()
}

#[test]
fn equally_near_nodes_share_calls() {
    assert_eq!(best(&[0, 2, 10].map(node)), [0, 1]);
    assert_eq!(best(&[300, 150, 170].map(node)), [1, 2]);
    assert_eq!(best(&[NodeHealth::default(), NodeHealth::default()]), [0, 1]);
}

#[test]
fn state_counts_before_distance() {
    let nodes = [1, 80, 300].map(node);
    nodes[0]
        .record_check(NodeCheck::Responded { state: NodeState::NotServing, elapsed: millis(1) });
    assert_eq!(best(&nodes), [1]);
    nodes[1].record_check(NodeCheck::Failed);
    assert_eq!(best(&nodes), [2]);
    nodes[2].record_check(NodeCheck::TimedOut);
    assert_eq!(best(&nodes), [0], "a draining node still decides");
    respond(&nodes[1], 80);
    assert_eq!(best(&nodes), [1]);
}

#[test]
fn failure_expires_or_ends_with_restart() {
    let nodes = [1, 80].map(node);
    nodes[0].set_failing(true);
    for _ in 0..FAILING_CHECKS {
        assert_eq!(best(&nodes), [1]);
        respond(&nodes[0], 1);
    }
    assert_eq!(best(&nodes), [0]);
    nodes.iter().for_each(|node| node.set_failing(true));
    assert_eq!(best(&nodes), [0, 1]);
    nodes[0].record_check(NodeCheck::Failed);
    respond(&nodes[0], 1);
    assert_eq!(best(&nodes), [0]);
}

#[test]
fn round_trip_follows_only_lasting_change() {
    for (round_trip, checks) in [(30, SAMPLES), (150, OUTLIERS_MIN)] {
        let node = node(1);
        for _ in 0..checks {
            assert_eq!(node.round_trip(), Some(millis(1)));
            respond(&node, round_trip);
        }
        assert_eq!(node.round_trip(), Some(millis(round_trip)));
    }
}

#[test]
fn node_beyond_timeout_is_measured() {
    let node = node(1);
    for expected in [504, 1_004, 2_004, 2_004] {
        assert_eq!(node.check_timeout(), millis(expected));
        node.record_check(NodeCheck::TimedOut);
    }
    assert_eq!(respond(&node, 1_400), Duration::ZERO);
    assert_eq!(respond(&node, 700), CHECK_INTERVAL);
    assert_eq!(node.check_timeout(), millis(3_300));
}

#[test]
fn call_timeout_follows_both_distances() {
    assert_eq!(NodeHealth::default().call_timeout(SECOND), millis(2_200));
    assert_eq!(node(150).call_timeout(SECOND), millis(1_600));
    let near = node(1);
    for (call, expected) in [(300, 2_196), (60_000, 2_996), (0, 1_004)] {
        (0..100).for_each(|_| near.record_call(millis(call)));
        assert_eq!(near.call_timeout(SECOND), millis(expected));
    }
}
