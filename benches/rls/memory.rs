//! The memory cost of a million keys: resident memory of one Tollgate before and after.

use anyhow::ensure;
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;

use super::cases::addresses;
use crate::load::drive::Shape;
use crate::load::method::RLS;
use crate::load::process::ServerProcess;
use crate::load::report::Report;
use crate::load::usage::{self, mib};
use crate::load::workload::Workload;

/// The name for `--case`.
pub(crate) const NAME: &str = "memory-1m-keys";

/// Keys in all.
const KEYS: u32 = 1_000_000;

/// Keys whose bodies the driver holds at once.
const BATCH: u32 = 50_000;

/// Sends every key once to a fresh server. The bytes per key include its printable text.
pub(crate) async fn measure(
    rule: &str,
    server: &ServerProcess,
    report: &mut Report,
) -> anyhow::Result<()> {
    let keys = |range| Workload::new(RLS, addresses(rule, range), Code::Ok);
    // Warm up, so that connections and first calls are not attributed to keys.
    let pool = keys(0..1).warm_up(server, Shape::PROXY, 0).await?;
    let idle = usage::resident_bytes(server.pid())?;
    for start in (0..KEYS).step_by(BATCH as usize) {
        eprintln!("{NAME}: {rule}, {start} of {KEYS}");
        keys(start..start + BATCH).send(&pool, BATCH.into()).await?;
    }
    let full = usage::resident_bytes(server.pid())?;
    ensure!(full > idle, "{KEYS} keys took no memory");
    report
        .row(NAME, &[("rule", rule)])
        .median("idle MiB", mib(idle))
        .median("full MiB", mib(full))
        .median("B/key", (full - idle) as f64 / f64::from(KEYS));
    Ok(())
}
