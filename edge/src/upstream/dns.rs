//! DNS discovery: every address of a name is an endpoint.
//!
//! The process's resolver holds the addresses, so they survive reloads and outages. This module
//! decides when to look names up.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tollgate_runtime::dns::{LookupError, Name, OnNotFound};
use tollgate_runtime::log_throttle::LogThrottle;

use super::endpoint::EndpointAddr;
use super::service::Service;
use crate::events::{self, log};

/// The pause between lookups of a name that has addresses.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);

/// The pause between lookups of a name that has none, while requests may be failing.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A lookup that takes longer is logged. Its answer still counts.
const SLOW_LOOKUP: Duration = Duration::from_secs(5);

/// A host name among a service's `endpoints`.
pub(super) struct DnsDiscovery {
    /// `HOST:PORT`.
    pub(super) configured: Arc<str>,
    pub(super) name: Arc<Name>,
    pub(super) port: u16,
    pub(super) on_not_found: OnNotFound,
}

impl DnsDiscovery {
    /// The name's known addresses; `None` if no name server has answered.
    pub(super) fn endpoints(&self) -> Option<Vec<EndpointAddr>> {
        let endpoint = |address: &SocketAddr| EndpointAddr {
            address: address.to_string().into(),
            name: Arc::clone(&self.configured),
        };
        let mut found = match self.name.addresses(self.port, self.on_not_found) {
            Ok(addresses) => addresses.iter().map(endpoint).collect(),
            Err(LookupError::NotFound) => Vec::new(),
            Err(LookupError::Failed(_)) => return None,
        };
        found.sort();
        Some(found)
    }

    /// Looks the name up for ever, independently of the service's other names.
    pub(super) async fn watch(&self, service: &Service, answered: &Notify) {
        let mut failures = LogThrottle::default();
        loop {
            let Ok(result) = timeout(SLOW_LOOKUP, self.name.lookup()).await else {
                self.log(&failures, &LookupError::Failed("no DNS server has responded yet".into()));
                continue;
            };
            match result {
                Ok(()) => failures = LogThrottle::default(),
                Err(error) => self.log(&failures, &error),
            }
            answered.notify_one();
            let has_addresses = self.name.addresses(self.port, OnNotFound::Forget).is_ok();
            for _ in 0..REFRESH_INTERVAL.as_secs() / RETRY_INTERVAL.as_secs() {
                sleep(RETRY_INTERVAL).await;
                if !has_addresses || self.take_lookup_requests(service) {
                    break;
                }
            }
        }
    }

    /// Whether any of the name's endpoints has asked for a lookup since the last call.
    fn take_lookup_requests(&self, service: &Service) -> bool {
        let members = service.members();
        let own = members.endpoints.iter().filter(|one| one.addr.name == self.configured);
        own.filter(|one| one.wants_lookup.swap(false, Relaxed)).count() > 0
    }

    fn log(&self, failures: &LogThrottle, error: &LookupError) {
        let Some(number) = failures.count() else { return };
        let (endpoint, addresses) =
            (&*self.configured, self.endpoints().map_or(0, |all| all.len()));
        log!(
            events::UPSTREAM_UNKNOWN,
            %endpoint,
            %error,
            addresses,
            number,
            "cannot resolve the endpoint's host name"
        );
    }
}
