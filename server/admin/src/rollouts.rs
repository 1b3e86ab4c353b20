//! Rollouts of new versions, over the admin API.

use std::time::Duration;

use tollgate_admin_api::op::{self, RolloutChange, RolloutRequest};
use tollgate_admin_api::view::{RolloutChanged, RolloutRow, Rollouts, VersionView};
use tollgate_core::traffic::{Change, IntervalStats, Plan, VersionStats, Weight};
use tollgate_edge::EdgeRollout;
use tollgate_registry::{Ownership, Registry, RolloutRecord, audit};
use tollgate_service::decide::Decider;
use tollgate_service::edge_control::rollouts::{ChangeError, RolloutCommand, audit_change, phase};
use tollgate_telemetry::time_format::{self, rfc3339};

use crate::codes;
use crate::error::{ApiError, ApiResult};
use crate::request::{Call, Handle, Write};

/// Bytes of a reason.
const REASON_BYTES_MAX: usize = 256;

const fn past_tense(change: RolloutChange) -> &'static str {
    match change {
        RolloutChange::Start => "started",
        RolloutChange::Pause => "paused",
        RolloutChange::Resume => "resumed",
        RolloutChange::Promote | RolloutChange::PromoteFully => "promoted",
        RolloutChange::Abort => "aborted",
        RolloutChange::SetWeight => "weight set",
    }
}

fn to_command(request: &RolloutRequest) -> ApiResult<RolloutCommand> {
    let weight = match (request.change, request.weight_percent) {
        (RolloutChange::SetWeight, Some(percent)) => Weight::from_percent(percent),
        (RolloutChange::SetWeight, None) => {
            return Err(ApiError::bad_request("`set_weight` requires `weight_percent`"));
        }
        (_, Some(_)) => {
            let message = "`weight_percent` requires the change `set_weight`";
            return Err(ApiError::bad_request(message));
        }
        _ => Some(Weight::NONE),
    };
    let weight = weight.ok_or_else(|| {
        ApiError::bad_request(format!(
            "`weight_percent` must be a number from 0 to 100 with at most two decimals, found \
             {}",
            request.weight_percent.unwrap_or_default()
        ))
    })?;
    Ok(match request.change {
        RolloutChange::Start => RolloutCommand::Start,
        RolloutChange::Pause => RolloutCommand::Change(Change::Pause),
        RolloutChange::Resume => RolloutCommand::Change(Change::Resume),
        RolloutChange::Promote => RolloutCommand::Change(Change::Promote),
        RolloutChange::PromoteFully => RolloutCommand::Change(Change::PromoteFully),
        RolloutChange::Abort => RolloutCommand::Change(Change::Abort),
        RolloutChange::SetWeight => RolloutCommand::Change(Change::SetWeight(weight)),
    })
}

impl From<ChangeError> for ApiError {
    fn from(error: ChangeError) -> Self {
        let message = error.to_string();
        match error {
            ChangeError::NotWritten(error) => error.into(),
            ChangeError::Unknown(_) => Self::new(codes::NO_ROLLOUT, message),
            _ => Self::conflict(message),
        }
    }
}

/// Lists and changes rollouts. The decider has their configuration, the registry their state.
#[derive(Clone, Copy)]
pub(crate) struct RolloutHandler<'a> {
    pub(crate) decider: &'a Decider,
    pub(crate) registry: &'a Registry,
}

impl Handle<op::ListRollouts> for RolloutHandler<'_> {
    async fn handle(self, op: op::ListRollouts, _: &Call) -> ApiResult<Rollouts> {
        let mut rollouts = self.all()?;
        if let Some(name) = op.name {
            rollouts.retain(|one| one.name == name);
            if rollouts.is_empty() {
                return Err(ChangeError::Unknown(name).into());
            }
        }
        Ok(Rollouts { rollouts })
    }
}

