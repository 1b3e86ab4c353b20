//! The tonic service for `tollgate.v1.Leases`.

use std::sync::Arc;
use std::time::Duration;

use http::header::AUTHORIZATION;
use ipnet::IpNet;
use tollgate_admin_api::role::Permission;
use tollgate_auth::network_contains;
use tollgate_core::decision::{CurrentLimit, Modes};
use tollgate_core::descriptor::Request as CoreRequest;
use tollgate_core::plan::Plan;
use tollgate_listen::call_peer;
use tollgate_proto::v1::leases_server::Leases;
use tollgate_proto::v1::{self, ParsedSubject, RenewRequest, RenewResponse, RenewResult};
use tollgate_runtime::stream::Peer;
use tonic::{Request, Response, Status};

use super::counted::Blocks;
use super::{CallContext, DecisionApi, DecisionApiError};
use crate::ledger::leases::LeaseRequest;
use crate::snapshot::RecordUse;

/// Stands for a subject that is invalid or unknown, and matches nothing.
const NO_REQUEST: CoreRequest<'static> =
    CoreRequest { domain: "", descriptors: &[], hits_addend: 1 };

/// Grants leases to clients.
#[derive(Clone)]
pub struct LeaseService {
    api: DecisionApi,
    /// Networks whose callers need no token.
    lease_from: Arc<[IpNet]>,
}

impl LeaseService {
    /// The service of the listener of `api`.
    pub const fn new(api: DecisionApi, lease_from: Arc<[IpNet]>) -> Self {
        Self { api, lease_from }
    }

    /// A holder that disappears strands its hits, so not everybody may be one.
    fn authorize(&self, request: &Request<RenewRequest>) -> Result<(), DecisionApiError> {
        if let Some(Peer::Address(peer)) = call_peer::current()
            && self.lease_from.iter().any(|network| network_contains(network, peer.ip()))
        {
            return Ok(());
        }
        let is_agent = self.api.shared.decider.nodes().is_some();
        // A token is for the nodes; an agent knows none.
        let authorization = request.metadata().as_ref().get(AUTHORIZATION).filter(|_| !is_agent);
        let call = CallContext { authorization, ..CallContext::default() };
        self.api.authorize(Permission::Lease, call).map(drop)
    }

    async fn try_renew(&self, message: &RenewRequest) -> Result<RenewResponse, DecisionApiError> {
        let RenewRequest { holder, leases } = message;
        v1::renewals(message)?;
        let (active, bounds) = (self.api.active()?, &self.api.shared.bounds);
        // A check of the same subject reports what is wrong with it.
        let parse = |subject| ParsedSubject::parse(subject, None, bounds, &active.limits).ok();
        // A tier's checks stay exact, because each needs its caller's permission.
        let subjects =
            leases.iter().map(|lease| lease.subject.as_ref().filter(|it| it.tier().is_none()));
        let counted: Vec<_> =
            subjects.clone().map(|it| self.api.as_counted(&active, it?, Blocks::Apply)).collect();
        let subjects =
            counted.iter().zip(subjects).map(|(counted, sent)| counted.as_ref().or(sent));
        let parsed: Vec<_> = subjects.map(parse).collect();
        let descriptors = parsed.iter().map(|one| one.as_ref().map(ParsedSubject::descriptors));
        let descriptors: Vec<_> = descriptors.map(Option::unwrap_or_default).collect();
        let requests = leases.iter().zip(parsed.iter().zip(&descriptors));
        let requests = requests.map(|(lease, (parsed, descriptors))| {
            let request = parsed.as_ref().map_or(NO_REQUEST, |one| one.request(descriptors));
            let plan = self.api.shared.decider.plan(&active, &request, RecordUse::All);
            let index = is_leasable(&request, &plan, active.responses.modes).then_some(0);
            LeaseRequest { request, plan, index, renewal: lease.renewal.unwrap_or_default().into() }
        });
        let mut requests: Vec<_> = requests.collect();
        let grants = self.api.shared.decider.leases().grant(holder, &mut requests).await;
        let results = grants.into_iter().zip(&requests).map(|(grant, request)| {
            let current = request.operation().map(|operation| CurrentLimit {
                quota: operation.quota,
                is_hidden: operation.limit.is_some_and(|limit| limit.is_hidden),
                name: operation.limit.and_then(|limit| limit.name.as_ref()),
                reset_after: Duration::ZERO,
            });
            let limit = current.map(|current| v1::counted_limit(&current, ""));
            RenewResult { grant: grant.map(Into::into), limit }
        });
        Ok(RenewResponse { results: results.collect() })
    }
}

/// Whether one slice can stand for the request: it meets one enforced limit, for the check's hits.
fn is_leasable(request: &CoreRequest<'_>, plan: &Plan<'_>, modes: Modes) -> bool {
    let ([descriptor], [operation]) = (request.descriptors, &*plan.operations) else {
        return false;
    };
    let is_plain = operation.limit.is_some_and(|limit| !limit.shadow && !limit.quota_mode);
    is_plain && descriptor.charge.is_none() && modes == Modes::default()
}

crate::grpc_service! {
    impl Leases for LeaseService {
        fn renew(RenewRequest) -> RenewResponse;
    }
}

impl LeaseService {
    async fn renew(
        &self,
        request: Request<RenewRequest>,
    ) -> Result<Response<RenewResponse>, Status> {
        self.authorize(&request)?;
        Ok(Response::new(self.try_renew(request.get_ref()).await?))
    }
}
