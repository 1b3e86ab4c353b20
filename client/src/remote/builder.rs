//! Client configuration: endpoints, timeouts and fallback behaviour.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;

use super::authorize::Backlog;
use super::balancer::Balancer;
use super::connection::{Connector, Timers};
use super::endpoint::Endpoint;
use super::leases::Renewer;
use super::retry_budget::SharedRetryBudget;
use super::token::Token;
use super::{Client, Inner};
use crate::Error;
use crate::error_hook::ErrorHook;

/// The most endpoints per client, so that the attempted set fits one bitmask.
pub(super) const ENDPOINTS_MAX: usize = 64;

/// The longest timeout, one hour, so that deadlines cannot overflow.
const TIMEOUT_MAX: Duration = Duration::from_secs(3600);

/// The most that may be configured to be in flight.
const IN_FLIGHT_MAX: usize = 1_000_000;

/// The gRPC listener of a local node.
const ENDPOINT_DEFAULT: &str = "http://127.0.0.1:8081";

/// The result of a call that no node could decide; see [`Builder::on_unavailable`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum OnUnavailable {
    /// Return the error.
    #[default]
    Error,
    /// Allow the request during an [outage](Error::is_outage) (fail open). Calls above
    /// [`Builder::in_flight_max`] still return an error.
    ///
    /// Every call that times out is allowed, so set [`Builder::timeout`] well above a busy node's
    /// latency. Calls to unresponsive nodes stay in flight until they time out. To allow them all,
    /// set `in_flight_max` to at least the number of calls that arrive within one timeout.
    Allow,
    /// Deny the request during an outage or an overload ([`Error::is_unavailable`]; fail closed).
    Deny,
}

/// The transport for checks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Transport {
    /// Each check is a unary call.
    #[default]
    Calls,
    /// All checks to an endpoint share one stream, which costs less per check on both sides. Other
    /// operations remain unary calls.
    ///
    /// A draining node does not execute its pending checks, and the client retries them. If the
    /// stream ends in any other way, pending checks that were sent may have been counted.
    Stream,
}

/// Configures a client; see [`Client::builder`].
#[derive(Clone, Debug)]
#[must_use]
pub struct Builder {
    endpoints: Vec<String>,
    timeout: Option<Duration>,
    timers: Timers,
    token: Option<Token>,
    in_flight_max: usize,
    attempts_max: u32,
    retry_percent: u32,
    on_unavailable: OnUnavailable,
    transport: Transport,
    holder: Option<String>,
    is_hedging: bool,
    on_error: ErrorHook,
    #[cfg(feature = "tls")]
    tls: Option<super::Tls>,
}

impl Default for Builder {
    fn default() -> Self {
        Self {
            endpoints: Vec::new(),
            timeout: None,
            timers: Timers::default(),
            token: None,
            in_flight_max: 1024,
            attempts_max: 3,
            retry_percent: 10,
            on_unavailable: OnUnavailable::Error,
            transport: Transport::Calls,
            holder: None,
            is_hedging: false,
            on_error: ErrorHook::default(),
            #[cfg(feature = "tls")]
            tls: None,
        }
    }
}

impl Builder {
    /// Starts with the comma-separated endpoints in `TOLLGATE_URL`, or else
    /// `http://127.0.0.1:8081`, with the token in `TOLLGATE_TOKEN`, and with [`Builder::hedging`].
    pub fn from_env() -> Self {
        let read = |name| {
            let value = std::env::var_os(name)?.to_string_lossy().trim().to_owned();
            (!value.is_empty()).then_some(value)
        };
        let urls = read("TOLLGATE_URL").unwrap_or_else(|| ENDPOINT_DEFAULT.to_owned());
        let endpoints = urls.split_terminator(',').map(|url| url.trim().to_owned()).collect();
        let token = read("TOLLGATE_TOKEN").map(Token);
        Self { endpoints, token, is_hedging: true, ..Self::default() }
    }

