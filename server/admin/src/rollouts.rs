//! Rollouts of new versions, over the admin API.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tollgate_api::view::{RolloutChanged, RolloutRow, Rollouts, VersionView};
use tollgate_core::traffic::{Change, IntervalStats, Plan, VersionStats, Weight};
use tollgate_registry::access::Who;
use tollgate_registry::{Recorded, audit};
use tollgate_service::rollouts::{ChangeError, Wanted, phase, tell};
use tollgate_telemetry::instant::{self, rfc3339};

use super::api::{Api, Refused};
use super::keys::read;
use super::query::Query;

/// Bytes of a reason.
const REASON_BYTES_MAX: usize = 256;

/// The body of `POST /v1/rollouts/NAME`.
#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RolloutRequest {
    /// What is to be done.
    pub(crate) change: RolloutChange,
    /// What the new version is to get. Goes with `set_weight`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) weight_percent: Option<f64>,
    /// Why, for the audit event. Default: empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) reason: String,
}

/// What operators do to a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub(crate) enum RolloutChange {
    /// Begins it.
    Start,
    /// Keeps the weight as it is, whatever the figures.
    Pause,
    /// Goes on.
    Resume,
    /// Goes one step on, whatever the figures.
    Promote,
    /// Gives the new version all requests.
    PromoteFully,
    /// Gives it none.
    Abort,
    /// Gives it `weight_percent`, and pauses.
    SetWeight,
}

impl RolloutChange {
    const fn in_words(self) -> &'static str {
        match self {
            Self::Start => "started",
            Self::Pause => "paused",
            Self::Resume => "resumed",
            Self::Promote | Self::PromoteFully => "promoted",
            Self::Abort => "aborted",
            Self::SetWeight => "set",
        }
    }
}

impl RolloutRequest {
    fn wanted(&self) -> Result<Wanted, Refused> {
        let weight = match (self.change, self.weight_percent) {
            (RolloutChange::SetWeight, Some(percent)) => Weight::from_percent(percent),
            (RolloutChange::SetWeight, None) | (_, Some(_)) => {
                let message = "`weight_percent` goes with `set_weight`, and no other change";
                return Err(Refused::bad_request(message.to_owned()));
            }
            _ => Some(Weight::NONE),
        };
        let weight = weight.ok_or_else(|| {
            let message = "`weight_percent` is from 0 to 100, with two decimals at most";
            Refused::bad_request(message.to_owned())
        })?;
        Ok(match self.change {
            RolloutChange::Start => Wanted::Start,
            RolloutChange::Pause => Wanted::Change(Change::Pause),
            RolloutChange::Resume => Wanted::Change(Change::Resume),
            RolloutChange::Promote => Wanted::Change(Change::Promote),
            RolloutChange::PromoteFully => Wanted::Change(Change::PromoteFully),
            RolloutChange::Abort => Wanted::Change(Change::Abort),
            RolloutChange::SetWeight => Wanted::Change(Change::SetWeight(weight)),
        })
    }
}

impl From<ChangeError> for Refused {
    fn from(error: ChangeError) -> Self {
        let message = error.to_string();
        match error {
            ChangeError::NotWritten(error) => error.into(),
            ChangeError::Unknown(_) => Self::not_found("no_rollout", message),
            _ => Self::conflict(message),
        }
    }
}

impl Api {
    /// All rollouts, or one.
    pub(super) fn rollouts(&self, query: &str) -> Result<Rollouts, Refused> {
        let query = Query::parse(query, &["name"])?;
        let active = self.decider.active();
        let configured = &active.authorization.rollouts;
        self.has_rollouts()?;
        let begun = self.registry.rollouts();
        let is_begun =
            |one: &&tollgate_config::Rollout| !begun.iter().any(|known| known.name == one.name);
        let idle = configured.iter().filter(is_begun).map(idle);
        let mut rollouts: Vec<_> =
            begun.iter().map(|one| self.rollout_row(one)).chain(idle).collect();
        rollouts.sort_by(|one, other| one.name.cmp(&other.name));
        if let Some(name) = query.text("name") {
            rollouts.retain(|one| one.name == name);
            if rollouts.is_empty() {
                return Err(ChangeError::Unknown(name.to_owned()).into());
            }
        }
        Ok(Rollouts { rollouts })
    }

