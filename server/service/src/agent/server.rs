//! The node's side of `tollgate.agent.v1`.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use http::HeaderValue;
use http::header::AUTHORIZATION;
use tollgate_admin_api::role::Permission;
use tollgate_core::descriptor::{CallMode, Entry, INLINE_DOMAIN, Request as CoreRequest};
use tollgate_core::limit::NAMED_DOMAIN;
use tollgate_listen::call_peer;
use tollgate_nodes::tag_codec;
use tollgate_proto::RequestBounds;
use tollgate_proto::agent::agents_server::Agents;
use tollgate_proto::agent::{
    self, DecideRequest, DecideResponse, NodeTime, RECORDS_MAX, ReadBlocksRequest,
    ReadBlocksResponse, ReadRecordsRequest, ReadRecordsResponse, RenewRequest, RenewResponse,
    RenewResult, ReportKeyUsesRequest, ReportKeyUsesResponse,
};
use tollgate_proto::v1::RENEWALS_MAX;
use tollgate_raft::meta::LEVEL_FLOOR;
use tollgate_registry::Registry;
use tollgate_registry::access::{AccessError, AuthnError, ForbiddenError};
use tollgate_runtime::stream::Peer;
use tollgate_runtime::time_slice;
use tollgate_telemetry::activity::Api;
use tollgate_telemetry::catch_panic::catch_panic_async;
use tonic::{Request, Response, Status, Streaming};

use crate::decide::{CallOptions, CallSource, Credential, DecideError, HoldRequest, Shortage};
use crate::decision_api::{self, DecisionApi, DecisionApiError, ResponseStream};
use crate::ledger::leases::LeaseRequest;
use crate::route_sync::{limits_for_agent, version_ids};
use crate::snapshot::Lag;
use crate::snapshot::RecordUse;

/// Serves agents.
#[derive(Clone)]
pub(crate) struct AgentService {
    decisions: decision_api::Service,
    registry: Arc<Registry>,
}

impl AgentService {
    /// The service of the listener that serves `decisions`.
    pub(crate) const fn new(decisions: decision_api::Service, registry: Arc<Registry>) -> Self {
        Self { decisions, registry }
    }

    fn authorize<M>(&self, request: &Request<M>) -> Result<(), DecisionApiError> {
        authorize(self.decisions.api(), request.metadata().as_ref().get(AUTHORIZATION))
    }
}

pub(super) fn authorize(
    api: &DecisionApi,
    credential: Option<&HeaderValue>,
) -> Result<(), DecisionApiError> {
    api.shared.access.authorize(Permission::Agent, credential, api.listener)?;
    Ok(())
}

/// The entries of each descriptor; `None` beyond this node's bounds.
fn entries<'m>(
    bounds: &RequestBounds,
    domain: &str,
    descriptors: &'m [agent::Descriptor],
) -> Option<Vec<Vec<Entry<'m>>>> {
    let is_valid = domain != INLINE_DOMAIN
        && domain.len() <= bounds.domain_bytes_max
        && descriptors.len() <= bounds.descriptors_max;
    descriptors.iter().map(|one| one.read_entries(bounds).filter(|_| is_valid)).collect()
}

/// The permission to name in an access error. For an invalid token, the more common one stands in.
fn missing_permission(error: DecideError) -> Option<Permission> {
    let DecideError::Access(error) = error else { return None };
    Some(match error {
        AccessError::Unauthenticated(AuthnError::MissingFor(permission))
        | AccessError::Forbidden(ForbiddenError::Permission(permission)) => permission,
        _ => Permission::Refund,
    })
}

fn cut_off() -> Status {
    Status::unavailable("the node has lost contact with its cluster")
}

fn malformed() -> Status {
    Status::invalid_argument("the request is malformed or exceeds a size limit of this node")
}

pub(super) fn error_response(error: DecideError) -> DecideResponse {
    DecideResponse {
        error: error.reason().to_owned(),
        permission: missing_permission(error).map_or("", Permission::name).to_owned(),
        ..Default::default()
    }
}

