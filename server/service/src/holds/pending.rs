//! The costs of a request behind ext_proc, for each way in which it may end now.
//!
//! The processor keeps them in Envoy's metadata. Only Envoy knows why a stream closed, and its report
//! may reach another node, which has not seen the response.

use std::sync::Arc;

use serde_json::json;
use tollgate_auth::CostBasis;
use tollgate_core::bill::BillId;
use tollgate_core::key::ReservationId;

use super::SettledCost;
use crate::decision_id::DecisionId;

/// The key of these costs in Envoy's metadata and in its report. An empty value makes no report.
pub(crate) const PENDING_KEY: &str = "pending";

/// The value of a request whose report matters only if it was not sent. Envoy's configuration uses
/// it for a request that got no decision.
pub(crate) const ONLY_BILL: &str = "bill";

/// The ID of the holds of the request with this bill, so that Envoy can name them without a decision.
pub(crate) const fn hold_of(bill: BillId) -> ReservationId {
    ReservationId::from_halves(bill.sender, bill.sequence).in_groups(0)
}

/// Whether Envoy's report waives the request's costs: it was not sent, or ext_authz bills it too.
pub(super) fn is_free<'a>(value: impl Fn(&'static str) -> &'a str) -> bool {
    value("sent") == "-" || DecisionId::is_text(value("ext_authz"))
}

/// A limit's name and stored name, the hits, and their basis.
type Row = (String, String, u64, String);

/// The costs among which Envoy's report chooses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PendingCosts {
    pub(crate) id: ReservationId,
    /// If the client has left.
    pub(crate) left: Vec<SettledCost>,
    /// If the upstream has broken off.
    pub(crate) failed: Vec<SettledCost>,
    /// Whether a timeout is the caller's own, which counts as leaving.
    pub(crate) has_deadline: bool,
}

impl PendingCosts {
    pub(crate) fn to_text(&self) -> String {
        let rows = |costs: &[SettledCost]| {
            let row =
                |it: &SettledCost| json!([*it.limit, *it.stored_name, it.hits, it.basis.name()]);
            costs.iter().map(row).collect::<Vec<_>>()
        };
        let Self { id, left, failed, has_deadline } = self;
        json!([id.to_string(), rows(left), rows(failed), has_deadline]).to_string()
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let (id, left, failed, has_deadline): (&str, _, _, _) = serde_json::from_str(text).ok()?;
        Some(Self {
            id: id.parse().ok()?,
            left: costs(left)?,
            failed: costs(failed)?,
            has_deadline,
        })
    }

    /// The costs by the values of Envoy's report.
    pub(super) fn choose<'a>(self, value: impl Fn(&'static str) -> &'a str) -> Vec<SettledCost> {
        let flags = value("flags");
        let is_deadline = self.has_deadline && flags.split(',').any(|flag| flag == "UT");
        // Envoy sets no flag when a response exceeds its buffer, or when the processor dies.
        let details = value("details");
        let is_dropped =
            details == "response_payload_too_large" || details.starts_with("ext_proc_error");
        if is_free(&value) {
            let free = |cost| SettledCost { hits: 0, basis: CostBasis::NotSent, ..cost };
            self.left.into_iter().map(free).collect()
        } else if is_dropped || tollgate_usage::has_failure_flag(flags) && !is_deadline {
            self.failed
        } else {
            self.left
        }
    }
}

fn costs(rows: Vec<Row>) -> Option<Vec<SettledCost>> {
    let cost = |(limit, stored_name, hits, basis): Row| {
        let basis = CostBasis::ALL.into_iter().find(|it| it.name() == basis)?;
        Some(SettledCost { limit: Arc::from(limit), stored_name: stored_name.into(), hits, basis })
    };
    rows.into_iter().map(cost).collect()
}
