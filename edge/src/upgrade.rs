//! Asks an upstream to switch protocols, and opens the tunnel if it does (RFC 9110 §7.8).

use std::rc::Rc;

use bytes::Bytes;
use http::header::{CONNECTION, UPGRADE};
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use http_body::Body as _;

use crate::access_record::AccessRecord;
use crate::connection_context::ConnectionContext;
use crate::decide::Decide;
use crate::dispatch::AttemptGuard;
use crate::exchange::{Edge, Exchange, RequestParts};
use crate::failure::EdgeError;
use crate::framing::ActiveRequest;
use crate::headers::hop_by_hop;
use crate::meter::Meter;
use crate::request_shares::RequestShares;
use crate::response::ResponseBody;
use crate::route_table::Forward;
use crate::routing::RoutedRequest;
use crate::upgrade_request::{UpgradeRequest, WEBSOCKET};
use crate::upstream::{
    AttemptLog, Call, RequestHead, Tunnel, UpgradeResponse, Upload, UpstreamError,
};

/// The longest body before a switch. `docker exec` sends its options in one.
const BODY_BYTES_MAX: u64 = 64 * 1024;

/// The client's side of an upgrade that the upstream has not accepted yet.
pub(crate) struct PendingUpgrade<'a> {
    /// Receives the tunnel once the upstream accepts.
    pub(crate) conn: &'a ConnectionContext,
    pub(crate) request: Box<UpgradeRequest>,
    /// The request's body, which is in memory.
    pub(crate) body: Upload,
    pub(crate) active: &'a ActiveRequest,
    pub(crate) meter: &'a Option<Rc<Meter>>,
    pub(crate) shares: &'a mut RequestShares,
}

impl<D: Decide> Edge<D> {
    /// Reads the whole body, so that none of it is taken for the new protocol.
    pub(crate) async fn read_before_upgrade(
        &self,
        ctx: &RoutedRequest<'_>,
        parts: &mut RequestParts,
        exchange: &mut Exchange<'_, D::Snapshot>,
    ) -> Result<(), EdgeError> {
        if parts.edited.is_some() || exchange.unread.as_ref().is_some_and(|it| !it.is_end_stream())
        {
            let max = ctx.route.action.body_bytes_max().unwrap_or_default().min(BODY_BYTES_MAX);
            let body = self.read_request(parts.edited.take(), exchange, max).await?;
            parts.edited = Some(Upload::from_bytes(body.into()));
        }
        Ok(())
    }

    /// Like [`Self::upgrade`], behind the route's breaker.
    pub(crate) async fn handshake(
        &self,
        forward: &Forward,
        call: &Call<'_>,
        head: &RequestHead,
        upgrade: PendingUpgrade<'_>,
        record: &mut AccessRecord,
    ) -> Result<Response<ResponseBody>, UpstreamError> {
        let mut guard = AttemptGuard::new(record);
        let handshake = self.upgrade(call, head, upgrade, &mut guard.attempts);
        self.with_breaker(forward, call, &Upload::empty(), handshake).await
    }

    /// Requests an upgrade. Only the upstream's acceptance opens the tunnel; until then,
    /// further client bytes are ordinary requests (CVE-2026-2833).
    async fn upgrade(
        &self,
        call: &Call<'_>,
        head: &RequestHead,
        upgrade: PendingUpgrade<'_>,
        attempts: &mut AttemptLog,
    ) -> Result<Response<ResponseBody>, UpstreamError> {
        let PendingUpgrade { conn, request, body, active, meter, shares } = upgrade;
        let UpgradeRequest { client, protocol } = *request;
        let mut response = match self.upstreams.upgrade(call, head, &body, attempts).await? {
            UpgradeResponse::Declined(response) => ResponseBody::relayed(response),
            UpgradeResponse::Accepted(response, upstream) => {
                active.open_tunnel();
                let is_websocket = protocol == WEBSOCKET;
                let connections = shares.take_connections();
                let meter = meter.clone();
                let tunnel = Tunnel { client, upstream, meter, connections, is_websocket };
                conn.tunnel.replace(Some(Box::new(tunnel)));
                ResponseBody::local(response.map(|()| Bytes::new()))
            }
        };
        hop_by_hop::strip_response(response.headers_mut());
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            set_upgrade_headers(response.headers_mut(), &protocol, false);
        }
        Ok(response)
    }
}

pub(crate) fn set_upgrade_headers(headers: &mut HeaderMap, protocol: &HeaderValue, has_body: bool) {
    // Some servers that decline an upgrade would read its body as the next request.
    let options = if has_body { "upgrade, close" } else { "upgrade" };
    headers.insert(CONNECTION, HeaderValue::from_static(options));
    headers.insert(UPGRADE, protocol.clone());
}
