//! Service discovery: each entry of a service's `endpoints` yields a set of addresses.
//!
//! Their union replaces the service's endpoints directly, without a new configuration. The load
//! balancer does not know where an endpoint came from.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use tokio::sync::Notify;
use tokio::time::sleep;
use tollgate_runtime::dns::{Name, OnNotFound, split_host_port};

use super::dns::DnsDiscovery;
use super::endpoint::EndpointAddr;
use super::service::Service;

/// Answers that arrive within this time change the endpoint set in one step.
const BATCH_DELAY: Duration = Duration::from_millis(50);

/// Addresses of one service, at most.
const ADDRESSES_MAX: usize = 1_000;

/// A source of endpoints.
enum Discovery {
    Static(EndpointAddr),
    Dns(DnsDiscovery),
}

impl Discovery {
    /// The current endpoints; `None` until the source has answered.
    fn endpoints(&self) -> Option<Vec<EndpointAddr>> {
        match self {
            Self::Static(addr) => Some(vec![addr.clone()]),
            Self::Dns(dns) => dns.endpoints(),
        }
    }

    /// Notifies `changed` whenever the endpoints may have changed.
    async fn watch(&self, service: &Service, changed: &Notify) {
        match self {
            Self::Static(_) => {}
            Self::Dns(dns) => dns.watch(service, changed).await,
        }
    }
}

/// Keeps a service's endpoints current. Returns only if all of them are static.
pub(crate) async fn refresh(service: &Service, on_not_found: OnNotFound) {
    refresh_with(service, on_not_found, Name::shared).await;
}

async fn refresh_with(
    service: &Service,
    on_not_found: OnNotFound,
    find_name: impl Fn(&str) -> Arc<Name>,
) {
    let source = |configured: &Arc<str>| match split_host_port(configured) {
        Ok((host, port)) if configured.parse::<SocketAddr>().is_err() => {
            let (configured, name) = (Arc::clone(configured), find_name(host));
            Discovery::Dns(DnsDiscovery { configured, name, port, on_not_found })
        }
        _ => Discovery::Static(EndpointAddr::unresolved(configured)),
    };
    let sources: Vec<_> = service.endpoints.iter().map(source).collect();
    if sources.iter().all(|source| matches!(source, Discovery::Static(_))) {
        return;
    }
    let changed = Notify::new();
    let publish = async {
        loop {
            sleep(BATCH_DELAY).await;
            service.replace(&merge(service, &sources));
            changed.notified().await;
        }
    };
    let watches: Vec<_> = sources.iter().map(|source| source.watch(service, &changed)).collect();
    let (_, ()) = join(join_all(watches), publish).await;
}

/// Lists the endpoints of all sources. A name without an answer yet stands in for its addresses
/// only if the service has no others, because requests to it wait for DNS.
fn merge(service: &Service, sources: &[Discovery]) -> Vec<EndpointAddr> {
    let (mut resolved, mut unanswered) = (Vec::new(), Vec::new());
    for (source, configured) in sources.iter().zip(&service.endpoints) {
        match source.endpoints() {
            Some(found) => resolved.extend(found),
            None => unanswered.push(EndpointAddr::unresolved(configured)),
        }
    }
    resolved.truncate(ADDRESSES_MAX);
    if resolved.is_empty() { unanswered } else { resolved }
}

#[cfg(test)]
#[path = "discovery_tests.rs"]
mod tests;
