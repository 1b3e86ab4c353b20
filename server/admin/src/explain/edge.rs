//! Routes a request as the edge would, before `explain` asks for its decision.

use std::borrow::Cow;

use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use tollgate_admin_api::view::{ExplainInput, ExplainedRequest};
use tollgate_auth::{AuthRequest, Denial, NormalizedTarget, ROUTE_KEY, reasons};
use tollgate_core::path::NormalizedPath;
use tollgate_core::route::normalize_host;
use tollgate_edge::{PreviewOutcome, PreviewRequest, Refusal, RoutePreview, RouteTable};

/// A request that the edge would handle.
pub(super) struct EdgeRequest<'a> {
    host: Cow<'a, str>,
    path: NormalizedPath<'a>,
    /// The normalized path and the query.
    target: String,
    preview: RoutePreview<'a>,
}

impl<'a> EdgeRequest<'a> {
    /// `None` for a request of another proxy, and for a malformed one, which the authorizer judges.
    pub(super) fn new(
        table: &'a RouteTable,
        input: &ExplainInput,
        sent: &AuthRequest<'a>,
    ) -> Option<Self> {
        if input.route.is_some() {
            return None;
        }
        let host = normalize_host(sent.host)?;
        let mut headers = HeaderMap::new();
        for header in &input.headers {
            let name = HeaderName::from_bytes(header.name.as_bytes()).ok()?;
            let value = HeaderValue::from_bytes(header.value.as_bytes()).ok()?;
            headers.try_append(name, value).ok()?;
        }
        let method = &Method::from_bytes(sent.method.as_bytes()).ok()?;
        let path = table.normalize(sent.target, &host, method, &headers, sent.source).ok()?;
        let request = PreviewRequest {
            method,
            host: &host,
            path: &path,
            headers: &headers,
            client: sent.source,
            body_bytes: input.body.as_ref().map_or(0, String::len) as u64,
        };
        let preview = RoutePreview::new(table, &request)?;
        let target = match path.query {
            Some(query) => format!("{}?{query}", path.path),
            None => path.path.to_string(),
        };
        Some(Self { host, path, target, preview })
    }

    /// The explanation, if the edge responds without a decision.
    pub(super) fn local_reply(&self) -> Option<ExplainedRequest> {
        let route = self.preview.route.map(|route| route.id.to_string());
        let routed = ExplainedRequest { route, ..ExplainedRequest::default() };
        match self.preview.outcome {
            PreviewOutcome::Decided | PreviewOutcome::RefusedIfAllowed(_) => None,
            PreviewOutcome::Refused(refusal) => Some(refuse(routed, refusal)),
            PreviewOutcome::Preflight => Some(ExplainedRequest {
                allowed: true,
                status: StatusCode::NO_CONTENT.as_u16(),
                result: "allowed".to_owned(),
                edge: Some("response to a CORS preflight".to_owned()),
                ..routed
            }),
        }
    }

    /// The request as the edge submits it for its decision.
    pub(super) fn to_auth_request<'r>(&'r self, mut sent: AuthRequest<'r>) -> AuthRequest<'r> {
        if let Some(route) = self.preview.route {
            sent.target = &self.target;
            sent.context.push((ROUTE_KEY, &route.id));
            sent.normalized = Some(NormalizedTarget {
                host: &self.host,
                path: &self.path,
                route_index: route.index,
            });
        }
        sent
    }

    /// Applies a refusal that follows the decision.
    pub(super) fn finish(&self, decided: ExplainedRequest) -> ExplainedRequest {
        match self.preview.outcome {
            PreviewOutcome::RefusedIfAllowed(refusal) if decided.allowed => {
                refuse(decided, refusal)
            }
            _ => decided,
        }
    }
}

fn refuse(explained: ExplainedRequest, Refusal { status, reason }: Refusal) -> ExplainedRequest {
    // A status that the authorizer has too gets its word for the result.
    let result = match status {
        400 => Denial::new(reasons::NOT_CANONICAL).kind.code(),
        404 => Denial::new(reasons::NO_ROUTE).kind.code(),
        _ => reason,
    };
    ExplainedRequest {
        allowed: false,
        status,
        result: result.to_owned(),
        reason: Some(reason.to_owned()),
        legs: Vec::new(),
        upstream_headers: Vec::new(),
        ..explained
    }
}
