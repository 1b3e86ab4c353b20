//! HOT PATH: handles one client request, from its head to the response head.
//!
//! The steps always run in this order: framing, path, host, client address, IDs, route, CORS, body
//! size, one decision, upstream target and headers, the upstream call, response headers.

use std::borrow::Cow;
use std::cell::Cell;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use http::header::ORIGIN;
use http::request::Parts;
use http::uri::PathAndQuery;
use http::{HeaderMap, Method, Request, Response, Version};
use tollgate_core::time::Clock;
use tollgate_runtime::boxed::out_of_line;
use tollgate_runtime::share::{CallerId, Permit};

use crate::access_record::{AccessRecord, RequestObserver};
use crate::acme_challenge::{self, ACME_PREFIX};
use crate::client::Downstream;
use crate::client_body::ClientBody;
use crate::codes;
use crate::connection_context::ConnectionContext;
use crate::decide::Decide;
use crate::failure::EdgeError;
use crate::framing::ActiveRequest;
use crate::grpc::{grpc_status, has_status_trailer, is_grpc};
use crate::headers::request_id::{IdGenerator, REQUEST_ID, is_valid_id};
use crate::headers::{add_absent, hop_by_hop};
use crate::http2_request::validate_headers;
use crate::meter::Meter;
use crate::parking::WarmSlots;
use crate::pools::EdgePools;
use crate::proxies::ClientSource;
use crate::request_context::{self, NO_HOST, RequestContext, check_method, routing_host};
use crate::request_shares::RequestShares;
use crate::request_trace::RequestTrace;
use crate::response::{RecordGuard, ResponseBody, asterisk_form, response_version, without_body};
use crate::response_kind::response_kind;
use crate::route_table::{Route, RouteTable};
use crate::routing::{self, RoutedRequest};
use crate::upgrade_request::UpgradeRequest;
use crate::upstream::{Upload, Upstreams};
use crate::watch::{Watch, WatchList};

const PROTECTED_HEADER: EdgeError = EdgeError::new(
    codes::CONNECTION_HEADER,
    "the Connection header must list only hop-by-hop headers",
);

/// State shared by all connections of one core.
pub struct Edge<D> {
    pub(crate) decide: D,
    pub(crate) upstreams: Upstreams,
    pub(crate) pools: Rc<EdgePools>,
    pub(crate) ids: IdGenerator,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) observer: Rc<dyn RequestObserver>,
    pub(crate) watches: WatchList,
    pub(crate) is_rechecking: Cell<bool>,
    pub(crate) warm: WarmSlots,
}

/// The owned parts of a request, consumed in handling it.
pub(crate) struct RequestParts {
    pub(crate) headers: HeaderMap,
    pub(crate) hop_options: hop_by_hop::HopOptions,
    /// The client's pending protocol upgrade.
    pub(crate) upgrade: Option<Box<UpgradeRequest>>,
    /// The body, if its route has read or changed it.
    pub(crate) edited: Option<Upload>,
}

/// The state of one request/response exchange.
pub(crate) struct Exchange<'a, S> {
    pub(crate) conn: &'a ConnectionContext,
    /// The configuration used for the whole request.
    pub(crate) snapshot: &'a S,
    pub(crate) active: Option<&'a ActiveRequest>,
    pub(crate) watch: &'a Watch,
    pub(crate) record: &'a mut AccessRecord,
    pub(crate) shares: &'a mut RequestShares,
    pub(crate) upload: &'a mut Option<Upload>,
    /// Present once the request holds slots or estimates.
    pub(crate) meter: &'a mut Option<Rc<Meter>>,
    /// The request's body, until somebody reads it.
    pub(crate) unread: &'a mut Option<ClientBody>,
}

impl<D: Decide> Edge<D> {
    /// Creates one core's edge. `secret` seeds request IDs and must differ per core; the observer
    /// receives every finished request.
    pub fn new(
        decide: D,
        pools: EdgePools,
        secret: [u8; 16],
        clock: Arc<dyn Clock>,
        observer: Rc<dyn RequestObserver>,
    ) -> Self {
        let upstreams = Upstreams::new(Arc::clone(&clock), &pools);
        Self {
            decide,
            upstreams,
            pools: Rc::new(pools),
            ids: IdGenerator::new(secret),
            clock,
            observer,
            watches: WatchList::default(),
            is_rechecking: Cell::new(false),
            warm: WarmSlots::default(),
        }
    }

    /// Whether the peer is a trusted proxy, whose connections carry many clients.
    pub(crate) fn is_trusted_proxy(&self, client: &Downstream) -> bool {
        client.is_trusted_proxy(&self.decide.snapshot())
    }

