//! Finds the client's address when a load balancer stands in front of the proxy that asks.
//!
//! The recipes pass on the address that the proxy itself has determined. Where a proxy cannot do
//! that, `authorization.trusted_proxies` lets Tollgate read `X-Forwarded-For` as its edge does.

use std::net::IpAddr;

use tollgate_auth::{AuthRequest, Headers};
use tollgate_core::address::parse_address;

use super::context_keys::{EDGE_KEY, TRUSTED_PEER_KEY};
use crate::snapshot::Authorization;

pub(super) const FORWARDED_FOR: &str = "x-forwarded-for";

impl Authorization {
    /// Replaces the address of a trusted proxy with that of its client.
    pub(crate) fn find_client(&self, request: &mut AuthRequest<'_>) {
        if let Some(peer) = request.source
            && self.trusted_proxies.contains(peer)
        {
            let lines = request.headers.all(FORWARDED_FOR);
            request.source = Some(self.trusted_proxies.forwarded_client(peer, lines));
            request.trusted_peer.get_or_insert(peer);
        }
    }

    /// The same for an ext_authz call, whose source is the peer of Envoy's connection, whichever
    /// hops Envoy trusts. `determined` is the address that Envoy takes for the client's.
    pub(super) fn find_envoy_client(
        &self,
        request: &mut AuthRequest<'_>,
        determined: Option<IpAddr>,
    ) {
        if request.context_value(EDGE_KEY).is_some() {
            // A standalone edge has applied its own trusted proxies.
            request.trusted_peer = request.context_value(TRUSTED_PEER_KEY).and_then(parse_address);
            return;
        }
        // Without `use_remote_address`, which is off by default, Envoy takes the last forwarded
        // address for the client's, although the client may have written it. Envoy takes any other
        // address only if it was told to trust a hop.
        if let Some(determined) = determined
            && request.source != Some(determined)
            && last_forwarded(&request.headers).is_some_and(|last| last != determined)
        {
            request.trusted_peer = request.source;
            request.source = Some(determined);
        }
        self.find_client(request);
    }
}

/// The last address of `X-Forwarded-For`, which the nearest proxy has appended.
pub(super) fn last_forwarded(headers: &Headers<'_>) -> Option<IpAddr> {
    // Split before decoding: the rest of the line is the client's, and may not be UTF-8.
    let last = headers.all(FORWARDED_FOR).last()?.rsplit(|byte| *byte == b',').next()?;
    parse_address(std::str::from_utf8(last).ok()?.trim())
}
