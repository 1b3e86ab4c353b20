//! Raw response composition and body transforms, part of `routes`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::RawHeaderEdits;
use super::bounded::{Bounded, MINUTE, Millis, SECOND};
use super::traffic::RawBreaker;
use crate::macros::section;
use crate::quantity::SizeLimit;

/// A response combined from several upstreams.
#[derive(Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawCompose {
    /// Upstream requests. They run concurrently, except that a subrequest waits for the earlier
    /// subrequests that it refers to. Required. Range: 1 to {LEGS_MAX} entries.
    ///
    /// Results are merged in file order. At the same location, objects are merged; otherwise the
    /// later subrequest wins, unless it sets `on_conflict`. A 2xx response without a body becomes `null`.
    ///
    /// Each subrequest uses its upstream's retries, health checks and breakers. It gets the headers
    /// of a forwarded request, with `Accept` narrowed to JSON types and without range headers. Only
    /// a subrequest that writes gets the conditional headers of a client's write. All subrequests
    /// are cancelled if the client disconnects.
    pub(crate) requests: Vec<RawLeg>,
    /// Timeout for all subrequests together. Default: 10s.
    #[serde(default)]
    pub(crate) timeout: Millis<1, { 10 * MINUTE }, { 10 * SECOND }>,
    /// JSON pointer at which the response lists failed optional subrequests. `off` omits the list.
    /// Default: `/errors`.
    ///
    /// An entry looks like `{"leg": "feed", "status": 503, "error": "breaker_open"}`. Entries are
    /// appended to an existing array; any other existing value stays unchanged.
    #[serde(default = "errors")]
    pub(crate) errors: String,
    /// Maximum size of a request body that a subrequest forwards. Larger requests get 413. Default:
    /// 1MiB.
    #[serde(default)]
    pub(crate) max_body_size: Bounded<SizeLimit, 1, { 16 << 20 }, { 1 << 20 }>,
}

fn errors() -> String {
    "/errors".to_owned()
}

