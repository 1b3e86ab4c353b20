//! Logs and metrics of key sources. They contain key IDs and errors, never key material.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use metrics::{Counter, counter, gauge};

use super::super::fetch::RefreshError;
use super::super::{KeyError, KeySet, SkippedKey};
use super::Settings;
use crate::events::{self, log};

const FETCHES: &str = "tollgate_auth_keys_fetches_total";
const SUCCESS: &str = "tollgate_auth_keys_last_fetch_success";
const USABLE: &str = "tollgate_auth_keys_usable";
const SKIPPED: &str = "tollgate_auth_keys_left_out";
const MISSES: &str = "tollgate_auth_keys_lacked_total";

/// Keys of one source that are logged by name: a server may invent new ones each time.
const LOGGED_MAX: usize = 100;

/// Skipped keys already logged, so each is logged once even if the server re-serializes the set.
#[derive(Debug, Default)]
pub(super) struct LoggedKeys(HashSet<SkippedKey>);

/// Counts tokens that name a key which the set did not have.
pub(super) fn miss_counter(provider: &Arc<str>) -> Counter {
    counter!(MISSES, "provider" => Arc::clone(provider))
}

/// Records a changed key set.
pub(super) fn record_change(
    Settings { provider, algorithms, .. }: &Settings,
    keys: &KeySet,
    LoggedKeys(logged): &mut LoggedKeys,
) {
    let (usable, left_out) = (keys.keys().len(), keys.skipped().len());
    log!(events::AUTH_KEYS_CHANGED, %provider, usable, left_out, "loaded the provider's JWKS");
    if usable == 0 {
        log!(
            events::AUTH_KEYS_WITHDRAWN, %provider, left_out,
            "the JWKS has no usable key; all JWTs of this provider are rejected"
        );
    }
    if let Some(reason) = keys.mismatch(algorithms) {
        log!(
            events::AUTH_KEYS_MISMATCHED, %provider, %reason,
            "no key of the JWKS fits `algorithms`; all JWTs of this provider are rejected"
        );
    }
    gauge!(USABLE, "provider" => Arc::clone(provider)).set(usable as f64);
    for reason in KeyError::NAMES {
        let count = keys.skipped().iter().filter(|key| key.reason.name() == reason).count();
        gauge!(SKIPPED, "provider" => Arc::clone(provider), "reason" => reason).set(count as f64);
    }
    for key in keys.skipped() {
        if logged.len() < LOGGED_MAX && logged.insert(key.clone()) {
            log_skipped_key(provider, key);
        }
    }
}

/// Logs a skipped key and the reason.
pub fn log_skipped_key(provider: &str, SkippedKey { kid, reason }: &SkippedKey) {
    log!(
        events::AUTH_KEY_LEFT_OUT, %provider, ?kid, %reason,
        "ignoring an unusable key of the JWKS"
    );
}

/// Records a successful fetch after this many failures.
pub(super) fn record_success(provider: &Arc<str>, failures: u32) {
    if failures > 0 {
        log!(events::AUTH_KEYS_FETCHED_AGAIN, %provider, failures, "JWKS fetches succeed again");
    }
    count(provider, "ok", true);
}

/// Records a failed fetch. Consecutive failures are logged ever more rarely.
pub(super) fn record_failure(
    provider: &Arc<str>,
    failure: &RefreshError,
    failures: u32,
    wait: Duration,
) {
    if failures.is_power_of_two() {
        let retry_in_ms = wait.as_millis() as u64;
        log!(
            events::AUTH_KEYS_NOT_FETCHED, %provider, error = %failure, failures, retry_in_ms,
            "cannot fetch the JWKS; any cached keys stay in use for up to `keys.max_staleness`"
        );
    }
    count(provider, failure.name(), false);
}

fn count(provider: &Arc<str>, result: &'static str, is_ok: bool) {
    counter!(FETCHES, "provider" => Arc::clone(provider), "result" => result).increment(1);
    gauge!(SUCCESS, "provider" => Arc::clone(provider)).set(f64::from(u8::from(is_ok)));
}
