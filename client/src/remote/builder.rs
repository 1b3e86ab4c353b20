//! Client configuration: endpoints, timeouts and fallback behaviour.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;

use tonic::metadata::{Ascii, MetadataValue};

use super::balancer::Balancer;
use super::connection::Connector;
use super::endpoint::Endpoint;
use super::leases::Renewer;
use super::retry_budget::SharedRetryBudget;
use super::{Client, Inner};
use crate::Error;

/// The most endpoints per client, so that the attempted set fits one bitmask.
pub(super) const ENDPOINTS_MAX: usize = 64;

/// The longest timeout, one hour, so that deadlines cannot overflow.
const TIMEOUT_MAX: Duration = Duration::from_secs(3600);

/// The most that may be configured to be in flight.
const IN_FLIGHT_MAX: usize = 1_000_000;

/// The longest token: far beyond any that a node makes.
const TOKEN_BYTES_MAX: usize = 1024;

/// What to return when no node could decide.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum OnUnavailable {
    /// Return the error.
    #[default]
    Error,
    /// Allow the request (fail open).
    Allow,
    /// Deny the request (fail closed).
    Deny,
}

/// How checks are sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Transport {
    /// Each check is a call of its own.
    #[default]
    Calls,
    /// All checks to an endpoint share one stream: less work a check on both sides, but a stream
    /// that breaks leaves all of its checks in doubt. Everything else is a call of its own still.
    Stream,
}

/// Configures a client; see [`Client::builder`].
#[derive(Clone, Debug)]
#[must_use]
pub struct Builder {
    endpoints: Vec<String>,
    timeout: Duration,
    connect_timeout: Duration,
    keep_alive: Duration,
    token: Option<String>,
    in_flight_max: usize,
    attempts_max: u32,
    retry_percent: u32,
    on_unavailable: OnUnavailable,
    transport: Transport,
    holder: Option<String>,
    #[cfg(feature = "tls")]
    tls: Option<super::Tls>,
}

impl Default for Builder {
    fn default() -> Self {
        Self {
            endpoints: Vec::new(),
            timeout: Duration::from_secs(1),
            connect_timeout: Duration::from_millis(500),
            keep_alive: Duration::from_secs(10),
            token: None,
            in_flight_max: 1024,
            attempts_max: 3,
            retry_percent: 10,
            on_unavailable: OnUnavailable::Error,
            transport: Transport::Calls,
            holder: None,
            #[cfg(feature = "tls")]
            tls: None,
        }
    }
}

impl Builder {
    /// Adds an endpoint: `http://host:port`, `https://host:port` (feature `tls`) or `unix:/path`.
    /// 1 to 64.
    pub fn endpoint(mut self, address: impl Into<String>) -> Self {
        self.endpoints.push(address.into());
        self
    }

