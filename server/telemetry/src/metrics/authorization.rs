//! Authorization metrics.

use std::time::Duration;

use metrics::{Counter, counter, describe_counter, describe_gauge, gauge};
use tollgate_auth::{DenialKind, PolicyResult, Verdict};

const AUTHORIZATIONS: &str = "tollgate_authorizations_total";
const API_KEYS: &str = "tollgate_api_keys";
const REVOCATIONS: &str = "tollgate_revocations";
const RECORDS_AGE: &str = "tollgate_records_age_seconds";
const WRONG_KEYS_SLOWED: &str = "tollgate_wrong_keys_slowed_total";
const SHADOW_DENIALS: &str = "tollgate_authorization_shadow_denials_total";
// Fetched signing keys; recorded where they are fetched.
const KEYS_FETCHES: &str = "tollgate_auth_keys_fetches_total";
const KEYS_SUCCESS: &str = "tollgate_auth_keys_last_fetch_success";
const KEYS_USABLE: &str = "tollgate_auth_keys_usable";
const KEYS_LEFT_OUT: &str = "tollgate_auth_keys_left_out";
const KEYS_LACKED: &str = "tollgate_auth_keys_lacked_total";

/// The counters of one API, looked up once.
#[derive(Clone, Debug)]
pub struct AuthCounters {
    allowed: Counter,
    denied: [Counter; DenialKind::ALL.len()],
    shadow: Counter,
    slowed: Counter,
}

impl AuthCounters {
    /// The counters of `api`.
    pub fn new(api: &'static str) -> Self {
        let denied =
            |kind: DenialKind| counter!(AUTHORIZATIONS, "api" => api, "result" => kind.code());
        Self {
            allowed: counter!(AUTHORIZATIONS, "api" => api, "result" => "allowed"),
            denied: DenialKind::ALL.map(denied),
            shadow: counter!(SHADOW_DENIALS, "api" => api),
            slowed: counter!(WRONG_KEYS_SLOWED, "api" => api),
        }
    }

    /// Counts an answer.
    pub fn count(&self, verdict: &Verdict<'_>) {
        match &verdict.outcome {
            Ok(_) => self.allowed.increment(1),
            Err(denied) => self.count_denied(denied.kind),
        }
        if verdict.shadow.is_some_and(|judgement: PolicyResult| !judgement.is_allowed()) {
            self.shadow.increment(1);
        }
    }

    /// Counts a wrong API key from an address that has presented too many.
    pub fn count_slowed(&self) {
        self.slowed.increment(1);
    }

    /// Counts a denial that no rule caused.
    pub fn count_denied(&self, kind: DenialKind) {
        let denied = DenialKind::ALL.iter().zip(&self.denied).find(|(one, _)| **one == kind);
        denied.into_iter().for_each(|(_, counter)| counter.increment(1));
    }
}

/// Counts an ext_authz call that was denied before evaluation.
pub fn count_unevaluated(kind: DenialKind) {
    counter!(AUTHORIZATIONS, "api" => "ext_authz", "result" => kind.code()).increment(1);
}

/// Updates the API key and revocation gauges; `age` is the records' staleness.
pub fn set_registry(keys: usize, revocations: usize, age: Option<Duration>) {
    gauge!(API_KEYS).set(keys as f64);
    gauge!(REVOCATIONS).set(revocations as f64);
    if let Some(age) = age {
        gauge!(RECORDS_AGE).set(age.as_secs_f64());
    }
}

/// Registers the metrics' descriptions.
pub(super) fn describe() {
    describe_counter!(AUTHORIZATIONS, "Requests authorized or denied, by API and result.");
    describe_counter!(
        SHADOW_DENIALS,
        "Requests that a policy on trial (`shadow_allow`) would have denied, by API."
    );
    describe_counter!(
        WRONG_KEYS_SLOWED,
        "Invalid API keys that were delayed because their address sent too many, by API."
    );
    describe_counter!(KEYS_FETCHES, "Fetches of a provider's keys, by result.");
    describe_gauge!(KEYS_SUCCESS, "1 if the last fetch returned keys.");
    describe_gauge!(KEYS_USABLE, "Keys of a provider that tokens are checked with.");
    describe_gauge!(
        KEYS_LEFT_OUT,
        "Keys that a provider publishes and that are not used, by reason."
    );
    describe_gauge!(API_KEYS, "API keys, including inactive ones.");
    describe_gauge!(REVOCATIONS, "Revocations of tokens and users that operators made.");
    describe_gauge!(
        RECORDS_AGE,
        "Time since API keys and revocations were last known to be current on this node."
    );
    describe_counter!(KEYS_LACKED, "Tokens that named a key which their provider did not have.");
}