/// Answers a request of an agent that has the credential `own`.
pub(super) async fn decide(
    api: &DecisionApi,
    own: Option<&HeaderValue>,
    message: &DecideRequest,
) -> Result<DecideResponse, Status> {
    if message.late_descriptors.is_empty() {
        return decide_call(api, own, message).await;
    }
    entries(&api.shared.bounds, &message.domain, &message.late_descriptors)
        .ok_or_else(malformed)?;
    Ok(match Box::pin(api.shared.decider.repeat_cost(message)).await {
        Ok(()) => DecideResponse { allowed: true, ..DecideResponse::default() },
        Err(error) => error_response(error),
    })
}

/// The token of the agent's caller, or the agent's `own` if the call is the agent's.
fn caller_authorization(
    message: &DecideRequest,
    own: Option<&HeaderValue>,
) -> Result<Option<HeaderValue>, Status> {
    match message.caller_authorization.as_deref() {
        None => Ok(own.cloned()),
        Some([]) => Ok(None),
        Some(header) => Ok(Some(HeaderValue::from_bytes(header).map_err(|_| malformed())?)),
    }
}

/// Decides a call that an agent passes on.
async fn decide_call(
    api: &DecisionApi,
    own: Option<&HeaderValue>,
    message: &DecideRequest,
) -> Result<DecideResponse, Status> {
    refuse_old_agent(message)?;
    let (shared, decider) = (&api.shared, &api.shared.decider);
    let respelled = message.has_raw_values.then(|| respelled(api, &message.descriptors));
    let wire = respelled.as_ref().unwrap_or(&message.descriptors);
    let overflowing = if message.is_route { message.overflowing_descriptors } else { 0 };
    let (domain, mode) = message.domain_and_mode();
    let domain = if overflowing == 0 { domain } else { NAMED_DOMAIN };
    let entries = entries(&shared.bounds, domain, wire).ok_or_else(malformed)?;
    let descriptors = &agent::Descriptor::read_all(wire, &entries).ok_or_else(malformed)?;
    let request = CoreRequest { domain, descriptors, hits_addend: message.hits_addend.into() };
    let deadline = Some(decider.clock().monotonic().plus(Duration::from_nanos(message.timeout)));
    // The poll of a waiting request is no decision.
    let source =
        (!message.waits_for_slots).then_some(CallSource { api: Api::Decision, parent: None });
    let authorization = caller_authorization(message, own)?;
    let credential = request.has_refund_or_override().then(|| {
        let access = Arc::clone(&shared.access);
        Box::new(Credential { access, listener: api.listener, authorization })
    });
    let (active, is_route) = (decider.active(), message.is_route);
    let (idempotency_key, wait_max) = (None, Duration::from_nanos(message.max_wait));
    let mut options = CallOptions {
        deadline,
        idempotency_key,
        source,
        is_route,
        credential,
        wait_max,
        overflowing,
        may_overdraw: message.may_overdraw,
        mode,
        decision: message.decision.and_then(tag_codec::from_message),
        bill: message.bill.map(TryInto::try_into).transpose().map_err(|_| malformed())?,
        has_local_share: message.has_local_share,
        waits_for_slots: message.waits_for_slots,
        tier: message.tier.as_deref().map(Arc::from),
        ..CallOptions::default()
    };
    if mode == CallMode::Check {
        // A check can be repeated, so the ledger need not keep its reply.
        options.decision = None;
    }
    let hold =
        HoldRequest { id: message.hold.map(Into::into), descriptors: message.held_descriptors };
    let bill = options.bill;
    let decide = pin!(async {
        let previous = if is_route { limits_for_agent(decider, &active, &request)? } else { None };
        let active = previous.as_ref().map_or(&**active, |previous| &previous.config);
        let (mut checked, id) = if hold.descriptors == 0 || request.has_refund_or_override() {
            (decider.check(active, &request, options).await?, None)
        } else {
            // Boxed, so that the future of a plain decision stays small.
            Box::pin(decider.admit(active, &request, hold, options)).await?
        };
        // A caller that waits can give up meanwhile, even if it reports no other end.
        let is_queued = is_route && message.max_wait > 0 && !checked.decision.delay().is_zero();
        let mut receipt = None;
        if message.wants_receipt || is_queued {
            receipt = decider.issue_receipt(&mut checked, hold.descriptors, bill);
        }
        // Only a stream numbers its requests.
        let first = checked.plan.operations.first().filter(|_| message.id != 0);
        Ok(DecideResponse {
            leader: first.and_then(|first| decider.ledger().leader_of(first)).unwrap_or(0),
            hold: id.map(Into::into),
            lacks_slots: checked.shortage.is_some(),
            is_replay: checked.shortage == Some(Shortage::Replayed),
            receipt: receipt.and_then(|it| decider.seal(it)).map(Into::into),
            ..DecideResponse::new(&checked.decision, checked.now)
        })
    });
    // A broken call would look like a lost node, and `on_unavailable` would apply.
    let response = catch_panic_async(decide, || Err(DecideError::Internal)).await;
    Ok(response.unwrap_or_else(error_response))
}

