//! Runs in which members come and go, replicas move, and a fault interrupts each move.

use std::time::Duration;

use futures_util::FutureExt as _;
use openraft_rt::WatchReceiver as _;

use super::clock::advance;
use super::disk::Survives;
use super::faults::{self, sleep_random};
use super::harness::{GROUPS, Harness};
use super::history::host_name;
use super::restarts::{self, loss_kind};
use super::rng::SimRng;
use crate::durable::Durability;
use crate::group::GroupId;
use crate::meta::{ClusterSpec, META_GROUP, Placement};
use crate::node::ClusterChange;

/// Moves that a run tries to interrupt.
const ROUNDS: usize = 5;
/// How long a member may be silent before it is replaced.
pub(super) const REPLACE_AFTER: Duration = Duration::from_secs(2);

/// The cluster of a run with moves.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shape {
    pub(super) hosts: usize,
    /// The hosts that bootstrap the cluster. The others join by themselves.
    pub(super) listed: usize,
    pub(super) replicas: u32,
    /// The hosts are in this many zones in turn.
    pub(super) zones: usize,
}

impl Shape {
    pub(super) fn draw(rng: &mut SimRng) -> Self {
        let hosts = *rng.pick(&[4, 4, 4, 5, 5, 6, 6, 7, 8, 9]);
        let replicas = if hosts > 5 && rng.percent(25) { 5 } else { 3 };
        let listed = if rng.percent(50) { hosts } else { replicas as usize };
        Self { hosts, listed, replicas, zones: *rng.pick(&[3, hosts]) }
    }
}

/// The steps of a move, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Planned,
    Learning,
    Joint,
    Promoted,
    Settled,
}

pub(super) const STEPS: [Step; 5] =
    [Step::Planned, Step::Learning, Step::Joint, Step::Promoted, Step::Settled];

/// Changes the members a few times, with a fault at another step of a move each time.
pub(super) async fn disturb_moves(harness: &Harness, rng: &mut SimRng) {
    let first = rng.index(STEPS.len());
    for step in STEPS.into_iter().cycle().skip(first).take(ROUNDS) {
        match wait_for_step(harness, step, rng).await {
            Some((group, placement)) => interrupt(harness, step, group, &placement, rng).await,
            None => faults::inject_transient(harness, rng).await,
        }
        if rng.percent(30) {
            faults::inject_transient(harness, rng).await;
        }
    }
    faults::heal(harness);
}

/// Waits until all hosts are members, and every group has its replicas and no others.
pub(super) async fn finish_moves(harness: &Harness, shape: Shape) -> bool {
    let deadline = harness.true_time.now() + patience(harness) * 8;
    let is_finished = |spec: &ClusterSpec| {
        let is_done = |it: &Placement| !it.is_moving && it.holders.len() == shape.replicas as usize;
        let is_tidy = |host: usize| {
            let has = |group| harness.cluster(host).and_then(|it| it.group(group)).is_some();
            (1..=GROUPS).all(|group| has(group) == spec.is_holder(host_name(host), group))
        };
        spec.members().len() == shape.hosts
            && harness.members().len() == shape.hosts
            && (0..shape.hosts).all(is_tidy)
            && spec.layout().is_some_and(|layout| {
                layout.leaving.is_empty()
                    && layout.groups.iter().all(is_done)
                    && layout.remaining_moves(&spec.names()) == 0
            })
    };
    while !newest_spec(harness).is_some_and(|spec| is_finished(&spec)) {
        if harness.true_time.now() > deadline {
            describe_replicas(harness);
            return false;
        }
        bring_back(harness, true);
        advance(Duration::from_millis(200)).await;
    }
    true
}

/// Records the layout and the state of every replica, which show why a move does not end.
fn describe_replicas(harness: &Harness) {
    harness.event(format!("{:?}", newest_spec(harness)));
    for (group, host) in (0..=GROUPS).flat_map(|it| (0..harness.hosts.len()).map(move |h| (it, h)))
    {
        let Some(replica) = harness.cluster(host).and_then(|it| it.group(group)) else { continue };
        let (name, metrics) = (host_name(host), replica.raft().metrics());
        let metrics = metrics.borrow_watched();
        harness.event(format!("{name} in {group}: {}, {:?}", *metrics, replica.last_acked()));
    }
}

/// The time within which a move should reach any step.
fn patience(harness: &Harness) -> Duration {
    Duration::from_secs(5) + harness.network.round_trip() * 30
}

fn newest_spec(harness: &Harness) -> Option<std::sync::Arc<ClusterSpec>> {
    let specs = (0..harness.hosts.len()).filter_map(|host| harness.cluster(host)?.spec());
    specs.max_by_key(|spec| spec.revision())
}

/// Requests a change at some member, without waiting for its result.
fn request(harness: &Harness, change: ClusterChange) {
    let members = harness.members().into_iter().filter_map(|host| harness.cluster(host));
    if let Some(cluster) = members.into_iter().find(|cluster| !cluster.is_removed()) {
        harness.event(format!("an operator requests {change:?}"));
        drop(cluster.change(change).now_or_never());
    }
}

