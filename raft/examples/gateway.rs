//! Measures a call's cost in the gateway, without log or network: one in-memory group, led by the
//! calling node, on one thread.
//!
//! `cargo run --release -p tollgate-raft --example gateway`

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tollgate_core::command::{Atomicity, Call, ChargeOp, Command, HashSlot};
use tollgate_core::descriptor::Charge;
use tollgate_core::key::{DomainTag, Key};
use tollgate_core::limit::{Quota, Unit};
use tollgate_core::time::Clock;
use tollgate_raft::gateway::{Gateway, GatewayOptions};
use tollgate_raft::testing::MemoryCluster;
use tollgate_runtime::clock::SystemClock;

const CALLS: u64 = 200_000;

fn call(number: u64, limit: u32) -> Call {
    let op = ChargeOp {
        key: Key::from_halves(number.wrapping_mul(0x9e37_79b9_7f4a_7c15), number),
        slot: HashSlot(0),
        quota: Quota::per_unit(limit, Unit::Day),
        charge: Charge::Hits(1),
        domain: DomainTag(1),
        text: "api\u{1e}client\u{1f}0123456789abcdef01234567".into(),
        shadow: false,
        quota_mode: false,
    };
    Call {
        idempotency: None,
        command: Command::Charge { charges: vec![op], atomicity: Atomicity::Independent },
    }
}

async fn run_callers(gateway: &Arc<Gateway>, callers: u64, keys: u64, limit: u32) {
    let mut tasks = JoinSet::new();
    for caller in 0..callers {
        let gateway = Arc::clone(gateway);
        tasks.spawn(async move {
            for number in 0..CALLS / callers {
                let key = (caller + number * callers) % keys;
                assert!(gateway.execute(call(key, limit), None).await.is_ok());
            }
        });
    }
    tasks.join_all().await;
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::start());
    let (cluster, started) = MemoryCluster::start(1, 1, &clock, GatewayOptions::default());
    cluster.group(1).keep_log(false);
    let mut tasks = JoinSet::new();
    let mut gateways = Vec::new();
    for (gateway, running) in started {
        gateways.push(gateway);
        tasks.spawn(running.run());
    }
    for (callers, keys, limit) in [(1, 50_000, 1_000_000), (64, 50_000, 1_000_000), (1, 1, 1)] {
        for gateway in &gateways {
            let (start, batches) = (clock.monotonic(), gateway.stats().batches.total());
            run_callers(gateway, callers, keys, limit).await;
            let elapsed: Duration = clock.monotonic().since(start);
            let batches = gateway.stats().batches.total() - batches;
            println!(
                "{callers:>3} callers, {keys:>6} keys, limit {limit:>7}: {:>6} ns a call, {batches} batches",
                elapsed.as_nanos() / u128::from(CALLS),
            );
        }
    }
}
