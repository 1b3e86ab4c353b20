//! Gets the node's decision on a request, and reports the request's end to its ledger.

use std::sync::Arc;

use tollgate_auth::{Assumptions, AuthRequest, REPORTS_END_KEY};
use tollgate_core::command::{FinalCost, HoldAction, HoldUpdate, UpdateResult};
use tollgate_core::reservation::HOLD_MAX;
use tollgate_core::response::ResponseSummary;
use tollgate_core::store::Cost;
use tollgate_proto::edge::RedeemRequest;
use tollgate_service::authorize::{
    AuthzResult, AuthzService, MAY_WAIT_KEY, Probe, REFUNDS_KEY, SLOT_WAIT_KEY, logged_cost,
};
use tollgate_service::decide::{Decider, Receipt};
use tollgate_service::holds::{SettledCost, Ticket};
use tollgate_service::snapshot::ActiveConfig;

use super::request::{Outcome, Request};

/// The evaluator reports ends and applies delays. It also waits for slots itself, because the
/// node's queue runs on the real clock.
const ABILITIES: [(&str, &str); 4] = [
    (REPORTS_END_KEY, "true"),
    (MAY_WAIT_KEY, "true"),
    (REFUNDS_KEY, "true"),
    (SLOT_WAIT_KEY, "0"),
];

/// The deciding parts of a node.
#[derive(Clone)]
pub(super) struct Judge {
    pub(super) decider: Arc<Decider>,
    pub(super) service: AuthzService,
    pub(super) active: Arc<ActiveConfig>,
    /// Whether any route matches on a header, a cookie or the query.
    pub(super) has_conditions: bool,
}

/// One try of a request.
#[derive(Clone, Copy)]
pub(super) struct Attempt<'a> {
    pub(super) request: &'a Request,
    /// Whether the request has waited for a slot.
    pub(super) is_retry: bool,
}

/// An outcome, and what the request holds.
#[derive(Default)]
pub(super) struct Decision {
    pub(super) outcome: Outcome,
    pub(super) holds: Holds,
}

/// What a request's end settles.
#[derive(Default)]
pub(super) struct Holds {
    pub(super) ticket: Option<Box<Ticket>>,
    receipt: Option<Receipt>,
    route: Option<Arc<str>>,
    pub(super) response: ResponseSummary,
}

/// The charges that a request's end has changed.
#[derive(Debug, Default)]
pub(crate) struct Settlement {
    /// The costs from the response, by limit.
    pub(crate) costs: Vec<(Arc<str>, u64)>,
    /// Whether its fixed costs on billed limits were returned.
    pub(crate) is_refunded: bool,
}

