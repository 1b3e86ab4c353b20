//! API key costs: memory, disk writes, and whether refusal timing leaks anything.

use std::sync::Arc;

use anyhow::Context as _;
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use tollgate_auth::minted::{MintedToken, mint, mint_with_id};
use tollgate_auth::{ApiKeySettings, ApiKeys, AuthRequest};
use tollgate_config::IssueSettings;
use tollgate_core::time::Clock;
use tollgate_registry::{KeySpec, Registry, SingleNode};
use tollgate_runtime::clock::SystemClock;

use crate::load::clock::Stopwatch;
use crate::load::report::{Report, Summary};
use crate::load::runner::mean_nanos;
use crate::load::usage;

/// The name for `--case`.
pub(crate) const NAME: &str = "keys";

/// Keys created and deleted on disk.
const WRITTEN: usize = 5_000;

/// As many at once, as operators' tools and imports do.
const CONCURRENCY: usize = 100;

/// Refusals of each kind that are timed.
const TIMED: usize = 100_000;

/// Below this value of Welch's t, two refusal times are indistinguishable at this sample size.
const WELCH_T_MAX: f64 = 4.5;

/// Measures with this many stored keys.
pub(crate) fn measure(count: u32, report: &mut Report) -> anyhow::Result<()> {
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::start());
    let registry = Registry::in_memory(Arc::clone(&clock));
    let issuing = IssueSettings::default();
    let before = usage::resident_bytes(std::process::id())?;
    let mut texts = Vec::new();
    for number in 0..count {
        let options = key_options(number);
        let issued = registry.create_key(&issuing, options, clock.wall()).now_or_never();
        let issued = issued.context("memory waits")??;
        if number % 64 == 0 {
            texts.push(issued.text);
        }
    }
    let grown = usage::resident_bytes(std::process::id())?.saturating_sub(before);
    let settings = ApiKeySettings {
        provider: "keys".into(),
        prefix: "tg".into(),
        peppers: Arc::clone(&issuing.peppers),
        staleness_max: None,
        is_revoked_unknown: false,
    };
    let keys = ApiKeys::new(settings, registry);
    let request = AuthRequest::default();
    let lookup_nanos = mean_nanos(texts.iter(), |text| keys.identify(text, &request, clock.wall()));
    // A runtime of its own needs a thread of its own.
    let written = std::thread::scope(|scope| scope.spawn(|| write_rates(&clock)).join());
    let (created_per_second, deleted_per_second) =
        written.map_err(|_| anyhow::anyhow!("the thread that writes keys panicked"))??;
    let (welch_t, apart_nanos) = timing_leak(&keys, &texts, &*clock)?;
    report
        .row("API keys in memory", &[])
        .median("keys", count.into())
        .median("B/key", grown as f64 / f64::from(count.max(1)))
        .median("ns/lookup", lookup_nanos);
    report
        .row("API keys on disk", &[])
        .median("at once", CONCURRENCY as f64)
        .median("created/s", created_per_second)
        .median("deleted/s", deleted_per_second);
    report
        .row("refusals of a wrong secret and of an unknown ID", &[])
        .median("ns apart", apart_nanos)
        .add("Welch's t", welch_t, Summary::AtMost(WELCH_T_MAX));
    Ok(())
}

fn key_options(number: u32) -> KeySpec {
    let client = format!("customer-{number}").into();
    KeySpec { client, tier: Some("pro".into()), ..KeySpec::default() }
}

/// Keys created and deleted per second by a node with a data directory.
fn write_rates(clock: &Arc<dyn Clock>) -> anyhow::Result<(f64, f64)> {
    let dir = tempfile::tempdir()?;
    let registry = Arc::new(Registry::new(Arc::clone(clock), true));
    let node = SingleNode::start(Some(dir.path().to_owned()), None, &registry, clock)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build()?;
    let (issuing, mut ids) = (IssueSettings::default(), Vec::new());
    let stopwatch = Stopwatch::start();
    for first in (0..WRITTEN).step_by(CONCURRENCY) {
        let numbers = first..first + CONCURRENCY;
        let issued = numbers
            .map(|number| registry.create_key(&issuing, key_options(number as u32), clock.wall()));
        for issued in runtime.block_on(join_all(issued)) {
            ids.push(issued?.key.id);
        }
    }
    let created = stopwatch.elapsed();
    let stopwatch = Stopwatch::start();
    for ids in ids.chunks(CONCURRENCY) {
        let deleted = ids.iter().map(|id| registry.delete_key(id));
        for deleted in runtime.block_on(join_all(deleted)) {
            deleted?;
        }
    }
    let deleted = stopwatch.elapsed();
    node.shutdown();
    Ok((WRITTEN as f64 / created.as_secs_f64(), WRITTEN as f64 / deleted.as_secs_f64()))
}

/// Welch's t and the difference of mean refusal times, alternating existing and unknown IDs.
fn timing_leak(keys: &ApiKeys, texts: &[String], clock: &dyn Clock) -> anyhow::Result<(f64, f64)> {
    let ids = texts.iter().filter_map(|text| MintedToken::parse(text)).map(|minted| minted.id);
    let ids: Vec<_> = ids.take(1_000).collect();
    let wrong: Vec<_> = ids.iter().map(|id| mint_with_id("tg", id)).collect::<Result<_, _>>()?;
    let unknown: Vec<_> = ids.iter().map(|_| mint("tg")).collect::<Result<_, _>>()?;
    let (mut one, mut other) = (Moments::default(), Moments::default());
    let request = AuthRequest::default();
    for at in 0..TIMED {
        let mut both = [(&wrong, &mut one), (&unknown, &mut other)];
        // Alternate, so that periodic noise affects both.
        both.rotate_left(at % 2);
        for (texts, moments) in both {
            let Some(text) = texts.get(at % texts.len().max(1)) else { continue };
            let stopwatch = Stopwatch::start();
            std::hint::black_box(keys.identify(text, &request, clock.wall()));
            let nanos = stopwatch.elapsed().as_secs_f64() * 1e9;
            // An interruption says nothing about the key.
            if nanos < 20_000.0 {
                moments.add(nanos);
            }
        }
    }
    let spread = one.variance() / one.count + other.variance() / other.count;
    let apart = (one.mean - other.mean).abs();
    Ok((apart / spread.sqrt(), apart))
}

/// Welford's running mean and variance.
#[derive(Default)]
struct Moments {
    count: f64,
    mean: f64,
    squares: f64,
}

impl Moments {
    fn add(&mut self, value: f64) {
        self.count += 1.0;
        let from_mean = value - self.mean;
        self.mean += from_mean / self.count;
        self.squares += from_mean * (value - self.mean);
    }

    fn variance(&self) -> f64 {
        self.squares / (self.count - 1.0)
    }
}
