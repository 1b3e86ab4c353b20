//! A cost that is known only when its request ends: what it reads, and what each end is charged.

use std::borrow::Cow;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tollgate_core::descriptor::HITS_MAX;
use tollgate_core::response::{ResponseSelection, ResponseSummary, Usage, UsageFormat};

use crate::Expression;
use crate::policy::{Values, round_up};

/// A cost that reads `response` or `usage`.
#[derive(Clone, Debug, PartialEq)]
pub struct ResponseCost {
    /// Computes the hits.
    pub expression: Arc<Expression>,
    /// The source of `usage`, if the expression reads it.
    pub usage: Option<UsageSource>,
    /// Whether the estimate is the cost of the request's size and output cap.
    pub is_estimated_from_request: bool,
}

/// The place where a response reports its usage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UsageSource {
    /// The tokens of a language model's API.
    Format(UsageFormat),
    /// One number in this header.
    Header(Box<str>),
    /// One number in this trailer.
    Trailer(Box<str>),
    /// One number at this JSON pointer.
    Member(Box<str>),
}

/// The hits that a request holds of one budget, and what its cost needs of the request.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct Estimate {
    /// The limit's name.
    pub limit: String,
    /// The held hits.
    pub hits: u64,
    /// The request's variables, for each way in which an upstream may read its path.
    pub(super) saved: Vec<Values>,
}

/// Why a request is charged what it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CostBasis {
    /// The cost was computed from the response.
    Response,
    /// No upstream got the request, so it is free.
    NotSent,
    /// The upstream responded with an error and no usage, so the request is free.
    UpstreamError,
    /// The request ended before its cost was known. It costs at least its estimate.
    Incomplete,
    /// A complete response had no usage. It costs at least its estimate.
    NoUsage,
    /// The expression failed, so the estimate is charged.
    CostFailed,
}

impl CostBasis {
    /// The name in logs and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Response => "response",
            Self::NotSent => "not_sent",
            Self::UpstreamError => "upstream_error",
            Self::Incomplete => "incomplete",
            Self::NoUsage => "no_usage",
            Self::CostFailed => "cost_failed",
        }
    }
}

impl ResponseCost {
    /// The parts of a response that these costs read.
    pub fn selection<'a>(costs: impl IntoIterator<Item = &'a Self>) -> ResponseSelection {
        let mut all = ResponseSelection::default();
        for cost in costs {
            let named = cost.expression.selection();
            all.headers.extend(named.headers);
            all.trailers.extend(named.trailers);
            all.pointers.extend(named.pointers);
            match cost.usage.clone() {
                Some(UsageSource::Format(format)) => all.usage = Some(format),
                Some(UsageSource::Header(name)) => all.headers.push(name),
                Some(UsageSource::Trailer(name)) => all.trailers.push(name),
                Some(UsageSource::Member(pointer)) => all.pointers.push(pointer),
                None => {}
            }
        }
        for names in [&mut all.headers, &mut all.trailers, &mut all.pointers] {
            names.sort_unstable();
            names.dedup();
        }
        all
    }

    /// The hits that a request is charged. A client gains nothing by ending it early.
    pub fn settle(&self, estimate: &Estimate, response: &ResponseSummary) -> (u64, CostBasis) {
        let Some(status) = response.status else {
            return match response.reached_upstream {
                true => (estimate.hits, CostBasis::Incomplete),
                false => (0, CostBasis::NotSent),
            };
        };
        let usage = self.usage.as_ref().and_then(|source| source.read(response));
        if self.usage.is_some() && usage.is_none() && status >= 300 {
            return (0, CostBasis::UpstreamError);
        }
        let mut saved = Cow::from(&estimate.saved);
        // Rounding 0.00025 dollars up before the expression scales it would charge a whole one.
        if let Some(fraction) =
            self.usage.as_ref().and_then(|it| it.number(response)).filter(|it| it.fract() > 0.0)
        {
            for values in saved.to_mut() {
                values.extend(
                    ["usage.input", "usage.total"].map(|name| (name.to_owned(), fraction.into())),
                );
            }
        }
        let cost = self.evaluate(&saved, response, usage.as_ref());
        let lacks_usage = self.usage.is_some() && !usage.is_some_and(|usage| usage.is_final);
        let reads_end = || {
            let named = self.expression.selection();
            !named.trailers.is_empty() || named.reads_body() && !response.is_done
        };
        let basis = match cost {
            _ if !response.is_complete && (lacks_usage || reads_end()) => CostBasis::Incomplete,
            _ if lacks_usage => CostBasis::NoUsage,
            Some(hits) => return (hits, CostBasis::Response),
            None => CostBasis::CostFailed,
        };
        (estimate.hits.max(cost.unwrap_or(0)), basis)
    }

    /// The highest cost for any of the `saved` requests; `None` if one fails.
    pub(super) fn evaluate(
        &self,
        saved: &[Values],
        response: &ResponseSummary,
        usage: Option<&Usage>,
    ) -> Option<u64> {
        let costs = saved.iter().map(|saved| self.expression.cost(saved, response, usage));
        Some(costs.reduce(|one, other| Some(one?.max(other?)))??.min(HITS_MAX))
    }
}

impl UsageSource {
    /// A single number counts as input, and so as the total.
    fn read(&self, response: &ResponseSummary) -> Option<Usage> {
        if let Self::Format(_) = self {
            return response.usage.clone();
        }
        let input = round_up(self.number(response)?)?.min(HITS_MAX);
        let is_final = response.has_whole_body() || !matches!(self, Self::Member(_));
        Some(Usage { input, is_final, ..Usage::default() })
    }

    /// The single number; of several lines, the largest.
    fn number(&self, response: &ResponseSummary) -> Option<f64> {
        let (all, name) = match self {
            Self::Format(_) => return None,
            Self::Header(name) => (&response.headers, name),
            Self::Trailer(name) => (&response.trailers, name),
            Self::Member(pointer) => (&response.members, pointer),
        };
        let texts =
            all.iter().filter(|one| one.0 == *name).map(|one| one.1.trim_matches([' ', '"']));
        texts.filter_map(|text| text.parse().ok()).reduce(f64::max)
    }
}

#[cfg(test)]
#[path = "response_cost_tests.rs"]
mod tests;
