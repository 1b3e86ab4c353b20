//! HOT PATH: one request of a client, from its head to its answer's.
//!
//! The steps are always in this order: framing, path, host, client, names, route, what browsers may do, size, one
//! decision, what the upstream is asked and told, the upstream, what the client is told.

use std::borrow::Cow;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, HeaderName, ORIGIN};
use http::request::Parts;
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Version};
use http_body::Body as _;
use hyper::body::Incoming;
use hyper::upgrade::OnUpgrade;
use tollgate_core::path::canonical;
use tollgate_core::route;
use tollgate_core::time::Clock;

use crate::answer::{Answer, Ending, asterisk_form, version, without_body};
use crate::asked::{self, Asked, NO_HOST, NO_ROUTE, not_allowed};
use crate::bodies::Buffers;
use crate::client::Client;
use crate::connection_context::Line;
use crate::cors::Cors;
use crate::decide::{Decide, Leave, Question, Verdict};
use crate::failure::{Failure, TOO_LONG};
use crate::framing::{Answering, Refused};
use crate::grpc::{grpc_status, is_grpc};
use crate::headers::hop;
use crate::headers::ids::{Ids, is_name};
use crate::http2_request::{Unread, judge};
use crate::preflight;
use crate::proxies::Source;
use crate::record::{Record, Watch};
use crate::routing::{self, RoutedRequest};
use crate::table::{Action, Table};
use crate::upstream::{Upload, Upstreams};

const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

/// What every connection of one core is served with.
pub struct Edge<D> {
    decide: D,
    pub(crate) upstreams: Upstreams,
    pub(crate) buffers: Buffers,
    pub(crate) ids: Ids,
    pub(crate) clock: Arc<dyn Clock>,
    watch: Rc<dyn Watch>,
    unread: Unread,
}

/// What belongs to one request and is used up by it.
pub(crate) struct Message {
    pub(crate) headers: HeaderMap,
    pub(crate) wanted: hop::Wanted,
    /// The client's connection, for another protocol.
    pub(crate) upgrade: Option<OnUpgrade>,
    /// The body, if its route has changed it.
    pub(crate) edited: Option<Upload>,
}

/// What a request is served with, and tells on its way.
pub(crate) struct Serving<'a, S> {
    pub(crate) line: &'a Line,
    /// The one configuration that all of it goes by.
    pub(crate) snapshot: &'a S,
    pub(crate) answering: Option<&'a Answering>,
    pub(crate) record: &'a mut Record,
    pub(crate) upload: &'a mut Option<Upload>,
    /// The request's body, until somebody reads it.
    pub(crate) unread: &'a mut Option<Incoming>,
}

impl<D: Decide> Edge<D> {
    /// One for a core. `secret` makes its requests' names, and must be another one on each; `watch` hears of all
    /// that are over.
    pub fn new(decide: D, secret: [u8; 16], clock: Arc<dyn Clock>, watch: Rc<dyn Watch>) -> Self {
        let upstreams = Upstreams::new(Arc::clone(&clock));
        let (unread, buffers) = (Unread::default(), Buffers::default());
        Self { decide, upstreams, buffers, ids: Ids::new(secret), clock, watch, unread }
    }

    /// Whether a client is a proxy, over whose connections many clients come.
    pub(crate) fn is_trusted_proxy(&self, client: &Client) -> bool {
        client.is_trusted_proxy(&self.decide.snapshot())
    }

    /// Answers a request, which has a name from here on.
    pub(crate) async fn answer(
        &self,
        request: Request<Incoming>,
        line: &Line,
        answering: Option<Answering>,
    ) -> Response<Answer> {
        let (mut head, body) = request.into_parts();
        let mut unread = Some(body);
        let refused_head = answering.as_ref().and_then(Answering::refused_head);
        if let Some(refused) = refused_head {
            (head.version, head.headers) = (refused.version, refused.headers.clone());
        }
        let snapshot = self.decide.snapshot();
        let (wall, monotonic) = (self.clock.wall(), self.clock.monotonic());
        let is_trusted_proxy = line.client.is_trusted_proxy(&snapshot);
        let named = head.headers.get(REQUEST_ID).filter(|name| is_trusted_proxy && is_name(name));
        let id = named.cloned().unwrap_or_else(|| self.ids.request(wall));
        head.headers.insert(REQUEST_ID, id.clone());
        let record = Box::new(Record::new(&head, id.clone(), &line.client, wall, monotonic));
        let (watch, clock) = (Rc::clone(&self.watch), Arc::clone(&self.clock));
        let mut ending = Ending { record, upload: None, is_answered: false, watch, clock };
        let (record, upload) = (&mut *ending.record, &mut ending.upload);
        record.refused_head = refused_head.cloned().map(Box::new);
        let is_grpc = is_grpc(&head.headers);
        let refused = match &answering {
            Some(answering) => answering.refused(),
            None => judge(&head.uri, &mut head.headers, line.head_bytes_max),
        };
        let answered = match refused {
            Some(refused) => Err(refused.into()),
            None => {
                let serving = Serving {
                    line,
                    snapshot: &snapshot,
                    answering: answering.as_ref(),
                    record,
                    upload,
                    unread: &mut unread,
                };
                self.relay(head, serving).await
            }
        };
        // Over HTTP/1 that is the connection's business.
        unread.filter(|_| answering.is_none()).into_iter().for_each(|body| self.unread.add(body));
        let mut response = answered.unwrap_or_else(|failure| {
            // What came of the body may have been refused meanwhile.
            let refused = answering.as_ref().and_then(Answering::refused);
            let failure = refused.map_or(failure, Failure::from);
            record.reason = failure.word;
            record.status = failure.status;
            Answer::here(if is_grpc { failure.grpc_answer() } else { failure.answer() })
        });
        response.headers_mut().insert(REQUEST_ID, id);
        *response.version_mut() = version(record.version, response.body());
        if record.reason.is_empty() {
            record.status = response.status();
        }
        if is_grpc {
            record.grpc_status = grpc_status(response.headers());
        }
        record.answered_after = self.clock.monotonic().since(record.began);
        ending.is_answered = true;
        if record.method == Method::HEAD && answering.is_none() {
            // Over HTTP/1, hyper leaves out what may not be there.
            response = without_body(response);
        }
        response.map(|body| body.until_written(answering, ending))
    }

