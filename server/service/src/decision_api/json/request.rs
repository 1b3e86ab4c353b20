//! JSON counterparts of the request messages, with durations in seconds.

use std::time::Duration;

use serde::Deserialize;
#[cfg(feature = "schema")]
use tollgate_core::descriptor::HITS_MAX;
use tollgate_proto::v1::{self, FieldError, FieldErrorKind, subject::Kind, to_duration};

use super::object::{Object, Values};

/// The limits that a request applies to. Set exactly one field.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", schemars(extend("oneOf" = one_of(["limit", "descriptors", "inline"]))))]
pub(crate) struct Subject {
    /// A named limit of `tollgate.yaml`. An unknown name returns `unknown_limit`.
    limit: Option<Object<NamedLimit>>,
    /// Descriptors that are matched against a rate-limit file. Unmatched descriptors are allowed.
    /// The domain's `atomic` option determines whether a denied request charges the other limits.
    descriptors: Option<Object<Descriptors>>,
    /// A limit defined in the request. Requires the permission `inline_limits`.
    inline: Option<Object<InlineLimit>>,
}

/// A named limit of `tollgate.yaml`.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct NamedLimit {
    /// The limit's name.
    #[cfg_attr(feature = "schema", schemars(length(min = 1)))]
    name: String,
    /// One value for each key in the limit's `by`. Other keys are rejected.
    #[serde(default)]
    values: Values,
    /// Applies the quota of this entry of the top-level `tiers`. An unknown tier is rejected. Needs
    /// the permission `tiers`.
    #[serde(default)]
    tier: String,
}

/// Descriptors of one domain.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct Descriptors {
    /// The domain whose rules are matched.
    #[cfg_attr(feature = "schema", schemars(length(min = 1)))]
    domain: String,
    /// The descriptors, at least one.
    #[cfg_attr(feature = "schema", schemars(length(min = 1)))]
    descriptors: Vec<Object<Descriptor>>,
}

/// An ordered list of entries that is matched as a whole.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct Descriptor {
    /// The entries, outermost first.
    entries: Vec<Object<Entry>>,
    /// The hits of this descriptor, at most 2^53. Default: the request's `hits`. In a
    /// reservation they are a fixed cost, which every commit spends.
    #[cfg_attr(feature = "schema", schemars(range(max = HITS_MAX)))]
    hits: Option<u64>,
}

/// One key and its value.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct Entry {
    /// The key.
    key: String,
    /// The value.
    #[serde(default)]
    value: String,
}

/// A limit defined in the request. Its counters are identified by name, values, algorithm and
/// window, so `limit` and `burst` may change between calls. It never shares counters with a
/// configured limit.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct InlineLimit {
    /// The name: 1 to 64 characters of `a-z`, `0-9`, `_` and `-`.
    #[cfg_attr(feature = "schema", schemars(regex(pattern = "^[a-z0-9_-]{1,64}$")))]
    name: String,
    /// The values to count by. Each combination has its own counter.
    #[serde(default)]
    values: Values,
    /// Hits allowed per window. 0 denies every hit.
    limit: u32,
    /// The window's length: 0.001 to 31,536,000.
    #[cfg_attr(feature = "schema", schemars(range(min = 0.001, max = 31_536_000)))]
    window_seconds: f64,
    /// The algorithm. Default: `fixed_window`.
    algorithm: Option<Algorithm>,
    /// The capacity of a token bucket. Default: `limit`.
    burst: Option<u32>,
}

/// The rate-limiting algorithm.
#[derive(Clone, Copy, Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
enum Algorithm {
    /// Windows aligned with the UNIX epoch.
    FixedWindow,
    /// Allows at most the limit in any interval of the window's length.
    SlidingWindow,
    /// A token bucket that refills at the limit's rate.
    TokenBucket,
}

/// Spends hits if every limit allows them.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "CheckRequest"))]
#[serde(deny_unknown_fields)]
pub struct Check {
    /// The limits to check.
    subject: Object<Subject>,
    /// The hits to spend, at most 2^53. Default: 1. 0 checks without spending.
    #[cfg_attr(feature = "schema", schemars(range(max = HITS_MAX)))]
    hits: Option<u64>,
    /// Makes retries safe: 1 to 128 printable ASCII characters, unique for each operation. The same
    /// request with the same key within 10 seconds counts once and receives the same response. This
    /// holds across gRPC and HTTP, for concurrent requests, and on every node of a cluster. Failed
    /// requests are not stored.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(regex(pattern = "^[ -~]{0,128}$")))]
    idempotency_key: String,
    /// The caller's deadline, measured from when the node receives the request. A check that is not
    /// decided by then returns `deadline_exceeded` and changes nothing.
    #[cfg_attr(feature = "schema", schemars(range(min = 0)))]
    timeout_seconds: Option<f64>,
    /// The longest delay that the caller accepts instead of a denial, on a limit that has `wait`.
    /// The caller must then wait for the response's `delay_seconds`. Default: no delay.
    #[cfg_attr(feature = "schema", schemars(range(min = 0)))]
    max_wait_seconds: Option<f64>,
}

