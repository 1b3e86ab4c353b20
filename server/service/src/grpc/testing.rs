//! A rate-limit service on files given as text and on a clock that stands still.

use std::sync::Arc;

use tollgate_config::{Config, ResponseOptions};
use tollgate_core::key::KeySecret;
use tollgate_core::store;
use tollgate_core::time::{ManualClock, Wall};
use tollgate_telemetry::activity::Api;

use super::*;
use crate::decide::testing::LedgerKind;
use crate::snapshot::ActiveConfig;

/// Bounds that no test meets by accident.
const BOUNDS: RequestBounds = RequestBounds {
    descriptors_max: 100,
    entries_max: 32,
    domain_bytes_max: 1_000,
    key_bytes_max: 1_000,
    value_bytes_max: 10_000,
};

/// Reads `files`, each with its name, as a configuration would, and serves them at `now`.
pub(super) fn service<'a>(
    kind: LedgerKind,
    files: impl IntoIterator<Item = (&'a str, &'a str)>,
    options: ResponseOptions,
    now: Wall,
) -> RateLimit {
    let dir = tempfile::tempdir().unwrap();
    for (file, yaml) in files {
        std::fs::write(dir.path().join(file), yaml).unwrap();
    }
    let text = format!("ratelimit_files: [{:?}]", dir.path());
    let config = Config::parse("tested", &text, dir.path()).unwrap();
    let secret = KeySecret::new([9; 16]);
    let active = ActiveConfig::new(config.domains().unwrap(), options, &secret);
    let bounds = store::ShardBounds { keys_max: 1 << 20, bytes_max: 1 << 30 };
    let clock = Arc::new(ManualClock::starting_at(now));
    let decider = Arc::new(kind.decider(active, secret, bounds, clock));
    RateLimit::new(decider, BOUNDS, Api::Rls)
}
