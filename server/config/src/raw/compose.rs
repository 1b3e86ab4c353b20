//! Raw response composition and body transforms, part of `routes`.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::traffic::RawBreaker;
use super::{Range, RawHeaderEdits, range};
use crate::quantity::{ByteSize, HumanDuration};

pub(crate) const TRANSFORM_BYTES: Range = range(1, 16 << 20);
pub(crate) const COMPOSE_TIMEOUT: RangeInclusive<Duration> =
    Duration::from_millis(1)..=Duration::from_secs(10 * 60);

/// One answer that is put together from those of several services. The client's request is decided and charged once.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawCompose {
    /// Requests for services. Each begins as soon as the legs are answered that its `path` names; all others run at the
    /// same time. Their answers are put together in the order in which the legs stand here. Required. At most 16.
    pub(crate) legs: Vec<RawLeg>,
    /// How long all legs may take together. Default: 10s. Range: 1ms to 10m.
    #[serde(default = "compose_timeout")]
    pub(crate) timeout: HumanDuration,
    /// Where the answer lists legs that are missing, as `[{"leg": "feed", "status": 503, "error": "breaker_open"}]`.
    /// `off`: nowhere, only the header `X-Partial` names them. Default: `/errors`.
    #[serde(default = "errors")]
    pub(crate) errors: String,
    /// Bytes of the request's body, at most, where a leg sends it on; more is refused (413). Default: 1MiB. Range: 1 to
    /// 16MiB.
    #[serde(default = "body_bytes_max")]
    #[cfg_attr(test, schemars(range(min = TRANSFORM_BYTES.min, max = TRANSFORM_BYTES.max)))]
    pub(crate) body_bytes_max: ByteSize,
}

const fn body_bytes_max() -> ByteSize {
    ByteSize(1 << 20)
}

const fn compose_timeout() -> HumanDuration {
    HumanDuration(Duration::from_secs(10))
}

fn errors() -> String {
    "/errors".to_owned()
}

/// A request for one service.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawLeg {
    /// Its name, in the answer, logs and metrics: 1 to 64 letters, digits, `_` and `-`. Required.
    pub(crate) name: String,
    /// One of `upstreams`. Required.
    pub(crate) service: String,
    /// What is asked for there: `/users/{identity.user}?page={query.page}`. `:id` is what stood in the path of the
    /// route, `{claims.NAME}` of the token, and `{legs.user.id}` what an earlier leg has answered; of a list, all
    /// elements with commas between, and `{legs.feed.items.*.id}` a member of each. Required.
    pub(crate) path: String,
    /// Default: `GET`. With `POST`, `PUT` and `PATCH`, the service gets the body of the client's request.
    #[serde(default = "get")]
    pub(crate) method: String,
    /// The host that is asked for there. Default: empty, the one that the client asked for.
    #[serde(default)]
    pub(crate) host: String,
    /// Whether the client gets an error if this leg fails: that of the service, or 502, 503 or 504 without an answer.
    /// Default: true.
    #[serde(default = "yes")]
    pub(crate) required: bool,
    /// What stands for it if it fails and is not required, or if there is nothing to ask for: a list in its `path` is
    /// empty. Default: `null`.
    #[serde(default)]
    pub(crate) default: Value,
    /// Where its answer stands in the whole, as a JSON pointer. `/` is the whole: objects become one, in which later
    /// legs win. Default: empty, under its name.
    #[serde(default)]
    pub(crate) at: String,
    /// How long it may take. 0s: as long as all. Default: 0s. Range: 0s to 10m.
    #[serde(default)]
    pub(crate) timeout: HumanDuration,
    /// A circuit breaker for this leg alone, beside those of the upstream's servers. Default: none.
    #[serde(default)]
    pub(crate) breaker: Option<RawBreaker>,
    /// Changes to the headers of its request, beside those of the route. Default: nothing.
    #[serde(default)]
    pub(crate) request_headers: RawHeaderEdits,
    /// What is changed about its answer. Default: nothing.
    #[serde(default)]
    pub(crate) response_body: RawBodyEdits,
    /// Other statuses for those of the service, as `{404: 204}`: without a body, the answer is `null`. Default: none.
    #[serde(default)]
    pub(crate) response_status: BTreeMap<String, u64>,
}

