//! What decides by a text, for tests.

use std::path::Path;
use std::sync::Arc;

use tollgate_config::{Answers, Config};
use tollgate_core::key::KeySecret;
use tollgate_core::store::Bounds;
use tollgate_core::time::Clock;

use super::{Sources, authorization};
use crate::decide::{Active, Decider};

const SECRET: KeySecret = KeySecret::new([3; 16]);

/// A decider without a configuration.
pub fn decider(clock: Arc<dyn Clock>) -> Arc<Decider> {
    let nothing = Active::new(Vec::new(), Answers::default(), &SECRET);
    let bounds = Bounds { keys_max: 1_000, bytes_max: 1 << 20 };
    Arc::new(Decider::new(nothing, SECRET, bounds, clock))
}

/// Has it decide by a file.
pub fn load(decider: &Decider, sources: &Sources, file: &str) {
    let config = Config::parse("t.yaml", file, Path::new("")).unwrap();
    let authorization = authorization(&config.authorization, sources);
    let active = Active::new(config.domains().unwrap(), Answers::default(), &SECRET);
    decider.replace(active.authorizing(Arc::new(authorization)));
}