/// Changes a rollout, or previews the change.
impl Handle<op::ChangeRollout> for RolloutHandler<'_> {
    async fn handle(self, op: op::ChangeRollout, call: &Call) -> ApiResult<RolloutChanged> {
        let Write { actor, dry_run } = call.write(op.dry_run);
        let op::ChangeRollout { name, body: request, .. } = &op;
        self.require_rollouts()?;
        if request.reason.len() > REASON_BYTES_MAX {
            let message = format!(
                "`reason` must be at most {REASON_BYTES_MAX} bytes, found {}",
                request.reason.len()
            );
            return Err(ApiError::bad_request(message));
        }
        let done = past_tense(request.change);
        let reason = match &*request.reason {
            "" => format!("{done} by {}", actor.describe()),
            reason => format!("{done} by {}: {reason}", actor.describe()),
        };
        let (command, now) = (to_command(request)?, self.decider.clock().wall());
        let registry = self.registry;
        let active = self.decider.snapshot();
        let configured = &active.authorization.rollouts;
        let planned = command.preview(registry, configured, name, &reason, now)?;
        if dry_run {
            return Ok(RolloutChanged { rollout: self.row(&planned.1), dry_run });
        }
        let applied = command.apply(registry, configured, name, &reason, now);
        let unknown = || audit_change(audit::write_unknown, actor, planned.0.as_ref(), &planned.1);
        let (before, after) = audit::track(applied, ChangeError::is_in_doubt, unknown).await?;
        if before.as_ref() != Some(&after) {
            audit_change(audit::write, actor, before.as_ref(), &after);
        }
        Ok(RolloutChanged { rollout: self.row(&after), dry_run })
    }
}

impl RolloutHandler<'_> {
    /// All rollouts, by name.
    pub(crate) fn all(&self) -> ApiResult<Vec<RolloutRow>> {
        let active = self.decider.active();
        let configured = &active.authorization.rollouts;
        self.require_rollouts()?;
        let mut started = self.registry.rollouts();
        // A configured rollout has not begun if its name's record belongs to other versions.
        started.retain(|record| match configured.iter().any(|one| one.edge.name == record.name) {
            true => self.registry.ownership(record, configured) == Ownership::Current,
            false => !record.owners.is_reset,
        });
        let is_idle = |one: &&tollgate_config::Rollout| {
            !started.iter().any(|other| other.name == one.edge.name)
        };
        let idle = configured.iter().filter(is_idle).map(idle);
        let mut rollouts: Vec<_> = started.iter().map(|one| self.row(one)).chain(idle).collect();
        rollouts.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(rollouts)
    }

    /// A standalone edge knows only what its own traffic needs.
    fn require_rollouts(&self) -> ApiResult<()> {
        if self.registry.has_store() {
            return Ok(());
        }
        let message = "this process does not store rollouts; pass the admin address of a node \
            with `--endpoint`";
        Err(ApiError::conflict(message))
    }

    fn row(&self, rollout: &RolloutRecord) -> RolloutRow {
        let RolloutRecord { name, state, plan, from, to, reason, started, changed, .. } = rollout;
        let active = self.decider.active();
        let stats = self.registry.reported_stats(name, state.epoch);
        let configured = rollout.find_in(&active.authorization.rollouts);
        let is_held = !rollout.is_finished() && !state.held_for.is_zero();
        RolloutRow {
            phase: phase(state.phase).to_owned(),
            weight_percent: percent(state.weight),
            reason: Some(reason.clone()),
            configured: configured.is_some(),
            deadline_seconds: configured.and_then(|one| one.deadline).map(time_format::seconds),
            held_seconds: is_held.then(|| time_format::seconds(state.held_for)),
            epoch: state.epoch,
            started_at: Some(rfc3339(*started)),
            changed_at: Some(rfc3339(*changed)),
            ..planned(name, from, to, plan, &stats)
        }
    }
}

fn idle(rollout: &tollgate_config::Rollout) -> RolloutRow {
    let EdgeRollout { name, from, to, .. } = &rollout.edge;
    let deadline_seconds = rollout.deadline.map(time_format::seconds);
    RolloutRow {
        deadline_seconds,
        ..planned(name, from, to, &rollout.plan, &IntervalStats::default())
    }
}

fn planned(name: &str, from: &str, to: &str, plan: &Plan, stats: &IntervalStats) -> RolloutRow {
    RolloutRow {
        name: name.to_owned(),
        from: from.to_owned(),
        to: to.to_owned(),
        phase: "idle".to_owned(),
        steps: plan.steps.iter().copied().map(percent).collect(),
        interval_seconds: time_format::seconds(plan.interval),
        requests_min: plan.requests_min,
        dry_run: plan.is_dry_run,
        configured: true,
        stable: version(&stats.stable),
        canary: version(&stats.canary),
        ..RolloutRow::default()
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