    /// Assigns a request ID and handles the request. `stream` is the memory of an HTTP/2 stream.
    pub(crate) async fn handle(
        &self,
        mut head: Parts,
        body: ClientBody,
        conn: &ConnectionContext,
        active: Option<ActiveRequest>,
        watch: Rc<Watch>,
        stream: Option<Permit>,
    ) -> Response<ResponseBody> {
        let mut unread = Some(body);
        if let Some(refused) = active.as_ref().and_then(ActiveRequest::refused_head) {
            (head.version, head.headers) = (refused.version, refused.headers.clone());
        }
        let snapshot = self.decide.snapshot();
        let (wall, monotonic) = (self.clock.wall(), self.clock.monotonic());
        let is_trusted_proxy = conn.client.is_trusted_proxy(&snapshot);
        let named = is_trusted_proxy.then(|| head.headers.get(REQUEST_ID)).flatten();
        let named = named.filter(|name| is_valid_id(name));
        let id = named.cloned().unwrap_or_else(|| self.ids.request_id(wall));
        head.headers.insert(REQUEST_ID, id.clone());
        let mut guard = Box::write(
            Box::new_uninit(),
            RecordGuard {
                record: AccessRecord::new(&head, id, &conn.client, wall, monotonic),
                shares: RequestShares::new(&self.pools, conn.peer, stream),
                upload: None,
                meter: None,
                observer: Rc::clone(&self.observer),
                clock: self.upstreams.clock(),
                has_grpc_trailers: active.is_none() && has_status_trailer(&head.headers),
                active,
                watch,
            },
        );
        let RecordGuard { record, shares, upload, meter, active, watch, .. } = &mut *guard;
        let active = active.as_ref();
        record.refused_head = active.and_then(ActiveRequest::refused_head).cloned().map(Box::new);
        record.trace = self.start_trace(&mut head.headers, &conn.client, is_trusted_proxy);
        let is_grpc = is_grpc(&head.headers);
        let refused = match active {
            Some(active) => active.refused(),
            None => validate_headers(&head.uri, &mut head.headers, conn.head_bytes_max),
        };
        let result = match refused {
            Some(refused) => Err(EdgeError::framing(refused)),
            None => {
                let (snapshot, unread) = (&snapshot, &mut unread);
                let exchange = Exchange {
                    conn,
                    snapshot,
                    active,
                    watch,
                    record,
                    shares,
                    upload,
                    meter,
                    unread,
                };
                self.relay(head, exchange).await
            }
        };
        let mut response =
            result.unwrap_or_else(|failure| error_response(failure, active, is_grpc, record));
        if record.route.is_none() {
            add_absent(response.headers_mut(), snapshot.unrouted_headers.clone());
        }
        if let Some(meter) = meter.as_ref().filter(|meter| meter.is_local()) {
            ResponseBody::attach_meter(&mut response, meter);
        }
        watch.response.set(response_kind(&response, meter.as_deref()));
        self.record_response(&mut response, record, is_grpc);
        if record.method == Method::HEAD && active.is_none() {
            // Over HTTP/1, hyper omits the body itself.
            response = without_body(response);
        }
        response.body_mut().set_guard(guard);
        response
    }

    /// Starts the request's trace if it is sampled, and names it in the request's headers.
    #[inline]
    fn start_trace(
        &self,
        headers: &mut HeaderMap,
        client: &Downstream,
        is_trusted_proxy: bool,
    ) -> Option<Arc<RequestTrace>> {
        let trace = self.observer.start_trace(headers, is_trusted_proxy)?;
        trace.inject(headers);
        trace.note_https(client.scheme() == "https");
        Some(trace)
    }

    /// Gives a response its request's ID and version, and notes its head in the record.
    #[inline]
    fn record_response(
        &self,
        response: &mut Response<ResponseBody>,
        record: &mut AccessRecord,
        is_grpc: bool,
    ) {
        response.headers_mut().insert(REQUEST_ID, record.id.clone());
        *response.version_mut() = response_version(record.version, response.body());
        if record.reason.is_empty() {
            record.status = response.status();
        }
        record.grpc_status = if is_grpc { grpc_status(response.headers()) } else { None };
        record.time_to_headers = self.clock.monotonic().since(record.started);
        record.has_response = true;
    }

    /// Responds to an HTTP/2 request whose head is not read, and reports it.
    pub(crate) fn refuse(&self, failure: &EdgeError, conn: &ConnectionContext) -> Response<Bytes> {
        let (wall, monotonic) = (self.clock.wall(), self.clock.monotonic());
        let (mut head, ()) = Request::new(()).into_parts();
        head.version = Version::HTTP_2;
        let id = self.ids.request_id(wall);
        let mut record = AccessRecord::new(&head, id.clone(), &conn.client, wall, monotonic);
        (record.reason, record.status, record.is_complete) = (failure.reason, failure.status, true);
        record.refused_head = Some(Box::default());
        self.observer.on_complete(&record);
        let mut response = failure.to_response();
        response.headers_mut().insert(REQUEST_ID, id);
        add_absent(response.headers_mut(), self.decide.snapshot().unrouted_headers.clone());
        response
    }