    /// Changes one, or says how it would be.
    pub(super) async fn change_rollout(
        &self,
        who: &Who,
        name: &str,
        body: &[u8],
        dry_run: bool,
    ) -> Result<RolloutChanged, Refused> {
        let what = "a change is {change}, weight_percent with `set_weight`, and maybe reason";
        let request: RolloutRequest = read(body, what)?;
        self.has_rollouts()?;
        if request.reason.len() > REASON_BYTES_MAX {
            let message = format!("a reason has {REASON_BYTES_MAX} bytes at most");
            return Err(Refused::bad_request(message));
        }
        let done = request.change.in_words();
        let reason = match &*request.reason {
            "" => format!("{done} by {who}"),
            reason => format!("{done} by {who}: {reason}"),
        };
        let (wanted, now) = (request.wanted()?, self.wall());
        let registry = &self.registry;
        let active = self.decider.snapshot();
        let configured = &active.authorization.rollouts;
        let planned = wanted.preview(registry, configured, name, &reason, now)?;
        if dry_run {
            return Ok(RolloutChanged { rollout: self.rollout_row(&planned.1), dry_run });
        }
        let made = wanted.make(registry, configured, name, &reason, now);
        let unknown = || tell(audit::write_unknown, who, planned.0.as_ref(), &planned.1);
        let (before, after) = audit::awaited(made, ChangeError::is_open, unknown).await?;
        if before.as_ref() != Some(&after) {
            tell(audit::write, who, before.as_ref(), &after);
        }
        Ok(RolloutChanged { rollout: self.rollout_row(&after), dry_run })
    }

    /// An edge apart knows only what its own traffic needs.
    fn has_rollouts(&self) -> Result<(), Refused> {
        if self.registry.is_kept() {
            return Ok(());
        }
        let message =
            "this process keeps no records of rollouts: ask one of its nodes, with `--endpoint`";
        Err(Refused::conflict(message.to_owned()))
    }

    fn rollout_row(&self, rollout: &Recorded) -> RolloutRow {
        let Recorded { name, state, plan, from, to, reason, started, changed, .. } = rollout;
        let active = self.decider.active();
        let stats = self.registry.reported(name, state.epoch);
        RolloutRow {
            phase: phase(state.phase).to_owned(),
            weight_percent: percent(state.weight),
            reason: Some(reason.clone()),
            configured: rollout.is_in(&active.authorization.rollouts),
            epoch: state.epoch,
            started_at: Some(rfc3339(*started)),
            changed_at: Some(rfc3339(*changed)),
            ..planned(name, from, to, plan, &stats)
        }
    }
}

fn idle(rollout: &tollgate_config::Rollout) -> RolloutRow {
    let tollgate_config::Rollout { name, plan, from, to } = rollout;
    planned(name, from, to, plan, &IntervalStats::default())
}

fn planned(name: &str, from: &str, to: &str, plan: &Plan, stats: &IntervalStats) -> RolloutRow {
    RolloutRow {
        name: name.to_owned(),
        from: from.to_owned(),
        to: to.to_owned(),
        phase: "idle".to_owned(),
        weight_percent: 0.0,
        steps: plan.steps.iter().copied().map(percent).collect(),
        interval_seconds: instant::seconds(plan.interval),
        requests_min: plan.requests_min,
        dry_run: plan.is_dry_run,
        reason: None,
        configured: true,
        epoch: 0,
        started_at: None,
        changed_at: None,
        stable: version(&stats.stable),
        canary: version(&stats.canary),
    }
}

fn percent(weight: Weight) -> f64 {
    f64::from(weight.basis_points()) / 100.0
}

fn version(stats: &VersionStats) -> VersionView {
    let millis = |time: Duration| time.as_micros() as f64 / 1_000.0;
    VersionView {
        requests: stats.requests,
        errors: stats.errors,
        p50_ms: stats.latency.quantile(0.5).map(millis),
        p99_ms: stats.latency.quantile(0.99).map(millis),
    }
}
