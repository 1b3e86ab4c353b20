//! `tollgate tail`: the decisions or events of all nodes, as they happen.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::{ArgAction, Args};
use tollgate_admin_api::denial_reason;
use tollgate_admin_api::op;
use tollgate_admin_api::view::{Activity, DecisionRow, EventRow};
use tollgate_core::text::counted;

use super::client::{AdminClient, Reply};
use super::error::{CliError, CliResult};
use super::exit::Exit;
use super::output::{
    Style, Tone, countdown, counter_label, limit_name, print_err, print_warnings, sanitize,
};
use super::top::missing;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Rows of one poll: the most that a node sends.
const POLL_ROWS: u16 = 500;

/// The values of `--api`. Nodes know `decision_api` as `native`.
const APIS: [&str; 9] = [
    "rls",
    "json",
    "decision_api",
    "native",
    "ext_authz",
    "ext_proc",
    "forward_auth",
    "edge",
    "authorize",
];

const AFTER_HELP: &str = "\
A busy node sends a sample: per API and second, up to 16 allowed decisions and
128 others. Both bounds rise to 1,024 while any viewer filters with `--contains`
or `--limit`. The number of omitted decisions is reported on standard error.

Events are log lines of level `info` and above. Standalone edges send no events.

Examples:
  tollgate tail                        all decisions, until SIGINT
  tollgate tail --verdict deny,error   denied requests and the reasons
  tollgate tail --contains acme        one client, address, path or trace ID
  tollgate tail --events               reloads, elections, audit events
  tollgate tail --once -n 100 -o json  the last 100, one object per line";

/// Arguments of `tollgate tail`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct TailArgs {
    /// Only these verdicts: `allow`, `deny`, `shadow`, `error`
    #[arg(long, value_name = "LIST", value_delimiter = ',', action = ArgAction::Append)]
    #[arg(value_parser = ["allow", "deny", "shadow", "error"], hide_possible_values = true)]
    verdict: Vec<String>,
    /// Only these APIs: `rls`, `json`, `decision_api` (or `native`), `ext_authz`, `ext_proc`,
    /// `forward_auth`, `edge`, `authorize`
    #[arg(long, value_name = "LIST", value_delimiter = ',', hide_possible_values = true)]
    #[arg(value_parser = APIS)]
    api: Vec<String>,
    /// Only decisions by limits whose name contains this text
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    limit: String,
    /// Only lines that contain this text
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    contains: String,
    /// Show the nodes' log events instead of decisions
    #[arg(long, conflicts_with_all = ["verdict", "api", "limit"])]
    events: bool,
    /// Number of recent lines to print first, from 1 to 500
    #[arg(short = 'n', long, value_name = "NUMBER", default_value_t = 10)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=i64::from(POLL_ROWS)))]
    lines: u16,
    /// Print the recent lines and exit
    #[arg(long)]
    once: bool,
    #[command(flatten)]
    reach: AdminClient,
}

impl TailArgs {
    pub(super) fn run(&self) -> CliResult {
        let mut node = self.reach.session()?;
        let (mut cursor, mut reported, mut dropped) = (None, Vec::new(), BTreeMap::new());
        loop {
            let notes = match node.call(&self.poll(cursor.clone())) {
                Ok(response) => {
                    let all: Activity = response.read()?;
                    self.print(&all)?;
                    self.gaps(&all, cursor.is_none(), &mut dropped)
                        .iter()
                        .for_each(|gap| print_err(&format!("note: {gap}")));
                    let notes = missing(&all);
                    // A later poll repeats them whenever it finds no decision.
                    print_warnings(all.warnings.iter().filter(|_| cursor.is_none()));
                    cursor = Some(all.cursor);
                    notes
                }
                // The user may be watching a restart.
                Err(error) if error.exit() == Exit::Unreachable && cursor.is_some() => {
                    vec![error.message().to_owned()]
                }
                Err(error) => return Err(error),
            };
            print_warnings(notes.iter().filter(|note| !reported.contains(*note)));
            reported = notes;
            if self.once {
                return Ok(Exit::Success);
            }
            node.pause(POLL_INTERVAL)?;
        }
    }