    /// Answers a request over HTTP/2 that nobody could read, and tells of it.
    pub(crate) fn refuse(&self, refused: Refused, line: &Line) -> Response<Bytes> {
        let (wall, monotonic) = (self.clock.wall(), self.clock.monotonic());
        let (mut head, ()) = Request::new(()).into_parts();
        head.version = Version::HTTP_2;
        let id = self.ids.request(wall);
        let mut record = Record::new(&head, id.clone(), &line.client, wall, monotonic);
        let failure = Failure::from(refused);
        (record.reason, record.status, record.is_whole) = (failure.word, failure.status, true);
        record.refused_head = Some(Box::default());
        self.watch.ended(&record);
        let mut response = failure.answer();
        response.headers_mut().insert(REQUEST_ID, id);
        response
    }

    async fn relay(
        &self,
        head: Parts,
        serving: Serving<'_, D::Snapshot>,
    ) -> Result<Response<Answer>, Failure> {
        let Serving { line, snapshot, .. } = serving;
        let table: &Table = snapshot;
        let from = &line.client;
        let Parts { method, uri, version, mut headers, mut extensions, .. } = head;
        if method == Method::CONNECT || method == Method::TRACE {
            return Err(not_allowed(Some("GET, HEAD, POST, PUT, PATCH, DELETE, OPTIONS".into())));
        }
        let wanted = hop::leave_request(&mut headers).map_err(|hop::Protected| {
            let message = "Connection names a header that is not for the connection alone";
            Failure::new(StatusCode::BAD_REQUEST, "connection_header", message)
        })?;
        let target = uri.path_and_query().map_or("/", PathAndQuery::as_str);
        if target == "*" {
            return asterisk_form(&method);
        }
        let path = canonical(target, table.tolerated).map_err(asked::unclear)?;
        let authority = asked::authority(&uri, &headers, version)?;
        let spelled = authority.to_str().map_err(|_| NO_HOST)?;
        let host = match spelled {
            // Only routes for all hosts are for whoever names none.
            "" if version == Version::HTTP_10 => "".into(),
            _ => route::host(spelled).ok_or(NO_HOST)?,
        };
        from.speaks_for(&host)?;
        let found = from.peer.map(|peer| from.trusted_proxies(table).client(peer, &headers));
        let (client, source) = found.map_or((None, Source::Connection), |(it, by)| (Some(it), by));
        serving.record.client = client;
        let found = routing::find(table, &host, &path, &method, &headers, client);
        if let Some(to_https) = &from.to_https {
            let route = found.as_ref().ok().map(|(matches, _)| *matches);
            let came_by_https = source.came_by_https(&headers);
            if let Some(answer) = to_https.answer(from, spelled, &path, came_by_https, route) {
                return Ok(Answer::here(answer));
            }
        }
        let (matches, route) = found?;
        serving.record.route = Some(Arc::clone(&route.id));
        let id = serving.record.id.clone();
        let (method, path, route_id) = (&method, &path, &route.id);
        let (host, authority, id, source) = (spelled, &authority, &id, &source);
        let request =
            Asked { method, path, host, authority, matches, route_id, client, from, source, id };
        let asked = RoutedRequest { request, route };
        // Whoever says something before the other side has agreed asks for no other protocol.
        let has_body = serving.unread.as_ref().is_some_and(|body| !body.is_end_stream());
        let is_switching = wanted.websocket && !has_body;
        let upgrade = extensions.remove::<OnUpgrade>().filter(|_| is_switching);
        let message = Message { headers, wanted, upgrade, edited: None };
        if route.cors.is_none() && route.errors.is_none() {
            return self.on_route(&asked, message, serving).await;
        }
        // In a box: the others stay short.
        Box::pin(async {
            match &route.cors {
                Some(cors) => self.for_browsers(cors, &asked, message, serving).await,
                None => self.formed(&asked, message, serving).await,
            }
        })
        .await
    }