/// Decides several checks independently, in order.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", schemars(rename = "CheckBatchRequest"))]
pub struct Batch {
    /// 1 to 1,000 checks. Any other number returns `bad_request`, and no check is executed.
    #[cfg_attr(feature = "schema", schemars(length(min = 1, max = v1::BATCH_MAX)))]
    checks: Vec<Object<Check>>,
}

/// Returns the result that a check would have now, without spending hits.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "PeekRequest"))]
#[serde(deny_unknown_fields)]
pub struct Peek {
    /// The limits to check.
    subject: Object<Subject>,
    /// The hits that the check would spend, at most 2^53. Default: 1.
    #[cfg_attr(feature = "schema", schemars(range(max = HITS_MAX)))]
    hits: Option<u64>,
}

/// Holds hits until the actual cost is known.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ReserveRequest"))]
#[serde(deny_unknown_fields)]
pub struct Reserve {
    /// The limits to hold hits on.
    subject: Object<Subject>,
    /// The highest expected cost: 1 to 2^53. Default: 1.
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = HITS_MAX)))]
    hits: Option<u64>,
    /// Time until the reservation expires and frees its hits: 1 to 3,600. Default: 60. For callers
    /// without credentials, `counter_store.max_anonymous_hold` caps it.
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = 3_600)))]
    hold_for_seconds: Option<f64>,
    /// Makes retries within 10 seconds safe. See `idempotency_key` of `CheckRequest`.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(regex(pattern = "^[ -~]{0,128}$")))]
    idempotency_key: String,
}

/// Spends the actual cost of a reservation and frees the rest.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "CommitRequest"))]
#[serde(deny_unknown_fields)]
pub struct Commit {
    /// The reservation's ID, as 32 hexadecimal digits.
    #[cfg_attr(feature = "schema", schemars(regex(pattern = "^[0-9a-f]{32}$")))]
    reservation: String,
    /// The actual cost, at most 2^53. It may exceed the reserved hits.
    #[cfg_attr(feature = "schema", schemars(range(max = HITS_MAX)))]
    hits: u64,
    /// Makes retries within 10 seconds safe. See `idempotency_key` of `CheckRequest`.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(regex(pattern = "^[ -~]{0,128}$")))]
    idempotency_key: String,
}

/// Frees all hits of a reservation.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "CancelRequest"))]
#[serde(deny_unknown_fields)]
pub struct Cancel {
    /// The reservation's ID, as 32 hexadecimal digits.
    #[cfg_attr(feature = "schema", schemars(regex(pattern = "^[0-9a-f]{32}$")))]
    reservation: String,
    /// Makes retries within 10 seconds safe. See `idempotency_key` of `CheckRequest`.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(regex(pattern = "^[ -~]{0,128}$")))]
    idempotency_key: String,
}

/// Returns spent hits. Requires the permission `refund`.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "RefundRequest"))]
#[serde(deny_unknown_fields)]
pub struct Refund {
    /// The limits to return hits to.
    subject: Object<Subject>,
    /// The hits to return, at most 2^53. Default: 1.
    #[cfg_attr(feature = "schema", schemars(range(max = HITS_MAX)))]
    hits: Option<u64>,
    /// Makes retries within 10 seconds safe. See `idempotency_key` of `CheckRequest`.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(regex(pattern = "^[ -~]{0,128}$")))]
    idempotency_key: String,
}

/// Clears spent hits. Requires the permission `reset`.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ResetRequest"))]
#[serde(deny_unknown_fields)]
pub struct Reset {
    /// The limits whose counters are reset.
    subject: Object<Subject>,
}

impl Check {
    pub(super) fn into_wire(self) -> Result<v1::CheckRequest, FieldError> {
        Ok(v1::CheckRequest {
            subject: Some(self.subject.0.into_wire()?),
            hits: self.hits,
            idempotency_key: self.idempotency_key,
            timeout: self
                .timeout_seconds
                .map(|length| wire_duration(length, "timeout"))
                .transpose()?,
            max_wait: self
                .max_wait_seconds
                .map(|length| wire_duration(length, "max_wait"))
                .transpose()?,
        })
    }
}

