//! The JSON fields of `tollgate cluster status`, which scripts rely on.

use tollgate_admin_api::view::{
    ClusterHealth, ClusterView, GatewayView, GroupView, LayoutView, MemberView,
};

use super::{fields, some, text};

#[test]
fn the_cluster_has_its_fields() {
    let member = MemberView {
        name: text(),
        id: some(),
        address: text(),
        leads: vec![1],
        state: text(),
        round_trip_seconds: Some(1.0),
        zone: some(),
        leaving: true,
    };
    let group = GroupView {
        group: 1,
        leader: some(),
        state: text(),
        replicas: vec![text()],
        moving_to: vec![text()],
        stalled_to: vec![text()],
        failures_tolerated: 1,
        term: 1,
        last_index: 1,
        committed_index: 1,
        applied_index: 1,
        snapshot_index: 1,
        log_bytes: 1,
        keys: 1,
        bytes: 1,
        sessions: 1,
        reservations: 1,
        state_hash: some(),
    };
    let view = ClusterView {
        node: text(),
        id: text(),
        cluster: some(),
        is_whole: true,
        health: ClusterHealth::default(),
        troubles: vec![text()],
        feature_level: 1,
        invited: vec![text()],
        members: vec![member],
        groups: vec![group],
        layout: Some(LayoutView::default()),
        gateway: GatewayView::default(),
    };
    let expected = "asked asked.batches asked.calls asked.denied_from_memory asked.resent \
                    asked.unanswered cluster feature_level groups groups[].applied_index groups[].bytes \
                    groups[].committed_index groups[].failures_tolerated groups[].group \
                    groups[].keys groups[].last_index groups[].leader groups[].log_bytes \
                    groups[].moving_to groups[].replicas groups[].reservations groups[].sessions \
                    groups[].snapshot_index groups[].stalled_to \
                    groups[].state groups[].state_hash groups[].term \
                    health health.decision_seconds health.election_seconds \
                    health.failures_tolerated health.links_cut health.members_up id \
                    invited is_whole layout layout.moves_left layout.moving layout.replicas \
                    layout.survives_zone_loss members members[].address members[].id \
                    members[].leads members[].leaving members[].name \
                    members[].round_trip_seconds members[].state members[].zone node troubles";
    assert_eq!(fields(&view), expected);
}