    fn poll(&self, after: Option<String>) -> op::Activity {
        op::Activity {
            show: Some(if self.events { "events" } else { "decisions" }.to_owned()),
            verdict: Some(self.verdict.join(",")),
            api: Some(self.api.join(",").replace("decision_api", "native")),
            limit: Some(self.limit.clone()),
            contains: Some(self.contains.clone()),
            rows: if after.is_some() { POLL_ROWS } else { self.lines }.into(),
            keys: 0,
            after,
        }
    }

    fn print(&self, all: &Activity) -> Result<(), CliError> {
        for row in all.decisions.iter().rev() {
            let key = |row: &DecisionRow| Vec::from_iter(row.key.clone());
            self.reach.print_item(&Reply::from_value(row)?, key, decision)?;
        }
        for row in all.events.iter().rev() {
            let name = |row: &EventRow| vec![row.event.clone()];
            self.reach.print_item(&Reply::from_value(row)?, name, event)?;
        }
        Ok(())
    }

    /// Notices of the lines that an answer omits. `dropped` has each node's last count of them.
    fn gaps(
        &self,
        all: &Activity,
        is_first: bool,
        dropped: &mut BTreeMap<String, u64>,
    ) -> Vec<String> {
        let mut gaps = Vec::new();
        if is_first {
            let has_more = self.once && !all.cut.is_empty();
            let notice = "older lines are not shown; increase `-n`, or add a filter";
            gaps.extend(has_more.then(|| notice.to_owned()));
        } else if all.decisions_not_shown > 0 {
            let omitted = counted(all.decisions_not_shown, "decision");
            gaps.push(format!("sampling omitted about {omitted}; add a filter to see more"));
        } else if !all.cut.is_empty() {
            gaps.push("some events are not shown; see the nodes' logs for all events".to_owned());
        }
        for node in all.nodes.iter().filter(|node| node.error.is_none()) {
            let before = dropped.insert(node.name.clone(), node.dropped).unwrap_or(node.dropped);
            if let count @ 1.. = node.dropped.saturating_sub(before) {
                gaps.push(format!(
                    "node {} could not keep up and dropped {count} of its samples and events",
                    sanitize(&node.name)
                ));
            }
        }
        gaps
    }
}

fn decision(row: &DecisionRow, style: &Style) -> String {
    let verdict = sanitize(&format!("{:<6}", row.verdict));
    let is_allowed = matches!(&*row.verdict, "allow" | "shadow");
    let verdict = if is_allowed { verdict } else { style.tone(Tone::Bad, verdict) };
    let reason = match denial_reason::describe(&row.reason) {
        Some(sentence) => format!("{} ({sentence})", row.reason),
        None => row.reason.clone(),
    };
    let fields = [
        ("route", row.route.clone()),
        ("identity", row.identity.clone()),
        ("address", row.address.clone()),
        ("reason", Some(reason).filter(|reason| !reason.is_empty())),
        ("limit", row.limit.as_deref().map(|path| limit_name(path).to_owned())),
        ("applied", row.applied.as_ref().map(|text| format!("[{text}]"))),
        ("remaining", row.remaining.map(|left| left.to_string())),
        ("retry_after", row.retry_after_seconds.map(countdown)),
        ("key", row.key.clone().filter(|_| style.wide)),
        ("trace", row.trace_id.clone().filter(|_| style.wide)),
    ];
    let fields =
        fields.into_iter().filter_map(|(name, value)| Some(format!("  {name}={}", value?)));
    let api = if row.api == "native" { "decision_api" } else { &row.api };
    let head = sanitize(&format!("{}  {}  {api}", row.at, row.node));
    format!(
        "{head}  {verdict}  {}",
        sanitize(&format!("{}{}", counter_label(&row.subject), String::from_iter(fields)))
    )
}

fn event(row: &EventRow, _: &Style) -> String {
    let EventRow { at, node, level, event, text } = row;
    sanitize(format!("{at}  {node}  {level:<5}  {event}  {text}").trim_end())
}
