//! `tollgate canary`: progressive rollouts.

use clap::{Args, Subcommand};
use tollgate_admin_api::op::{self, RolloutChange};
use tollgate_admin_api::view::{RolloutChanged, RolloutRow, Rollouts, VersionView};
use tollgate_core::text::counted;

use super::client::{AdminClient, Watch};
use super::error::CliResult;
use super::exit::Exit;
use super::output::{Cell, Style, Table, human_time, sanitize};

const AFTER_HELP: &str = "\
The `rollouts` section of the configuration defines each rollout's routes, old
upstream and new upstream. The commands work on any node of a cluster, and each
change is an audit event. The default subcommand is `status`.

Examples:
  tollgate canary start orders-2  start the first step
  tollgate canary status --watch  follow the progress
  tollgate canary abort orders-2  roll back";

const START_HELP: &str = "\
This also restarts a rollout that was rolled back. Changes to `steps` and
`interval` apply from the next start.

Examples:
  tollgate canary start orders-2 --dry-run
  tollgate canary start orders-2";

const STATUS_HELP: &str = "\
Examples:
  tollgate canary status  all rollouts
  tollgate canary status orders-2 --watch=2s
  tollgate canary status -o json | jq '.rollouts[].canary'";

const PAUSE_HELP: &str = "\
A paused rollout still rolls back if the new version fails severely.

Examples:
  tollgate canary pause orders-2 --reason database";

const RESUME_HELP: &str = "\
Examples:
  tollgate canary resume orders-2";

const ABORT_HELP: &str = "\
The change reaches every edge within a second.

Examples:
  tollgate canary abort orders-2
  tollgate canary abort orders-2 --reason prices";

const PROMOTE_HELP: &str = "\
Examples:
  tollgate canary promote orders-2         advance one step
  tollgate canary promote orders-2 --full  skip the remaining steps";

const SET_WEIGHT_HELP: &str = "\
The weight stays until you run `tollgate canary resume`.

Examples:
  tollgate canary set-weight orders-2 12.5";

/// Arguments of `tollgate canary`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct CanaryArgs {
    #[command(subcommand)]
    command: CanaryCommand,
    #[command(flatten)]
    reach: AdminClient,
}

#[derive(Debug, Subcommand)]
enum CanaryCommand {
    /// Start a configured rollout
    #[command(after_help = START_HELP)]
    Start(ChangeArgs),
    /// Show the progress of rollouts, with both versions' errors and latency
    #[command(after_help = STATUS_HELP)]
    Status {
        /// Show only this rollout
        name: Option<String>,
        #[command(flatten)]
        watch: Watch,
    },
    /// Hold the current weight regardless of the metrics
    #[command(after_help = PAUSE_HELP)]
    Pause(ChangeArgs),
    /// Resume a paused rollout
    #[command(after_help = RESUME_HELP)]
    Resume(ChangeArgs),
    /// Advance to the next step regardless of the metrics
    #[command(after_help = PROMOTE_HELP)]
    Promote {
        #[command(flatten)]
        change: ChangeArgs,
        /// Send all requests to the new version
        #[arg(long)]
        full: bool,
    },
    /// Roll back: send all requests to the old version
    #[command(after_help = ABORT_HELP)]
    Abort(ChangeArgs),
    /// Set the new version's share of requests and pause the rollout
    #[command(after_help = SET_WEIGHT_HELP)]
    SetWeight {
        #[command(flatten)]
        change: ChangeArgs,
        /// Share of requests in percent, from 0 to 100
        #[arg(value_name = "PERCENT", value_parser = percent, allow_negative_numbers = true)]
        weight: f64,
    },
}

/// The arguments of every change.
#[derive(Clone, Debug, Args)]
struct ChangeArgs {
    /// Name of the rollout in the configuration
    name: String,
    /// Reason to record in the audit event
    #[arg(long, value_name = "TEXT", default_value = "")]
    reason: String,
    /// Print the change without applying it
    #[arg(long)]
    dry_run: bool,
}

