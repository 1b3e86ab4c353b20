//! A standalone edge's ext_authz call: its message, its ID, and its hold.

use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use http::HeaderMap;
use tollgate_auth::{REPORTS_END_KEY, ROUTE_KEY, reasons};
use tollgate_config::RoutesVersion;
use tollgate_core::command::DecisionTag;
use tollgate_edge::DecisionRequest;
use tollgate_nodes::{
    Attempt, CallRules, NodeError, OpenDecision, Outcome, Repeat, Reply, tag_codec,
};
use tollgate_proto::authorization::{CheckRequestView, CheckResponse, EncodedCheck, ValueKind};
use tollgate_service::authorize::{
    BILL_KEY, DECISION_KEY, EDGE_KEY, IDENTITY_KEY, RECEIPT_METADATA, ROUTE_DIGEST_KEY,
    ROUTE_HASH_KEY, ROUTES_VERSION_KEY, SLOT_WAIT_KEY, TRUSTED_PEER_KEY, WITHDRAWALS,
};
use tollgate_service::decide::{Decider, Receipt};
use tollgate_service::holds::{Hold, Holder};
use tonic::Code;

use super::local_decider::admission_context;
use super::node_access::NodeAccess;

/// One decision. It borrows nothing, so it can outlive its client.
pub(super) struct RemoteCheck {
    pub(super) access: Rc<NodeAccess>,
    pub(super) decision: OpenDecision,
    pub(super) message: EncodedCheck,
    /// The credentials and any trace context, if the request needs a call of its own.
    pub(super) traced: Option<HeaderMap>,
    /// Present if the request may hold slots or estimates.
    pub(super) holder: Option<Arc<Holder>>,
    /// Present if the request may pay fixed costs to billed limits.
    pub(super) refunds: Option<Arc<Decider>>,
    pub(super) client: Option<IpAddr>,
    /// How long the request may wait for slots.
    pub(super) wait: Duration,
}

/// The end of a [`RemoteCheck`].
pub(super) struct Checked {
    pub(super) reply: Result<Reply<CheckResponse>, NodeError>,
    /// The hold that nodes were asked for. Dropping it cancels it.
    pub(super) hold: Option<Hold>,
    pub(super) receipt: ReceiptGuard,
}

/// Refunds a request whose client has left before the decision.
pub(super) struct ReceiptGuard(Option<(Arc<Decider>, Receipt)>);

impl ReceiptGuard {
    pub(super) fn into_inner(mut self) -> Option<Receipt> {
        self.0.take().map(|(_, receipt)| receipt)
    }
}

impl Drop for ReceiptGuard {
    fn drop(&mut self) {
        if let Some((decider, receipt)) = self.0.take() {
            decider.queue_refund(receipt);
        }
    }
}

impl RemoteCheck {
    pub(super) async fn run(self) -> Checked {
        let Self { access, decision, message, traced, holder, refunds, client, wait } = self;
        let hold = holder.map(|holder| holder.expect(client));
        let hold_text = hold.as_ref().map(|hold| hold.id().to_string());
        let bill = refunds.as_ref().map(|decider| decider.backlog().open_bill(None));
        let bill_text = bill.as_ref().map(|bill| tag_codec::bill_to_text(bill.tag()));
        let send = |attempt: Attempt| {
            let tag = DecisionTag { is_retry: attempt.is_retry, ..decision.tag() };
            let tag = tag_codec::to_text(tag);
            let wait = (!attempt.wait.is_zero()).then(|| attempt.wait.as_millis().to_string());
            let context = [
                (SLOT_WAIT_KEY, wait.as_deref()),
                (DECISION_KEY, Some(&*tag)),
                (REPORTS_END_KEY, hold_text.as_deref()),
                (BILL_KEY, bill_text.as_deref()),
            ];
            let context = context.into_iter().filter_map(|(key, value)| Some((key, value?)));
            attempt.node.check(&access.credentials, traced.as_ref(), message.to_message(context))
        };
        let rules =
            CallRules { repeat: Repeat::Always, is_decision: true, wait, ..CallRules::default() };
        let reply = access.nodes.call(rules, send, judge).await;
        let receipt = refunds.and_then(|refunds| {
            let text = metadata_text(&reply.as_ref().ok()?.response, RECEIPT_METADATA)?;
            Some((refunds, Receipt::Sealed(text.into())))
        });
        if let Some(bill) = bill
            && (receipt.is_some() || !is_in_doubt(&reply))
        {
            bill.close();
        }
        Checked { reply, hold, receipt: ReceiptGuard(receipt) }
    }
}

/// Whether the request is not allowed, and may have been charged all the same.
fn is_in_doubt(reply: &Result<Reply<CheckResponse>, NodeError>) -> bool {
    match reply {
        Ok(reply) if reply.response.status.as_ref().is_some_and(|it| it.code == 0) => false,
        Ok(reply) => reply.is_in_doubt,
        Err(error) => matches!(error, NodeError::Lost(_)),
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
) -> EncodedCheck {
    let route = request.route;
    let version_id = version.id.to_string();
    let digest = version.routes.get(&route.id).map(|it| it.basic.to_string());
    let digest = digest.as_deref().map(|digest| (ROUTE_DIGEST_KEY, digest));
    let always = [
        (ROUTE_KEY, &*route.id),
        (ROUTE_HASH_KEY, &*route.hash),
        (EDGE_KEY, name),
        (ROUTES_VERSION_KEY, &*version_id),
    ];
    let mut context: Vec<_> = always.into_iter().chain(digest).collect();
    let identity = identity_context(&route.identity);
    context.extend(identity.iter().map(|(key, value)| (&**key, &**value)));
    let admission = admission_context(request.admission);
    // `RemoteCheck::run` names the hold.
    let admission = admission.iter().filter(|(key, _)| *key != REPORTS_END_KEY);
    context.extend(admission.map(|(key, value)| (*key, &**value)));
    let trusted_peer = request.trusted_peer.map(|peer| peer.to_string());
    if let Some(peer) = &trusted_peer {
        context.push((TRUSTED_PEER_KEY, peer));
    }
    EncodedCheck::new(&CheckRequestView {
        method: request.method,
        scheme: request.scheme,
        host: request.host,
        path: request.target,
        headers: request.headers.iter().map(|(name, it)| (name.as_str(), it.as_bytes())).collect(),
        source_address: &request.client.map(|client| client.to_string()).unwrap_or_default(),
        principal: request.principal.unwrap_or_default(),
        // Nodes accept the fingerprint in place of the certificate, which is many times as long.
        certificate: request.certificate.unwrap_or_default(),
        context,
        ..CheckRequestView::default()
    })
}

/// The context extensions that ask for these fields of the identity.
fn identity_context(names: &[Arc<str>]) -> Vec<(String, String)> {
    if names.is_empty() {
        return Vec::new();
    }
    let (apart, listed): (Vec<_>, Vec<_>) =
        names.iter().map(|name| &**name).partition(|name| name.contains(','));
    let apart = apart.iter().map(|name| (format!("{IDENTITY_KEY}:{name}"), String::new()));
    apart.chain([(IDENTITY_KEY.to_owned(), listed.join(","))]).collect()
}
