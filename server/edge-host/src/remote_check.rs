//! A standalone edge's ext_authz call: its message, its ID, and the holds of its attempts.

use std::collections::HashMap;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;

use http::HeaderMap;
use prost::Message as _;
use tollgate_auth::{REPORTS_END_KEY, ROUTE_KEY, reasons};
use tollgate_config::RoutesVersion;
use tollgate_core::command::DecisionTag;
use tollgate_edge::DecisionRequest;
use tollgate_nodes::{
    Attempt, CallRules, NodeError, OpenDecision, Outcome, Repeat, Reply, tag_codec,
};
use tollgate_proto::authorization::{
    self as wire, Address, AttributeContext, CheckRequest, CheckResponse, HttpAttributes, ValueKind,
};
use tollgate_service::authorize::{
    DECISION_KEY, EDGE_KEY, IDENTITY_KEY, ROUTE_DIGEST_KEY, ROUTE_HASH_KEY, ROUTES_VERSION_KEY,
    WITHDRAWALS,
};
use tollgate_service::holds::{Hold, Holder};
use tonic::Code;

use super::local_decider::admission_context;
use super::node_access::NodeAccess;

/// One decision. It borrows nothing, so it can outlive its client.
pub(super) struct RemoteCheck {
    pub(super) access: Rc<NodeAccess>,
    pub(super) decision: OpenDecision,
    pub(super) message: CheckRequest,
    /// The credentials and the trace context of a sampled request.
    pub(super) traced: Option<HeaderMap>,
    /// Present if the request may hold slots or estimates.
    pub(super) holder: Option<Arc<Holder>>,
    pub(super) client: Option<IpAddr>,
}

/// The end of a [`RemoteCheck`].
pub(super) struct Checked {
    pub(super) reply: Result<Reply<CheckResponse>, NodeError>,
    /// The holds that nodes were asked for. Dropping one cancels it.
    pub(super) asked: Vec<Hold>,
}

impl RemoteCheck {
    pub(super) async fn run(self) -> Checked {
        let Self { access, decision, mut message, traced, holder, client } = self;
        let mut asked = Vec::new();
        let mut tagged_hold = None;
        let send = |attempt: Attempt| {
            let context = &mut message.attributes.get_or_insert_default().context_extensions;
            let tag = DecisionTag { is_retry: attempt.is_retry, ..decision.tag() };
            context.insert(DECISION_KEY.to_owned(), tag_codec::to_text(tag));
            if let Some(holder) = &holder {
                let mut new_hold = || {
                    let hold = holder.expect(client);
                    let id = hold.id();
                    asked.push(hold);
                    id
                };
                let id = if attempt.node.ignores_tags() {
                    // Such a node rejects a reused ID, and one tag must not name two.
                    context.remove(DECISION_KEY);
                    new_hold()
                } else {
                    *tagged_hold.get_or_insert_with(new_hold)
                };
                context.insert(REPORTS_END_KEY.to_owned(), id.to_string());
            }
            attempt.node.check(&access.credentials, traced.as_ref(), message.encode_to_vec())
        };
        let rules =
            CallRules { repeat: Repeat::TaggedOrLost, is_decision: true, ..CallRules::default() };
        let reply = access.nodes.call(rules, send, judge).await;
        Checked { reply, asked }
    }
}

/// A denial is final if the ledger or the request itself explains it. For any other, an earlier
/// attempt may have been allowed and charged.
pub(super) fn judge(response: &CheckResponse) -> Outcome {
    let code = response.status.as_ref().map_or(Code::Internal, |status| status.code.into());
    if code == Code::Ok {
        return Outcome::Final;
    }
    let reason = metadata_text(response, "reason").unwrap_or_default();
    // A limit's own response can have any status.
    if reason == reasons::LIMIT.name() {
        return Outcome::Denied;
    }
    let may_have_changed = reason == reasons::FAILED_BEFORE.name()
        || WITHDRAWALS.iter().any(|it| it.name() == reason)
        || matches!(code, Code::Unavailable | Code::Internal);
    let otherwise = if may_have_changed { Outcome::Tentative } else { Outcome::Final };
    Outcome::of_failure(reason).unwrap_or(otherwise)
}

pub(super) fn metadata_text<'a>(response: &'a CheckResponse, name: &str) -> Option<&'a str> {
    match response.dynamic_metadata.as_ref()?.fields.get(name)?.kind.as_ref()? {
        ValueKind::StringValue(text) => Some(text),
        _ => None,
    }
}

/// `name` is the edge's, and `version` identifies all its routes.
pub(super) fn check_request(
    request: &DecisionRequest<'_>,
    name: &str,
    version: &RoutesVersion,
) -> CheckRequest {
    let headers = request.headers.iter().map(|(name, value)| wire::HeaderValue {
        key: name.as_str().to_owned(),
        raw_value: value.as_bytes().to_vec(),
        ..wire::HeaderValue::default()
    });
    let http = HttpAttributes {
        method: request.method.to_owned(),
        path: request.target.to_owned(),
        host: request.host.to_owned(),
        scheme: request.scheme.to_owned(),
        header_map: Some(wire::HeaderMap { headers: headers.collect() }),
        ..HttpAttributes::default()
    };
    let address = request.client.map(|client| wire::SocketAddress {
        address: client.to_string(),
        ..wire::SocketAddress::default()
    });
    let address = address.map(|it| wire::AddressOf { address: Some(Address::SocketAddress(it)) });
    let source = wire::Peer {
        address,
        principal: request.principal.unwrap_or_default().to_owned(),
        // Nodes accept the fingerprint in place of the certificate, which is many times as long.
        certificate: request.certificate.unwrap_or_default().to_owned(),
        ..wire::Peer::default()
    };
    let context =
        [(ROUTE_KEY, &*request.route.id), (ROUTE_HASH_KEY, &*request.route.hash), (EDGE_KEY, name)];
    let mut context = HashMap::from(context.map(|(key, value)| (key.to_owned(), value.to_owned())));
    context.insert(ROUTES_VERSION_KEY.to_owned(), version.id.to_string());
    if let Some(digests) = version.routes.get(&request.route.id) {
        context.insert(ROUTE_DIGEST_KEY.to_owned(), digests.basic.to_string());
    }
    if !request.route.identity.is_empty() {
        let names = request.route.identity.iter().map(|name| &**name);
        let (apart, listed): (Vec<_>, Vec<_>) = names.partition(|name| name.contains(','));
        context.insert(IDENTITY_KEY.to_owned(), listed.join(","));
        context.extend(apart.iter().map(|name| (format!("{IDENTITY_KEY}:{name}"), String::new())));
    }
    let admission = admission_context(request.admission).into_iter();
    context.extend(admission.map(|(key, value)| (key.to_owned(), value)));
    let attributes = AttributeContext {
        source: Some(source),
        request: Some(wire::Request { http: Some(http), ..wire::Request::default() }),
        context_extensions: context,
        ..AttributeContext::default()
    };
    CheckRequest { attributes: Some(attributes) }
}
