//! Test helpers that build a decider from configuration text.

use std::path::Path;
use std::sync::Arc;

use tollgate_config::{Config, ResponseOptions};
use tollgate_core::key::KeySecret;
use tollgate_core::store::ShardBounds;
use tollgate_core::time::Clock;

use super::{SharedAuthState, authorization};
use crate::decide::Decider;
use crate::snapshot::ActiveConfig;

const SECRET: KeySecret = KeySecret::new([3; 16]);

/// A decider without a configuration.
pub fn decider(clock: Arc<dyn Clock>) -> Arc<Decider> {
    let nothing = ActiveConfig::new(Vec::new(), ResponseOptions::default(), &SECRET);
    let bounds = ShardBounds { keys_max: 1_000, bytes_max: 1 << 20 };
    Arc::new(Decider::new(nothing, SECRET, bounds, clock))
}

/// Loads a configuration into it.
pub fn load(decider: &Decider, sources: &SharedAuthState, file: &str) {
    let config = Config::parse("t.yaml", file, Path::new("")).unwrap();
    let authorization = authorization(&config.authorization, sources);
    let active = ActiveConfig::new(config.domains().unwrap(), config.responses, &SECRET);
    decider.replace(active.with_authorization(Arc::new(authorization)));
}
