//! HOT PATH: forwards an allowed request to its upstream and relays the response.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use http::header::HOST;
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, Uri};
use tollgate_runtime::boxed::out_of_line;

use crate::access_record::AccessRecord;
use crate::affinity::Affinity;
use crate::client_body::ClientBody;
use crate::connection_context::ConnectionContext;
use crate::decide::{Allowed, Decide};
use crate::dispatch::Dispatch;
use crate::exchange::{Edge, Exchange, RequestParts};
use crate::failure::EdgeError;
use crate::finalize::{finalize, finalize_error};
use crate::framing::InterimSender;
use crate::grpc::is_grpc;
use crate::header_value::value;
use crate::headers::forwarded::{self, ForwardedInfo};
use crate::headers::{cdn_loop, find, hop_by_hop, remove_if, trace};
use crate::meter::Meter;
use crate::protocol::Protocol;
use crate::request_context::RequestContext;
use crate::request_shares::RequestShares;
use crate::response::ResponseBody;
use crate::reverse_rewrite;
use crate::rewrite::{AMBIGUOUS_TARGET, rewrite_target};
use crate::route_table::{Fallback, Forward};
use crate::routing::RoutedRequest;
use crate::template::TemplateVars;
use crate::upgrade::{PendingUpgrade, set_upgrade_headers};
use crate::upstream::{RequestHead, Service, Upload, UpstreamError};

const GRPC_TIMEOUT: &str = "grpc-timeout";

/// Forwarding and trace headers that every upstream request gets.
const ADDED_HEADERS: usize = 7;

impl<D: Decide> Edge<D> {
    pub(crate) async fn forward(
        &self,
        ctx: &RoutedRequest<'_>,
        forward: &Forward,
        parts: RequestParts,
        allowed: Allowed,
        exchange: Exchange<'_, D::Snapshot>,
    ) -> Result<Response<ResponseBody>, EdgeError> {
        let RequestParts { mut headers, hop_options, upgrade, edited } = parts;
        let Exchange { conn, record, shares, .. } = exchange;
        let service = self.pick_version(forward, ctx, &allowed, &headers, &mut record.sample);
        record.service = Some(Arc::clone(&service.name));
        record.expect_response(&headers, upgrade.is_some());
        let uri = upstream_target(forward, ctx, &allowed)
            .map_err(|error| finalize_error(error, ctx, &allowed.limit_headers))?;
        let deadline = find(&headers, GRPC_TIMEOUT).and_then(grpc_timeout);
        let edit = |headers: &mut HeaderMap| edit_interim(headers, ctx);
        let interim = Some(&InterimSender { writer: &conn.interim, edit: &edit });
        let caller = allowed.caller(ctx.client, shares.caller());
        let meter = &*exchange.meter;
        let trailers = hop_options.trailers || meter.as_deref().is_some_and(Meter::reads_trailers);
        let logins = &conn.logins;
        let dispatch = Dispatch { forward, caller, deadline, trailers, interim, logins, meter };
        let affinity = Affinity::new(forward, service, ctx, &headers);
        self.set_upstream_headers(&mut headers, ctx, &conn.forwarded, forward, &allowed);
        let mut head = request_head(ctx, forward, service, uri, headers);
        let mut call = dispatch.call(service);
        call.sticky_endpoint = affinity.as_ref().and_then(|affinity| affinity.endpoint);
        let is_h1 = service.protocol == Protocol::Http1;
        let is_only_h1 = is_h1 && forward.fallback.is_none();
        meter.iter().for_each(|it| it.start(&mut head.headers, is_only_h1, deadline));
        if let (Some(request), Some(active), true) = (upgrade, exchange.active, is_h1) {
            set_upgrade_headers(&mut head.headers, &request.protocol, edited.is_some());
            let body = edited.unwrap_or_else(Upload::empty);
            let upgrade = PendingUpgrade { conn, request, body, active, meter, shares };
            let mut result =
                out_of_line(|| self.handshake(forward, &call, &head, upgrade, record)).await;
            record.record_outcome(&result, deadline);
            conclude(&mut result, ctx, forward, meter.as_ref(), affinity.as_deref(), record);
            return finalize(result, ctx, allowed);
        }
        let open = |body| self.open_upload(body, forward, &head, conn, shares);
        let upload = match &edited {
            // Held only while a retry may need it.
            Some(edited) => edited,
            None => exchange.upload.insert(exchange.unread.take().map_or_else(Upload::empty, open)),
        };
        let copy =
            forward.mirror.as_ref().and_then(|it| self.select_copy(it, ctx, caller.id, upload));
        let fallback = forward.fallback.as_deref().filter(|fallback| !fallback.is(service));
        call.has_fallback = fallback.is_some();
        let result = if forward.breakers.is_empty() {
            self.send(&call, &head, upload, record).await
        } else {
            let send = out_of_line(|| self.send(&call, &head, upload, record));
            out_of_line(|| self.with_breaker(forward, &call, upload, send)).await
        };
        record.record_outcome(&result, deadline);
        let mut result = match (result, fallback) {
            (Err(error), Some(fallback)) if can_fall_back(error, record, upload) => {
                if let Fallback::Service(service) = fallback {
                    head.headers.insert(HOST, secondary_host(ctx, forward, service));
                }
                out_of_line(|| self.fall_back(&dispatch, fallback, error, &head, upload, record))
                    .await
            }
            (result, _) => result,
        };
        if let Some(copy) = copy {
            head.headers.insert(HOST, secondary_host(ctx, forward, &copy.mirror.service));
            self.send_copy(*copy, head, upload, trailers);
        } else if let Ok(response) = &mut result {
            response.body_mut().recycle(head.headers);
        }
        conclude(&mut result, ctx, forward, meter.as_ref(), affinity.as_deref(), record);
        finalize(result, ctx, allowed)
    }