    /// Adds an endpoint: `http://host:port`, `https://host:port` or `unix:/path`. Range 1 to 64
    /// endpoints. `https://` needs the feature `tls` and `Builder::tls`.
    ///
    /// Use the port of the decide listener, by default 8081. Calls return [`Error::Misconfigured`]
    /// if the port is the http listener's, or if `http://` is used for a node with TLS.
    ///
    /// List each node of one cluster, not a load balancer, so that the client can avoid a failing
    /// node. Nodes that are not in one cluster count separately, and a retry may count on both.
    pub fn endpoint(mut self, address: impl Into<String>) -> Self {
        self.endpoints.push(address.into());
        self
    }

    /// Sets the timeout of a call, including retries. Range 1 ms to 1 h. A
    /// [check](crate::Check::timeout), [ticket](crate::Ticket::timeout) or
    /// [reservation](crate::Reservation::timeout) can override it.
    ///
    /// The default is 1 s plus four times the round trip, or four times the recent time of calls
    /// if that is longer. A call counts as at most 500 ms, and an unmeasured round trip as 300 ms.
    /// `authorize` and [hedging](Builder::hedging) clients get one second more.
    ///
    /// The node receives it as `grpc-timeout`, or as each check's `timeout` in batches and streams.
    /// The client sends nothing after the deadline.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Sets the timeout for opening a connection. Range 1 ms to 1 h. The default is 500 ms. A
    /// connection that replaces an unresponsive one gets two round trips more.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.timers.connect_timeout = Some(timeout);
        self
    }

    /// Sets the ping interval of connections with calls in flight. Default 10 s; range 1 ms to 1 h.
    /// The client closes a connection that does not respond within half the interval, but waits at
    /// least as long as the default of [`Builder::connect_timeout`].
    ///
    /// An open [`Transport::Stream`] counts as a call in flight. Behind a proxy that limits pings
    /// as gRPC servers do, set more than 5 minutes, or the proxy closes an idle stream.
    pub fn keep_alive(mut self, interval: Duration) -> Self {
        self.timers.keep_alive = interval;
        self
    }

    /// Sets the bearer token: 1 to 1024 printable ASCII characters. Default: none. `http://`
    /// endpoints receive it in plaintext, so use `https://` or a Unix socket.
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.token = Some(Token(token.into()));
        self
    }

    /// Sets the maximum number of calls in flight. Default 1024; range 1 to 1 000 000. Further
    /// calls fail at once with [`Error::Overloaded`].
    pub fn in_flight_max(mut self, max: usize) -> Self {
        self.in_flight_max = max;
        self
    }

    /// Sets the maximum number of attempts per call. Default 3; range 1 to 10; 1 disables retries.
    ///
    /// The client retries a call only if it was certainly not executed or has an
    /// [idempotency key](crate::Check::idempotency_key). Peeks, commits and cancellations count as
    /// having a key. A refused HTTP/2 stream counts as not executed only if no response had begun.
    ///
    /// A retry is sent at once to an untried endpoint that is not ejected. If there is none, the
    /// client waits 20 ms, doubling up to 500 ms, less up to half for jitter. A longer retry delay
    /// from the node takes precedence. The call fails at once if the wait would pass the deadline.
    pub fn attempts_max(mut self, max: u32) -> Self {
        self.attempts_max = max;
        self
    }

    /// Sets the retry budget as a percentage of all calls. Default 10; range 0 to 100. Unless it is
    /// 0, the budget also has a reserve of ten retries.
    ///
    /// A retry uses no budget if the call never reached a node, or if its HTTP/2 stream was
    /// refused. It also uses none after `no_leader`, `not_loaded`, `removed`, `stale_tokens` or
    /// `stream_ended`. Such a retry does not count towards [`Builder::attempts_max`] while an
    /// untried endpoint remains.
    pub fn retry_percent(mut self, percent: u32) -> Self {
        self.retry_percent = percent;
        self
    }

    /// Sets the result of a check, batch, peek or reservation that no node could decide. Default:
    /// the error. Invalid or unauthorized requests, unknown limits and invalid responses always
    /// return an error.
    ///
    /// A fallback decision is [marked as local](crate::Decision::is_local) and counted in
    /// [`Client::local_answers`]. A fallback reservation holds no hits.
    pub fn on_unavailable(mut self, policy: OnUnavailable) -> Self {
        self.on_unavailable = policy;
        self
    }

    /// Makes checks, peeks and reservations survive a lost response or a frozen node, as
    /// `authorize` always does. Default: `false`. The endpoints must be one cluster.
    ///
    /// Each call gets an idempotency key if it has none, and lasts at most 9 s. After a failure, or
    /// a quarter of the timeout, the client also tries the next endpoint; the first response wins.
    /// It retries until the timeout, unless [`Builder::attempts_max`] is 1 or no node is reachable.
    /// The first attempt at each endpoint needs no [budget](Builder::retry_percent).
    /// A check without a key of yours has its billed hits refunded if it fails or is dropped.
    pub fn hedging(mut self, is_enabled: bool) -> Self {
        self.is_hedging = is_enabled;
        self
    }

    /// Sets the function that receives errors which no caller would see: the cause of a 503 from
    /// [`AuthorizeLayer`](crate::layer::AuthorizeLayer), or a failure to renew or settle a
    /// request's hold. It must not block. Default: a line on standard error, at most every 10 s.
    pub fn on_error(mut self, callback: impl Fn(&Error) + Send + Sync + 'static) -> Self {
        self.on_error = ErrorHook::new(callback);
        self
    }

    /// Sets the transport for checks. Default: [`Transport::Calls`].
    pub fn transport(mut self, transport: Transport) -> Self {
        self.transport = transport;
        self
    }

    /// Decides frequent checks from leases, without a call, if their limit has `mode: leased` or
    /// `auto`. Default: no leases. `holder` names this client in `tollgate counters show`.
    ///
    /// [`Client::try_check`], `check` and the tower layer use leases, and never exceed a limit.
    /// Batches, peeks, inline limits and checks with an idempotency key are always sent to a node.
    /// A subject is leased from its fifth check in a second. It must match exactly one limit, which
    /// must not be in shadow or quota mode.
    ///
    /// The client needs the permission `lease`. Without it, nodes decide all checks and
    /// [`Client::lease_error`] returns the cause. One background thread renews the leases. Call
    /// [`Client::shutdown`] before the process exits, or unspent hits count as spent.
    ///
    /// Nodes report hits that the client decides in `tollgate_lease_hits_total`. These hits do not
    /// appear in `tollgate_limit_hits_total` or on the dashboard.
    pub fn leases(mut self, holder: impl Into<String>) -> Self {
        self.holder = Some(holder.into());
        self
    }

    /// Sets the CAs and the client certificate for `https://` endpoints.
    #[cfg(feature = "tls")]
    pub fn tls(mut self, tls: super::Tls) -> Self {
        self.tls = Some(tls);
        self
    }

    /// Builds the client. It connects on first use, so no node has to be up yet.
    ///
    /// # Errors
    /// [`Error::Misconfigured`] if an address, the token or a number is invalid.
    pub fn build(self) -> Result<Client, Error> {
        self.validate()?;
        let authorization = self.token.as_ref().map(Token::bearer).transpose()?;
        let endpoints = self.endpoints.iter().enumerate().map(|(index, address)| {
            let target = self.parse_endpoint(address)?;
            let authorization = authorization.clone();
            let connector = Connector::new(address, target, authorization, self.timers);
            Ok(Arc::new(Endpoint::new(index, connector)))
        });
        let fleet = Balancer::new(endpoints.collect::<Result<_, Error>>()?);
        let renewer = self.holder.clone().map(|holder| {
            let client = Self { holder: None, ..self.clone() }.build()?;
            Renewer::start(client, holder)
                .map_err(|error| misconfigured("leases", &error.to_string()))
        });
        Ok(Client(Arc::new(Inner {
            balancer: fleet,
            budget: SharedRetryBudget::new(self.retry_percent),
            timeout: self.timeout,
            in_flight_max: self.in_flight_max,
            attempts_max: self.attempts_max,
            on_unavailable: self.on_unavailable,
            transport: self.transport,
            in_flight: AtomicUsize::new(0),
            local_answers: AtomicU64::new(0),
            renewer: renewer.transpose()?,
            is_hedging: self.is_hedging,
            on_error: self.on_error,
            backlog: Backlog::default(),
        })))
    }

    fn validate(&self) -> Result<(), Error> {
        let require = |what: &str, is_valid: bool, why: &str| match is_valid {
            true => Ok(()),
            false => Err(misconfigured(what, why)),
        };
        require("endpoints", !self.endpoints.is_empty(), "at least one endpoint is required")?;
        require(
            "endpoints",
            self.endpoints.len() <= ENDPOINTS_MAX,
            "at most 64 endpoints are allowed",
        )?;
        let range = Duration::from_millis(1)..=TIMEOUT_MAX;
        let fits = |time: Option<Duration>| time.is_none_or(|time| range.contains(&time));
        require("timeout", fits(self.timeout), "must be between 1ms and 1h")?;
        require(
            "connect_timeout",
            fits(self.timers.connect_timeout),
            "must be between 1ms and 1h",
        )?;
        require(
            "keep_alive",
            range.contains(&self.timers.keep_alive),
            "must be between 1ms and 1h",
        )?;
        let allowed = 1..=IN_FLIGHT_MAX;
        require(
            "in_flight_max",
            allowed.contains(&self.in_flight_max),
            "must be between 1 and 1,000,000",
        )?;
        require("attempts_max", (1..=10).contains(&self.attempts_max), "must be between 1 and 10")?;
        require("retry_percent", self.retry_percent <= 100, "must be between 0 and 100")
    }

    fn parse_endpoint(&self, address: &str) -> Result<tonic::transport::Endpoint, Error> {
        let is_tls = address.starts_with("https://");
        if !is_tls && !address.starts_with("http://") && !address.starts_with("unix:") {
            return Err(misconfigured(
                address,
                "an endpoint must start with `http://`, `https://` or `unix:`",
            ));
        }
        let invalid = |error: tonic::transport::Error| misconfigured(address, &error.to_string());
        let endpoint = tonic::transport::Endpoint::from_shared(address.to_owned())
            .map_err(invalid)?
            .tcp_nodelay(true)
            .buffer_size(self.in_flight_max);
        if is_tls { self.secure(endpoint, address) } else { Ok(endpoint) }
    }

    #[cfg(feature = "tls")]
    fn secure(
        &self,
        endpoint: tonic::transport::Endpoint,
        address: &str,
    ) -> Result<tonic::transport::Endpoint, Error> {
        let tls = self.tls.as_ref();
        let tls = tls.ok_or_else(|| {
            misconfigured(address, "an `https://` endpoint requires a call to `Builder::tls`")
        })?;
        tls.secure(endpoint).map_err(|error| misconfigured(address, &error))
    }

    #[cfg(not(feature = "tls"))]
    fn secure(
        &self,
        _: tonic::transport::Endpoint,
        address: &str,
    ) -> Result<tonic::transport::Endpoint, Error> {
        Err(misconfigured(
            address,
            "an `https://` endpoint requires the `tls` feature of tollgate-client",
        ))
    }
}

/// Caps a timeout so that its deadline cannot overflow.
pub(super) fn clamp_timeout(timeout: Duration) -> Duration {
    timeout.min(TIMEOUT_MAX)
}

fn misconfigured(what: &str, why: &str) -> Error {
    Error::Misconfigured { what: what.to_owned(), why: why.to_owned() }
}

#[cfg(test)]
#[path = "builder_tests.rs"]
mod tests;