    /// Tells a browser what it may do, and others the same.
    async fn for_browsers(
        &self,
        cors: &Cors,
        asked: &RoutedRequest<'_>,
        message: Message,
        serving: Serving<'_, D::Snapshot>,
    ) -> Result<Response<Answer>, Failure> {
        let headers = &message.headers;
        if preflight::method(asked.method, headers).is_some() {
            let mut response = cors.leave(headers);
            cors.tell(response.headers_mut(), headers.get(ORIGIN), true);
            return Ok(Answer::here(response));
        }
        let (origin, is_grpc) = (headers.get(ORIGIN).cloned(), is_grpc(headers));
        let answering = serving.answering;
        let record = serving.record;
        let serving = Serving { record: &mut *record, ..serving };
        let answered = self.formed(asked, message, serving).await;
        // Also one that says no: without leave to read it, no script learns when to come back.
        let mut response = match answered {
            Err(failure) if is_grpc || answering.is_some_and(|it| it.refused().is_some()) => {
                return Err(failure);
            }
            answered => record.refused(answered),
        };
        cors.tell(response.headers_mut(), origin.as_ref(), false);
        Ok(response)
    }

    /// What the route of a request makes of it, with errors in the form that it has for them.
    async fn formed(
        &self,
        asked: &RoutedRequest<'_>,
        message: Message,
        serving: Serving<'_, D::Snapshot>,
    ) -> Result<Response<Answer>, Failure> {
        match &asked.route.errors {
            None => self.on_route(asked, message, serving).await,
            Some(format) => self.with_format(format, asked, message, serving).await,
        }
    }

    /// What the route of a request makes of it.
    pub(crate) async fn on_route(
        &self,
        asked: &RoutedRequest<'_>,
        message: Message,
        serving: Serving<'_, D::Snapshot>,
    ) -> Result<Response<Answer>, Failure> {
        if let Action::None = asked.route.action {
            return Err(NO_ROUTE);
        }
        if let Some(most) = asked.route.action.body_bytes_max()
            && declared(&message.headers).is_some_and(|length| length > most)
        {
            return Err(TOO_LONG);
        }
        let leave = match self.decide(asked, &message.headers, serving.snapshot).await {
            Verdict::Leave(leave) => leave,
            Verdict::Denied { response, reason } => {
                serving.record.reason = reason;
                serving.record.status = response.status();
                return Ok(Answer::here(response));
            }
        };
        serving.record.who = leave.who();
        match &asked.route.action {
            Action::None => Err(NO_ROUTE),
            Action::Forward(forward) => match &forward.transform {
                None => self.forward(asked, forward, message, leave, serving).await,
                Some(transform) => {
                    Box::pin(self.transform(asked, forward, transform, message, leave, serving))
                        .await
                }
            },
            Action::Compose(compose) => {
                Box::pin(self.compose(asked, compose, message, leave, serving)).await
            }
            Action::Redirect(redirect) => {
                let response = Answer::here(redirect.answer(asked)?);
                Ok(told(response, asked, leave))
            }
            Action::Reply(reply) => Ok(told(Answer::here(reply.answer()), asked, leave)),
        }
    }

    async fn decide(
        &self,
        asked: &RoutedRequest<'_>,
        headers: &HeaderMap,
        snapshot: &D::Snapshot,
    ) -> Verdict {
        let path = &*asked.path.path;
        let target = match asked.path.query {
            Some(query) => Cow::Owned(format!("{path}?{query}")),
            None => Cow::Borrowed(path),
        };
        let question = Question {
            route: &asked.route.id,
            route_hash: &asked.route.hash,
            passes_undecided: asked.route.passes_undecided,
            method: asked.method.as_str(),
            scheme: asked.from.scheme(),
            host: asked.host,
            target: &target,
            headers,
            client: asked.client,
            principal: asked.from.principal.as_deref(),
            identity: &asked.route.identity,
        };
        self.decide.decide(snapshot, &question).await
    }
}

fn declared(headers: &HeaderMap) -> Option<u64> {
    headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

/// The answer as the client gets it: with what is left of its limits, and what caches must know of it.
pub(crate) fn told(
    mut response: Response<Answer>,
    asked: &RoutedRequest<'_>,
    leave: Leave,
) -> Response<Answer> {
    let headers = response.headers_mut();
    if leave.is_personal && !headers.contains_key(http::header::CACHE_CONTROL) {
        headers.insert(http::header::CACHE_CONTROL, HeaderValue::from_static("private"));
    }
    asked.route.response_headers.apply(headers, asked);
    for (name, value) in leave.told {
        headers.insert(name, value);
    }
    response
}
