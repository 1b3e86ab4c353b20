//! JSON counterparts of the request messages, with durations in seconds.

use serde::Deserialize;
#[cfg(feature = "schema")]
use tollgate_core::descriptor::HITS_MAX;
use tollgate_proto::v1::{self, FieldError};

use super::object::Object;
use super::subject::Subject;
use super::wire_duration;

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
    /// requests are not stored. A key of the form `call:SESSION:SEQUENCE:OLDEST`, with the parts of an
    /// `Attempt`, also lets `/v1/authorize/abandon` refund the billed hits.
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
    /// Time until the reservation expires and frees its hits: 1 to 3,600. Default: 60, or 25 with a
    /// concurrency limit. `counter_store.max_anonymous_hold` caps it for anonymous callers.
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = 3_600)))]
    hold_for_seconds: Option<f64>,
    /// Makes retries within 10 seconds safe. See `idempotency_key` of `CheckRequest`.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(regex(pattern = "^[ -~]{0,128}$")))]
    idempotency_key: String,
}

/// Postpones the expiry of a reservation.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ExtendRequest"))]
#[serde(deny_unknown_fields)]
pub struct Extend {
    /// The reservation's ID, as 32 hexadecimal digits.
    #[cfg_attr(feature = "schema", schemars(regex(pattern = "^[0-9a-f]{32}$")))]
    reservation: String,
    /// Time from now until the reservation expires: 1 to 3,600. Default: 25.
    /// `counter_store.max_anonymous_hold` caps it for anonymous callers.
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = 3_600)))]
    hold_for_seconds: Option<f64>,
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

impl Extend {
    pub(super) fn into_wire(self) -> Result<v1::ExtendRequest, FieldError> {
        let hold_for = self.hold_for_seconds.map(|length| wire_duration(length, "hold_for"));
        Ok(v1::ExtendRequest { reservation: self.reservation, hold_for: hold_for.transpose()? })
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