    async fn relay(
        &self,
        head: Parts,
        exchange: Exchange<'_, D::Snapshot>,
    ) -> Result<Response<ResponseBody>, EdgeError> {
        let Exchange { conn, snapshot, .. } = exchange;
        let table: &RouteTable = snapshot;
        let downstream = &conn.client;
        let Parts { method, uri, version, mut headers, mut extensions, .. } = head;
        table.protected_headers.enforce(&mut headers)?;
        check_method(&method)?;
        let hop_options = hop_by_hop::strip_hop_by_hop(&mut headers)
            .map_err(|hop_by_hop::ProtectedError| PROTECTED_HEADER)?;
        let target = uri.path_and_query().map_or("/", PathAndQuery::as_str);
        if target == "*" {
            return asterisk_form(&method);
        }
        let authority = request_context::authority(&uri, &headers, version)?;
        let raw_host = authority.to_str().map_err(|_| NO_HOST)?;
        let normalized_host = &*routing_host(raw_host, version)?;
        downstream.check_host(normalized_host)?;
        let (client, source) = client_address(downstream, table, &mut headers);
        exchange.record.client = client;
        if !matches!(source, ClientSource::Connection) {
            exchange.shares.identify(CallerId::from_address(client))?;
        }
        if exchange.active.is_some_and(ActiveRequest::is_long) {
            out_of_line(|| exchange.shares.admit_long_head(conn.head_bytes_max)).await?;
        }
        let path = table.normalize(target, normalized_host, &method, &headers, client);
        let path = path.map_err(request_context::ambiguous_path)?;
        if let Some(challenges) = &downstream.challenges
            && let Some(token) = path.path.strip_prefix(ACME_PREFIX)
            && let Some(answer) = challenges.key_authorization(normalized_host, token).await
        {
            return Ok(ResponseBody::local(acme_challenge::response(answer)));
        }
        let found = routing::find_route(table, normalized_host, &path, &method, &headers, client);
        let matched = found.as_ref().ok().map(|(matches, _)| *matches);
        let is_https = || source.is_https(&headers);
        exchange.record.trace.iter().for_each(|trace| trace.set_route(is_https(), matched));
        if let Some(to_https) = &downstream.to_https
            && let Some(sent) = to_https.response(downstream, raw_host, &path, is_https(), matched)
        {
            return Ok(redirect_with_cors(sent, found.ok().map(|(_, route)| route), &headers));
        }
        let (matches, route) = found?;
        exchange.record.route = Some(Arc::clone(&route.id));
        let id = exchange.record.id.clone();
        let request = RequestContext {
            method: &method,
            path: &path,
            host: raw_host,
            authority: &authority,
            matches,
            route_id: &route.id,
            client,
            downstream,
            source: &source,
            id: &id,
        };
        // A target with an authority may have an empty path.
        let is_unchanged = matches!(path.path, Cow::Borrowed(_)) && uri.authority().is_none();
        let unchanged_target = uri.path_and_query().filter(|_| is_unchanged);
        let ctx = RoutedRequest { request, route, normalized_host, unchanged_target };
        let offer = hop_options.upgrades().zip(exchange.unread.as_ref());
        let upgrade =
            offer.and_then(|(it, body)| UpgradeRequest::new(it, &ctx, body, &mut extensions));
        let parts = RequestParts { headers, hop_options, upgrade, edited: None };
        if !route.has_response_filters() {
            return self.run_route(&ctx, parts, exchange).await;
        }
        out_of_line(|| self.with_response_filters(&ctx, parts, exchange)).await
    }
}

/// Records a failure and builds the response that reports it.
pub(crate) fn error_response(
    failure: EdgeError,
    active: Option<&ActiveRequest>,
    is_grpc: bool,
    record: &mut AccessRecord,
) -> Response<ResponseBody> {
    // The framing layer may have refused the body meanwhile.
    let refused = active.and_then(ActiveRequest::refused);
    let failure = match refused {
        Some(refused) => EdgeError {
            headers: failure.headers,
            form: failure.form,
            ..EdgeError::framing(refused)
        },
        None => failure,
    };
    record.reason = failure.reason;
    record.status = failure.status;
    ResponseBody::local(if is_grpc { failure.to_grpc_response() } else { failure.to_response() })
}

/// Adds the route's CORS headers to a redirect to HTTPS. Without them, a browser does not follow it
/// (Fetch, "HTTP fetch").
#[cold]
fn redirect_with_cors(
    mut response: Response<Bytes>,
    route: Option<&Route>,
    request: &HeaderMap,
) -> Response<ResponseBody> {
    if let Some(cors) = route.and_then(|route| route.cors.as_ref()) {
        cors.apply_headers(response.headers_mut(), request.get(ORIGIN), None);
    }
    ResponseBody::local(response)
}

/// The client's address, resolved through trusted proxies, and where it was taken from.
#[inline]
fn client_address(
    downstream: &Downstream,
    table: &RouteTable,
    headers: &mut HeaderMap,
) -> (Option<IpAddr>, ClientSource) {
    let Some(peer) = downstream.peer else { return (None, ClientSource::Connection) };
    let (client, source) = downstream.trusted_proxies(table).resolve_client(peer, headers);
    (Some(client), source)
}
