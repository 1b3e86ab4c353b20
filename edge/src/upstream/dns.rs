//! DNS discovery: every address of a name is an endpoint.
//!
//! The process's resolver holds the addresses, so they survive reloads and outages. This module
//! decides when to look names up, and copies the results into the service.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tollgate_core::traffic::NodeState;
use tollgate_runtime::dns::{self, LookupError, Name, OnNotFound};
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

/// Answers that arrive within this time change the endpoint set in one step.
const BATCH_DELAY: Duration = Duration::from_millis(50);

/// Addresses of one service, at most.
const ADDRESSES_MAX: usize = 1_000;

/// One entry of a service's `endpoints`.
struct Target<'a> {
    configured: &'a Arc<str>,
    /// The host and the port; `None` for an IP address.
    name: Option<(Arc<Name>, u16)>,
    on_not_found: OnNotFound,
}

/// Keeps a service's names resolved. Never returns if it has any.
pub(crate) async fn refresh(service: &Service, on_not_found: OnNotFound) {
    refresh_with(service, on_not_found, Name::shared).await;
}

async fn refresh_with(
    service: &Service,
    on_not_found: OnNotFound,
    find_name: impl Fn(&str) -> Arc<Name>,
) {
    let mut targets = Vec::new();
    for configured in &service.endpoints {
        let is_name = configured.parse::<SocketAddr>().is_err();
        let name = dns::split_host_port(configured).ok().filter(|_| is_name);
        let name = name.map(|(host, port)| (find_name(host), port));
        targets.push(Target { configured, name, on_not_found });
    }
    if targets.iter().all(|target| target.name.is_none()) {
        return;
    }
    let answered = Notify::new();
    let publish = async {
        loop {
            sleep(BATCH_DELAY).await;
            service.replace(&endpoints(&targets));
            answered.notified().await;
        }
    };
    let lookups: Vec<_> = targets.iter().map(|target| target.poll(service, &answered)).collect();
    let (_, ()) = join(join_all(lookups), publish).await;
}

/// Lists the addresses of all targets. A name without an answer yet stands in for its addresses
/// only if the service has no others, because requests to it wait for DNS.
fn endpoints(targets: &[Target<'_>]) -> Vec<EndpointAddr> {
    let (mut resolved, mut unanswered) = (Vec::new(), Vec::new());
    for target in targets {
        match target.endpoints() {
            Ok(found) => resolved.extend(found),
            Err(LookupError::NotFound) => {}
            Err(LookupError::Failed(_)) => {
                unanswered.push(EndpointAddr::unresolved(target.configured));
            }
        }
    }
    resolved.truncate(ADDRESSES_MAX);
    if resolved.is_empty() { unanswered } else { resolved }
}

impl Target<'_> {
    fn endpoints(&self) -> Result<Vec<EndpointAddr>, LookupError> {
        let Some((name, port)) = &self.name else {
            return Ok(vec![EndpointAddr::unresolved(self.configured)]);
        };
        let endpoint = |address: &SocketAddr| EndpointAddr {
            address: address.to_string().into(),
            name: Arc::clone(self.configured),
        };
        let mut found: Vec<_> =
            name.addresses(*port, self.on_not_found)?.iter().map(endpoint).collect();
        found.sort();
        Ok(found)
    }

    /// Looks the name up for ever, independently of the service's other names.
    async fn poll(&self, service: &Service, answered: &Notify) {
        let Some((name, port)) = &self.name else { return };
        let mut failures = LogThrottle::default();
        loop {
            let Ok(result) = timeout(SLOW_LOOKUP, name.lookup()).await else {
                self.log(&failures, &LookupError::Failed("no name server has answered yet".into()));
                continue;
            };
            match result {
                Ok(()) => failures = LogThrottle::default(),
                Err(error) => self.log(&failures, &error),
            }
            answered.notify_one();
            let has_addresses = name.addresses(*port, OnNotFound::Forget).is_ok();
            for _ in 0..REFRESH_INTERVAL.as_secs() / RETRY_INTERVAL.as_secs() {
                sleep(RETRY_INTERVAL).await;
                if !has_addresses || self.is_unreachable_node(service) {
                    break;
                }
            }
        }
    }

    /// Whether the name is that of a node that may have restarted at another address.
    fn is_unreachable_node(&self, service: &Service) -> bool {
        let members = service.members();
        let mut own = members.endpoints.iter().filter(|one| one.addr.name == *self.configured);
        service.node_settings.is_some()
            && own.all(|one| one.node_health.state() == NodeState::Unreachable)
    }

    fn log(&self, failures: &LogThrottle, error: &LookupError) {
        let Some(number) = failures.count() else { return };
        let (endpoint, addresses) =
            (&**self.configured, self.endpoints().map_or(0, |all| all.len()));
        log!(events::UPSTREAM_UNKNOWN, %endpoint, %error, addresses, number);
    }
}

#[cfg(test)]
#[path = "dns_tests.rs"]
mod tests;
