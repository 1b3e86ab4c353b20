//! HOT PATH: runs a matched route: compression, CORS, error format, body size, the decision, then
//! its action.

use std::borrow::Cow;

use http::header::{CONTENT_LENGTH, ORIGIN};
use http::{HeaderMap, Response};
use tollgate_runtime::boxed::out_of_line;
use tollgate_runtime::share::{CallerId, ShortageError};

use crate::DirectResponse;
use crate::caching;
use crate::client_body::ClientBody;
use crate::cors::{Cors, UpstreamHeaders};
use crate::decide::{AdmissionState, Decide, DecisionRequest, EdgeVerdict};
use crate::entity_tag;
use crate::error_form::ErrorForm;
use crate::exchange::{Edge, Exchange, RequestParts, error_response};
use crate::failure::{BODY_TOO_LONG, EdgeError};
use crate::finalize::{finalize, finalize_error, finalize_response};
use crate::grpc::is_grpc;
use crate::headers::{HeaderLines, add_absent, cdn_loop, rate_limit};
use crate::preflight;
use crate::proxies::ClientSource;
use crate::request_context::NO_ROUTE;
use crate::request_trace::RequestTrace;
use crate::response::ResponseBody;
use crate::route_table::Action;
use crate::routing::RoutedRequest;
use crate::template::TemplateVars;

impl<D: Decide> Edge<D> {
    /// Runs a route that has compression, CORS, an error format or headers for all responses.
    pub(crate) async fn with_response_filters(
        &self,
        ctx: &RoutedRequest<'_>,
        mut parts: RequestParts,
        exchange: Exchange<'_, D::Snapshot>,
    ) -> Result<Response<ResponseBody>, EdgeError> {
        let compression = ctx.route.compression.as_deref();
        let negotiated = compression
            .map(|it| it.negotiate(ctx.method, exchange.record.version, &mut parts.headers));
        let record = exchange.record;
        let shares = exchange.shares;
        let exchange = Exchange { record: &mut *record, shares: &mut *shares, ..exchange };
        let result = match &ctx.route.cors {
            Some(cors) => self.with_cors(cors, ctx, parts, exchange).await,
            None => self.with_error_format(ctx, parts, exchange).await,
        };
        let mut response = result.map_err(|mut error| {
            add_always_headers(error.headers_mut(), ctx);
            error
        })?;
        // A gRPC error has status 200.
        if !record.reason.is_empty() || response.status().as_u16() >= 400 {
            add_always_headers(response.headers_mut(), ctx);
        }
        Ok(match compression.zip(negotiated) {
            Some((it, negotiated)) => {
                let permit = self.pools.encoders.permit(shares.caller());
                it.apply(response, ctx.method, negotiated, permit)
            }
            None => response,
        })
    }

    /// Answers preflights and adds CORS headers to other responses.
    async fn with_cors(
        &self,
        cors: &Cors,
        ctx: &RoutedRequest<'_>,
        parts: RequestParts,
        exchange: Exchange<'_, D::Snapshot>,
    ) -> Result<Response<ResponseBody>, EdgeError> {
        let headers = &parts.headers;
        if preflight::method(ctx.method, headers).is_some() {
            let mut response = cors.preflight_response(headers);
            add_always_headers(response.headers_mut(), ctx);
            return Ok(ResponseBody::local(response));
        }
        let (origin, is_grpc) = (headers.get(ORIGIN).cloned(), is_grpc(headers));
        let active = exchange.active;
        let record = exchange.record;
        let exchange = Exchange { record: &mut *record, ..exchange };
        let result = self.with_error_format(ctx, parts, exchange).await;
        // Errors get CORS headers too, or scripts could not read when to retry.
        let mut response =
            result.unwrap_or_else(|failure| error_response(failure, active, is_grpc, record));
        let upstream = response.extensions_mut().remove::<UpstreamHeaders>();
        cors.apply_headers(response.headers_mut(), origin.as_ref(), upstream.as_ref());
        Ok(response)
    }

