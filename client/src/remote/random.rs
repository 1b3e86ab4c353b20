//! Random IDs, without a dependency.

use std::hash::{BuildHasher as _, RandomState};

/// 32 hexadecimal digits of SipHash, under a key of 128 bits from the system's generator.
pub(super) fn random_id() -> String {
    let hasher = RandomState::new();
    // A forked process inherits the key.
    let process = std::process::id();
    let [high, low] = [0, 1].map(|half| hasher.hash_one((half, process)));
    format!("{high:016x}{low:016x}")
}
