//! The raw entries of a route's `limits`.

use std::collections::BTreeMap;

use serde::de::value::MapAccessDeserializer;
use serde::{Deserialize, Serialize, de};
use tollgate_core::descriptor::HITS_MAX;

use super::bounded::Integer;
use crate::macros::visit_forms;

/// A route's use of a named limit.
#[derive(Default, PartialEq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawLimitUse {
    /// Name of an entry of the top-level `limits`. Required.
    pub(crate) name: String,
    /// Name of a second limit with the same `by`, which takes the hits that this one has no room
    /// for. Default: none.
    ///
    /// See `docs/concepts/billing.md#beyond-the-allowance`.
    #[serde(default, rename = "else")]
    pub(crate) otherwise: String,
    /// Sources for keys of the limit's `by`, such as `{account: "body:/username"}`. Default: none.
    ///
    /// A source is any key that routes supply.
    #[serde(default)]
    pub(crate) values: BTreeMap<String, String>,
    /// CEL condition under which the route applies the limit. The limit's own `when` must hold too.
    /// If the evaluation fails, the limit applies. Default: none.
    #[serde(default)]
    pub(crate) when: String,
    /// Hits that a request spends: a number or a CEL expression. Default: 1. Range: 0 to
    /// {HITS_MAX}.
    ///
    /// With 0, the limit does not apply. A request gets 400 if the expression fails, or if its
    /// result is negative, fractional or too large. An expression that reads `response` or `usage`
    /// is settled when the request ends; see `docs/concepts/billing.md#costs-from-the-response`.
    ///
    /// CEL does not mix integers and fractions, so write `double(usage.input) * 0.15`. Such a cost
    /// from the response is rounded up, but a division of integers rounds down. A whole number in
    /// `response.body` works as either. Use `double` if a header, trailer or member in `usage` can
    /// have a fraction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "RawCost"))]
    pub(crate) cost: Option<RawCost>,
    /// Source of the response's usage: `openai_chat`, `openai_responses`, `openai_embeddings`,
    /// `anthropic`, `gemini`, `gemini_interactions`, `gemini_embeddings`, `bedrock`, `header:NAME`,
    /// `trailer:NAME` or `body:/POINTER`. Default: none.
    ///
    /// It makes `usage.total` the default of `cost`. With a model's format, Tollgate's own errors
    /// on the route have the form that this API's SDKs read. See
    /// `docs/concepts/billing.md#costs-from-the-response`.
    #[serde(default)]
    pub(crate) usage: String,
    /// Hits held until a cost from the response is known: a number, a CEL expression over the
    /// request, or `{from_request: true}`. Default: depends on the cost. Range: 1 to {HITS_MAX}.
    ///
    /// A `cost` that only chooses among constants holds the largest by default. The `usage` of a
    /// language model takes its estimate from the request, and treats a body that it cannot read as
    /// one without an output cap. Any other cost requires `reserve`.
    ///
    /// A number above the caller's whole quota is cut to that quota. An expression holds at
    /// least 1. `tollgate check` warns if a constant price exceeds the hold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "RawReserve"))]
    pub(crate) reserve: Option<RawReserve>,
}

impl RawLimitUse {
    /// The names of the limits that it charges.
    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        [&self.name].into_iter().chain(Some(&self.otherwise).filter(|name| !name.is_empty()))
    }
}

/// A number of hits, an expression, or an estimate from the request's body.
#[derive(PartialEq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(untagged)]
pub(crate) enum RawReserve {
    Cost(RawCost),
    Estimate(RawEstimate),
}

/// The output that is assumed for a request without a cap: a long answer, yet far below a real budget.
pub(crate) const OUTPUT_TOKENS_DEFAULT: u64 = 4_096;

/// An estimate from the body of a request to a language model.
#[derive(Clone, Copy, Debug, PartialEq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawEstimate {
    /// Holds the cost of one input token for each byte of the body, and of the request's largest
    /// output cap times its number of choices. See `docs/reference/keys.md#request-bodies`.
    /// Required.
    pub(crate) from_request: bool,
    /// Output tokens that are assumed for a request without a cap. Default: 4096.
    #[serde(default)]
    pub(crate) default: Integer<0, HITS_MAX, OUTPUT_TOKENS_DEFAULT>,
}

/// A number of hits, or an expression.
#[derive(PartialEq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(untagged)]
pub(crate) enum RawCost {
    Hits(#[cfg_attr(test, schemars(range(min = 0, max = HITS_MAX)))] u64),
    Expression(String),
}

visit_forms! {
    RawCost, deserialize_any, "a whole number of hits, or a CEL expression";

    fn visit_u64<E: de::Error>(self, hits: u64) -> Result<RawCost, E> {
        Ok(RawCost::Hits(hits))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<RawCost, E> {
        Ok(RawCost::Expression(text.to_owned()))
    }
}

visit_forms! {
    RawReserve, deserialize_any,
    "a whole number of hits, a CEL expression, or `{from_request: true}`";

    fn visit_u64<E: de::Error>(self, hits: u64) -> Result<RawReserve, E> {
        Ok(RawReserve::Cost(RawCost::Hits(hits)))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<RawReserve, E> {
        Ok(RawReserve::Cost(RawCost::Expression(text.to_owned())))
    }

    fn visit_map<A: de::MapAccess<'de>>(self, map: A) -> Result<RawReserve, A::Error> {
        RawEstimate::deserialize(MapAccessDeserializer::new(map)).map(RawReserve::Estimate)
    }
}
