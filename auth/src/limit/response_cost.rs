//! A cost that is known only when its request ends: what it reads, and what each end is charged.

use std::borrow::Cow;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tollgate_core::descriptor::HITS_MAX;
use tollgate_core::response::{
    Output, Prompt, ResponseSelection, ResponseSummary, Usage, UsageFormat,
};

use crate::policy::{Values, round_up};
use crate::{Expression, ResultType};

/// A cost that reads `response` or `usage`.
#[derive(Clone, Debug, PartialEq)]
pub struct ResponseCost {
    /// Computes the hits.
    pub expression: Arc<Expression>,
    /// The source of `usage`, if the expression reads it.
    pub usage: Option<UsageSource>,
    /// Where the estimate comes from.
    pub estimate: EstimateSource,
}

/// The source of the hits that a request holds until its cost is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EstimateSource {
    /// A number or an expression of the route.
    Route,
    /// The cost of the request's size and output cap. A request with an unreadable body is refused.
    Body,
    /// Likewise, but an unreadable body counts as one without a cap. This is the default, which must
    /// also work behind proxies that send no body.
    BodyIfReadable,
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
    /// The price at admission, if a process with another configuration may settle the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub price: Option<Price>,
    /// The checksum of that price, if the ticket had no room for its text.
    #[serde(default, rename = "crc", skip_serializing_if = "Option::is_none")]
    pub price_checksum: Option<u32>,
    /// Whether the caller has asked Envoy for a deadline.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_deadline: bool,
}

/// A [`ResponseCost`] as the configuration spells it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Deserialize, Serialize)]
pub struct Price {
    cost: String,
    usage: Option<String>,
}

tollgate_core::named_enum! {
    /// Why a request is charged what it is. The names appear in logs and metrics.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum CostBasis {
        /// The cost was computed from the response.
        Response = "response",
        /// No upstream got the request, so it is free.
        NotSent = "not_sent",
        /// The upstream failed before any output and reported no cost, so the request is free.
        UpstreamError = "upstream_error",
        /// The request ended early, and its usage was approximated from the text.
        Approximated = "approximated",
        /// The model works on in the background, so the request costs its output cap.
        Background = "background",
        /// The request ended before its cost was known. It costs at least its estimate.
        Incomplete = "incomplete",
        /// A complete response had no usage. It costs at least its estimate.
        NoUsage = "no_usage",
        /// The expression failed, so the estimate is charged.
        CostFailed = "cost_failed",
        /// The price at admission has changed and is unknown, so the current one is charged.
        Repriced = "repriced",
    }
}

impl CostBasis {
    /// Whether the charge was not measured.
    pub const fn is_estimated(self) -> bool {
        !matches!(self, Self::Response | Self::NotSent | Self::UpstreamError)
    }
}

impl ResponseCost {
    /// Whether the estimate is the cost of the request's size and output cap.
    pub fn is_estimated_from_request(&self) -> bool {
        self.estimate != EstimateSource::Route
    }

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

    /// The cost's text, from which another process can compile it.
    pub fn to_price(&self) -> Price {
        let usage = self.usage.as_ref().map(UsageSource::to_text);
        Price { cost: self.expression.source().to_owned(), usage }
    }

    /// Compiles a price, which blocks as [`Expression::compile`] does.
    pub fn from_price(price: &Price) -> Option<Self> {
        let expression = Arc::new(Expression::compile(&price.cost, ResultType::Cost).ok()?);
        let usage = match &price.usage {
            Some(text) => Some(UsageSource::parse(text)?),
            None => None,
        };
        Some(Self { expression, usage, estimate: EstimateSource::Route })
    }

    /// The hits that a request is charged: the table "The charge" of
    /// `docs/concepts/billing.md#costs-from-the-response`.
    pub fn settle(&self, estimate: &Estimate, response: &ResponseSummary) -> (u64, CostBasis) {
        match &self.usage {
            _ if !response.reached_upstream => (0, CostBasis::NotSent),
            None => self.settle_by_response(estimate, response),
            Some(source) => self.settle_by_usage(source, estimate, response),
        }
    }

    fn settle_by_response(
        &self,
        estimate: &Estimate,
        response: &ResponseSummary,
    ) -> (u64, CostBasis) {
        let cost = self.evaluate(&estimate.saved, response, None);
        let is_error = response.status >= Some(400);
        let has_failed_early = response.has_failed && (is_error || response.output == Output::None);
        match cost {
            _ if !has_failed_early && self.misses_values(response) => {
                (estimate.hits.max(cost.unwrap_or(0)), CostBasis::Incomplete)
            }
            Some(hits) => (hits, CostBasis::Response),
            None if has_failed_early || is_error => (0, CostBasis::UpstreamError),
            None => (estimate.hits, CostBasis::CostFailed),
        }
    }

