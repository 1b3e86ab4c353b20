//! One simulation run: a seed's nodes, faults and calls, and its violations.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tollgate_core::replica::RESERVATION_PARTS;
use tollgate_core::reservation::HOLD_TERM;

use super::availability::{expect_decisions, survive_one_fault};
use super::bugs::{self, InjectedBug};
use super::clock::advance;
use super::faults::{self, LATENCY_MAX};
use super::harness::{GROUPS, Harness, HostCommand};
use super::history::{Violation, host_name};
use super::invariants;
use super::moves::{Shape, disturb_moves, finish_moves};
use super::outages::cause_outage;
use super::rng::SimRng;
use super::workload::Caller;
use crate::durable::kill::kill;
use crate::machine::StateView;

/// Timeout for bootstrap.
const BOOTSTRAP_MAX: Duration = Duration::from_secs(15);

/// Once faults are over, every key is decided again within this on a fast network.
const PROGRESS_MAX: Duration = Duration::from_secs(8);

/// With the term, this makes the 30 seconds within which a dead holder's slots are free.
const SWEEP_MAX: Duration = Duration::from_secs(5);

/// The share of the runs that end with an outage, of those that still have all hosts.
const OUTAGE_PERCENT: u64 = 40;

/// The longest that a run takes.
const RUN_MAX: Duration = Duration::from_secs(90);

/// Writes in flight on a connection, at most: enough for the longest round trip.
const SEGMENTS_MAX: usize = 1_024;

/// The result of a run.
#[derive(Debug)]
pub(super) struct Report {
    pub(super) seed: u64,
    pub(super) violations: Vec<Violation>,
    pub(super) trace: u64,
    pub(super) events: Vec<(Duration, String)>,
    /// Calls, those that were answered, and entries.
    pub(super) stats: [usize; 3],
}

/// The seeds with moves are the multiples of this.
pub(super) const MOVES_EVERY: u64 = 4;

/// Whether a seed's cluster has a layout, and moves replicas.
pub(super) const fn has_moves(seed: u64) -> bool {
    seed.is_multiple_of(MOVES_EVERY)
}

/// Runs a seed, with a defect or without.
pub(super) fn run(seed: u64, bug: Option<InjectedBug>) -> Report {
    bugs::inject(bug);
    let mut rng = SimRng::new(seed);
    let shape = has_moves(seed).then(|| Shape::draw(&mut rng));
    let nodes = shape.map_or_else(|| if rng.percent(15) { 5 } else { 3 }, |shape| shape.hosts);
    let harness = Harness::new(nodes, shape, &mut rng);
    run_loop(&harness, &mut rng);
    let mut history = harness.history.lock();
    let mut violations = history.violations.clone();
    violations.extend(invariants::check(&history));
    bugs::inject(None);
    let stats = history.stats();
    let (trace, events) = (history.trace(), history.take_events());
    Report { seed, violations, trace, events, stats }
}

fn run_loop(harness: &Arc<Harness>, rng: &mut SimRng) {
    let mut sim = turmoil::Builder::new()
        .simulation_duration(if harness.shape.is_some() { RUN_MAX * 3 } else { RUN_MAX })
        .tick_duration(Duration::from_millis(1))
        .tcp_capacity(SEGMENTS_MAX)
        .rng_seed(rng.next_u64())
        .build();
    for host in 0..harness.hosts.len() {
        let harness = Arc::clone(harness);
        sim.host(host_name(host), move || Arc::clone(&harness).run(host));
    }
    let set_jitter = |sim: &turmoil::Sim<'_>, a, b, jitter| {
        let latency = harness.network.latency(a, b);
        sim.set_link_latency(host_name(a), host_name(b), latency);
        sim.set_link_max_message_latency(host_name(a), host_name(b), latency + jitter);
    };
    faults::pairs(harness.hosts.len()).for_each(|(a, b)| set_jitter(&sim, a, b, LATENCY_MAX));
    let driven = drive(Arc::clone(harness), rng.fork());
    sim.client("driver", async move {
        driven.await;
        Ok(())
    });
    loop {
        match sim.step() {
            Ok(true) => return,
            Ok(false) => {}
            Err(error) => {
                return harness.history.lock().record_violation("the run", error.to_string());
            }
        }
        check_live(harness);
        if !harness.history.lock().violations.is_empty() {
            return;
        }
        for command in std::mem::take(&mut *harness.commands.lock()) {
            match command {
                HostCommand::Crash(host, survives) => {
                    kill(|| sim.crash(host_name(host)));
                    harness.hosts[host].disk.on_exit(survives);
                }
                HostCommand::Bounce(host) => sim.bounce(host_name(host)),
                HostCommand::Reset => harness.reset(),
                HostCommand::Slow(a, b, jitter) => set_jitter(&sim, a, b, jitter),
            }
        }
    }
}