    /// A client's body within its bounds of size and time.
    #[inline]
    fn open_upload(
        &self,
        body: ClientBody,
        forward: &Forward,
        head: &RequestHead,
        conn: &ConnectionContext,
        shares: &RequestShares,
    ) -> Upload {
        // gRPC streams may legitimately be idle.
        let timeout = conn.body_timeout.filter(|_| !is_grpc(&head.headers));
        let upload = Upload::new(body, forward.body_bytes_max, &self.clock, timeout, shares);
        if forward.limits_messages(&head.method, &head.headers) {
            upload.limit_messages();
        }
        upload
    }

    /// Sets the forwarding, trace and identity headers.
    pub(crate) fn set_upstream_headers(
        &self,
        headers: &mut HeaderMap,
        ctx: &RoutedRequest<'_>,
        origin: &ForwardedInfo,
        forward: &Forward,
        allowed: &Allowed,
    ) {
        // Growing once costs less than growing as they come.
        let _ = headers.try_reserve(ADDED_HEADERS + allowed.set.len());
        forwarded::set_headers(headers, origin, ctx);
        // An upstream that knows the prefix adds it too, and the client would get it twice.
        let target = forward.target.as_ref().filter(|_| !forward.reverses_rewrite);
        let prefix = target.and_then(|target| target.prefix(&ctx.path.path));
        prefix.into_iter().for_each(|prefix| forwarded::append_prefix(headers, prefix));
        cdn_loop::add_pass(headers);
        trace::propagate(headers, ctx.id, &self.ids);
        headers.insert(HOST, default_host(ctx, forward));
        if !ctx.route.request_headers.is_empty() {
            ctx.route.request_headers.apply_to_request(headers, &TemplateVars::new(ctx));
        }
        ctx.route.caching.prepare_request(ctx.method, headers);
        // Last, so that nothing overrides them.
        set_identity_headers(headers, allowed, &allowed.remove);
        ctx.route.request_headers.restore(&allowed.remove, headers, ctx);
    }
}

#[inline]
fn request_head(
    ctx: &RoutedRequest<'_>,
    forward: &Forward,
    service: &Service,
    uri: Uri,
    mut headers: HeaderMap,
) -> RequestHead {
    if service.host.is_some() {
        headers.insert(HOST, upstream_host(ctx, forward, service));
    }
    RequestHead { method: forward.method.as_ref().unwrap_or(ctx.method).clone(), uri, headers }
}

/// Gives a result to the request's meter, reverse rewrite and affinity cookies, if it has any.
#[inline]
fn conclude(
    result: &mut Result<Response<ResponseBody>, UpstreamError>,
    ctx: &RequestContext<'_>,
    forward: &Forward,
    meter: Option<&Rc<Meter>>,
    affinity: Option<&Affinity<'_>>,
    record: &AccessRecord,
) {
    meter.into_iter().for_each(|meter| measure(meter, result, record));
    if forward.reverses_rewrite
        && let Ok(response) = result
    {
        reverse_rewrite::apply(response.headers_mut(), ctx, forward, record);
    }
    if let (Some(affinity), Ok(response)) = (affinity, result) {
        affinity.set_cookies(response.headers_mut(), record);
    }
}