/// Refuses a route's decision without a number: such an agent also misses the costs that its proxy
/// reports. With this status, it applies no limit's `on_unavailable`.
fn refuse_old_agent(message: &DecideRequest) -> Result<(), Status> {
    if message.is_route && message.decision.is_none() {
        return Err(Status::invalid_argument(
            "this agent is too old for its nodes; upgrade it to Tollgate 0.1.4 or later",
        ));
    }
    Ok(())
}

/// A named limit's descriptors, with their values as this node's routes count them.
fn respelled(api: &DecisionApi, raw: &[agent::Descriptor]) -> Vec<agent::Descriptor> {
    let (active, mut descriptors) = (api.shared.decider.active(), raw.to_vec());
    let sources = &active.authorization.value_sources;
    for (name, entries) in descriptors.iter_mut().filter_map(|it| it.entries.split_first_mut()) {
        for entry in entries {
            if let Some(value) = sources.respell(&name.value, &entry.key, &entry.value) {
                entry.value = value.into_owned();
            }
        }
    }
    descriptors
}

type Responses = ResponseStream<Streaming<DecideRequest>, DecideRequest>;

crate::grpc_service! {
    impl Agents for AgentService {
        type DecideStreamStream = Responses;
        fn decide(DecideRequest) -> DecideResponse;
        fn decide_stream(Streaming<DecideRequest>) -> Responses;
        fn renew(RenewRequest) -> RenewResponse;
        fn read_records(ReadRecordsRequest) -> ReadRecordsResponse;
        fn read_blocks(ReadBlocksRequest) -> ReadBlocksResponse;
        fn report_key_uses(ReportKeyUsesRequest) -> ReportKeyUsesResponse;
    }
}

impl AgentService {
    async fn decide(
        &self,
        request: Request<DecideRequest>,
    ) -> Result<Response<DecideResponse>, Status> {
        self.authorize(&request)?;
        time_slice::wait_if_large(request.get_ref().descriptors.len()).await;
        let own = request.metadata().as_ref().get(AUTHORIZATION);
        decide(self.decisions.api(), own, request.get_ref()).await.map(Response::new)
    }

    async fn decide_stream(
        &self,
        request: Request<Streaming<DecideRequest>>,
    ) -> Result<Response<Responses>, Status> {
        self.authorize(&request)?;
        Ok(self.decisions.stream(request))
    }

