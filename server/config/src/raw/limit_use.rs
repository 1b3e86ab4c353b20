//! The raw entries of a route's `limits`.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, de};

/// A route's use of a named limit.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawLimitUse {
    /// Name of an entry of the top-level `limits`. Required.
    pub(crate) name: String,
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
    /// 1000000000.
    ///
    /// With 0, the limit does not apply. A request gets 400 if the expression fails, or if its
    /// result is negative, fractional or too large.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "RawCost"))]
    pub(crate) cost: Option<RawCost>,
}

/// A number of hits, or an expression.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(untagged)]
pub(crate) enum RawCost {
    Hits(#[cfg_attr(test, schemars(range(min = 0, max = 1_000_000_000)))] u64),
    Expression(String),
}

/// By hand, because an untagged enum loses the position and cause of an error.
impl<'de> Deserialize<'de> for RawCost {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;

        impl de::Visitor<'_> for Visitor {
            type Value = RawCost;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a whole number of hits, or a CEL expression")
            }

            fn visit_u64<E: de::Error>(self, hits: u64) -> Result<RawCost, E> {
                Ok(RawCost::Hits(hits))
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<RawCost, E> {
                Ok(RawCost::Expression(text.to_owned()))
            }
        }
        deserializer.deserialize_any(Visitor)
    }
}
