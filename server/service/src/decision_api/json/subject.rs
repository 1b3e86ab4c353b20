//! The JSON counterpart of a request's subject.

use serde::Deserialize;
#[cfg(feature = "schema")]
use tollgate_core::descriptor::HITS_MAX;
use tollgate_proto::v1::{self, FieldError, FieldErrorKind, subject::Kind};

use super::object::{Object, Values};
use super::wire_duration;

/// The limits that a request applies to. Set exactly one field.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", schemars(extend("oneOf" = one_of(["limit", "limits", "descriptors", "inline"]))))]
pub(crate) struct Subject {
    /// A named limit of `tollgate.yaml`. An unknown name returns `unknown_limit`.
    limit: Option<Object<NamedLimit>>,
    /// Several named limits, of which a denial charges none. Each gets a status, in this order.
    #[cfg_attr(feature = "schema", schemars(length(min = 1)))]
    limits: Option<Vec<Object<LimitUse>>>,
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

/// One of several named limits.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct LimitUse {
    /// The limit's name.
    #[cfg_attr(feature = "schema", schemars(length(min = 1)))]
    name: String,
    /// One value for each key in the limit's `by`. Other keys are rejected.
    #[serde(default)]
    values: Values,
    /// See `tier` of `NamedLimit`. It must be the same for all limits.
    #[serde(default)]
    tier: String,
    /// The hits of this limit, at most 2^53. Default: the request's `hits`. In a reservation they
    /// are a fixed cost, which every commit spends.
    #[cfg_attr(feature = "schema", schemars(range(max = HITS_MAX)))]
    hits: Option<u64>,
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
    /// Hits allowed per window, or the slots of a concurrency limit. 0 denies every hit.
    limit: u32,
    /// The window's length: 0.001 to 31,536,000. Required, except that `concurrent` has none.
    #[cfg_attr(feature = "schema", schemars(range(min = 0.001, max = 31_536_000)))]
    window_seconds: Option<f64>,
    /// The algorithm. Default: `fixed_window`.
    algorithm: Option<Algorithm>,
    /// The capacity of a token bucket. Default: `limit`.
    burst: Option<u32>,
    /// Replaces `limit` if it is larger. At most 2^53.
    #[cfg_attr(feature = "schema", schemars(range(max = HITS_MAX)))]
    limit_64: Option<u64>,
    /// Replaces `burst` if it is larger. At most 2^53.
    #[cfg_attr(feature = "schema", schemars(range(max = HITS_MAX)))]
    burst_64: Option<u64>,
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
    /// Allows at most the limit in flight. A reservation takes slots until it ends.
    Concurrent,
}

impl Subject {
    pub(super) fn into_wire(self) -> Result<v1::Subject, FieldError> {
        let kind = match (self.limit, self.limits, self.descriptors, self.inline) {
            (Some(Object(NamedLimit { name, values, tier })), None, None, None) => {
                Kind::Limit(v1::NamedLimit { name, values: values.0, tier })
            }
            (None, Some(all), None, None) => {
                let one = |Object(LimitUse { name, values, tier, hits })| v1::LimitUse {
                    limit: Some(v1::NamedLimit { name, values: values.0, tier }),
                    hits,
                };
                Kind::Limits(v1::NamedLimits { limits: all.into_iter().map(one).collect() })
            }
            (None, None, Some(Object(all)), None) => Kind::Descriptors(all.into_wire()),
            (None, None, None, Some(Object(limit))) => Kind::Inline(limit.into_wire()?),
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
            Some(Algorithm::Concurrent) => v1::Algorithm::Concurrent,
        };
        Ok(v1::InlineLimit {
            name: self.name,
            values: self.values.0,
            limit: self.limit,
            window: self
                .window_seconds
                .map(|length| wire_duration(length, "subject.inline.window"))
                .transpose()?,
            algorithm: algorithm.into(),
            burst: self.burst,
            limit_64: self.limit_64.unwrap_or(0),
            burst_64: self.burst_64.unwrap_or(0),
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
