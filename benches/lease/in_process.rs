//! Decisions within one thread of this process: the client crate with leases, and `governor`.

use std::hint::black_box;
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::time::Duration;

use anyhow::ensure;
use governor::{Quota, RateLimiter};
use tollgate_client::{Check, Client, Decide as _, TryCheck};

use crate::load::clock::Stopwatch;
use crate::load::report::Report;
use crate::load::runner::{self, in_turn};
use crate::load::usage;

/// Decisions between two readings of the clock.
const BATCH: u64 = 1_024;
const WARM_UP: Duration = Duration::from_millis(100);
const SIDES: [&str; 4] =
    ["governor, no key", "governor, by key", "client, try_check", "client, check().await"];

/// Nanoseconds of CPU for each decision, those of the renewing thread included, and millions of
/// decisions a second.
async fn sample(
    length: Duration,
    mut decide: impl AsyncFnMut() -> anyhow::Result<bool>,
) -> anyhow::Result<(f64, f64)> {
    let mut result = (0.0, 0.0);
    for length in [WARM_UP, length] {
        let (cpu, stopwatch, mut count) =
            (usage::cpu_time(std::process::id())?, Stopwatch::start(), 0);
        while stopwatch.elapsed() < length {
            for _ in 0..BATCH {
                ensure!(black_box(decide().await?), "a hit was denied");
            }
            count += BATCH;
        }
        let seconds = stopwatch.elapsed().as_secs_f64();
        let cpu = usage::cpu_time(std::process::id())?.saturating_sub(cpu).as_secs_f64();
        result = (cpu * 1e9 / count as f64, count as f64 / seconds / 1e6);
    }
    Ok(result)
}

pub(super) async fn measure(
    nodes: &[SocketAddr],
    rounds: NonZeroU32,
    length: Duration,
    report: &mut Report,
) -> anyhow::Result<()> {
    let builder = Client::builder().leases("bench");
    let client =
        nodes.iter().fold(builder, |all, node| all.endpoint(format!("http://{node}"))).build()?;
    let quota = Quota::per_second(NonZeroU32::new(1_000_000_000).unwrap_or(NonZeroU32::MAX));
    let (direct, keyed) = (RateLimiter::direct(quota), RateLimiter::dashmap(quota));
    for round in runner::rounds("in process", rounds) {
        let user = format!("user-{round}");
        let check = Check::limit("leased").value("user", &user);
        let whole = async || Ok(client.check(black_box(&check)).await?.allowed());
        let tried = async || match client.try_check(black_box(&check)) {
            TryCheck::Allowed { .. } => Ok(true),
            TryCheck::Denied { .. } => Ok(false),
            // Boxed, as a hot loop would keep it out of line.
            TryCheck::Undecided => Box::pin(whole()).await,
        };
        let samples = in_turn(round, &[0, 1, 2, 3], async |side| match side {
            0 => sample(length, async || Ok(direct.check().is_ok())).await,
            1 => sample(length, async || Ok(keyed.check_key(black_box(&user)).is_ok())).await,
            2 => sample(length, &tried).await,
            _ => sample(length, &whole).await,
        });
        for (name, (nanos, rate)) in SIDES.into_iter().zip(samples.await?) {
            let row = report.row("one thread", &[("limiter", name)]);
            row.range("CPU ns/decision", nanos).range("millions/s", rate);
        }
    }
    client.shutdown().await;
    Ok(())
}
