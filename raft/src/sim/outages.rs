//! Outages that leave no intact majority: power losses and damaged logs on several hosts at once,
//! and further faults during the recovery.
//!
//! A recovery may drop the last second and rewrites the log, so the invariants of one log end before
//! it. These runs keep their own books instead: a counter in each group, and some records.

use std::time::Duration;

use tollgate_core::descriptor::Charge;
use tollgate_core::limit::Algorithm;

use super::clock::advance;
use super::disk::Survives;
use super::faults::{isolate, sleep_random};
use super::harness::{GROUPS, Harness};
use super::history::host_name;
use super::keys::{SimLimit, Usage, YEAR_MILLIS, quota, sim_limit};
use super::rng::SimRng;
use crate::durable::Durability;
use crate::meta::{Precondition, RecordWrite};

/// The age from which a hit must survive with `os`: the interval of its sync, and a timer's slack.
const SYNCED_AFTER: Duration = Duration::from_millis(1_100);

const RECORD: &str = "outage";

/// What a cluster has acknowledged before its outage.
pub(super) struct Books {
    counters: Vec<Counter>,
    has_record: bool,
}

struct Counter {
    limit: SimLimit,
    sent: u64,
    /// When each hit that must survive was acknowledged.
    acked: Vec<Duration>,
}

/// Writes to every group, takes several hosts down, and starts them again.
pub(super) async fn cause_outage(harness: &Harness, rng: &mut SimRng) -> Books {
    let mut books = Books::write(harness, rng).await;
    let is_memory = harness.durability == Durability::Memory;
    // Without a listed survivor, a cluster in memory is bootstrapped anew.
    let mut victims: Vec<_> = (usize::from(is_memory)..harness.hosts.len()).collect();
    while victims.len() > 2 && rng.percent(50) {
        victims.swap_remove(rng.index(victims.len()));
    }
    let now = harness.true_time.now();
    for counter in &mut books.counters {
        counter.acked.retain(|at| match harness.durability {
            Durability::Disk => true,
            Durability::Memory if harness.shape.is_some() => false,
            Durability::Os | Durability::Memory => *at + SYNCED_AFTER < now,
        });
    }
    let ids: Vec<_> = victims.iter().map(|host| harness.cluster(*host).map(|it| it.id())).collect();
    for host in &victims {
        harness.crash(*host, Survives::Synced);
    }
    advance(Duration::from_millis(2)).await;
    // Each group loses one log at most.
    for ((host, id), group) in victims.iter().zip(ids).zip((0..=GROUPS).rev()) {
        let is_due = harness.durability == Durability::Disk || rng.percent(30);
        if is_due && harness.hosts[*host].disk.damage(group) {
            harness.event(format!("{} has a damaged log of {group}", host_name(*host)));
            harness.history.lock().dead.extend(id);
        }
    }
    for host in &victims {
        sleep_random(rng, 0, 400).await;
        harness.start(*host);
    }
    for _ in 0..rng.below(3) {
        sleep_random(rng, 5, 1_200).await;
        let host = *rng.pick(&victims);
        if rng.percent(30) {
            isolate(harness, host, rng).await;
        } else {
            harness.crash(host, if rng.percent(50) { Survives::Synced } else { Survives::Written });
            sleep_random(rng, 2, 300).await;
            harness.start(host);
        }
    }
    books
}

impl Books {
    async fn write(harness: &Harness, rng: &mut SimRng) -> Self {
        let counter = |slot: u16| {
            let quota = quota(1_000_000, YEAR_MILLIS, Algorithm::FixedWindow);
            let limit = sim_limit(2_000_000 + u64::from(slot), slot, quota, Usage::Hits, 1);
            Counter { limit, sent: 0, acked: Vec::new() }
        };
        let mut counters: Vec<_> = (0..u16::try_from(GROUPS).unwrap()).map(counter).collect();
        let write = RecordWrite {
            key: RECORD.into(),
            value: Some("1".into()),
            precondition: Precondition::Any,
        };
        let has_record = harness.cluster(0).unwrap().write(vec![write]).await.is_ok();
        let until =
            harness.true_time.now() + SYNCED_AFTER + Duration::from_millis(rng.between(200, 700));
        while harness.true_time.now() < until {
            sleep_random(rng, 20, 100).await;
            let caller = harness.caller(rng.index(harness.hosts.len())).unwrap();
            for counter in &mut counters {
                counter.sent += 1;
                if caller.is_over(&counter.limit, Charge::Hits(1), rng).await.is_some() {
                    counter.acked.push(harness.true_time.now());
                }
            }
        }
        Self { counters, has_record }
    }

    /// Compares the recovered cluster with the books.
    pub(super) async fn audit(&self, harness: &Harness, rng: &mut SimRng) {
        let caller = harness.caller(0).unwrap();
        for Counter { limit, sent, acked } in &self.counters {
            let hits = loop {
                if let Some(outcome) = caller.charge(limit, Charge::Hits(0), rng).await {
                    break outcome.before;
                }
                advance(Duration::from_millis(50)).await;
            };
            if !(acked.len() as u64..=*sent).contains(&hits) {
                let detail = format!("{hits} hits, of {sent} sent and {} safe", acked.len());
                harness.history.lock().record_violation("recovery", detail);
            }
        }
        let records = harness.cluster(0).unwrap().records().unwrap();
        if self.has_record && records.get(RECORD.as_bytes()).is_none() {
            harness.history.lock().record_violation("recovery", "a record is lost".to_owned());
        }
    }
}
