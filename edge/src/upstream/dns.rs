//! DNS discovery: every address of a name is an endpoint.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::lookup_host;
use tokio::time::{sleep, timeout};

use super::endpoint::EndpointAddr;
use super::service::Service;

/// How often names are looked up.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);

/// How long that may take.
const LOOKUP_MAX: Duration = Duration::from_secs(5);

/// Addresses of one service, at most.
const ADDRESSES_MAX: usize = 1_000;

/// Keeps a service's names resolved; never returns if it has any. Old addresses stay until
/// replaced, so a DNS outage does not take the service down.
pub(super) async fn refresh(service: &Service) {
    let is_name = |endpoint: &Arc<str>| endpoint.parse::<SocketAddr>().is_err();
    if !service.endpoints.iter().any(is_name) {
        return;
    }
    let mut resolved: Vec<_> =
        service.endpoints.iter().map(|one| vec![EndpointAddr::unresolved(one)]).collect();
    loop {
        for (endpoint, resolved) in service.endpoints.iter().zip(&mut resolved) {
            if !is_name(endpoint) {
                continue;
            }
            match timeout(LOOKUP_MAX, lookup_host(&**endpoint)).await {
                Ok(Ok(found)) => {
                    let to_addr = |address: SocketAddr| EndpointAddr {
                        address: address.to_string().into(),
                        name: Arc::clone(endpoint),
                    };
                    let mut found: Vec<_> = found.map(to_addr).collect();
                    found.sort();
                    found.dedup();
                    if !found.is_empty() {
                        *resolved = found;
                    }
                }
                Ok(Err(error)) => {
                    // Event: An endpoint's DNS lookup failed or timed out. Its known addresses stay
                    // in use. Action: Check the name server and the upstream's `endpoints`.
                    tracing::warn!(event = "upstream_unknown", endpoint = %endpoint, %error);
                }
                Err(_) => tracing::warn!(event = "upstream_unknown", endpoint = %endpoint, "late"),
            }
        }
        let mut all: Vec<_> = resolved.iter().flatten().cloned().collect();
        all.truncate(ADDRESSES_MAX);
        service.replace(&all);
        sleep(REFRESH_INTERVAL).await;
    }
}
