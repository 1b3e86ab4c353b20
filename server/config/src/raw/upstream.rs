//! The raw `upstreams` section.

use std::time::Duration;

use serde::{Deserialize, Serialize};

#[cfg(test)]
use super::traffic::REQUESTS_MAX;
use super::traffic::{RawBreaker, RawOutliers};
use super::{Range, range};
use crate::quantity::HumanDuration;

pub(crate) const UPSTREAMS_MAX: usize = 1_000;
pub(crate) const ENDPOINTS_MAX: usize = 1_000;
pub(crate) const TIMEOUT_MAX: Duration = Duration::from_secs(10 * 60);
pub(crate) const IDLE_MAX: Duration = Duration::from_secs(60 * 60);
pub(crate) const RETRIES: Range = range(0, 10);

/// Servers of which each can answer.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawUpstream {
    /// Where they are, each as `HOST:PORT`. Every address of a name is a server; names are looked up every 10
    /// seconds. One that takes no connection is passed over. Without `breaker`, one that has failed 5 times in a row
    /// gets no requests for 30 seconds, then for longer, unless most of them have. Required, at most 1000.
    pub(crate) endpoints: Vec<String>,
    /// What they speak. gRPC needs `http2`. Default: `http1`.
    pub(crate) protocol: RawProtocol,
    /// How they show who they are; `{}` asks them for a certificate that the system trusts. Default: none, in
    /// the clear.
    pub(crate) tls: Option<RawUpstreamTls>,
    /// Which of them is asked next. Default: `fastest`.
    pub(crate) balance: RawBalance,
    /// With `balance: hash`, the header whose value decides, as the upstream is told it: `x-user-id`. Default:
    /// empty, the client's address.
    pub(crate) hash_by: String,
    /// How they are asked whether they are well. After 3 failures in a row one is asked nothing else, until it
    /// is well twice. Default: none, they are not.
    pub(crate) health: Option<RawHealthCheck>,
    /// How long a connection may take to be made. Default: 1s. Range: 1ms to 10m.
    pub(crate) connect_timeout: HumanDuration,
    /// How long an answer may take to begin once the request has been sent, all tries together; then the client
    /// gets 504. Default: 15s. Range: 1ms to 10m.
    pub(crate) answer_timeout: HumanDuration,
    /// How long it may take in one try; 0s: as long as there is. Default: 0s. Range: 0s to 10m.
    pub(crate) try_timeout: HumanDuration,
    /// How long a connection is kept open without a request. Shorter than the servers' own time, or a request may
    /// meet a connection that is just being closed. 0s: each request over HTTP/1.1 has a new one. Default: 30s.
    /// Range: 0s to 1h.
    pub(crate) idle_timeout: HumanDuration,
    /// How often a request is tried again, each time at another server, if it got no answer or 502, 503 or 504:
    /// one that may be sent twice (`GET`, `HEAD`, `OPTIONS`, `PUT`, `DELETE`), with at most 64 KiB of body. A
    /// fifth of all requests at most. Default: 2. Range: 0 to 10.
    #[cfg_attr(test, schemars(range(min = RETRIES.min, max = RETRIES.max)))]
    pub(crate) retries: u64,
    /// When a server gets no requests for a while; `{}` is a circuit breaker with its defaults. Default: none, see
    /// `endpoints`.
    pub(crate) breaker: Option<RawBreaker>,
    /// How servers are compared with each other; `{}` has the defaults. Default: none, they are not.
    pub(crate) outliers: Option<RawOutliers>,
    /// Requests that may be under way at once; further ones are answered 503. 0: any number. Default: 0. Range: 0 to
    /// 1000000.
    #[cfg_attr(test, schemars(range(min = REQUESTS_MAX.min, max = REQUESTS_MAX.max)))]
    pub(crate) requests_max: u64,
}

impl Default for RawUpstream {
    fn default() -> Self {
        let seconds = |seconds| HumanDuration(Duration::from_secs(seconds));
        Self {
            endpoints: Vec::new(),
            protocol: RawProtocol::Http1,
            tls: None,
            balance: RawBalance::Fastest,
            hash_by: String::new(),
            health: None,
            connect_timeout: seconds(1),
            answer_timeout: seconds(15),
            try_timeout: seconds(0),
            idle_timeout: seconds(30),
            retries: 2,
            breaker: None,
            outliers: None,
            requests_max: 0,
        }
    }
}

/// What servers speak.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawProtocol {
    /// HTTP/1.1.
    Http1,
    /// HTTP/2, many requests on one connection.
    Http2,
}

/// TLS towards servers. Paths are relative to the folder of this file.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawUpstreamTls {
    /// A file with the certificates of those who vouch for the servers, in PEM. Default: empty, whom the system
    /// trusts.
    pub(crate) ca: String,
    /// The name that their certificates must have. Default: empty, the endpoint's.
    pub(crate) server_name: String,
    /// A file with the certificate that they are shown, in PEM. Default: empty, none.
    pub(crate) cert: String,
    /// A file with its key. Goes with `cert`.
    pub(crate) key: String,
}

/// Which server is asked next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawBalance {
    /// Of two by chance, the one that is likely to answer first.
    Fastest,
    /// Of two by chance, the one with fewer requests.
    LeastRequests,
    /// Each in turn.
    RoundRobin,
    /// Always the same one for the same `hash_by`.
    Hash,
}

/// How servers are asked whether they are well.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawHealthCheck {
    /// In what way. Default: `http`.
    pub(crate) by: RawHealthCheckKind,
    /// With `http`, the path that is asked for. Default: `/`.
    pub(crate) path: String,
    /// How often. Default: 5s. Range: 1ms to 10m.
    pub(crate) interval: HumanDuration,
    /// How long an answer may take. Default: 1s. Range: 1ms to 10m.
    pub(crate) timeout: HumanDuration,
}

impl Default for RawHealthCheck {
    fn default() -> Self {
        Self {
            by: RawHealthCheckKind::Http,
            path: "/".to_owned(),
            interval: HumanDuration(Duration::from_secs(5)),
            timeout: HumanDuration(Duration::from_secs(1)),
        }
    }
}

/// A way to ask.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawHealthCheckKind {
    /// `GET`, which is answered with 2xx or 3xx.
    Http,
    /// A connection that is taken.
    Tcp,
    /// `grpc.health.v1.Health/Check`, which says `SERVING`. Goes with `protocol: http2`.
    Grpc,
}
