//! Limits that a request holds until it ends: how much it holds, and whether its proxy can end it.

use std::time::Duration;

use tollgate_core::descriptor::{HITS_MAX, Override};
use tollgate_core::limit::Overflow;
use tollgate_core::request_body::{BodyFault, REQUEST_SIZE_KEY};
use tollgate_core::response::{ResponseSummary, Usage};

use super::google_request::find_hidden_usage;
use super::stored_response::generates_nothing;
use super::{
    Cost, Estimate, EstimateSource, LimitInput, ResponseCost, RouteLimit, Uncounted, UsageSource,
};
use crate::body::{self, BodyError};
use crate::policy::Values;
use crate::reasons;

/// The context key with which a proxy promises to report the request's end. Envoy sets it to
/// `true`. A standalone edge sets it to the ID that it has chosen for the holds.
pub const REPORTS_END_KEY: &str = "tollgate.reports_end";

/// Bytes of the variables that one cost saves. Those of all of a route's limits travel through
/// Envoy in one descriptor value, and a client must not be able to make that too long.
const SAVED_BYTES_MAX: usize = 384;

/// A guess that nobody has configured takes at most this part of a quota. One that took all of a
/// small quota would deny every request after the first.
const GUESSES_PER_QUOTA_MIN: u64 = 10;

/// The headers with which a caller can shorten Envoy's timeout.
const DEADLINE_HEADERS: [&str; 3] =
    ["grpc-timeout", "x-envoy-upstream-rq-timeout-ms", "x-envoy-upstream-rq-per-try-timeout-ms"];

/// A route's settings for a limit that its requests hold.
#[derive(Clone, Debug, PartialEq)]
pub struct HoldSettings {
    /// The final cost; `None` for the slots of a concurrency limit.
    pub cost: Option<ResponseCost>,
    /// The longest hold behind a proxy that cannot renew it.
    pub hold_for: Duration,
}

impl RouteLimit {
    /// The cost that is settled when a request ends, if the limit has one.
    pub fn response_cost(&self) -> Option<&ResponseCost> {
        self.hold.as_ref()?.cost.as_ref()
    }

    /// The estimate of a request that holds `hits`, if the limit has a cost to settle. The first
    /// limit of a pair has it for both.
    pub fn estimate(&self, hits: u64, input: &LimitInput<'_>) -> Option<Estimate> {
        let cost = self.response_cost().filter(|_| self.overflow != Overflow::Second)?;
        let request = input.request;
        // An edge keeps the request's configuration, and sees its deadline pass.
        let is_envoy = !request.is_at_edge();
        let has_header = |name: &&str| request.headers.all(name).next().is_some();
        Some(Estimate {
            limit: self.stored_name().to_string(),
            hits,
            saved: save(cost, input),
            price: is_envoy.then(|| cost.to_price()),
            price_checksum: None,
            has_deadline: is_envoy && DEADLINE_HEADERS.iter().any(has_header),
        })
    }

    /// The request's values that a cost from the response reads, apart from the time.
    pub fn price_inputs(&self, input: &LimitInput<'_>) -> Option<Vec<u8>> {
        let timeless = LimitInput { now: Default::default(), ..*input };
        serde_json::to_vec(&save(self.response_cost()?, &timeless)).ok()
    }