/// Stops each removed node, and starts each stopped one once it may join.
fn bring_back(harness: &Harness, cancels_removals: bool) {
    let Some(spec) = newest_spec(harness) else { return };
    for host in 0..harness.hosts.len() {
        let name = host_name(host);
        let may_join = spec.by_name(name).is_some() || spec.invited().contains(name);
        if harness.cluster(host).is_some_and(|cluster| cluster.is_removed()) {
            harness.crash(host, Survives::Written);
        } else if !may_join || cancels_removals && spec.is_leaving(name) {
            request(harness, ClusterChange::Invite(name.to_owned()));
        } else {
            harness.start(host);
        }
    }
}

/// Causes moves until one is at `step`, and returns its group and its placement.
async fn wait_for_step(
    harness: &Harness,
    step: Step,
    rng: &mut SimRng,
) -> Option<(GroupId, Placement)> {
    let (deadline, mut moving) = (harness.true_time.now() + patience(harness), None);
    for tick in (0_u32..).take_while(|_| harness.true_time.now() < deadline) {
        advance(Duration::from_millis(1)).await;
        let Some(spec) = newest_spec(harness) else { continue };
        if tick.is_multiple_of(500) {
            bring_back(harness, rng.percent(5));
            cause_move(harness, &spec, rng);
        }
        let placements = (1..=GROUPS).filter_map(|group| Some((group, spec.placement(group)?)));
        let mut copying = placements.filter(|(_, it)| it.arriving().next().is_some());
        moving = moving.or_else(|| copying.next().map(|(group, it)| (group, it.clone())));
        let Some((group, placement)) = &moving else { continue };
        match step_of(harness, &spec, *group, placement) {
            Some(reached) if reached == step => return moving,
            None | Some(Step::Settled) => moving = None,
            Some(_) => {}
        }
    }
    None
}

/// Removes a member that has a replica, unless replicas are moving already.
fn cause_move(harness: &Harness, spec: &ClusterSpec, rng: &mut SimRng) {
    let Some(layout) = spec.layout() else { return };
    let is_quiet = layout.leaving.is_empty() && layout.groups.iter().all(|it| !it.is_moving);
    let listed = harness.shape.filter(|it| it.listed < it.hosts).map_or(0, |it| it.listed);
    // Where others join by themselves, only the listed members vote in group 0.
    let holders: Vec<_> =
        (listed..harness.hosts.len()).map(host_name).filter(|it| layout.is_holder(it)).collect();
    if is_quiet && !holders.is_empty() && harness.members().len() > layout.replicas as usize {
        request(harness, ClusterChange::Remove((*rng.pick(&holders)).to_owned()));
    }
}

/// The step of the move to `planned`; `None` if it was given up.
fn step_of(
    harness: &Harness,
    spec: &ClusterSpec,
    group: GroupId,
    planned: &Placement,
) -> Option<Step> {
    if !spec.placement(group).filter(|it| it.version == planned.version)?.is_moving {
        return Some(Step::Settled);
    }
    let arriving = spec.by_name(planned.arriving().next()?)?.id;
    let replicas = (0..harness.hosts.len()).filter_map(|host| harness.cluster(host)?.group(group));
    let [_, latest] = replicas.map(|it| it.memberships()).max_by_key(|[_, it]| *it.log_id())?;
    let members = latest.membership();
    Some(match members.get_node(&arriving) {
        None => Step::Planned,
        Some(_) if members.get_joint_config().len() > 1 => Step::Joint,
        Some(_) if members.voter_ids().any(|id| id == arriving) => Step::Promoted,
        Some(_) => Step::Learning,
    })
}

/// Crashes, cuts off or wipes a node that takes part in a move.
async fn interrupt(
    harness: &Harness,
    step: Step,
    group: GroupId,
    placement: &Placement,
    rng: &mut SimRng,
) {
    let named = |name: &String| (0..harness.hosts.len()).find(|host| host_name(*host) == name);
    let leader = |group| {
        let replicas = (0..harness.hosts.len()).filter_map(|it| harness.cluster(it)?.group(group));
        harness.host_of(replicas.filter_map(|it| it.last_leader()).max_by_key(|it| it.1)?.0)
    };
    let ends = placement.arriving().chain(placement.departing()).filter_map(named);
    let stays = placement.target.intersection(&placement.settled).filter_map(named).take(1);
    let hosts: Vec<_> = ends.chain(stays).chain(leader(group)).chain(leader(META_GROUP)).collect();
    let host = *rng.pick(&hosts);
    harness.event(format!("a move of {group} is {step:?}, and {} fails", host_name(host)));
    // One loss at a time leaves every group a majority.
    let is_whole = newest_spec(harness).is_some_and(|spec| {
        let is_up = |name: &String| named(name).is_some_and(|it| harness.caller(it).is_some());
        // Delayed removals may have left fewer members than replicas.
        let is_full = |it: &Placement| it.settled.len().min(it.target.len()) >= 3;
        spec.members().len() >= 3
            && spec.names().iter().all(is_up)
            && spec.layout().is_some_and(|layout| layout.groups.iter().all(is_full))
    });
    let survives = match rng.below(7) {
        0..2 if is_whole => loss_kind(harness, rng),
        0..4 if harness.durability != Durability::Memory => Survives::Written,
        4 if harness.durability != Durability::Memory => {
            return restarts::restart(harness, rng.percent(50), rng).await;
        }
        _ => return faults::isolate(harness, host, rng).await,
    };
    harness.crash(host, survives);
    // Sometimes for long enough to be replaced.
    let longest = if rng.percent(30) { 2 * REPLACE_AFTER.as_millis() as u64 } else { 800 };
    sleep_random(rng, 2, longest).await;
    harness.start(host);
}