    fn settle_by_usage(
        &self,
        source: &UsageSource,
        estimate: &Estimate,
        response: &ResponseSummary,
    ) -> (u64, CostBasis) {
        let saved = source.with_fraction(&estimate.saved, response);
        let usage = source.read(response);
        // An accepted background job goes on after its stream has broken.
        let goes_on =
            !response.is_complete && response.prompt.as_ref().is_some_and(|it| it.is_background);
        let has_failed_early = response.has_failed && response.output == Output::None && !goes_on;
        if response.status >= Some(300) || has_failed_early {
            let cost = usage.and_then(|usage| self.evaluate(&saved, response, Some(&usage)));
            return cost.map_or((0, CostBasis::UpstreamError), |hits| (hits, CostBasis::Response));
        }
        let prompt = response.prompt.as_ref().filter(|_| matches!(source, UsageSource::Format(_)));
        let is_final = usage.as_ref().is_some_and(|usage| usage.is_final);
        let misses_values = response.status.is_some() && self.misses_values(response);
        let shows_output = response.output != Output::Opaque || response.has_failed;
        // Some of these models never report their tokens, and the prompt shows all that they cost.
        let is_prompt_enough = *source == UsageSource::Format(UsageFormat::GeminiEmbeddings);
        let basis = match prompt {
            _ if is_final && misses_values => CostBasis::Incomplete,
            _ if is_final => CostBasis::Response,
            Some(prompt) if prompt.is_background => CostBasis::Background,
            Some(prompt) if is_prompt_enough && !prompt.has_hidden_work && !misses_values => {
                CostBasis::Approximated
            }
            _ if response.has_whole_body() && !response.has_failed => CostBasis::NoUsage,
            Some(prompt) if !prompt.has_hidden_work && shows_output && !misses_values => {
                CostBasis::Approximated
            }
            _ => CostBasis::Incomplete,
        };
        let usage = match prompt {
            Some(prompt) if !is_final => Some(approximate(usage.unwrap_or_default(), prompt)),
            _ => usage,
        };
        match (self.evaluate(&saved, response, usage.as_ref()), basis) {
            (Some(hits), CostBasis::Response | CostBasis::Approximated) => (hits, basis),
            (None, CostBasis::Response) => (estimate.hits, CostBasis::CostFailed),
            (None, CostBasis::Approximated) => (estimate.hits, CostBasis::Incomplete),
            (cost, _) => (estimate.hits.max(cost.unwrap_or(0)), basis),
        }
    }

    /// Whether the request ended before a part of the response that the expression names.
    fn misses_values(&self, response: &ResponseSummary) -> bool {
        if response.is_complete {
            return false;
        }
        let named = self.expression.selection();
        response.status.is_none()
            || !named.trailers.is_empty()
            || named.reads_body() && !response.is_done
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
    /// Reads the value of `usage` in the configuration. Field names are not validated.
    pub fn parse(text: &str) -> Option<Self> {
        match text.split_once(':') {
            Some(("header", name)) => Some(Self::Header(name.to_ascii_lowercase().into())),
            Some(("trailer", name)) => Some(Self::Trailer(name.to_ascii_lowercase().into())),
            Some(("body", pointer)) if pointer.starts_with('/') => {
                Some(Self::Member(pointer.into()))
            }
            _ => UsageFormat::ALL.into_iter().find(|it| it.name() == text).map(Self::Format),
        }
    }

    fn to_text(&self) -> String {
        match self {
            Self::Format(format) => format.name().to_owned(),
            Self::Header(name) => format!("header:{name}"),
            Self::Trailer(name) => format!("trailer:{name}"),
            Self::Member(pointer) => format!("body:{pointer}"),
        }
    }

    /// Rounding 0.00025 dollars up before the expression scales it would charge a whole one.
    fn with_fraction<'a>(
        &self,
        saved: &'a [Values],
        response: &ResponseSummary,
    ) -> Cow<'a, [Values]> {
        let mut saved = Cow::from(saved);
        if let Some(fraction) = self.number(response).filter(|it| it.fract() > 0.0) {
            for values in saved.to_mut() {
                values.extend(
                    ["usage.input", "usage.total"].map(|name| (name.to_owned(), fraction.into())),
                );
            }
        }
        saved
    }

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

/// Fills the parts that the upstream has not reported.
fn approximate(mut usage: Usage, prompt: &Prompt) -> Usage {
    if usage.input == 0 {
        usage.input = prompt.tokens;
    }
    if prompt.is_background {
        usage.output = usage.output.max(prompt.output_cap.unwrap_or(0).min(HITS_MAX));
    }
    if usage.model.is_empty() {
        usage.model.clone_from(&prompt.model);
    }
    usage
}

#[cfg(test)]
#[path = "response_cost_tests.rs"]
mod tests;
