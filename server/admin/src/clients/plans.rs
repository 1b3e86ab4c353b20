//! Exports the plans that clients and API keys have had.

use tollgate_admin_api::op;
use tollgate_admin_api::usage_csv::{self, Reader};
use tollgate_admin_api::view::{PlanRow, Plans};
use tollgate_registry::Plan;
use tollgate_service::respond::FullResponse;
use tollgate_telemetry::time_format::rfc3339;

use super::ClientHandler;
use super::export::{csv, csv_too_long, page_size};
use crate::caller;
use crate::error::ApiResult;
use crate::request::{Call, Handle, json};

/// One page of plans.
impl Handle<op::Plans> for ClientHandler<'_> {
    async fn handle(self, op: op::Plans, _: &Call) -> ApiResult<Plans> {
        let is_csv = Reader::of_format(op.format.as_deref()).is_some();
        let after = op.after.as_deref().unwrap_or_default();
        let page =
            self.registry.list_plans(op.client.as_deref(), after, page_size(is_csv, op.limit)?);
        if is_csv && page.next.is_some() {
            return Err(csv_too_long());
        }
        let mut warnings = Vec::new();
        if page.may_lack_keys {
            let message = "the plans of revoked and deleted API keys may be missing, because too \
                           many are stored; set tiers in the clients' records instead";
            warnings.push(message.to_owned());
        }
        let plans = page.plans.into_iter().map(|plan| self.plan_row(plan)).collect();
        Ok(Plans { plans, next: page.next, warnings })
    }

    fn encoder(op: &op::Plans) -> fn(&Plans) -> FullResponse {
        fn write(page: &Plans, reader: Reader) -> FullResponse {
            csv(usage_csv::write_plans(&page.plans, reader), &page.warnings)
        }
        match Reader::of_format(op.format.as_deref()) {
            Some(Reader::Program) => |page| write(page, Reader::Program),
            Some(Reader::Spreadsheet) => |page| write(page, Reader::Spreadsheet),
            None => json,
        }
    }
}

impl ClientHandler<'_> {
    pub(super) fn plan_row(&self, plan: Plan) -> PlanRow {
        // A deleted client has its labels too.
        let record = self.decider.snapshot().authorization.client(&plan.client);
        PlanRow {
            client: plan.client,
            key: plan.key,
            start: rfc3339(plan.start),
            end: plan.end.map(rfc3339),
            tier: plan.tier,
            limits: caller::rates(&plan.quotas),
            billing_day: plan.billing_day,
            status: super::status(plan.is_suspended).to_owned(),
            labels: record.map(|client| client.labels.clone()).unwrap_or_default(),
        }
    }
}