impl Batch {
    pub(super) fn into_wire(self) -> Result<v1::CheckBatchRequest, FieldError> {
        let one = |(at, Object(check)): (usize, Object<Check>)| {
            check
                .into_wire()
                .map_err(|FieldError { field, fault }| fault.at(format!("checks[{at}].{field}")))
        };
        let checks: Result<_, _> = self.checks.into_iter().enumerate().map(one).collect();
        Ok(v1::CheckBatchRequest { checks: checks? })
    }
}

impl Peek {
    pub(super) fn into_wire(self) -> Result<v1::PeekRequest, FieldError> {
        Ok(v1::PeekRequest { subject: Some(self.subject.0.into_wire()?), hits: self.hits })
    }
}

impl Reserve {
    pub(super) fn into_wire(self) -> Result<v1::ReserveRequest, FieldError> {
        Ok(v1::ReserveRequest {
            subject: Some(self.subject.0.into_wire()?),
            hits: self.hits,
            hold_for: self
                .hold_for_seconds
                .map(|length| wire_duration(length, "hold_for"))
                .transpose()?,
            idempotency_key: self.idempotency_key,
        })
    }
}

impl Commit {
    pub(super) fn into_wire(self) -> v1::CommitRequest {
        let Self { reservation, hits, idempotency_key } = self;
        v1::CommitRequest { reservation, hits, idempotency_key }
    }
}

impl Cancel {
    pub(super) fn into_wire(self) -> v1::CancelRequest {
        let Self { reservation, idempotency_key } = self;
        v1::CancelRequest { reservation, idempotency_key }
    }
}

impl Refund {
    pub(super) fn into_wire(self) -> Result<v1::RefundRequest, FieldError> {
        Ok(v1::RefundRequest {
            subject: Some(self.subject.0.into_wire()?),
            hits: self.hits,
            idempotency_key: self.idempotency_key,
        })
    }
}

impl Reset {
    pub(super) fn into_wire(self) -> Result<v1::ResetRequest, FieldError> {
        Ok(v1::ResetRequest { subject: Some(self.subject.0.into_wire()?) })
    }
}

impl Subject {
    fn into_wire(self) -> Result<v1::Subject, FieldError> {
        let kind = match (self.limit, self.descriptors, self.inline) {
            (Some(Object(NamedLimit { name, values, tier })), None, None) => {
                Kind::Limit(v1::NamedLimit { name, values: values.0, tier })
            }
            (None, Some(Object(all)), None) => Kind::Descriptors(all.into_wire()),
            (None, None, Some(Object(limit))) => Kind::Inline(limit.into_wire()?),
            _ => return Err(FieldErrorKind::NotExactlyOne.at("subject")),
        };
        Ok(v1::Subject { kind: Some(kind) })
    }
}

impl Descriptors {
    fn into_wire(self) -> v1::Descriptors {
        let entry = |Object(Entry { key, value }): Object<Entry>| v1::Entry { key, value };
        let one = |Object(one): Object<Descriptor>| v1::Descriptor {
            entries: one.entries.into_iter().map(entry).collect(),
            hits: one.hits,
        };
        v1::Descriptors {
            domain: self.domain,
            descriptors: self.descriptors.into_iter().map(one).collect(),
        }
    }
}

impl InlineLimit {
    fn into_wire(self) -> Result<v1::InlineLimit, FieldError> {
        let algorithm = match self.algorithm {
            None => v1::Algorithm::Unspecified,
            Some(Algorithm::FixedWindow) => v1::Algorithm::FixedWindow,
            Some(Algorithm::SlidingWindow) => v1::Algorithm::SlidingWindow,
            Some(Algorithm::TokenBucket) => v1::Algorithm::TokenBucket,
        };
        Ok(v1::InlineLimit {
            name: self.name,
            values: self.values.0,
            limit: self.limit,
            window: Some(wire_duration(self.window_seconds, "subject.inline.window")?),
            algorithm: algorithm.into(),
            burst: self.burst,
        })
    }
}

/// The schema of "exactly one of these, and `null` is none".
#[cfg(feature = "schema")]
fn one_of<const N: usize>(names: [&str; N]) -> Vec<serde_json::Value> {
    use serde_json::json;

    let one = |name: &str| json!({ "required": [name], "properties": { name: { "not": { "type": "null" } } } });
    names.into_iter().map(one).collect()
}

fn wire_duration(seconds: f64, field: &str) -> Result<prost_types::Duration, FieldError> {
    let duration = Duration::try_from_secs_f64(seconds);
    duration.map(to_duration).map_err(|_| FieldErrorKind::InvalidDuration.at(field))
}
