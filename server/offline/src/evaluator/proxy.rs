//! Decides on a request without the edge's response: for a replay, and for a route that another
//! proxy forwards. That proxy is taken to send the body, queue requests and report their ends.

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use tollgate_auth::{AuthRequest, Headers, NormalizedTarget, ROUTE_KEY, ResponseCost, RouteLimit};
use tollgate_core::path::NormalizedPath;
use tollgate_core::response::ResponseSummary;
use tollgate_core::route::{Match, normalize_host};
use tollgate_edge::{
    Meter, NoResponse, PreviewOutcome, PreviewRequest, Refusal, RequestBody, Route, RoutePreview,
};
use tollgate_service::authorize::AuthzResult;

use super::judge::{Attempt, Decision, Judge};
use super::request::{Exchange, Forwarded, LogDetails, Outcome, Request, Upstream};

impl Judge {
    /// Whether the edge would handle the request, and not another proxy; `None` if its host or
    /// path is invalid.
    pub(super) fn is_for_edge(&self, request: &Request) -> Option<bool> {
        let (host, client) = (normalize_host(&request.host)?, self.client(request));
        let path = self.normalize(request, &host, client)?;
        let preview = preview_request(request, &host, &path, client);
        Some(RoutePreview::new(&self.active.authorization.table, &preview).is_some())
    }

    /// Routes a request as its proxy would, and decides on it.
    pub(super) async fn route_and_decide(&self, attempt: Attempt<'_>, responds: bool) -> Decision {
        let (request, table) = (attempt.request, &self.active.authorization.table);
        let (host, client) = (normalize_host(&request.host), self.client(request));
        let path = host.as_ref().and_then(|host| self.normalize(request, host, client));
        let lines = request.headers.iter().map(|(name, it)| (name.as_str(), it.as_bytes()));
        let mut auth = AuthRequest {
            method: request.method.as_str(),
            scheme: if request.is_secure { "https" } else { "http" },
            host: &request.host,
            target: &request.target,
            headers: Headers::by_line(lines.collect()),
            source: client,
            context: Vec::with_capacity(8),
            ..AuthRequest::default()
        };
        let Some((host, path)) = host.as_deref().zip(path.as_ref()) else {
            return self.decide_and_end(attempt, auth, responds).await;
        };
        let logged = request.log.as_ref().and_then(|log| self.logged_route(log, request, path));
        let preview = match logged {
            Some(route) => {
                Some(RoutePreview { route: Some(route), outcome: PreviewOutcome::Decided })
            }
            None => RoutePreview::new(table, &preview_request(request, host, path, client)),
        };
        let Some(RoutePreview { route, outcome }) = preview else {
            return self.decide_and_end(attempt, auth, responds).await;
        };
        // No log has the headers that make a request a preflight.
        let is_preflight =
            request.method == Method::OPTIONS && route.is_some_and(|it| it.cors.is_some());
        let route = match (route, outcome) {
            (_, PreviewOutcome::Refused(refusal)) => return undecided(route, refusal),
            (Some(route), _) if !is_preflight => route,
            _ => return undecided(route, Refusal { status: 204, reason: "" }),
        };
        let target;
        if !request.target.starts_with(&*path.path) {
            target = path
                .query
                .map_or_else(|| path.path.to_string(), |it| format!("{}?{it}", path.path));
            auth.target = &target;
        }
        auth.context.push((ROUTE_KEY, &route.id));
        auth.normalized = Some(NormalizedTarget { host, path, route_index: route.index });
        self.decide_and_end(attempt, auth, responds).await
    }

    /// The client's address, behind the file's trusted proxies.
    pub(crate) fn client(&self, request: &Request) -> Option<IpAddr> {
        let authorization = &self.active.authorization;
        let peer = request.peer?;
        let mut proxies = &authorization.table.proxies;
        if !proxies.contains(peer) {
            proxies = &authorization.trusted_proxies;
        }
        Some(proxies.client_behind(peer, &request.headers))
    }

    fn normalize<'r>(
        &self,
        request: &'r Request,
        host: &str,
        client: Option<IpAddr>,
    ) -> Option<NormalizedPath<'r>> {
        let Request { target, method, headers, .. } = request;
        self.active.authorization.table.normalize(target, host, method, headers, client).ok()
    }

    /// The route that the log names, if it matches on something that the log lacks.
    fn logged_route(
        &self,
        log: &LogDetails,
        request: &Request,
        path: &NormalizedPath<'_>,
    ) -> Option<&Route> {
        if log.route.is_empty() || !self.has_conditions {
            return None;
        }
        let is_logged = |(matcher, route): &(&Match, &Route)| {
            *route.id == *log.route
                && has_conditions(matcher)
                && matcher.path.matches(path.matched())
                && matcher.matches_method(request.method.as_str())
        };
        Some(self.active.authorization.table.routes.iter().find(is_logged)?.1)
    }

    async fn decide_and_end(
        &self,
        attempt: Attempt<'_>,
        auth: AuthRequest<'_>,
        responds: bool,
    ) -> Decision {
        let (request, authorization) = (attempt.request, &self.active.authorization);
        let body = RequestBody::Whole(&request.body);
        let reader = authorization.body_reader(&auth);
        let reading = reader.map(|reader| reader.read(auth.method, &auth.headers, body));
        let mut auth = auth;
        auth.context.extend(reading.iter().flat_map(|reading| reading.entries()));
        let route = authorization.authorizer.route_of(&auth);
        let respond = |auth: &AuthRequest<'_>, result: AuthzResult<'_>| {
            let response = match result.verdict.outcome {
                Ok(_) => summary(&request.upstream, &result.verdict.limits),
                Err(_) => ResponseSummary::default(),
            };
            (response, responds.then(|| Box::new(exchange(request, auth, &result))))
        };
        let (mut decision, (response, exchange)) = self.decide(attempt, auth, route, respond).await;
        if decision.outcome.is_allowed {
            decision.outcome.status = request.upstream.status().as_u16();
        }
        decision.holds.response = response;
        decision.outcome.exchange = exchange;
        decision
    }
}

