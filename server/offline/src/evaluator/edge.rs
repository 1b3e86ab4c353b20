//! Sends a request through the real edge, whose upstreams are the request's own assumptions.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use http::header::HOST;
use http::{HeaderValue, Response};
use tollgate_config::Config;
use tollgate_core::response::ResponseSummary;
use tollgate_edge::{
    AccessRecord, Completion, Decide, DecisionRequest, Downstream, Edge, EdgePools, EdgeVerdict,
    NoResponse, RequestObserver, StandIn,
};
use tollgate_edge_host::{Snapshot, admission_context, auth_request, to_verdict};

use super::judge::{Attempt, Decision, Judge};
use super::request::{Exchange, Forwarded, Outcome, Request, UpstreamResponse};

/// An edge that handles one request at a time.
pub(super) struct OfflineEdge {
    edge: Edge<EdgeJudge>,
    current: Rc<Current>,
    /// The settings of the edge's first address without TLS, and of the first with it.
    listeners: [Downstream; 2],
    head_bytes_max: usize,
}

/// The request that the edge is handling, and what has happened to it.
#[derive(Default)]
struct Current(RefCell<State>);

#[derive(Default)]
struct State {
    request: Rc<Request>,
    is_retry: bool,
    decision: Option<Decision>,
    forwarded: Vec<Forwarded>,
    /// The outcome in the access log.
    logged: Outcome,
}

struct EdgeJudge {
    judge: Judge,
    current: Rc<Current>,
}

/// Keeps the summary of the response until the request's time is over.
struct DeferredEnd {
    current: Rc<Current>,
    has_estimates: bool,
    enforces_usage: bool,
}

impl OfflineEdge {
    pub(super) fn new(judge: &Judge, config: &Config) -> Self {
        let current = Rc::new(Current::default());
        let decide = EdgeJudge { judge: judge.clone(), current: Rc::clone(&current) };
        let clock = Arc::clone(judge.decider.clock());
        let edge =
            Edge::new(decide, EdgePools::default(), [0; 16], clock, Rc::clone(&current) as _);
        let listeners = [false, true].map(|is_secure| {
            let mut all = config.listeners.edges().map(|(_, settings)| settings);
            let own = all.find(|settings| settings.tls.is_some() == is_secure);
            let settings = own.unwrap_or(&config.listeners.edge_listener);
            Downstream {
                is_secure,
                port: if is_secure { 443 } else { 80 },
                trusted_proxies: settings.trusted_proxies.clone().map(Arc::new),
                to_https: settings.to_https.filter(|_| !is_secure),
                ..Downstream::default()
            }
        });
        Self {
            edge: edge.with_stand_in(Rc::clone(&current) as _),
            current,
            listeners,
            head_bytes_max: config.listeners.edge_connection.head_bytes_max,
        }
    }

    pub(super) async fn respond(&self, request: &Rc<Request>, is_retry: bool) -> Decision {
        self.current.0.replace(State { request: Rc::clone(request), is_retry, ..State::default() });
        let mut sent = http::Request::new(request.body.clone());
        *sent.method_mut() = request.method.clone();
        // A test's target and host were checked when it was loaded.
        *sent.uri_mut() = request.target.parse().unwrap_or_default();
        *sent.headers_mut() = request.headers.clone();
        if let Ok(host) = HeaderValue::from_bytes(request.host.as_bytes()) {
            sent.headers_mut().insert(HOST, host);
        }
        let listener = &self.listeners[usize::from(request.is_secure)];
        let client = Downstream { peer: request.peer, ..listener.clone() };
        let (head, body) = self.edge.respond(sent, client, self.head_bytes_max).await.into_parts();
        let State { decision, forwarded, logged, .. } = self.current.0.take();
        let mut decision = decision.unwrap_or_else(|| Decision {
            outcome: Outcome { is_allowed: logged.reason.is_empty(), ..logged.clone() },
            ..Decision::default()
        });
        let outcome = &mut decision.outcome;
        outcome.status = head.status.as_u16();
        outcome.reason = logged.reason;
        outcome.exchange = Some(Box::new(Exchange { headers: head.headers, body, forwarded }));
        decision
    }
}

impl Decide for EdgeJudge {
    type Snapshot = Snapshot;

    fn snapshot(&self) -> Snapshot {
        Snapshot(Arc::clone(&self.judge.active))
    }

    async fn decide(&self, snapshot: &Snapshot, routed: &DecisionRequest<'_>) -> EdgeVerdict {
        let (request, is_retry) = {
            let state = self.current.0.borrow();
            (Rc::clone(&state.request), state.is_retry)
        };
        let (context, route) = (admission_context(routed.admission), &*routed.route.id);
        let (attempt, auth) =
            (Attempt { request: &request, is_retry }, auth_request(routed, &context));
        let (decision, verdict) = self
            .judge
            .decide(attempt, auth, Some(route), |auth, result| to_verdict(routed, auth, result))
            .await;
        match routed.admission.filter(|_| !decision.holds.is_empty()) {
            Some(admission) => {
                let limits = snapshot.0.authorization.authorizer.limits(route);
                let ticket = decision.holds.ticket.as_deref();
                admission.completion.set(Some(Box::new(DeferredEnd {
                    current: Rc::clone(&self.current),
                    has_estimates: ticket.is_some_and(|it| !it.estimates.is_empty()),
                    enforces_usage: ticket.is_some_and(|it| it.enforces_usage(limits)),
                })));
                self.current.0.borrow_mut().decision = Some(decision);
            }
            // Without a meter, the edge refunds nothing.
            None => {
                let mut decision = decision;
                decision.holds.response.reached_upstream = true;
                self.current.0.borrow_mut().decision = Some(decision);
            }
        }
        verdict
    }
}

impl Completion for DeferredEnd {
    fn has_estimates(&self) -> bool {
        self.has_estimates
    }

    fn enforces_usage(&self) -> bool {
        self.enforces_usage
    }

    fn settle(&mut self, response: &ResponseSummary) -> Option<Box<str>> {
        self.current.0.borrow_mut().decision.as_mut()?.holds.response = response.clone();
        None
    }
}

impl StandIn for Current {
    fn respond(
        &self,
        service: &str,
        request: http::Request<Bytes>,
    ) -> Result<Response<Bytes>, NoResponse> {
        let state = &mut *self.0.borrow_mut();
        let upstream = state.request.upstreams.get(service).unwrap_or(&state.request.upstream);
        let result = upstream.0.clone();
        if !matches!(result, Err(NoResponse::Unreachable)) {
            let (head, body) = request.into_parts();
            state.forwarded.push(Forwarded {
                service: service.to_owned(),
                method: head.method,
                target: head.uri.to_string(),
                headers: head.headers,
                body,
            });
        }
        result.map(UpstreamResponse::into_http)
    }
}

impl RequestObserver for Current {
    fn on_complete(&self, record: &AccessRecord) {
        let logged = &mut self.0.borrow_mut().logged;
        logged.reason = record.reason;
        logged.route.clone_from(&record.route);
    }
}
