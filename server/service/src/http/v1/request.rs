//! JSON counterparts of the request messages, with durations in seconds.

use std::time::Duration;

use serde::Deserialize;
#[cfg(feature = "schema")]
use tollgate_core::descriptor::HITS_ADDEND_MAX;
use tollgate_proto::v1::{self, FieldError, FieldErrorKind, subject::Kind, to_duration};

use super::object::{Object, Values};

/// What is asked about: exactly one of three.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", schemars(extend("oneOf" = one_of(["limit", "descriptors", "inline"]))))]
pub(crate) struct Subject {
    /// A limit of tollgate.yaml by its name.
    limit: Option<Object<NamedLimit>>,
    /// Descriptors of a domain, as a rate-limit file has them. Whether all of them or none are
    /// charged is the domain's own option.
    descriptors: Option<Object<Descriptors>>,
    /// A limit that the caller brings along. Needs the permission `inline_limits`.
    inline: Option<Object<InlineLimit>>,
}

/// A limit of tollgate.yaml.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct NamedLimit {
    /// Its name.
    #[cfg_attr(feature = "schema", schemars(length(min = 1)))]
    name: String,
    /// A value for each key that the limit counts by (`by`), and no other.
    #[serde(default)]
    values: Values,
}

/// Descriptors of one domain.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct Descriptors {
    /// The scope in which they are looked up.
    #[cfg_attr(feature = "schema", schemars(length(min = 1)))]
    domain: String,
    /// At least one.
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
    /// Hits of this descriptor. Default: those of the request. At most 1 000 000 000.
    #[cfg_attr(feature = "schema", schemars(range(max = HITS_ADDEND_MAX)))]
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

/// A limit that the caller brings along.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct InlineLimit {
    /// 1 to 64 of a-z, 0-9, _ and -. It never meets a named limit's counters.
    #[cfg_attr(feature = "schema", schemars(regex(pattern = "^[a-z0-9_-]{1,64}$")))]
    name: String,
    /// What it counts by; each combination has a counter of its own.
    #[serde(default)]
    values: Values,
    /// Hits in each window. 0 denies every hit.
    limit: u32,
    /// The window's length: 0.001 to 31 536 000.
    #[cfg_attr(feature = "schema", schemars(range(min = 0.001, max = 31_536_000)))]
    window_seconds: f64,
    /// Default: `fixed_window`.
    algorithm: Option<Algorithm>,
    /// Hits that a token bucket holds. Default: the limit.
    burst: Option<u32>,
}

/// How hits are counted.
#[derive(Clone, Copy, Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
enum Algorithm {
    /// Windows aligned with the UNIX epoch.
    FixedWindow,
    /// At most the limit in any window, wherever it starts.
    SlidingWindow,
    /// A bucket that refills at the limit's rate.
    TokenBucket,
}

/// Spends hits if every limit allows them.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "CheckRequest"))]
#[serde(deny_unknown_fields)]
pub struct Check {
    /// What is asked about.
    subject: Object<Subject>,
    /// Default: 1. 0 looks without spending. At most 1 000 000 000.
    #[cfg_attr(feature = "schema", schemars(range(max = HITS_ADDEND_MAX)))]
    hits: Option<u64>,
    /// 1 to 128 printable ASCII characters, chosen anew for each operation. The same request with
    /// the same key within 10 seconds counts once and is answered the same.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(regex(pattern = "^[ -~]{0,128}$")))]
    idempotency_key: String,
    /// How long the caller waits for this answer, from when the node has the request.
    #[cfg_attr(feature = "schema", schemars(range(min = 0)))]
    timeout_seconds: Option<f64>,
}

/// Several checks, each decided by itself, in order.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", schemars(rename = "CheckBatchRequest"))]
pub struct Batch {
    /// 1 to 1000.
    #[cfg_attr(feature = "schema", schemars(length(min = 1, max = v1::BATCH_MAX)))]
    checks: Vec<Object<Check>>,
}

/// What a check would be told now.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "PeekRequest"))]
#[serde(deny_unknown_fields)]
pub struct Peek {
    /// What is asked about.
    subject: Object<Subject>,
    /// As of a check.
    #[cfg_attr(feature = "schema", schemars(range(max = HITS_ADDEND_MAX)))]
    hits: Option<u64>,
}

/// Holds hits until the cost is known.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ReserveRequest"))]
#[serde(deny_unknown_fields)]
pub struct Reserve {
    /// What is asked about.
    subject: Object<Subject>,
    /// What may be needed at most. Default: 1. 1 to 1 000 000 000.
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = HITS_ADDEND_MAX)))]
    hits: Option<u64>,
    /// When the reservation ends by itself: 1 to 3600. Default: 60.
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = 3_600)))]
    hold_for_seconds: Option<f64>,
    /// As of a check.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(regex(pattern = "^[ -~]{0,128}$")))]
    idempotency_key: String,
}

/// Spends what was really needed and gives the rest back.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "CommitRequest"))]
#[serde(deny_unknown_fields)]
pub struct Commit {
    /// The reservation's name: 32 hexadecimal digits.
    #[cfg_attr(feature = "schema", schemars(regex(pattern = "^[0-9a-f]{32}$")))]
    reservation: String,
    /// What was really needed; may be more than was reserved. At most 1 000 000 000.
    #[cfg_attr(feature = "schema", schemars(range(max = HITS_ADDEND_MAX)))]
    hits: u64,
    /// As of a check.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(regex(pattern = "^[ -~]{0,128}$")))]
    idempotency_key: String,
}

/// Gives all of a reservation back.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "CancelRequest"))]
#[serde(deny_unknown_fields)]
pub struct Cancel {
    /// The reservation's name: 32 hexadecimal digits.
    #[cfg_attr(feature = "schema", schemars(regex(pattern = "^[0-9a-f]{32}$")))]
    reservation: String,
    /// As of a check.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(regex(pattern = "^[ -~]{0,128}$")))]
    idempotency_key: String,
}

/// Gives hits back that were spent. Needs the permission `refund`.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "RefundRequest"))]
#[serde(deny_unknown_fields)]
pub struct Refund {
    /// What is asked about.
    subject: Object<Subject>,
    /// What is given back. Default: 1. At most 1 000 000 000.
    #[cfg_attr(feature = "schema", schemars(range(max = HITS_ADDEND_MAX)))]
    hits: Option<u64>,
    /// As of a check.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(regex(pattern = "^[ -~]{0,128}$")))]
    idempotency_key: String,
}

/// Forgets what was spent. Needs the permission `reset`.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ResetRequest"))]
#[serde(deny_unknown_fields)]
pub struct Reset {
    /// What is asked about.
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
            (Some(Object(NamedLimit { name, values })), None, None) => {
                Kind::Limit(v1::NamedLimit { name, values: values.0 })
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