impl CanaryArgs {
    pub(super) fn run(&self) -> CliResult {
        match &self.command {
            CanaryCommand::Status { name, watch } => {
                let names =
                    |all: &Rollouts| all.rollouts.iter().map(|row| row.name.clone()).collect();
                self.reach.show(*watch, &op::ListRollouts { name: name.clone() }, names, list)?;
                Ok(Exit::Success)
            }
            CanaryCommand::Start(change) => self.change(change, RolloutChange::Start, None),
            CanaryCommand::Pause(change) => self.change(change, RolloutChange::Pause, None),
            CanaryCommand::Resume(change) => self.change(change, RolloutChange::Resume, None),
            CanaryCommand::Promote { change, full: false } => {
                self.change(change, RolloutChange::Promote, None)
            }
            CanaryCommand::Promote { change, full: true } => {
                self.change(change, RolloutChange::PromoteFully, None)
            }
            CanaryCommand::Abort(change) => self.change(change, RolloutChange::Abort, None),
            CanaryCommand::SetWeight { change, weight } => {
                self.change(change, RolloutChange::SetWeight, Some(*weight))
            }
        }
    }

    fn change(&self, args: &ChangeArgs, change: RolloutChange, weight: Option<f64>) -> CliResult {
        let ChangeArgs { name, reason, dry_run } = args.clone();
        let body = op::RolloutRequest { change, weight_percent: weight, reason };
        let response = self.reach.call(&op::ChangeRollout { name, dry_run, body })?;
        let names = |changed: &RolloutChanged| vec![changed.rollout.name.clone()];
        self.reach.print(&response, names, changed_text)?;
        Ok(Exit::Success)
    }
}

fn percent(text: &str) -> Result<f64, &'static str> {
    let percent = text.strip_suffix('%').unwrap_or(text).parse().ok();
    percent
        .filter(|percent| (0.0..=100.0).contains(percent))
        .ok_or("PERCENT must be a number from 0 to 100")
}

fn changed_text(RolloutChanged { rollout, dry_run }: &RolloutChanged, _: &Style) -> String {
    let RolloutRow { name, to, phase, weight_percent, .. } = rollout;
    let phase = phase.replace('_', " ");
    let state = if *dry_run { "would be" } else { "is" };
    let line =
        format!("Rollout {name} {state} {phase}, with {weight_percent}% of requests to {to}");
    sanitize(&line) + "\n"
}

fn list(all: &Rollouts, style: &Style) -> String {
    let mut table = Table::new(&[
        "=NAME",
        "PHASE",
        ">WEIGHT",
        "+STEPS",
        "+FROM",
        "TO",
        ">REQUESTS",
        ">ERRORS",
        "~>P99",
        "~>OLD ERRORS",
        "~>OLD P99",
        "MESSAGE",
    ]);
    for row in &all.rollouts {
        let steps: Vec<_> = row.steps.iter().map(|step| format!("{step}%")).collect();
        let dry = if row.dry_run { " (dry run)" } else { "" };
        table.row([
            Cell::from(row.name.clone()),
            format!("{}{dry}", row.phase.replace('_', " ")).into(),
            format!("{}%", row.weight_percent).into(),
            steps.join(" ").into(),
            row.from.clone().into(),
            row.to.clone().into(),
            row.canary.requests.to_string().into(),
            errors(&row.canary).into(),
            time(row.canary.p99_ms).into(),
            errors(&row.stable).into(),
            time(row.stable.p99_ms).into(),
            remark(row).into(),
        ]);
    }
    table.text(style, "No rollouts are configured")
}

fn errors(version: &VersionView) -> String {
    match version.requests {
        0 => "-".to_owned(),
        requests => format!("{:.1}%", 100.0 * version.errors as f64 / requests as f64),
    }
}

fn time(millis: Option<f64>) -> String {
    millis.map_or_else(|| "-".to_owned(), |millis| format!("{millis:.0}ms"))
}

/// The explanation beside the statistics.
fn remark(row: &RolloutRow) -> String {
    let Some(reason) = &row.reason else {
        return format!("not started; run `tollgate canary start {}`", row.name);
    };
    let is_over = ["promoted", "rolled_back"].contains(&&*row.phase);
    if !row.configured && !is_over {
        let RolloutRow { name, from, to, .. } = row;
        return format!(
            "the rollout from {from} to {to} is no longer configured, so {from} receives all \
             requests; run `tollgate canary abort {name}`"
        );
    }
    let missing = row.requests_min.saturating_sub(row.canary.requests);
    let held = row
        .held_seconds
        .map(|held| format!("step has been on hold for {}; ", human_time(held.round())));
    let deadline = row.deadline_seconds.map(|max| format!("deadline {}; ", human_time(max)));
    let timing: String = held.into_iter().chain(deadline).collect();
    match &*row.phase {
        "progressing" if missing > 0 => {
            let missing = counted(missing, "more request");
            format!("waiting for {missing} to the new version; {timing}last update: {reason}")
        }
        "progressing" => {
            let interval = human_time(row.interval_seconds);
            format!("metrics are evaluated every {interval}; {timing}last update: {reason}")
        }
        _ => reason.clone(),
    }
}