    async fn renew(
        &self,
        request: Request<RenewRequest>,
    ) -> Result<Response<RenewResponse>, Status> {
        self.authorize(&request)?;
        let (RenewRequest { holder, leases }, shared) =
            (request.get_ref(), &self.decisions.api().shared);
        if leases.len() > RENEWALS_MAX {
            return Err(malformed());
        }
        // An invalid descriptor reads as none, and so gets no lease.
        let wire: Vec<_> = leases.iter().map(|lease| lease.descriptor.as_slice()).collect();
        let entries = leases
            .iter()
            .zip(&wire)
            .map(|(lease, one)| entries(&shared.bounds, &lease.domain, one));
        let entries: Vec<_> = entries.map(Option::unwrap_or_default).collect();
        let read = wire
            .iter()
            .zip(&entries)
            .map(|(one, entries)| agent::Descriptor::read_all(one, entries));
        let read: Vec<_> = read.map(Option::unwrap_or_default).collect();
        let active = shared.decider.snapshot();
        let requests = leases.iter().zip(&read).map(|(lease, descriptors)| {
            let request = CoreRequest { domain: &lease.domain, descriptors, hits_addend: 1 };
            // A quota from the agent is that of an identity, which may have an API key's own.
            let has_quota = descriptors.iter().any(|it| it.limit_override.is_some());
            let record_use = if has_quota { RecordUse::BillingDay } else { RecordUse::All };
            let plan = shared.decider.plan(&active, &request, record_use);
            let index =
                (plan.operations.len() == lease.count as usize).then_some(lease.index as usize);
            LeaseRequest { request, plan, index, renewal: lease.renewal.unwrap_or_default().into() }
        });
        let mut requests: Vec<_> = requests.collect();
        let grants = shared.decider.leases().grant(holder, &mut requests).await;
        let results = grants.into_iter().zip(&requests).map(|(grant, request)| RenewResult {
            grant: grant.map(Into::into),
            quota: request.operation().map(|operation| (&operation.quota).into()),
        });
        Ok(Response::new(RenewResponse { results: results.collect() }))
    }

    async fn read_records(
        &self,
        request: Request<ReadRecordsRequest>,
    ) -> Result<Response<ReadRecordsResponse>, Status> {
        self.authorize(&request)?;
        if request.get_ref().records.len() > RECORDS_MAX {
            return Err(malformed());
        }
        let decider = &self.decisions.api().shared.decider;
        // It still gets the records: without them, it would let revoked and blocked callers pass.
        if request.get_ref().feature_level < LEVEL_FLOOR {
            let place = match call_peer::current() {
                Some(Peer::Address(address)) => address.ip().to_canonical().to_string(),
                _ => "a Unix socket".to_owned(),
            };
            decider.config().lag.report(Lag::AgentTooOld, &place, decider.clock().monotonic());
        }
        let agents = decider.agents.count(request.get_ref().agent, decider.clock().monotonic());
        if self.registry.is_fenced() {
            return Err(Status::data_loss("the node is fenced; run `tollgate status` there"));
        }
        let records = self.registry.read_records(request.get_ref()).ok_or_else(cut_off)?;
        let ledger = decider.ledger();
        let voters = if ledger.is_replicated() { ledger.voters() } else { 0 };
        let now = ledger.time_range();
        let time = Some(NodeTime {
            earliest: now.earliest.as_nanos(),
            latest: now.latest.as_nanos(),
            is_single: !ledger.has_majority_time(),
        });
        Ok(Response::new(ReadRecordsResponse {
            member: ledger.member(),
            time,
            agents,
            voters,
            refunds_once: Some(true),
            routes_versions: version_ids(decider),
            ..records
        }))
    }

    async fn read_blocks(
        &self,
        request: Request<ReadBlocksRequest>,
    ) -> Result<Response<ReadBlocksResponse>, Status> {
        self.authorize(&request)?;
        // A node that is loading its records would make the agent forget its blocks.
        self.registry.read_records(&ReadRecordsRequest::default()).ok_or_else(cut_off)?;
        Ok(Response::new(self.registry.blocks().changes(request.get_ref())))
    }

    async fn report_key_uses(
        &self,
        request: Request<ReportKeyUsesRequest>,
    ) -> Result<Response<ReportKeyUsesResponse>, Status> {
        self.authorize(&request)?;
        let now = self.decisions.api().shared.decider.ledger().time_range().latest;
        match self.registry.accept_key_uses(request.get_ref(), now) {
            true => Ok(Response::new(ReportKeyUsesResponse {})),
            false => Err(malformed()),
        }
    }
}