/// Shows the upstream's response to the request's meter. A fallback's reply is not the upstream's.
#[inline(never)]
fn measure(
    meter: &Rc<Meter>,
    result: &mut Result<Response<ResponseBody>, UpstreamError>,
    record: &AccessRecord,
) {
    match result {
        Ok(response) if response.body().is_relayed() || response.status().is_informational() => {
            ResponseBody::attach_meter(response, meter);
        }
        // An upstream works on the messages of a stream as they arrive.
        Err(UpstreamError::BodyAborted | UpstreamError::BodyTimeout) => meter.fail(true, None),
        Err(UpstreamError::BodyTooLong) if meter.is_grpc() => meter.fail(true, None),
        Err(UpstreamError::Shortage) if meter.is_grpc() => {
            meter.fail(record.reached_upstream, None);
        }
        Ok(_) | Err(UpstreamError::Deadline) => meter.fail(record.reached_upstream, None),
        Err(error) => {
            let status = Some(EdgeError::from(*error).status).filter(StatusCode::is_server_error);
            meter.fail(record.reached_upstream, status);
        }
    }
}

/// Removes from an interim response what the client would not get in the final one.
fn edit_interim(headers: &mut HeaderMap, ctx: &RoutedRequest<'_>) {
    hop_by_hop::strip_unframed(headers);
    for name in &ctx.route.response_headers.remove {
        headers.remove(name);
    }
}

/// Whether a failed request may go to a fallback: no upstream got it, and its body can be resent.
fn can_fall_back(error: UpstreamError, record: &AccessRecord, upload: &Upload) -> bool {
    error.is_upstream_fault() && !record.reached_upstream && upload.is_replayable()
}

/// Replaces the identity headers and drops those in `remove`. Also drops `Expect`, which the edge
/// handles itself.
pub(crate) fn set_identity_headers(
    headers: &mut HeaderMap,
    allowed: &Allowed,
    remove: &[HeaderName],
) {
    remove_if(headers, |name| {
        name == "expect"
            || allowed.reserved.contains(name)
            || remove.iter().any(|one| one.as_str() == name)
    });
    for (name, value) in &allowed.set {
        headers.insert(name, value.clone());
    }
}

/// The `Host` for one of a route's versions: the route's, or else the service's.
pub(crate) fn upstream_host(
    ctx: &RequestContext<'_>,
    forward: &Forward,
    service: &Service,
) -> HeaderValue {
    let own = service.host.clone().filter(|_| forward.host.is_none());
    own.unwrap_or_else(|| default_host(ctx, forward))
}

/// The `Host` for a fallback or a mirror. The route's is meant for its own service, so theirs wins.
fn secondary_host(ctx: &RequestContext<'_>, forward: &Forward, service: &Service) -> HeaderValue {
    service.host.clone().unwrap_or_else(|| default_host(ctx, forward))
}

/// The route's `Host`, or else the client's. Many servers require one, so a request without it uses
/// the first endpoint's, as health checks do.
fn default_host(ctx: &RequestContext<'_>, forward: &Forward) -> HeaderValue {
    match (&forward.host, forward.service.endpoints.first()) {
        (Some(host), _) => host.clone(),
        (None, Some(endpoint)) if ctx.host.is_empty() => value(&**endpoint),
        _ => ctx.authority.clone(),
    }
}

/// Parses `grpc-timeout`: digits and a unit.
fn grpc_timeout(value: &HeaderValue) -> Option<Duration> {
    let (number, unit) = value.to_str().ok()?.split_at_checked(value.len().checked_sub(1)?)?;
    let number: u64 = number.parse().ok().filter(|_| number.len() <= 8)?;
    let nanos = match unit {
        "H" => 3_600_000_000_000,
        "M" => 60_000_000_000,
        "S" => 1_000_000_000,
        "m" => 1_000_000,
        "u" => 1_000,
        "n" => 1,
        _ => return None,
    };
    Some(Duration::from_nanos(number.saturating_mul(nanos)))
}

/// The upstream path and query: as authorized or as rewritten, without stripped credential
/// parameters.
fn upstream_target(
    forward: &Forward,
    ctx: &RoutedRequest<'_>,
    allowed: &Allowed,
) -> Result<Uri, EdgeError> {
    let stripped = &*allowed.stripped_parameters;
    if let (Some(target), None, None, []) =
        (ctx.unchanged_target, &forward.target, &forward.query, stripped)
    {
        return Ok(target.clone().into());
    }
    let target = rewrite_target(forward.target.as_ref(), ctx, stripped)?;
    let target = match &forward.query {
        Some(edits) => {
            let vars =
                TemplateVars { identity: &allowed.identity, stripped, ..TemplateVars::new(ctx) };
            edits.apply(&target, &vars)
        }
        None => target,
    };
    Uri::try_from(target).map_err(|_| AMBIGUOUS_TARGET)
}