fn get() -> String {
    "GET".to_owned()
}

const fn yes() -> bool {
    true
}

/// Changes to a body of JSON, in this order. Places are JSON pointers, as `/user/name`; `*` stands for all elements of a
/// list and all members of an object, `/` for the whole. What is not named stays as it came.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawBodyEdits {
    /// The part that takes the place of the whole. Default: empty.
    pub(crate) unwrap: String,
    /// All that stays. Default: none, everything does.
    pub(crate) keep: Vec<String>,
    /// What goes. Default: none.
    pub(crate) remove: Vec<String>,
    /// Members that get another name: `{/user/full_name: name}`. Default: none.
    pub(crate) rename: BTreeMap<String, String>,
    /// What gets another value, or is added. Strings may have `{identity.user}`, `{claims.NAME}`, `{query.NAME}`,
    /// `{:NAME}` and what `request_headers` may have. Default: none.
    pub(crate) set: BTreeMap<String, Value>,
    /// The place of the whole in a new object. Default: empty.
    pub(crate) wrap: String,
    /// Bytes of the body, at most, unpacked. Default: 1MiB. Range: 1 to 16MiB.
    #[cfg_attr(test, schemars(range(min = TRANSFORM_BYTES.min, max = TRANSFORM_BYTES.max)))]
    pub(crate) bytes_max: ByteSize,
    /// What becomes of bodies that are no JSON. Default: `refuse`.
    pub(crate) others: RawNonJson,
}

impl Default for RawBodyEdits {
    fn default() -> Self {
        Self {
            unwrap: String::new(),
            keep: Vec::new(),
            remove: Vec::new(),
            rename: BTreeMap::new(),
            set: BTreeMap::new(),
            wrap: String::new(),
            bytes_max: body_bytes_max(),
            others: RawNonJson::default(),
        }
    }
}

/// What becomes of bodies that are no JSON.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawNonJson {
    /// The client gets an error: 415 for its own body, 502 for that of the upstream.
    #[default]
    Refuse,
    /// They pass as they are.
    Pass,
}

/// Changes to the parameters of the query that the upstream gets, in this order. Values may have `{identity.user}`,
/// `{claims.NAME}`, `{query.NAME}`, `{:NAME}` and what `request_headers` may have; without that, the parameter is left
/// out.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawQueryEdits {
    /// Parameters that go. Default: none.
    pub(crate) remove: Vec<String>,
    /// Parameters that get another name. Default: none.
    pub(crate) rename: BTreeMap<String, String>,
    /// Parameters that have this value and no other. Default: none.
    pub(crate) set: BTreeMap<String, String>,
    /// Parameters that have this value, too. Default: none.
    pub(crate) add: BTreeMap<String, String>,
}

/// One form for all answers of a route whose status is 400 or more, from whomever they come.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawErrorFormat {
    /// The body. Strings may have `{status}`, `{reason}` (its text), `{error}` (a word for programs), `{message}`, `{body}` (what whoever
    /// refuses has said, if that is JSON) and what `request_headers` may have. Default: problem details (RFC 9457).
    pub(crate) body: Value,
    /// Default: empty, `application/problem+json` with the default body and `application/json` with another one.
    pub(crate) content_type: String,
}

impl Default for RawErrorFormat {
    fn default() -> Self {
        let body = json!({
            "type": "about:blank",
            "title": "{reason}",
            "status": "{status}",
            "detail": "{message}",
            "code": "{error}",
        });
        Self { body, content_type: String::new() }
    }
}