/// One upstream request of a composed route.
#[derive(Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawLeg {
    /// Unique name of the subrequest in responses, logs and metrics: 1 to 64 letters, digits, `_`
    /// and `-`. Required.
    pub(crate) name: String,
    /// Name of an entry in `upstreams`. Required.
    pub(crate) service: String,
    /// Path and query to request, such as `/users/{identity.user}?page={query.page}`. No other part
    /// of the client's path or query is sent. Required.
    ///
    /// The placeholders are `:NAME` or `{:NAME}` from `match.path`, `{identity.NAME}`,
    /// `{claims.NAME}`, `{query.NAME}`, and those of header edits. `{requests.user.id}` reads the
    /// unedited response of the earlier subrequest `user`. `{requests.feed.items.*.id}` reads a
    /// member of each array element; arrays are joined with commas.
    ///
    /// A missing `{query.NAME}` omits that parameter, and a repeated one repeats it. Any other
    /// missing value fails the subrequest with `missing_value`. A value with `/`, `;`, `%` or `\`
    /// in a path segment fails it with `target`, so put such values in the query. If the client
    /// sent the value or omitted it, the status is 400.
    pub(crate) path: String,
    /// Request method. `POST`, `PUT` and `PATCH` send the client's body. So does another method,
    /// such as `DELETE`, if the client uses it too. Default: `GET`.
    ///
    /// Without a `POST`, `PUT` or `PATCH` subrequest, the route accepts only `GET` and `HEAD`,
    /// unless `match.methods` lists others.
    #[serde(default = "get")]
    pub(crate) method: String,
    /// `Host` header sent to the upstream. Default: the upstream's `host`, or else the client's.
    #[serde(default)]
    pub(crate) host: String,
    /// Fails the whole request and cancels the other subrequests if this subrequest fails. Default:
    /// true.
    ///
    /// See `docs/guides/compose.md#compose-a-response`.
    ///
    /// The client gets a required subrequest's 4xx or 5xx response. It gets 502, 503 or 504 if that
    /// subrequest times out, redirects or returns no JSON. If all subrequests fail, the client gets
    /// the first 5xx status, or else the first 4xx status.
    #[serde(default = "super::yes")]
    pub(crate) required: bool,
    /// JSON value used if an optional subrequest fails, or if a subrequest is skipped because an
    /// array in its `path` is empty. Default: `null`.
    #[serde(default)]
    pub(crate) default: Value,
    /// JSON pointer at which the subrequest's result is placed. `/` merges it into the root.
    /// Default: the subrequest's name.
    #[serde(default)]
    pub(crate) target: String,
    /// Handling of a value that an earlier subrequest has placed at the same location. Objects
    /// always merge. Default: `replace`.
    ///
    /// Without this key, `tollgate check` warns of subrequests that write the same location.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "RawConflict"))]
    pub(crate) on_conflict: Option<RawConflict>,
    /// Distributes the result, a list, over the elements of another list. `target` names their new
    /// member, such as `/posts/*/author`. Default: none.
    ///
    /// Joins run last, in file order, on the edited results. An element without a match gets
    /// `default`. One join can add 16 MiB.
    #[serde(default)]
    pub(crate) join: Option<RawJoin>,
    /// Headers of a successful response that the client gets too. A later subrequest's value
    /// replaces an earlier one's, except for `Set-Cookie`. Default: none.
    ///
    /// A response with a copied cookie becomes `private`.
    #[serde(default)]
    pub(crate) copy_headers: Vec<String>,
    /// Timeout for this subrequest, capped by `compose.timeout`. 0s uses that value. Default: 0s.
    #[serde(default)]
    pub(crate) timeout: Millis<0, { 10 * MINUTE }>,
    /// Circuit breaker for this subrequest, in addition to the endpoints' breakers. `{}` uses the
    /// defaults. Default: none.
    #[serde(default)]
    pub(crate) circuit_breaker: Option<RawBreaker>,
    /// Edits to this subrequest's request headers, in addition to the route's.
    ///
    /// Values can also contain `{requests.NAME.KEY}`. A value that is missing, empty or has a
    /// control character fails the subrequest with `missing_value`.
    #[serde(default)]
    pub(crate) request_headers: RawHeaderEdits,
    /// Edits to this subrequest's JSON body, as in the route's `request_body`. Without a body from
    /// the client, they start from `{}`. Default: none.
    ///
    /// Strings in `set` can also contain `{requests.NAME.KEY}`. As a whole string, it keeps its JSON
    /// type, and with `*` it becomes an array. A missing value fails the subrequest with
    /// `missing_value`. To ignore the client's body, set `/`.
    #[serde(default)]
    pub(crate) request_body: Option<RawBodyEdits>,
    /// Edits to this subrequest's JSON response, as in the route's `response_body`.
    #[serde(default)]
    pub(crate) response_body: RawBodyEdits,
    /// Replaces upstream statuses before failure is determined. With `{404: 204}`, a missing
    /// resource becomes `null`. Default: none. Range: {Status}.
    #[serde(default)]
    pub(crate) response_status: BTreeMap<String, u64>,
}

/// Handling of two results at one location.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawConflict {
    /// The later value wins.
    Replace,
    /// Arrays are concatenated, also inside objects. Otherwise the later value wins, unless it is
    /// `null`.
    Append,
}

/// The keys by which two lists are joined.
#[derive(Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawJoin {
    /// JSON pointer to the key in each receiving element, such as `/author_id`. An array of keys
    /// receives an array. Required.
    pub(crate) local: String,
    /// JSON pointer to the key in each element of this result, such as `/id`. Required.
    ///
    /// Keys are compared as text, so `7` matches `"7"`.
    pub(crate) foreign: String,
    /// Gives each element an array of all its matches instead of the first. Default: false.
    #[serde(default)]
    pub(crate) many: bool,
}

fn get() -> String {
    "GET".to_owned()
}

