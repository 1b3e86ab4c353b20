//! `tollgate top`: the traffic of all nodes, the busiest limits and keys, and who is limited now.

use clap::Args;
use tollgate_admin_api::op;
use tollgate_admin_api::view::{Activity, KeyHits, TrafficRow};

use super::client::{AdminClient, Watch};
use super::error::CliResult;
use super::exit::Exit;
use super::output::{
    Cell, Style, Table, Tone, cell, countdown, counter_label, limit_name, sanitize,
};

/// Seconds over which the current rate is averaged.
const RATE_SECONDS: usize = 5;

const AFTER_HELP: &str = "\
On a terminal, the output refreshes every 2 s until SIGINT. Hits cover the last
minute, summed over all nodes. Above 32 charges per second for a limit, they are
estimated from samples.

A counter is `limited` if it has no hits left, or denied a request in the last
10 s. It is `shadow` if it would be limited without shadow mode.
For a limit in shadow mode, `DENIED` has the hits that it would have denied.
`HITS` omits costs from the response; `tollgate usage` has them.

Examples:
  tollgate top
  tollgate top --once --limit plan --keys 10  a limit's ten busiest counters
  tollgate top --contains acme                one client's counters
  tollgate top -o json | jq '.counters[]'";

/// Arguments of `tollgate top`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct TopArgs {
    /// Only limits whose name contains this text
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    limit: String,
    /// Only counters whose label contains this text
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    contains: String,
    /// Rows per table, from 1 to 500
    #[arg(short = 'n', long, value_name = "NUMBER", default_value_t = 5)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=500))]
    rows: u16,
    /// Counters per limit, from 1 to 20
    #[arg(long, value_name = "NUMBER", default_value_t = 3)]
    #[arg(value_parser = clap::value_parser!(u8).range(1..=20))]
    keys: u8,
    /// Print once and exit, even on a terminal
    #[arg(long, conflicts_with = "watch")]
    once: bool,
    #[command(flatten)]
    watch: Watch,
    #[command(flatten)]
    reach: AdminClient,
}

impl TopArgs {
    pub(super) fn run(&self) -> CliResult {
        let op = op::Activity {
            show: Some("traffic,top,counters".to_owned()),
            limit: Some(self.limit.clone()),
            contains: Some(self.contains.clone()),
            verdict: None,
            api: None,
            after: None,
            rows: self.rows.into(),
            keys: self.keys.into(),
        };
        let watch = if self.once { self.watch } else { self.reach.watch_on_terminal(self.watch) };
        let names = |all: &Activity| all.counters.iter().map(|row| row.key.clone()).collect();
        let remedy = "increase `-n` or `--keys`, or filter with `--limit` or `--contains`";
        self.reach.list(watch, &op, remedy, names, text)?;
        Ok(Exit::Success)
    }
}

/// A sentence for each node and edge that is missing from an answer.
pub(super) fn missing(all: &Activity) -> Vec<String> {
    let nodes = all.nodes.iter().map(|node| ("node", &node.name, &node.error));
    let edges = all.edges.iter().map(|edge| ("edge", &edge.name, &edge.error));
    let sentence = |(kind, name, error): (_, _, &Option<String>)| {
        Some(sanitize(&format!("{kind} {name} did not respond: {}", error.as_ref()?)))
    };
    nodes.chain(edges).filter_map(sentence).collect()
}

fn text(all: &Activity, style: &Style) -> String {
    let answered = all.nodes.iter().filter(|node| node.error.is_none()).count();
    let mut head = vec![format!("{answered} of {} nodes reporting", all.nodes.len())];
    head.extend(missing(all).into_iter().map(|sentence| style.tone(Tone::Bad, sentence)));
    let parts = [head.join("\n"), traffic(all, style), limits(all, style), counters(all, style)];
    parts.map(|part| part.trim_end().to_owned()).join("\n\n")
}

fn traffic(all: &Activity, style: &Style) -> String {
    let rate = |seconds: &[u64]| {
        let last = &seconds[seconds.len().saturating_sub(RATE_SECONDS)..];
        format!(
            "{:.1}",
            last.iter().map(|count| *count as f64).sum::<f64>() / last.len().max(1) as f64
        )
    };
    let mut table =
        Table::new(&["API", ">ALLOWED/S", ">DENIED/S", ">ERRORS", ">P50 MS", ">P99 MS"]);
    for TrafficRow { api, allowed, denied, errors, p50_ms, p99_ms, .. } in &all.traffic {
        table.row([
            if api == "native" { "decision API".to_owned() } else { api.clone() },
            rate(allowed),
            rate(denied),
            errors.to_string(),
            cell(*p50_ms),
            cell(*p99_ms),
        ]);
    }
    table.text(style, "No requests in the last two minutes")
}

fn limits(all: &Activity, style: &Style) -> String {
    let mut table = Table::new(&["LIMIT / TOP COUNTERS", ">HITS", ">DENIED"]);
    for limit in &all.limits {
        let shadow = if limit.shadow { " (shadow)" } else { "" };
        table.row([
            format!("{}{shadow}", limit_name(&limit.limit)),
            limit.hits.to_string(),
            limit.over.to_string(),
        ]);
        let hits = |keys: &[KeyHits], key: &str| {
            cell(keys.iter().find(|one| one.key == key).map(|one| one.hits))
        };
        let is_new = |one: &&KeyHits| limit.top_over.iter().all(|other| other.key != one.key);
        for KeyHits { key, label, .. } in
            limit.top_over.iter().chain(limit.top_hits.iter().filter(is_new))
        {
            table.row([
                format!("  {}", counter_label(label)),
                hits(&limit.top_hits, key),
                hits(&limit.top_over, key),
            ]);
        }
    }
    table.text(style, "No requests counted against a limit in the last minute")
}

fn counters(all: &Activity, style: &Style) -> String {
    let mut table = Table::new(&["COUNTER", "=STATE", ">REMAINING", ">QUOTA", ">RESET", "~KEY"]);
    for row in &all.counters {
        let (state, tone) = match (row.is_over(), row.shadow) {
            (true, false) if row.state.debt > 0 => ("in debt", Some(Tone::Bad)),
            (true, false) => ("limited", Some(Tone::Bad)),
            (true, true) => ("shadow", None),
            (false, _) => ("near limit", None),
        };
        table.row([
            Cell::from(counter_label(&row.label).to_owned()),
            Cell::toned(state, tone),
            Cell::toned(row.remaining.to_string(), tone),
            format!("{}{}", row.number, if row.state.concurrent { " in flight" } else { "" })
                .into(),
            cell(
                (!row.state.concurrent && !row.state.credits)
                    .then(|| countdown(row.reset_after_seconds)),
            )
            .into(),
            row.key.clone().into(),
        ]);
    }
    table.text(style, "No counters are at or near their limit")
}
