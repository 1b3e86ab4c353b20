//! Raw edge actions, part of `routes`.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::traffic::{RawBreaker, RawFallback, RawVersion};
use super::{Range, range};
use crate::quantity::{ByteSize, HumanDuration, Timeout};

pub(crate) const BODY_BYTES: Range = range(0, 1 << 40);
pub(crate) const REDIRECTS: [u64; 5] = [301, 302, 303, 307, 308];
pub(crate) const STATUSES: Range = range(200, 599);
pub(crate) const CORS_AGE_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// Where the edge sends a route's requests.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawForward {
    /// One of `upstreams`. Required, if there is no `split`.
    #[serde(default)]
    pub(crate) service: String,
    /// Several of `upstreams`, in place of `service`: `[{service: shop, weight: 95}, {service: shop-next, weight:
    /// 5}]`. At most 16. Default: none.
    #[serde(default)]
    pub(crate) split: Vec<RawVersion>,
    /// What keeps a client with its service, where a split or a rollout has several: `user` (or the client that acts
    /// for itself), `client` (or the user), `header:NAME`, `cookie:NAME`, `address`, or `none`, which draws for each
    /// request. Who lacks it is known by the address. Default: `user`.
    #[serde(default = "sticky")]
    pub(crate) sticky: String,
    /// A circuit breaker for this route alone, beside those of the upstream's servers. Default: none.
    #[serde(default)]
    pub(crate) breaker: Option<RawBreaker>,
    /// Who answers where the upstream gets no request. Default: none, the client gets 502 or 503.
    #[serde(default)]
    pub(crate) fallback: Option<RawFallback>,
    /// What is asked for there: `/orders?user_id=:id` has what stood in the place of `:id`, and `*` at the
    /// end what stood in the place of `*`. Other parameters of the query go on. Default: empty, the path
    /// goes on as it was judged.
    #[serde(default)]
    pub(crate) path: String,
    /// How it is asked for there, in upper case. Default: empty, with the method of the client.
    #[serde(default)]
    pub(crate) method: String,
    /// The host that is asked for there. Default: empty, the one that the client asked for.
    #[serde(default)]
    pub(crate) host: String,
    /// Bytes of a request's body, at most; more is refused (413). Default: 10MiB. Range: 0 to 1TiB.
    #[serde(default = "body_bytes_max")]
    #[cfg_attr(test, schemars(range(min = BODY_BYTES.min, max = BODY_BYTES.max)))]
    pub(crate) body_bytes_max: ByteSize,
    /// In place of the upstream's `answer_timeout`. 0s: that one. `off`: an answer may take as long as it likes,
    /// for events and long polls. Default: 0s. Range: 0s to 10m, or `off`.
    #[serde(default = "of_upstream")]
    pub(crate) answer_timeout: Timeout,
}

fn sticky() -> String {
    "user".to_owned()
}

const fn body_bytes_max() -> ByteSize {
    ByteSize(10 << 20)
}

const fn of_upstream() -> Timeout {
    Timeout::After(HumanDuration(Duration::ZERO))
}

/// Where clients are sent instead. What is not set stays as they asked for it.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawRedirect {
    /// `http` or `https`. Default: empty.
    pub(crate) scheme: String,
    /// A host without a port. Default: empty.
    pub(crate) host: String,
    /// A port. Default: 0, the scheme's own if `scheme` is set. Range: 0 to 65535.
    pub(crate) port: u16,
    /// A path as in `upstream.path`. Default: empty.
    pub(crate) path: String,
    /// 301, 302, 303, 307 or 308. Default: 302.
    pub(crate) status: u64,
}

impl Default for RawRedirect {
    fn default() -> Self {
        let empty = String::new;
        Self { scheme: empty(), host: empty(), port: 0, path: empty(), status: 302 }
    }
}

/// An answer that needs no upstream.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawReply {
    /// Default: 200. Range: 200 to 599.
    #[cfg_attr(test, schemars(range(min = STATUSES.min, max = STATUSES.max)))]
    pub(crate) status: u64,
    /// Text, or JSON if it begins so. Default: empty.
    pub(crate) body: String,
}

impl Default for RawReply {
    fn default() -> Self {
        Self { status: 200, body: String::new() }
    }
}

/// Changes to headers, in this order. Values may have `{client_ip}`, `{host}`, `{method}`, `{path}`,
/// `{request_id}`, `{route}`, `{scheme}`, and `{:NAME}` for what stood in the path.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawHeaderEdits {
    /// Headers that go. Default: none.
    pub(crate) remove: Vec<String>,
    /// Headers that get another name. Default: none.
    pub(crate) rename: BTreeMap<String, String>,
    /// Headers that have this value and no other. Default: none.
    pub(crate) set: BTreeMap<String, String>,
    /// Headers that have this value, too. Default: none.
    pub(crate) add: BTreeMap<String, String>,
}

/// Who may use a route from a browser (CORS). Preflights are answered before anybody is asked who it is.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawCors {
    /// Sites, as `https://shop.example`, `https://*.shop.example` or `*`. Required.
    pub(crate) origins: Vec<String>,
    /// Methods beside `GET`, `HEAD` and `POST`; `*` is every one. Default: none.
    pub(crate) methods: Vec<String>,
    /// Headers that scripts may set; `*` is every one. Default: none.
    pub(crate) headers: Vec<String>,
    /// Headers of answers that they may read, beside those that tell of limits. Default: none.
    pub(crate) expose: Vec<String>,
    /// Whether browsers send cookies and the like. Default: false.
    pub(crate) credentials: bool,
    /// How long they may remember the answer. Default: 10m. Range: 0s to 1d.
    pub(crate) max_age: HumanDuration,
}

impl Default for RawCors {
    fn default() -> Self {
        Self {
            origins: Vec::new(),
            methods: Vec::new(),
            headers: Vec::new(),
            expose: Vec::new(),
            credentials: false,
            max_age: HumanDuration(Duration::from_secs(600)),
        }
    }
}

/// Tells clients that a route goes (RFC 9745, RFC 8594).
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawDeprecated {
    /// Since when it should not be used, as `2026-01-31`. Required.
    pub(crate) since: String,
    /// When it ends. Default: empty, nobody knows.
    pub(crate) sunset: String,
    /// Where to read what to do. Default: empty.
    pub(crate) link: String,
}