    /// How long a call waits for its answer, all attempts together, unless its check says
    /// otherwise. Default 1 s; at most one hour.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// The timeout for establishing a connection. Default 500 ms.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = timeout;
        self
    }

    /// The keep-alive ping interval of connections with calls; one that does not respond within
    /// half of it is closed. Default 10 s.
    pub fn keep_alive(mut self, interval: Duration) -> Self {
        self.keep_alive = interval;
        self
    }

    /// The bearer token. It is sent as is: use `https://` or a socket.
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.token = Some(token.into());
        self
    }

    /// How many calls may be in flight; one more is answered [`Error::Overloaded`] at once. Default
    /// 1024; 1 to 1 000 000.
    pub fn in_flight_max(mut self, max: usize) -> Self {
        self.in_flight_max = max;
        self
    }

    /// How often a call may be sent, the first time included. Default 3; 1 disables retries.
    /// Endpoints that could not be reached do not count while there is another one to try.
    pub fn attempts_max(mut self, max: u32) -> Self {
        self.attempts_max = max;
        self
    }

    /// How many calls may be sent again, in percent of all, beyond a reserve of ten. Default 10; 0
    /// to
    /// 100. Calls that reached no node go to another one whatever this says.
    pub fn retry_percent(mut self, percent: u32) -> Self {
        self.retry_percent = percent;
        self
    }

    /// What to return when no node could decide. Default: the error. Each fallback decision is
    /// marked as local ([`Decision::is_local`](crate::Decision::is_local)) and is counted
    /// ([`Client::local_answers`]).
    pub fn on_unavailable(mut self, policy: OnUnavailable) -> Self {
        self.on_unavailable = policy;
        self
    }

    /// How checks are sent. Default: one call each.
    pub fn transport(mut self, transport: Transport) -> Self {
        self.transport = transport;
        self
    }

    /// Decides frequent checks from leases, without a call, where their limit has `mode: leased` or
    /// `auto`. No limit is exceeded. `holder` names this client in `tollgate counters show`.
    ///
    /// The client needs the permission `lease`; without it, all checks stay calls and
    /// [`Client::lease_error`] says why. It starts one thread. Call [`Client::shutdown`] before the
    /// process ends, or the unspent hits count as spent. Default: no leases.
    pub fn leases(mut self, holder: impl Into<String>) -> Self {
        self.holder = Some(holder.into());
        self
    }

    /// Trust roots and client identity for `https://` endpoints.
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
        let authorization = self.token.as_deref().map(bearer).transpose()?;
        let endpoints = self.endpoints.iter().enumerate().map(|(index, address)| {
            let target = self.parse_endpoint(address)?;
            let authorization = authorization.clone();
            let connector = Connector::new(address, target, authorization);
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
        })))
    }

    fn validate(&self) -> Result<(), Error> {
        let require = |what: &str, is_valid: bool, why: &str| match is_valid {
            true => Ok(()),
            false => Err(misconfigured(what, why)),
        };
        require("endpoints", !self.endpoints.is_empty(), "at least one is needed")?;
        require("endpoints", self.endpoints.len() <= ENDPOINTS_MAX, "at most 64")?;
        let range = Duration::from_millis(1)..=TIMEOUT_MAX;
        require("timeout", range.contains(&self.timeout), "1 ms to 1 h")?;
        require("connect_timeout", range.contains(&self.connect_timeout), "1 ms to 1 h")?;
        require("keep_alive", range.contains(&self.keep_alive), "1 ms to 1 h")?;
        let allowed = 1..=IN_FLIGHT_MAX;
        require("in_flight_max", allowed.contains(&self.in_flight_max), "1 to 1 000 000")?;
        require("attempts_max", (1..=10).contains(&self.attempts_max), "1 to 10")?;
        require("retry_percent", self.retry_percent <= 100, "0 to 100")
    }

    fn parse_endpoint(&self, address: &str) -> Result<tonic::transport::Endpoint, Error> {
        let is_tls = address.starts_with("https://");
        if !is_tls && !address.starts_with("http://") && !address.starts_with("unix:") {
            return Err(misconfigured(address, "an endpoint is http://, https:// or unix:/path"));
        }
        let invalid = |error: tonic::transport::Error| misconfigured(address, &error.to_string());
        let endpoint = tonic::transport::Endpoint::from_shared(address.to_owned())
            .map_err(invalid)?
            .connect_timeout(self.connect_timeout)
            .http2_keep_alive_interval(self.keep_alive)
            .keep_alive_timeout(self.keep_alive / 2)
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
        let tls = tls.ok_or_else(|| misconfigured(address, "https:// needs Builder::tls"))?;
        let secured = endpoint.tls_config(tls.config());
        secured.map_err(|error| misconfigured(address, &error.to_string()))
    }

    #[cfg(not(feature = "tls"))]
    fn secure(
        &self,
        _: tonic::transport::Endpoint,
        address: &str,
    ) -> Result<tonic::transport::Endpoint, Error> {
        Err(misconfigured(address, "https:// needs the feature `tls` of tollgate-client"))
    }
}

/// Caps a timeout so that its deadline cannot overflow.
pub(super) fn clamp_timeout(timeout: Duration) -> Duration {
    timeout.min(TIMEOUT_MAX)
}

fn bearer(token: &str) -> Result<MetadataValue<Ascii>, Error> {
    let invalid = || misconfigured("token", "1 to 1024 printable ASCII characters");
    let is_token = (1..=TOKEN_BYTES_MAX).contains(&token.len())
        && token.bytes().all(|byte| byte.is_ascii_graphic());
    if !is_token {
        return Err(invalid());
    }
    let mut value: MetadataValue<Ascii> =
        format!("Bearer {token}").parse().map_err(|_| invalid())?;
    value.set_sensitive(true);
    Ok(value)
}

fn misconfigured(what: &str, why: &str) -> Error {
    Error::Misconfigured { what: what.to_owned(), why: why.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(builder: Builder) -> bool {
        matches!(builder.build(), Err(Error::Misconfigured { .. }))
    }

    #[tokio::test]
    async fn invalid_settings_fail_at_build() {
        let valid = || Client::builder().endpoint("http://127.0.0.1:1");
        assert!(valid().build().is_ok());
        assert!(Client::builder().endpoint("unix:/nowhere").build().is_ok());
        assert!(refused(Client::builder()));
        for address in ["", "127.0.0.1:1", "ftp://x", "http://", "http://a b"] {
            assert!(refused(Client::builder().endpoint(address)), "{address}");
        }
        let many = (0..65).fold(Client::builder(), |builder, _| builder.endpoint("http://h:1"));
        assert!(refused(many));
        assert!(refused(valid().token("a\nb")) && refused(valid().token("")));
        assert!(refused(valid().in_flight_max(0)) && refused(valid().attempts_max(0)));
        assert!(refused(valid().timeout(Duration::ZERO)));
        assert!(refused(valid().timeout(Duration::MAX)));
        assert!(refused(Client::builder().endpoint("https://localhost:1")));
    }

    #[test]
    fn client_builds_without_a_runtime() {
        assert!(Client::of("http://127.0.0.1:1").is_ok());
    }

    #[test]
    fn debug_output_redacts_the_token() {
        assert!(!format!("{:?}", bearer("secret").unwrap()).contains("secret"));
    }
}
