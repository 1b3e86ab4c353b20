//! The text of `tollgate cluster status`.

use tollgate_admin_api::view::{ClusterView, GroupView, LayoutView, MemberView};
use tollgate_core::text::counted;

use super::output::{Style, Table, Tone, cell, human_count, human_size, sanitize};

/// Whether a leader, a member or a link is missing.
pub(super) fn is_degraded(view: &ClusterView) -> bool {
    // After a restore, the other members are only invited.
    if view.invited.len() >= view.members.len() {
        return true;
    }
    !view.is_whole || view.health.members_up < view.members.len() || view.health.links_cut > 0
}

pub(super) fn text(view: &ClusterView, style: &Style) -> String {
    let ClusterView { node, cluster, members, invited, groups, gateway, .. } = view;
    let problems = view.troubles.iter().map(|problem| format!("  {}\n", sanitize(problem)));
    let state = summary(view, style);
    let mut text = format!("Cluster {state}. This node: {}\n", sanitize(node));
    text.extend(problems);
    text.push('\n');
    text.push_str(&members_table(members, view.layout.is_some(), style));
    if !invited.is_empty() {
        text.push_str(&format!("Invited to join: {}\n", sanitize(&invited.join(", "))));
    }
    if !groups.is_empty() {
        text.push_str(&format!("\n{}", groups_table(groups, view.layout.is_some(), style)));
    }
    text.push_str(&format!("\ncluster ID  {}\n", sanitize(cluster.as_deref().unwrap_or("-"))));
    if let Some(layout) = view.layout {
        text.push_str(&format!("replicas    {}\n", layout_text(layout)));
    }
    if view.is_whole {
        let decision = milliseconds(view.health.decision_seconds);
        let election = milliseconds(view.health.election_seconds);
        text.push_str(&format!(
            "network     {decision} latency per exact decision; election timeout {election}\n"
        ));
    }
    let counts = [
        (gateway.calls, "proposal"),
        (gateway.batches, "batch"),
        (gateway.resent, "retry"),
        (gateway.denied_from_memory, "cached denial"),
        (gateway.unanswered, "timeout"),
    ];
    let counts = counts.map(|(count, noun)| counted(human_count(count), noun));
    text.push_str(&format!("this node   {}\n", counts.join(", ")));
    text
}

fn summary(view: &ClusterView, style: &Style) -> String {
    if view.cluster.is_none() {
        return style.tone(Tone::Bad, "not bootstrapped: waiting for all members to start");
    }
    let up = format!("{} of {} members up", view.health.members_up, view.members.len());
    if !view.is_whole {
        let state = style.tone(Tone::Bad, "unavailable");
        if view.groups.iter().all(|group| group.leader.is_some()) {
            return format!("{state}: {up}");
        }
        return format!("{state}: {up}, a Raft group has no reachable leader");
    }
    let state = if is_degraded(view) {
        style.tone(Tone::Bad, "degraded")
    } else {
        style.tone(Tone::Good, "healthy")
    };
    match view.health.failures_tolerated {
        0 => format!("{state}: {up}, tolerates no further failure"),
        count => format!("{state}: {up}, tolerates {}", counted(count, "member failure")),
    }
}

pub(super) fn layout_text(layout: LayoutView) -> String {
    let state = match layout.moving + layout.moves_left {
        0 => "balanced".to_owned(),
        moves => format!("rebalancing, {} left", counted(moves, "move")),
    };
    let zones = if layout.survives_zone_loss { "; survives the loss of a zone" } else { "" };
    format!("{} of each counter; {state}{zones}", layout.replicas)
}

pub(super) fn milliseconds(seconds: f64) -> String {
    format!("{:.1}ms", seconds * 1_000.0)
}

fn members_table(members: &[MemberView], has_layout: bool, style: &Style) -> String {
    let zone = if has_layout { "ZONE" } else { "+ZONE" };
    let mut table =
        Table::new(&["=MEMBER", "ADDRESS", "LEADER OF", "ID", "STATE", ">ROUND TRIP", zone]);
    for MemberView { name, id, address, leads, state, round_trip_seconds, zone, leaving } in members
    {
        let state = if *leaving { format!("{state}, leaving") } else { state.clone() };
        let leads: Vec<_> = leads.iter().map(u32::to_string).collect();
        let leads = (!leads.is_empty()).then(|| leads.join(", "));
        table.row([
            name.clone(),
            address.clone(),
            cell(leads),
            cell(id.clone()),
            state,
            cell(round_trip_seconds.map(milliseconds)),
            cell(zone.clone()),
        ]);
    }
    table.text(style, "No members")
}