async fn drive(harness: Arc<Harness>, mut rng: SimRng) {
    harness.event(format!("{:?} {:?} {:?}", harness.network, harness.shape, harness.durability));
    let listed = harness.shape.map_or(harness.hosts.len(), |shape| shape.listed);
    let is_bootstrapped = || (0..listed).all(|host| harness.caller(host).is_some());
    if !wait_until(BOOTSTRAP_MAX, is_bootstrapped).await {
        return harness
            .history
            .lock()
            .record_violation("progress", "no cluster is born".to_owned());
    }
    advance(Duration::from_millis(rng.between(0, 1_000))).await;
    match harness.shape {
        Some(_) => disturb_moves(&harness, &mut rng).await,
        None => disturb(&harness, &mut rng).await,
    }
    harness.is_calling.store(false, Ordering::Relaxed);
    if !expect_members(&harness).await {
        return;
    }
    let callers: Vec<_> =
        harness.alive().into_iter().filter_map(|host| harness.caller(host)).collect();
    expect_decisions(&harness, progress_max(&harness), &mut rng).await;
    let probed = callers.into_iter().map(|caller| caller.exhaust_and_refund(rng.fork()));
    let probed: Vec<_> = probed.collect();
    futures_util::future::join_all(probed).await;
    outlast_holds(&harness).await;
    converge(&harness).await;
    if harness.members().len() == harness.hosts.len() && rng.percent(OUTAGE_PERCENT) {
        harness.end_log();
        let books = cause_outage(&harness, &mut rng).await;
        harness.hosts.iter().for_each(|host| host.state.lock().is_lost = false);
        if expect_members(&harness).await {
            books.audit(&harness, &mut rng).await;
            converge(&harness).await;
        }
    }
}

/// Waits until the faults are repaired; false, with a violation, if they are not.
async fn expect_members(harness: &Harness) -> bool {
    let is_whole = match harness.shape {
        Some(shape) => finish_moves(harness, shape).await,
        None => wait_members(harness).await,
    };
    if !is_whole {
        let phase = |host| Some(harness.cluster(host)?.phase().borrow().clone());
        let phases: Vec<_> = (0..harness.hosts.len()).map(phase).collect();
        let detail = format!("not all are members again: {phases:?}");
        harness.history.lock().record_violation("progress", detail);
    }
    is_whole
}

/// Injects the faults of a run without moves.
async fn disturb(harness: &Harness, rng: &mut SimRng) {
    if rng.percent(50) {
        expect_decisions(harness, progress_max(harness), rng).await;
        // A lost response would be a second fault, and adds its own retry to the recovery time.
        harness.loses_responses.store(false, Ordering::Relaxed);
        survive_one_fault(harness, rng).await;
        harness.loses_responses.store(true, Ordering::Relaxed);
    }
    let mut second = rng.fork();
    if rng.percent(40) {
        tokio::join!(
            faults::inject_faults(harness, rng),
            faults::inject_faults(harness, &mut second)
        );
    } else {
        faults::inject_faults(harness, rng).await;
    }
}

/// Skips a term, after which the leaders must sweep what dead holders have left.
async fn outlast_holds(harness: &Harness) {
    let replica = |group| {
        let voter = |host| harness.cluster(host)?.slot(group)?.voter();
        let voter = harness.members().into_iter().find_map(voter)?;
        let (_, StateView::Counters(view)) = voter.machine().view_at() else {
            return None;
        };
        Some(view)
    };
    let due = |group| Some((group, replica(group)?.latest().log.plus(HOLD_TERM)));
    let due: Vec<_> = (1..=GROUPS).filter_map(due).collect();
    let is_swept = |(group, due): &(_, _)| {
        replica(*group).is_some_and(|view| {
            let mut all = (0..RESERVATION_PARTS).flat_map(|part| view.reservation_part(part));
            all.all(|reservation| reservation.expiry > *due)
        })
    };
    let terms = || {
        let term = |host, group| Some(harness.cluster(host)?.group(group)?.vote().leader_id.term);
        let latest = |group| (0..harness.hosts.len()).filter_map(|host| term(host, group)).max();
        (1..=GROUPS).map(latest).collect::<Vec<_>>()
    };
    // An entry in flight hides the skip from a leader that takes over before the next entry.
    for _ in 0..2 {
        let before = terms();
        harness.event("a term passes".to_owned());
        harness.true_time.pause_all(HOLD_TERM);
        harness.hosts.iter().for_each(|host| host.clock.jump(HOLD_TERM));
        if wait_until(SWEEP_MAX, || due.iter().all(is_swept)).await {
            return;
        } else if terms() == before {
            break;
        }
    }
    harness.history.lock().record_violation("holds end", "a hold outlasts its term".to_owned());
}