#[cfg(test)]
mod tests {
    use tollgate_admin_api::view::{ChosenView, EdgeView, ServerOutView, ServiceView};

    use super::super::json_output_tests::{fields, some, text};
    use super::*;

    fn row() -> RolloutRow {
        let version = VersionView { requests: 40, errors: 2, p50_ms: Some(4.0), p99_ms: Some(9.0) };
        RolloutRow {
            name: "orders-2".to_owned(),
            from: "shop".to_owned(),
            to: "shop-next".to_owned(),
            phase: "progressing".to_owned(),
            weight_percent: 5.0,
            steps: vec![5.0, 100.0],
            interval_seconds: 60.0,
            requests_min: 100,
            deadline_seconds: Some(600.0),
            held_seconds: Some(120.2),
            dry_run: false,
            reason: Some("started".to_owned()),
            configured: true,
            epoch: 1,
            started_at: some(),
            changed_at: some(),
            stable: VersionView::default(),
            canary: version,
        }
    }

    #[test]
    fn rollouts_have_their_fields() {
        let changed = RolloutChanged { rollout: row(), dry_run: true };
        let expected = "dry_run rollout rollout.canary rollout.canary.errors rollout.canary.p50_ms \
                        rollout.canary.p99_ms rollout.canary.requests rollout.changed_at \
                        rollout.configured rollout.deadline_seconds rollout.dry_run rollout.epoch \
                        rollout.from rollout.held_seconds rollout.interval_seconds \
                        rollout.name rollout.phase rollout.reason rollout.requests_min \
                        rollout.stable rollout.stable.errors rollout.stable.requests \
                        rollout.started_at rollout.steps rollout.to rollout.weight_percent";
        assert_eq!(fields(&changed), expected);
    }

    #[test]
    fn services_and_edges_have_their_fields() {
        let out = vec![ServerOutView { endpoint: text(), state: text(), openings: 1 }];
        let service = ServiceView {
            name: text(),
            route: some(),
            breaker: some(),
            servers: 1,
            out,
            panic: false,
        };
        let expected =
            "breaker name out out[].endpoint out[].openings out[].state panic route servers";
        assert_eq!(fields(&service), expected);
        let edge = EdgeView { name: text(), version: text(), since: text() };
        assert_eq!(fields(&edge), "name since version");
        let chosen = ChosenView {
            service: text(),
            by: text(),
            rollout: some(),
            servers: 1,
            servers_well: 1,
            breaker: some(),
        };
        assert_eq!(fields(&chosen), "breaker by rollout servers servers_well service");
    }

    #[test]
    fn rollout_reports_what_it_awaits() {
        let list = list(&Rollouts { rollouts: vec![row()] }, &Style::default());
        assert!([" 60 ", " 2m", " 10m"].iter().all(|value| list.contains(value)), "{list}");
        assert!(list.contains("5%") && list.contains("5.0%"), "{list}");
        let idle = RolloutRow { reason: None, phase: "idle".to_owned(), ..row() };
        assert!(remark(&idle).contains("tollgate canary start orders-2"));
        let text =
            changed_text(&RolloutChanged { rollout: row(), dry_run: false }, &Style::default());
        for value in ["orders-2", "progressing", "shop-next", " 5%"] {
            assert!(text.contains(value), "{value}: {text}");
        }
    }

    #[test]
    fn weight_is_a_percentage() {
        assert_eq!(["0", "12.5%", "100"].map(percent), [Ok(0.0), Ok(12.5), Ok(100.0)]);
        for invalid in ["NaN", "inf", "-1", "100.1", "%", ""] {
            assert!(percent(invalid).is_err(), "{invalid}");
        }
    }
}