impl Upstream {
    /// The status that the client gets.
    fn status(&self) -> StatusCode {
        match &self.0 {
            Ok(response) => response.status,
            Err(NoResponse::Timeout) => StatusCode::GATEWAY_TIMEOUT,
            Err(NoResponse::Unreachable | NoResponse::Reset) => StatusCode::BAD_GATEWAY,
        }
    }

    /// The end of a request whose costs read only the status.
    pub(crate) fn to_summary(&self) -> ResponseSummary {
        ResponseSummary {
            reached_upstream: !matches!(self.0, Err(NoResponse::Unreachable)),
            status: Some(self.status().as_u16()),
            has_failed: self.0.is_err(),
            is_complete: self.0.is_ok(),
            ..ResponseSummary::default()
        }
    }
}

/// Whether a route matches on a header, a cookie or the query.
pub(super) fn has_conditions(matcher: &Match) -> bool {
    !matcher.headers.is_empty() || !matcher.cookies.is_empty() || !matcher.query.is_empty()
}

fn preview_request<'a>(
    request: &'a Request,
    host: &'a str,
    path: &'a NormalizedPath<'a>,
    client: Option<IpAddr>,
) -> PreviewRequest<'a> {
    let Request { method, headers, body, .. } = request;
    PreviewRequest { method, host, path, headers, client, body_bytes: body.len() as u64 }
}

/// The outcome of a request that the edge answers without a decision.
fn undecided(route: Option<&Route>, Refusal { status, reason }: Refusal) -> Decision {
    let route = route.map(|route| Arc::clone(&route.id));
    let outcome =
        Outcome { is_allowed: reason.is_empty(), status, reason, route, ..Outcome::default() };
    Decision { outcome, ..Decision::default() }
}

/// What the costs of these limits read of an upstream's result.
fn summary(upstream: &Upstream, limits: &[RouteLimit]) -> ResponseSummary {
    let mut costs = limits.iter().filter_map(RouteLimit::response_cost).peekable();
    let (Ok(response), Some(_)) = (&upstream.0, costs.peek()) else { return upstream.to_summary() };
    let meter = Meter::detached(Some(Arc::new(ResponseCost::selection(costs))));
    meter.start(&mut HeaderMap::new(), true, None);
    if meter.read_head(response.status, &mut response.headers.clone(), response.body.is_empty()) {
        meter.read_data(response.body.clone(), true);
        meter.read_end(None);
    }
    meter.summary(std::time::Duration::ZERO, false)
}

/// The response and the upstream's request behind another proxy.
fn exchange(request: &Request, auth: &AuthRequest<'_>, result: &AuthzResult<'_>) -> Exchange {
    let mut exchange = Exchange::default();
    match &result.verdict.outcome {
        Ok(allowed) => {
            let (mutations, mut headers) = (allowed.mutations(auth), request.headers.clone());
            let set = mutations.set.iter().map(|(name, _)| *name);
            for name in mutations.remove.iter().map(|name| &**name).chain(set) {
                headers.remove(name);
            }
            mutations.set.iter().for_each(|(name, it)| append(&mut headers, name, it.as_bytes()));
            if !matches!(request.upstream.0, Err(NoResponse::Unreachable)) {
                let (method, body) = (request.method.clone(), request.body.clone());
                let (service, target) = (String::new(), request.target.to_string());
                exchange.forwarded.push(Forwarded { service, method, target, headers, body });
            }
            if let Ok(response) = &request.upstream.0 {
                exchange.headers = response.headers.clone();
                exchange.body = response.body.clone();
            }
        }
        Err(denial) => {
            if let Some(formatted) = result.format(auth, denial) {
                exchange.headers.extend(formatted.headers);
                exchange.body = formatted.body.into();
            } else {
                append(
                    &mut exchange.headers,
                    CONTENT_TYPE.as_str(),
                    denial.content_type().as_bytes(),
                );
                exchange.body = Bytes::from(denial.body().into_owned());
            }
            denial
                .headers()
                .for_each(|(name, it)| append(&mut exchange.headers, name, it.as_bytes()));
        }
    }
    result.headers.iter().for_each(|(name, it)| append(&mut exchange.headers, name, it.as_bytes()));
    exchange
}

fn append(headers: &mut HeaderMap, name: &str, value: &[u8]) {
    if let (Ok(name), Ok(value)) = (HeaderName::try_from(name), HeaderValue::from_bytes(value)) {
        headers.append(name, value);
    }
}