/// [`PROGRESS_MAX`], and the round trips of new connections and two elections.
fn progress_max(harness: &Harness) -> Duration {
    PROGRESS_MAX + harness.network.round_trip() * 30
}

/// Waits for the resumed nodes; for all nodes after a total loss.
async fn wait_members(harness: &Harness) -> bool {
    let alive = harness.alive();
    let all: Vec<_> = (0..harness.hosts.len()).collect();
    let (waits, limit) =
        if alive.is_empty() { (all, BOOTSTRAP_MAX) } else { (alive, progress_max(harness)) };
    // A recovery has an election in group 0, and then one in each other group.
    let limit = if harness.history.lock().is_log_ended { limit * 2 } else { limit };
    wait_until(limit, || waits.iter().all(|host| harness.caller(*host).is_some())).await
}

/// All live nodes must reach the same entry with equal state.
async fn converge(harness: &Harness) {
    let groups = || {
        let clusters = harness.alive().into_iter().filter_map(|host| harness.cluster(host));
        clusters.collect::<Vec<_>>()
    };
    let have_converged = || {
        (1..=GROUPS).all(|group| {
            let replicas = groups().into_iter().filter_map(|cluster| cluster.group(group));
            let mut applied: Vec<_> = replicas.map(|it| it.machine().applied()).collect();
            applied.dedup();
            applied.len() == 1 && applied[0].is_some()
        })
    };
    if !wait_until(progress_max(harness), have_converged).await {
        return harness
            .history
            .lock()
            .record_violation("progress", "replicas do not come together".to_owned());
    }
    for host in harness.alive() {
        for group in 1..=GROUPS {
            let machine = harness.cluster(host).and_then(|cluster| cluster.group(group));
            let Some(machine) = machine else { continue };
            let (Some(applied), view) = machine.machine().view_at() else { continue };
            harness.history.lock().record_digest(host, group, applied.index, view.digest());
        }
    }
}

/// Checks that no incarnation runs after losing acknowledged data, and none votes twice.
fn check_live(harness: &Harness) {
    for host in 0..harness.hosts.len() {
        let Some(cluster) = harness.cluster(host) else { continue };
        let id = cluster.id();
        let mut history = harness.history.lock();
        if history.dead.contains(&id) && cluster.spec().is_some() {
            let detail = format!("{} forgot its log and goes on as {id}", host_name(host));
            history.record_violation("forgotten logs", detail);
        }
        for group in (0..=GROUPS).filter_map(|group| cluster.group(group)) {
            history.record_vote(host, id, group.id(), group.vote());
        }
        for group in (1..=GROUPS).filter(|_| harness.shape.is_some()) {
            if let Some((invariant, detail)) = history.replicas.observe(&cluster, group) {
                history.record_violation(invariant, format!("{}: {detail}", host_name(host)));
            }
        }
    }
}

pub(super) async fn wait_until(limit: Duration, condition: impl Fn() -> bool) -> bool {
    let started = turmoil::sim_elapsed().unwrap();
    while !condition() {
        if turmoil::sim_elapsed().unwrap() - started > limit {
            return false;
        }
        advance(Duration::from_millis(5)).await;
    }
    true
}

/// Runs a caller until the workload stops.
pub(super) async fn run_caller(harness: Arc<Harness>, caller: Caller, rng: SimRng) {
    let calling = caller.run(rng);
    let ended = async {
        while harness.is_calling.load(Ordering::Relaxed) {
            advance(Duration::from_millis(20)).await;
        }
    };
    tokio::select! {
        biased;
        () = ended => {}
        () = calling => {}
    }
}