    /// Runs the route, applying its error format if it has one.
    async fn with_error_format(
        &self,
        ctx: &RoutedRequest<'_>,
        parts: RequestParts,
        exchange: Exchange<'_, D::Snapshot>,
    ) -> Result<Response<ResponseBody>, EdgeError> {
        match &ctx.route.errors {
            None => {
                let result = self.run_route(ctx, parts, exchange).await;
                result.map_err(|error| EdgeError {
                    form: error.form.or(ctx.route.error_form()),
                    ..error
                })
            }
            Some(format) => self.format_errors(format, ctx, parts, exchange).await,
        }
    }

    /// Gets the decision and runs the route's action.
    pub(crate) async fn run_route(
        &self,
        ctx: &RoutedRequest<'_>,
        mut parts: RequestParts,
        mut exchange: Exchange<'_, D::Snapshot>,
    ) -> Result<Response<ResponseBody>, EdgeError> {
        check_request(ctx, &parts.headers).map_err(|error| refusal(error, ctx, &parts.headers))?;
        let mut verdict = match &ctx.route.admission {
            None => {
                let trace = exchange.record.trace.as_deref();
                self.decide(ctx, &parts.headers, exchange.snapshot, trace, None).await
            }
            Some(it) => {
                let admitted = out_of_line(|| self.admit(it, ctx, &mut parts, &mut exchange)).await;
                admitted.map_err(|error| refusal(error, ctx, &parts.headers))?
            }
        };
        if ctx.route.admission.is_none() {
            exchange.start_watch(&mut verdict, ctx, &parts.headers, None);
            exchange.enter(&verdict, ctx).map_err(|error| refusal(error, ctx, &parts.headers))?;
        }
        if let Some(trace) = &exchange.record.trace {
            let allowed =
                if let EdgeVerdict::Allowed(allowed) = &verdict { Some(allowed) } else { None };
            let identity = allowed.into_iter().flat_map(|allowed| &allowed.identity);
            trace.set_decision(allowed.is_some(), identity.map(|(_, value)| &**value));
        }
        let allowed = match verdict {
            EdgeVerdict::Allowed(allowed) => allowed,
            EdgeVerdict::Denied { mut response, reason, subject, logged } => {
                exchange.record.caller = logged;
                exchange.record.is_denied = true;
                if let Some(form) = error_form(ctx, &parts.headers) {
                    form.apply(&mut response);
                }
                rate_limit::edit_denial(response.headers_mut(), &ctx.route.response_headers);
                (exchange.record.reason, exchange.record.subject) = (reason, subject);
                exchange.record.status = response.status();
                return Ok(ResponseBody::local(response));
            }
        };
        if exchange.snapshot.has_response_edits {
            entity_tag::restore_preconditions(ctx.method, &mut parts.headers);
        }
        if parts.upgrade.is_some() {
            let read = out_of_line(|| self.read_before_upgrade(ctx, &mut parts, &mut exchange));
            read.await.map_err(|error| finalize_error(error, ctx, &allowed.limit_headers))?;
        }
        match &ctx.route.action {
            Action::None => Err(NO_ROUTE),
            Action::Forward(forward) => match &forward.transform {
                None => self.forward(ctx, forward, parts, allowed, exchange).await,
                Some(transform) => {
                    out_of_line(|| {
                        self.transform(ctx, forward, transform, parts, allowed, exchange)
                    })
                    .await
                }
            },
            Action::Compose(compose) => {
                out_of_line(|| self.compose(ctx, compose, parts, allowed, exchange)).await
            }
            Action::Redirect(redirect) => {
                finalize(redirect.to_response(ctx).map(ResponseBody::local), ctx, allowed)
            }
            Action::Reply(reply) => {
                Ok(finalize_response(ResponseBody::local(reply.to_response()), ctx, allowed))
            }
            Action::Quotas => {
                let response = DirectResponse::with_quotas(allowed.quotas.as_deref());
                Ok(finalize_response(ResponseBody::local(response), ctx, allowed))
            }
        }
    }