fn groups_table(groups: &[GroupView], has_layout: bool, style: &Style) -> String {
    // Hashes compare only at the same applied index.
    let has_hashes = groups.iter().any(|group| group.state_hash.is_some());
    let mut table = Table::new(&[
        "=GROUP",
        "LEADER",
        "STATE",
        ">TERM",
        ">COMMITTED",
        ">LAG",
        ">COUNTERS",
        "+>LAST INDEX",
        if has_hashes { ">APPLIED" } else { "+>APPLIED" },
        "+>SNAPSHOT",
        "+>LOG SIZE",
        "+>MEMORY",
        "+>SESSIONS",
        "+>RESERVATIONS",
        if has_hashes { "=STATE HASH" } else { "+STATE HASH" },
        if has_layout { ">TOLERATES" } else { "+>TOLERATES" },
        if has_layout { "REPLICAS" } else { "+REPLICAS" },
    ]);
    for group in groups {
        let behind = group.committed_index.saturating_sub(group.applied_index);
        table.row([
            if group.group == 0 { "0 (meta)".to_owned() } else { group.group.to_string() },
            cell(group.leader.clone()),
            group.state.clone(),
            group.term.to_string(),
            group.committed_index.to_string(),
            behind.to_string(),
            group.keys.to_string(),
            group.last_index.to_string(),
            group.applied_index.to_string(),
            group.snapshot_index.to_string(),
            human_size(group.log_bytes),
            human_size(group.bytes),
            group.sessions.to_string(),
            group.reservations.to_string(),
            cell(group.state_hash.clone()),
            group.failures_tolerated.to_string(),
            match group.moving_to.is_empty() {
                true => group.replicas.join(", "),
                false => format!("{} -> {}", group.replicas.join(", "), group.moving_to.join(", ")),
            },
        ]);
    }
    table.text(style, "No Raft groups")
}

#[cfg(test)]
mod tests {
    use tollgate_admin_api::view::{ClusterHealth, GatewayView};

    use super::*;

    fn view(leader: Option<&str>) -> ClusterView {
        let group = |group| GroupView {
            group,
            leader: leader.map(str::to_owned),
            state: "follower".to_owned(),
            term: 4,
            last_index: 12,
            committed_index: 11,
            applied_index: 9,
            log_bytes: 100,
            keys: 7,
            bytes: 900,
            sessions: 3,
            ..GroupView::default()
        };
        let member = |name: &str, leads| MemberView {
            name: name.to_owned(),
            id: Some("00000000000000aa".to_owned()),
            address: format!("{name}:7600"),
            leads,
            state: "up".to_owned(),
            round_trip_seconds: Some(0.035),
            ..MemberView::default()
        };
        ClusterView {
            node: "a".to_owned(),
            id: "00000000000000aa".to_owned(),
            cluster: Some("c0ffee".to_owned()),
            is_whole: leader.is_some(),
            health: ClusterHealth { members_up: 2, ..ClusterHealth::default() },
            troubles: leader.is_none().then(|| "a and b are gone".to_owned()).into_iter().collect(),
            members: vec![member("a", vec![]), member("b", vec![0, 1])],
            feature_level: 2,
            invited: vec!["d".to_owned()],
            groups: vec![group(0), group(1)],
            layout: None,
            gateway: GatewayView::default(),
        }
    }

    #[test]
    fn tables_show_leaders_and_progress() {
        let text = text(&view(Some("b")), &Style::default());
        for part in
            ["c0ffee", "healthy", "2 of 2", "35.0ms", "b       b:7600   0, 1", ": d\n", "meta"]
        {
            assert!(text.contains(part), "{part} in {text}");
        }
        let row = text.lines().find(|line| line.starts_with("1 ")).unwrap();
        let cells: Vec<_> = row.split_whitespace().collect();
        assert_eq!(cells, ["1", "b", "follower", "4", "11", "2", "7"]);
    }

    #[test]
    fn layout_shows_zones_moves_and_the_margin_of_each_group() {
        let mut view = view(Some("b"));
        view.layout =
            Some(LayoutView { replicas: 3, moving: 1, moves_left: 4, ..Default::default() });
        (view.members[0].zone, view.members[0].leaving) = (Some("east".to_owned()), true);
        let group = &mut view.groups[1];
        (group.replicas, group.moving_to) = (vec!["a".to_owned()], vec!["b".to_owned()]);
        group.failures_tolerated = 1;
        let text = text(&view, &Style::default());
        for part in
            ["up, leaving", "east", "1  a -> b", "3 of each counter; rebalancing, 5 moves left"]
        {
            assert!(text.contains(part), "{part} in {text}");
        }
    }

    #[test]
    fn requested_hashes_need_no_wide_output() {
        let mut view = view(Some("b"));
        view.groups[1].state_hash = Some("5eed".to_owned());
        let text = text(&view, &Style::default());
        assert!(text.contains("APPLIED") && text.contains("5eed"), "{text}");
    }

    #[test]
    fn missing_member_degrades_the_summary() {
        let mut view = view(Some("b"));
        view.members.push(view.members[0].clone());
        let text = text(&view, &Style::default());
        assert!(
            is_degraded(&view) && text.contains("degraded") && text.contains("2 of 3"),
            "{text}"
        );
    }

    #[test]
    fn restored_member_alone_is_degraded() {
        let mut view = view(Some("b"));
        view.members.remove(0);
        assert!(is_degraded(&view));
    }

    #[test]
    fn leaderless_group_is_reported_first() {
        let text = text(&view(None), &Style::default());
        assert!(text.lines().next().unwrap().contains("unavailable"), "{text}");
        assert!(text.lines().nth(1) == Some("  a and b are gone"), "{text}");
    }
}
