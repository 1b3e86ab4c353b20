//! Authorization metrics.

use std::time::Duration;

use metrics::{Counter, counter, gauge};
use tollgate_auth::{AuthVerdict, DenialKind, PolicyResult};

use crate::declare_metrics;

declare_metrics! {
    /// Requests that were authorized or denied.
    AUTHORIZATIONS: Counter = "tollgate_authorizations_total" {
        api: "`ext_authz`, `ext_proc`, `forward_auth`, `edge`, `authorize`",
        result: "`allowed`, or the [denial's code](errors.md#denials)",
    };
    /// Requests that a `shadow_allow` policy would have denied.
    SHADOW_DENIALS: Counter = "tollgate_authorization_shadow_denials_total" { api: "" };
    /// Invalid API keys that got 429 because their address had sent too many.
    WRONG_KEYS_SLOWED: Counter = "tollgate_wrong_keys_slowed_total" { api: "" };
    /// API keys, including inactive ones.
    API_KEYS: Gauge = "tollgate_api_keys";
    /// JWT revocations that operators created.
    REVOCATIONS: Gauge = "tollgate_revocations";
    /// Time since this node last confirmed that its API keys and revocations are current; normally
    /// below a second.
    RECORDS_AGE: Gauge = "tollgate_records_age_seconds";
    /// Fetches of a provider's JWKS.
    KEYS_FETCHES: Counter = "tollgate_auth_keys_fetches_total" {
        provider: "",
        result: "`ok`, or the cause of the failure: `url` (invalid), `name` (DNS), `address` (not \
            public), `connect`, `proxy`, `tls`, `http`, `status` (not 200), `large` (body too \
            large), `encoded` (compressed), `late` (timeout), `discovery` (OpenID document), \
            `keys` (invalid JWKS)",
    };
    /// 1 if the last JWKS fetch returned keys. Alert on 0: JWTs get 503 once `keys.max_staleness`
    /// has passed.
    KEYS_SUCCESS: Gauge = "tollgate_auth_keys_last_fetch_success" { provider: "" };
    /// Fetched JWKS keys that can verify JWTs.
    KEYS_USABLE: Gauge = "tollgate_auth_keys_usable" { provider: "" };
    /// Fetched JWKS keys that are ignored. `symmetric` and `exposed` mean that the issuer has
    /// published a secret.
    KEYS_LEFT_OUT: Gauge = "tollgate_auth_keys_left_out" {
        provider: "",
        reason: "`malformed`, `type`, `curve`, `purpose`, `algorithm`, `weak`, `symmetric`, \
            `exposed`",
    };
    /// Calls of an `introspection` or `http` provider, and calls that were withheld.
    INTROSPECTIONS: Counter = "tollgate_auth_introspections_total" {
        provider: "",
        result: "`active`, `inactive`, `throttled`, `client` (credentials refused), `response` \
            (invalid), or a cause as in `tollgate_auth_keys_fetches_total`",
    };
    /// JWTs whose key ID was not in the provider's JWKS.
    KEYS_LACKED: Counter = "tollgate_auth_keys_lacked_total" { provider: "" };
}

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
    pub fn count(&self, verdict: &AuthVerdict<'_>) {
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

/// Counts a call of Envoy that was denied before evaluation.
pub fn count_unevaluated(api: &'static str, kind: DenialKind) {
    counter!(AUTHORIZATIONS, "api" => api, "result" => kind.code()).increment(1);
}

/// Updates the API key and revocation gauges; `age` is the records' staleness.
pub fn set_registry(keys: usize, revocations: usize, age: Option<Duration>) {
    gauge!(API_KEYS).set(keys as f64);
    gauge!(REVOCATIONS).set(revocations as f64);
    if let Some(age) = age {
        gauge!(RECORDS_AGE).set(age.as_secs_f64());
    }
}