    /// The slots or hits that a request holds.
    pub(super) fn held_hits(&self, input: &LimitInput<'_>) -> Result<u64, Uncounted> {
        if self.response_cost().is_some_and(|cost| generates_nothing(cost, input)) {
            return Err(Uncounted::Skipped("usage"));
        }
        let hits = self.cost_of(input)?;
        if input.request.context_value(REPORTS_END_KEY).is_none_or(|value| value == "false") {
            let message = format!(
                "the limit `{}` must know when a request ends, which this proxy does not report",
                self.name
            );
            return Err(self.refuse(reasons::END_NOT_REPORTED, &message));
        }
        let Some(cost) = self.response_cost() else { return Ok(hits) };
        if let Some(message) = find_hidden_usage(cost, input.request) {
            return Err(self.refuse(reasons::INVALID_COST, &message));
        }
        cost.expression.0.check_request(input.request).map_err(|denial| self.reject(denial))?;
        let saved = save(cost, input);
        if !serde_json::to_vec(&saved).is_ok_and(|text| text.len() <= SAVED_BYTES_MAX) {
            let message =
                format!("the values that the request's cost reads exceed {SAVED_BYTES_MAX} bytes");
            return Err(self.refuse(reasons::INVALID_COST, &message));
        }
        if saved.iter().any(|saved| cost.expression.fails_for_body(saved)) {
            let message = "the request's body lacks a valid member that its cost needs";
            return Err(self.refuse(reasons::INVALID_COST, message));
        }
        let (hits, is_default) = match cost.is_estimated_from_request() {
            true => self.estimate_from_request(cost, &saved, hits, input)?,
            false => (hits, !matches!(self.cost, Cost::Expression(_))),
        };
        // A guess above the caller's whole quota would deny every request. Credits have no
        // such bound, because top-ups add to them, and neither has an empty allowance of a pair.
        let own = self.override_for(input.identity);
        let quota = if let Some(Override::Tier(quota)) = own { Some(quota) } else { self.quota };
        let max = quota.filter(|it| is_default && !it.window.is_endless());
        let max = max.filter(|it| it.limit > 0 || !self.overflow.is_paired());
        let mut max = max.map_or(HITS_MAX, |quota| quota.ceiling());
        if cost.estimate == EstimateSource::BodyIfReadable && max < HITS_MAX {
            max /= GUESSES_PER_QUOTA_MIN;
        }
        Ok(hits.min(max).max(1))
    }

    /// The cost of one token for each byte of the body and of the longest output, and whether that
    /// output is only the default.
    fn estimate_from_request(
        &self,
        cost: &ResponseCost,
        saved: &[Values],
        default_cap: u64,
        input: &LimitInput<'_>,
    ) -> Result<(u64, bool), Uncounted> {
        let is_optional = cost.estimate == EstimateSource::BodyIfReadable;
        let size = match body::entry::<String>(input.request, REQUEST_SIZE_KEY) {
            Ok(size) if size.is_empty() => Some(Default::default()),
            Ok(size) => <[String; 4]>::try_from(size).ok(),
            Err(_) if is_optional => Some(Default::default()),
            Err(error @ (BodyError::Unavailable | BodyError::Fault(BodyFault::TooLarge))) => {
                return Err(self.reject(error.to_denial("the size of the request").into()));
            }
            Err(_) => None,
        };
        let Some([bytes, cap, choices, model]) = size else {
            let message = "cannot estimate the request's cost: the body must be application/json, \
                           name one model, and be compressed only with gzip or deflate";
            return Err(self.refuse(reasons::INVALID_VALUE, message));
        };
        let is_binding = !cap.starts_with('+');
        let [bytes, cap, choices] = [bytes, cap, choices].map(|text| text.parse::<u64>().ok());
        let cap = cap.filter(|cap| is_binding || *cap > default_cap);
        let is_embedding =
            matches!(cost.usage, Some(UsageSource::Format(format)) if format.is_embedding());
        // An embedding has no output, so the default only stands in for a prompt of unknown size.
        let default_cap =
            if is_optional && is_embedding && bytes.is_some() { 0 } else { default_cap };
        let output = cap.unwrap_or(default_cap).saturating_mul(choices.unwrap_or(1)).min(HITS_MAX);
        let usage = Usage { input: bytes.unwrap_or(0), output, model, ..Usage::default() };
        let response = ResponseSummary { status: Some(200), ..ResponseSummary::default() };
        let hits = cost.evaluate(saved, &response, Some(&usage));
        Ok((hits.unwrap_or(usage.input.saturating_add(output)), cap.is_none()))
    }
}

fn save(cost: &ResponseCost, input: &LimitInput<'_>) -> Vec<Values> {
    let mut saved = input.evaluate(|context| cost.expression.save(context));
    saved.dedup();
    saved
}