/// Edits to a JSON body, applied in the order of the fields.
#[derive(Default, PartialEq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawBodyEdits {
    /// JSON pointer to the value that replaces the whole body. A missing value becomes `null`.
    /// Default: none.
    pub(crate) unwrap: String,
    /// JSON pointers to keep; all other values are dropped. An empty list keeps everything.
    /// Default: none.
    pub(crate) keep: Vec<String>,
    /// JSON pointers to remove. Array indexes refer to positions before any removal. Default: none.
    pub(crate) remove: Vec<String>,
    /// Members to rename in place, as `{/user/full_name: name}`. Default: none.
    pub(crate) rename: BTreeMap<String, String>,
    /// JSON values to set or add, by JSON pointer. Default: none.
    ///
    /// Strings can contain `{identity.NAME}`, `{claims.NAME}`, `{query.NAME}` and the placeholders
    /// of header edits, and remain strings. In a response, an array or string in the way of a new
    /// member stays unchanged.
    ///
    /// With `set`, an empty request body is edited as `{}`, unless the upstream's method is `GET`,
    /// `HEAD`, `DELETE` or `OPTIONS`. Other empty bodies pass unedited.
    pub(crate) set: BTreeMap<String, Value>,
    /// JSON pointer at which the body is placed in a new object. Default: none.
    pub(crate) wrap: String,
    /// Maximum uncompressed size of the body, before and after editing. Default: 1MiB.
    ///
    /// The edge decompresses gzip and deflate. A body can nest 64 levels deep and must arrive
    /// within a minute. A caller that exceeds its share of the buffers gets 503 (`overflow`); see
    /// `docs/concepts/shares.md`.
    pub(crate) max_body_size: Bounded<SizeLimit, 1, { 16 << 20 }, { 1 << 20 }>,
    /// Handling of bodies that are not JSON. Default: `reject`.
    ///
    /// `reject` also rejects a request with 400 (`json_shape`) if its structure would evade an
    /// edit, such as an array in place of an object. Do not use `pass` if security depends on an
    /// edit: the sender chooses the body's format.
    pub(crate) on_non_json: RawNonJson,
    /// Matches the names in a request only in the letter case of the pointer. Default: false.
    ///
    /// By default, `remove`, `rename` and `set` also cover `Is_Admin` for `/is_admin`, because Go
    /// and .NET ignore letter case. Names in responses always match exactly.
    pub(crate) exact_names: bool,
}

/// Handling of bodies that are not JSON.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawNonJson {
    /// The client gets 415 for a request body, or 502 for a response body.
    #[default]
    Reject,
    /// The body is forwarded unchanged. A subrequest's text becomes a JSON string.
    Pass,
}

/// Query edits, applied in the order of the fields.
#[derive(Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawQueryEdits {
    /// Parameters to remove. Default: none.
    pub(crate) remove: Vec<String>,
    /// Parameters to rename, as `{old: new}`. Default: none.
    pub(crate) rename: BTreeMap<String, String>,
    /// Parameters to set, replacing existing values. Default: none.
    ///
    /// Values can contain `{identity.NAME}`, `{claims.NAME}`, `{query.NAME}` and the placeholders
    /// of header edits. A parameter is omitted if its placeholder has no value.
    pub(crate) set: BTreeMap<String, String>,
    /// Parameters to add, keeping existing values. Values take the same placeholders as `set`.
    /// Default: none.
    pub(crate) add: BTreeMap<String, String>,
    /// Matches parameters only by their exact names. Default: false.
    ///
    /// By default, an edit of `user_id` also covers the spellings that some servers read as that
    /// name: `User_ID`, `user_id[]`, `user.id` and `a=1;user_id=2`.
    pub(crate) exact_names: bool,
}

section! {
    /// One format for all error responses of a route.
    #[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
    pub(crate) struct RawErrorFormat {
        /// Template for error bodies: a JSON value, or a string with HTML, XML or plain text.
        /// Default: problem details (RFC 9457).
        ///
        /// Strings can contain `{status}`, `{reason}` (the status text), `{error}`, `{message}`,
        /// `{body}` and the placeholders of header edits. `{error}` and `{message}` come from the
        /// edge's error or from upstream JSON members with those names; otherwise they follow from
        /// the status.
        ///
        /// As a whole string, `{status}` becomes a number, and `{body}` becomes the upstream's JSON
        /// or `null`. The default template has `type`, `title`, `status`, `detail` and `code`.
        ///
        /// `{retry_after}` is the number of seconds in `Retry-After`, and a JSON number as a whole
        /// string. Without such a number, a JSON string that contains it becomes `null`.
        pub(crate) body: Value = json!({
            "type": "about:blank",
            "title": "{reason}",
            "status": "{status}",
            "detail": "{message}",
            "code": "{error}",
        }),
        /// `Content-Type` of error responses. Default: `application/problem+json`, or
        /// `application/json` with a custom `body`.
        ///
        /// Placeholders are escaped for JSON, HTML, XML and `text/plain`. With any other type, the
        /// body is written as JSON. In a script, an unquoted attribute or at the start of a URL, a
        /// placeholder is percent-encoded instead. `tollgate check` warns about both.
        pub(crate) content_type: String,
    }
}