impl Judge {
    /// Decides on a request whose probable route is `route`. `respond` gets the node's result.
    pub(super) async fn decide<R>(
        &self,
        attempt: Attempt<'_>,
        mut auth: AuthRequest<'_>,
        route: Option<&str>,
        respond: impl FnOnce(&AuthRequest<'_>, AuthzResult<'_>) -> R,
    ) -> (Decision, R) {
        let Attempt { request, is_retry } = attempt;
        auth.context.extend(ABILITIES);
        let authorizer = &self.active.authorization.authorizer;
        let (mut identity, mut credentials) = (request.caller.clone(), request.credentials.clone());
        let logged = request.log.as_ref().map(|log| log.known.clone());
        let is_no_key = logged.as_ref().is_some_and(|it| it.is_no_key);
        authorizer.assign_providers(route, identity.as_mut_slice(), is_no_key);
        authorizer.assign_providers(route, &mut credentials, false);
        let assumed =
            Assumptions { identity: identity.map(Arc::new), credentials, logged, confirmed: None };
        let probe =
            Probe::new(assumed, request.log.as_ref().map_or("", |log| &log.limits), is_retry);
        let on_result = |mut result: AuthzResult<'_>| {
            let denial = result.verdict.outcome.as_ref().err();
            let outcome = Outcome {
                is_allowed: denial.is_none(),
                status: denial.map_or(200, tollgate_auth::Denial::status),
                reason: denial.map_or("", |denial| denial.reason),
                route: result.verdict.route.cloned(),
                identity: result.verdict.identity.clone(),
                delay: result.delay,
                ..Outcome::default()
            };
            let holds = Holds {
                ticket: result.ticket.take(),
                receipt: result.receipt.take(),
                route: outcome.route.clone(),
                response: ResponseSummary::default(),
            };
            (Decision { outcome, holds }, respond(&auth, result))
        };
        let (mut decision, response) =
            self.service.check_probed(&self.active, &auth, &probe, on_result).await;
        decision.outcome.findings = probe.into_findings();
        (decision, response)
    }

    /// Keeps a running request's holds for [`HOLD_MAX`].
    pub(super) async fn renew(&self, holds: &Holds) {
        if let Some(ticket) = &holds.ticket {
            self.update(HoldUpdate { id: ticket.id, action: HoldAction::Renew(HOLD_MAX) }).await;
        }
    }

    /// Ends a request. `logged` has the costs that its response had in reality, if they are known.
    pub(super) async fn settle(&self, holds: Holds, logged: &LoggedCosts) -> Settlement {
        let Holds { ticket, receipt, route, response } = holds;
        let mut settlement = Settlement::default();
        if let Some(ticket) = ticket {
            let authorization = &self.active.authorization;
            let limits = authorization.authorizer.limits(route.as_deref().unwrap_or_default());
            let mut action = SettledCost::action(&ticket.costs(limits, &response));
            if let HoldAction::Settle(costs) = &mut action {
                logged.replace(costs);
            }
            for (part, _) in self.update(HoldUpdate { id: ticket.id, action }).await.budgets() {
                if let (Some(name), Cost::Fixed(hits)) = (&part.name, part.cost) {
                    settlement
                        .costs
                        .push((authorization.renames.limits.current(name).into(), hits));
                }
            }
        }
        let receipt = receipt.filter(|_| !response.reached_upstream);
        if let Some(receipt) = receipt.and_then(|receipt| self.decider.seal(receipt)) {
            let request = RedeemRequest { receipt: receipt.into(), ..RedeemRequest::default() };
            settlement.is_refunded = self.decider.redeem(&request).await.refunded;
        }
        settlement
    }

    async fn update(&self, update: HoldUpdate) -> UpdateResult {
        self.decider.update_holds(vec![update], None).await.pop().unwrap_or(UpdateResult::Failed)
    }
}

impl Holds {
    pub(super) const fn is_empty(&self) -> bool {
        self.ticket.is_none() && self.receipt.is_none()
    }
}

/// The final costs of the limits that a log cannot evaluate, by their stored names.
#[derive(Default)]
pub(crate) struct LoggedCosts(Vec<(String, u64)>);

impl LoggedCosts {
    /// A request that was denied in reality has no response, and costs its estimate.
    pub(crate) fn new(request: &Request, outcome: &Outcome) -> Self {
        let Some(log) = &request.log else { return Self::default() };
        let findings = &outcome.findings;
        let cost = |limit: &tollgate_service::authorize::CountedLimit| {
            let (_, estimate) = limit.price.as_deref()?;
            findings.unevaluated.iter().find(|it| it.name == limit.name)?;
            let hits = logged_cost(&log.settled, &limit.name).unwrap_or(estimate.hits);
            Some((estimate.limit.clone(), hits))
        };
        Self(findings.counted.iter().filter_map(cost).collect())
    }

    /// The cost of the limit with this stored name.
    pub(crate) fn find(&self, limit: &str) -> Option<u64> {
        self.0.iter().find(|(name, _)| name == limit).map(|(_, hits)| *hits)
    }

    fn replace(&self, costs: &mut [FinalCost]) {
        for cost in costs {
            cost.hits = self.find(&cost.limit).unwrap_or(cost.hits);
        }
    }
}
