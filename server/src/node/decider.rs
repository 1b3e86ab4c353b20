//! Builds a process's decider, on its own counters or on others'.

use std::sync::Arc;

use anyhow::Context as _;
use tollgate_cluster::{ClusterHandle, ReplicatedLedger};
use tollgate_config::{Config, Ledger};
use tollgate_core::key::KeySecret;
use tollgate_core::store::ShardBounds;
use tollgate_core::time::Clock;
use tollgate_reload::Role;
use tollgate_service::decide::Decider;
use tollgate_service::ledger::{NodeClient, StoredCounters};
use tollgate_service::snapshot::ActiveConfig;

/// Keys that an agent counts by itself for `on_unavailable: local`; a sidecar has little memory.
const AGENT_KEYS_MAX: usize = 65_536;

/// Where the counters are.
pub(super) enum Counters {
    Own,
    /// In this process and its data directory.
    Stored(StoredCounters),
    Cluster(Arc<ReplicatedLedger>),
    /// At the nodes of an agent.
    Nodes(NodeClient),
}

impl Counters {
    pub(super) fn new(
        config: &Config,
        role: Role,
        joined: Option<&ClusterHandle>,
        stored: Option<StoredCounters>,
        clock: &Arc<dyn Clock>,
    ) -> anyhow::Result<Self> {
        if role != Role::Agent {
            return Ok(match (joined, stored) {
                (Some(joined), _) => Self::Cluster(joined.ledger()),
                (None, stored) => stored.map_or(Self::Own, Self::Stored),
            });
        }
        let seed = getrandom::u64().context("cannot get random bytes from the operating system")?;
        Ok(Self::Nodes(NodeClient::new(&config.agent, seed, Arc::clone(clock))))
    }
}

/// The decider of the process `name`. It decides nothing until a configuration is published.
pub(super) fn build(
    config: &Config,
    name: &str,
    secret: KeySecret,
    counters: Counters,
    clock: Arc<dyn Clock>,
) -> anyhow::Result<Decider> {
    let active = ActiveConfig::unloaded(config.responses.clone(), &secret);
    let Ledger { keys_max, bytes_max, durable_max, reservations_max, anonymous } = config.ledger;
    let bounds = ShardBounds { keys_max, bytes_max };
    let (decider, kind) = match counters {
        Counters::Own => (Decider::new(active, secret, bounds, clock), "node"),
        Counters::Stored(stored) => (Decider::stored(active, &stored), "node"),
        Counters::Cluster(ledger) => {
            (Decider::replicated(active, secret, ledger, bounds, clock), "node")
        }
        Counters::Nodes(nodes) => {
            let bounds = ShardBounds { keys_max: keys_max.min(AGENT_KEYS_MAX), ..bounds };
            (Decider::agent(active, secret, nodes, bounds, clock), "agent")
        }
    };
    let id = getrandom::u64().context("cannot get random bytes from the operating system")?;
    Ok(decider
        .with_reservations_max(reservations_max)
        .with_durable_max(durable_max)
        .with_origin_bounds(reservations_max, anonymous)
        .with_leases(id, &format!("{kind} {name}")))
}