    pub(crate) async fn decide(
        &self,
        ctx: &RoutedRequest<'_>,
        headers: &HeaderMap,
        snapshot: &D::Snapshot,
        trace: Option<&RequestTrace>,
        admission: Option<&AdmissionState>,
    ) -> EdgeVerdict {
        let path = &*ctx.path.path;
        let target = match (ctx.unchanged_target, ctx.path.query) {
            (Some(target), _) => Cow::Borrowed(target.as_str()),
            (None, Some(query)) => Cow::Owned(format!("{path}?{query}")),
            (None, None) => Cow::Borrowed(path),
        };
        let request = DecisionRequest {
            route: ctx.route,
            method: ctx.method.as_str(),
            scheme: ctx.downstream.scheme(),
            host: ctx.host,
            normalized_host: ctx.normalized_host,
            target: &target,
            path: ctx.path,
            headers,
            client: ctx.client,
            trusted_peer: match ctx.source {
                ClientSource::Connection => None,
                _ => ctx.downstream.peer,
            },
            principal: ctx.downstream.principal.as_deref(),
            certificate: match ctx.route.needs_certificate {
                true => ctx.downstream.whole_certificate.as_deref(),
                false => ctx.downstream.certificate.as_deref(),
            },
            trace,
            admission,
        };
        self.decide.decide(snapshot, &request).await
    }
}

impl<S> Exchange<'_, S> {
    /// Counts an allowed request for its client, and takes its connections.
    #[inline]
    pub(crate) fn enter(
        &mut self,
        verdict: &EdgeVerdict,
        ctx: &RoutedRequest<'_>,
    ) -> Result<(), EdgeError> {
        let EdgeVerdict::Allowed(allowed) = verdict else { return Ok(()) };
        self.record.subject = allowed.subject().cloned();
        let named = CallerId::from_names(allowed.client.as_deref(), allowed.user.as_deref());
        let entered = self.enter_as(named.unwrap_or(self.shares.caller()), ctx);
        entered.map_err(|error| finalize_error(error.into(), ctx, &allowed.limit_headers))
    }

    /// Counts the request for this caller, and takes its connections.
    #[inline(always)] // Every allowed request passes here.
    pub(crate) fn enter_as(
        &mut self,
        caller: CallerId,
        ctx: &RoutedRequest<'_>,
    ) -> Result<(), ShortageError> {
        if caller != self.shares.caller() {
            self.shares.identify(caller)?;
        }
        if let Some(ClientBody::Http2(body)) = &self.unread {
            body.transfer(caller)?;
        }
        let upstreams = ctx.route.action.http1_requests();
        self.shares.occupy(upstreams.max(usize::from(self.active.is_some())))
    }
}

/// Refuses a request that needs no decision.
#[inline]
fn check_request(ctx: &RoutedRequest<'_>, headers: &HeaderMap) -> Result<(), EdgeError> {
    let action = &ctx.route.action;
    if let Action::None = action {
        return Err(NO_ROUTE);
    }
    if content_length(headers).is_some_and(|it| action.refuses_length(it, ctx.method, headers)) {
        return Err(BODY_TOO_LONG);
    }
    cdn_loop::check(headers)
}

fn error_form(ctx: &RoutedRequest<'_>, headers: &HeaderMap) -> Option<ErrorForm> {
    if ctx.route.errors.is_some() {
        return None;
    }
    let of_request = || ErrorForm::of_request(ctx.method.as_str(), &HeaderLines(headers));
    ctx.route.error_form().or_else(of_request)
}

/// Gives the error of a request that is not forwarded the form that its client reads.
#[cold]
fn refusal(error: EdgeError, ctx: &RoutedRequest<'_>, headers: &HeaderMap) -> EdgeError {
    EdgeError { form: error_form(ctx, headers), ..error }
}

/// Adds the headers that a response gets even without the route's other edits.
fn add_always_headers(headers: &mut HeaderMap, ctx: &RoutedRequest<'_>) {
    let vars = TemplateVars::new(ctx);
    let all = ctx.route.always_headers.iter();
    add_absent(headers, all.map(|(name, value)| (name.clone(), value.render(&vars))).collect());
    let is_personal = ctx.route.always_headers.iter().any(|(_, value)| value.is_personal());
    if is_personal && ctx.route.caching.is_personal() {
        caching::make_private(headers);
    }
}

fn content_length(headers: &HeaderMap) -> Option<u64> {
    headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}
