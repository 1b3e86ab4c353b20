//! Test fixture: gateways of an in-memory cluster, and call builders.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tollgate_core::bucket::Outcome;
use tollgate_core::command::{
    Atomicity, Call, ChargeOp, Combiner, Command, DescriptorMatch, HashSlot, Reply,
};
use tollgate_core::decision::Modes;
use tollgate_core::descriptor::Charge;
use tollgate_core::key::{DomainTag, Key};
use tollgate_core::limit::{Algorithm, Quota, Unit};
use tollgate_core::time::Clock;

use super::{CallError, CallResponse, Gateway, GatewayOptions};
use crate::testing::{MemoryCluster, RuntimeClock};

pub(super) const MS: Duration = Duration::from_millis(1);

/// Nodes from 1 on whose tasks run for as long as it lives.
pub(super) struct Fixture {
    pub(super) cluster: Arc<MemoryCluster>,
    pub(super) clock: Arc<dyn Clock>,
    nodes: Vec<Arc<Gateway>>,
    _tasks: JoinSet<()>,
}

impl Fixture {
    pub(super) fn start(nodes: u64, groups: u32) -> Self {
        Self::start_with(nodes, groups, GatewayOptions::default())
    }

    pub(super) fn start_with(nodes: u64, groups: u32, options: GatewayOptions) -> Self {
        let clock: Arc<dyn Clock> = Arc::new(RuntimeClock::start());
        let (cluster, started) = MemoryCluster::start(nodes, groups, &clock, options);
        let mut tasks = JoinSet::new();
        let mut nodes = Vec::new();
        for (gateway, gateway_tasks) in started {
            nodes.push(gateway);
            tasks.spawn(gateway_tasks.run());
        }
        Self { cluster, clock, nodes, _tasks: tasks }
    }

    pub(super) fn node(&self, number: usize) -> &Arc<Gateway> {
        &self.nodes[number - 1]
    }

    /// Entries of a group that carry calls of nodes.
    pub(super) fn entries(&self, group: u32) -> usize {
        let log = self.cluster.group(group).log();
        log.iter().filter(|batch| batch.session.is_some()).count()
    }

    /// Hits that count in a bucket.
    pub(super) fn counted(&self, charging: &ChargeOp) -> u64 {
        let group = 1 + u32::from(charging.slot.0) % 3;
        self.cluster.group(group).read(|replica| {
            let found = replica.bucket(charging.key).map(|mut bucket| {
                bucket.charge(&charging.quota, Charge::Hits(0), replica.latest()).before
            });
            found.unwrap_or(0)
        })
    }
}

pub(super) fn per_hour(limit: u64) -> Quota {
    Quota { counts_refused: false, ..Quota::per_unit(limit, Unit::Hour) }
}

pub(super) fn bucket(burst: u64, limit: u64, unit: Unit) -> Quota {
    Quota { algorithm: Algorithm::TokenBucket { burst }, ..Quota::per_unit(limit, unit) }
}

/// A charge of the key of this number, which is in the slot of this number.
pub(super) fn hits(number: u16, quota: Quota, hits: u64) -> ChargeOp {
    ChargeOp {
        key: Key::from_halves(u64::from(number) << 32, u64::from(number)),
        slot: HashSlot(number),
        quota,
        charge: Charge::Hits(hits),
        domain: DomainTag(1),
        text: "d".into(),
        shadow: false,
        quota_mode: false,
        tier: None,
        thresholds: None,
    }
}

pub(super) fn refund(charging: &ChargeOp, hits: u64) -> ChargeOp {
    ChargeOp { charge: Charge::Refund(hits), ..charging.clone() }
}

pub(super) fn each(charges: Vec<ChargeOp>) -> Call {
    Call::new(Command::Charge { charges, atomicity: Atomicity::Independent })
}

/// An item for each charge.
pub(super) fn combining(charges: usize) -> Combiner {
    let items =
        (0..charges).map(|position| DescriptorMatch::Counted(position..position + 1)).collect();
    Combiner { items, modes: Modes::default(), quota_groups: Vec::new() }
}

pub(super) fn atomic(charges: Vec<ChargeOp>) -> Call {
    let rule = Atomicity::AllOrNone(combining(charges.len()));
    Call::new(Command::Charge { charges, atomicity: rule })
}

pub(super) fn outcomes(response: Result<CallResponse, CallError>) -> Vec<Outcome> {
    match response.map(|response| response.response) {
        Ok(Reply::Outcomes(outcomes)) => outcomes,
        other => panic!("{other:?}"),
    }
}

/// Lets background tasks finish.
pub(super) async fn settle() {
    tokio::time::sleep(MS * 50).await; // tidy: virtual time
}
