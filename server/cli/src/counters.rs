//! `tollgate counters`: inspects and resets live counters.

use clap::{Args, Subcommand, ValueEnum};
use tollgate_admin_api::query::{encode, parse_key};
use tollgate_admin_api::view::{CounterRow, Counters, LeaseRow, Reset};

use super::client::{AdminClient, ListRequest, Watch};
use super::confirm::{ConfirmArgs, RunMode};
use super::error::{CliError, CliResult};
use super::exit::Exit;
use super::output::{Cell, Style, Table, Tone, cell, human_time, sanitize};
use super::reservations;

const AFTER_HELP: &str = "\
The default subcommand is `top`. `fill` is the used share of the limit at the
counter's last charge.

A counter appears without a limit if its limit was removed or has a new window.
The same applies if the caller sent an override, or if the label was truncated
to 256 bytes.

The number shown for a counter comes from the client's API key, else from its
tier, else from the limit. If several keys, tiers or routes could apply, the
number that matches the counter's last charge is shown.

Examples:
  tollgate counters                      the busiest counters
  tollgate counters find alice           labels that contain alice
  tollgate counters find --over          clients that are being limited
  tollgate counters top --by fill -n 5   the five nearest to their limit
  tollgate counters show KEY             one counter
  tollgate counters reset KEY --dry-run  preview a reset";

const FIND_HELP: &str = "\
`--over` marks a counter with `(denied)` if any node denied a request in the
last 10 s, even if hits are left again. One with `(shadow)` denies nothing.

Examples:
  tollgate counters find user=alice
  tollgate counters find --domain edge --over
  tollgate counters find --over --watch  follow the limited clients
  tollgate counters find bob -o name | xargs -n 1 tollgate counters reset --yes";

const SHOW_HELP: &str = "\
`held` is the number of hits that reservations hold. `remaining` excludes both
spent and held hits.

Examples:
  tollgate counters show KEY
  tollgate counters show KEY -o json | jq .remaining";

const RESET_HELP: &str = "\
Hits held by reservations stay held unless you pass `--release`. If no hits were
counted yet, use `tollgate reservations release --key KEY` instead.

Examples:
  tollgate counters reset KEY --dry-run        preview the reset
  tollgate counters reset KEY                  prompt, then reset
  tollgate counters reset KEY --yes            reset without a prompt
  tollgate counters reset KEY --release --yes  also release reserved hits";

const TOP_HELP: &str = "\
Examples:
  tollgate counters top                 the busiest counters
  tollgate counters top --by fill -n 5  the five nearest to their limit
  tollgate counters top --watch=1s";

/// Arguments of `tollgate counters`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct CountersArgs {
    #[command(subcommand)]
    command: CountersCommand,
    #[command(flatten)]
    reach: AdminClient,
}

#[derive(Debug, Subcommand)]
enum CountersCommand {
    /// Find counters by label
    #[command(after_help = FIND_HELP)]
    Find {
        /// Text in the label, such as `alice` or `user=alice`
        text: Option<String>,
        /// Only counters in this domain
        #[arg(long)]
        domain: Option<String>,
        /// Only counters with no quota left, or with a denial in the last 10 s
        #[arg(long)]
        over: bool,
        /// Maximum number of rows, from 1 to 1000 [default: all]
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
        limit: Option<u32>,
        /// Continue after this key from the previous page
        #[arg(long, value_name = "KEY", value_parser = key)]
        after: Option<String>,
        #[command(flatten)]
        watch: Watch,
    },
    /// Show one counter and its reservations
    #[command(after_help = SHOW_HELP)]
    Show {
        /// Counter key: 32 hexadecimal digits, as `counters find` prints it
        #[arg(value_parser = key)]
        key: String,
    },
    /// Reset one counter, which restores its client's quota
    #[command(after_help = RESET_HELP)]
    Reset {
        /// Counter key: 32 hexadecimal digits, as `counters find` prints it
        #[arg(value_parser = key)]
        key: String,
        /// Also release the hits that reservations hold on this counter
        #[arg(long)]
        release: bool,
        #[command(flatten)]
        consent: ConfirmArgs,
    },
    /// List the counters with the most hits or nearest to their limit
    #[command(after_help = TOP_HELP)]
    Top {
        /// Sort order
        #[arg(long, default_value = "hits")]
        by: SortBy,
        /// Maximum number of rows, from 1 to 1000
        #[arg(short, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1000))]
        n: u32,
        #[command(flatten)]
        watch: Watch,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum SortBy {
    /// Current number of hits
    Hits,
    /// Used share of the limit
    Fill,
}

impl CountersArgs {
    pub(super) fn run(&self) -> CliResult {
        let client = &self.reach;
        match &self.command {
            CountersCommand::Find { text, domain, over, limit, after, watch } => {
                let part = |text: &Option<String>| encode(text.as_deref().unwrap_or_default());
                let (text, domain) = (part(text), part(domain));
                let target = format!("/v1/counters?contains={text}&domain={domain}&over={over}");
                let request = ListRequest::paged(target, "counters", *limit, after.as_deref());
                client.list(*watch, &request, names, list)?;
            }
            CountersCommand::Show { key } => {
                let body = client.get(&format!("/v1/counters/{key}"))?;
                client.print(&body, name, show)?;
            }
            CountersCommand::Reset { key, release, consent } => {
                self.reset(key, *release, *consent)?;
            }
            CountersCommand::Top { by, n, watch } => {
                let by = match by {
                    SortBy::Hits => "hits",
                    SortBy::Fill => "fill",
                };
                let target = format!("/v1/counters/top?by={by}&n={n}");
                let remedy = "raise -n, or list all with `tollgate counters find`";
                let request = ListRequest { target, remedy, ..ListRequest::default() };
                client.list(*watch, &request, names, list)?;
            }
        }
        Ok(Exit::Success)
    }

    fn reset(&self, key: &str, release: bool, consent: ConfirmArgs) -> Result<(), CliError> {
        let (client, target) = (&self.reach, format!("/v1/counters/{key}"));
        let (and, flag) = match release {
            true => (", and frees what reservations hold of it", " --release"),
            false => ("", ""),
        };
        let change = format!("forgets what the counter {key} has counted{and}");
        let command_line = format!("tollgate counters reset {key}{flag}");
        let dry_run = consent.confirm(&change, key, &command_line)? == RunMode::DryRun;
        // Older nodes do not know this parameter.
        let release = if release { "&release=true" } else { "" };
        let target = format!("{target}?dry_run={dry_run}{release}");
        let names = |Reset { reset, .. }: &Reset| name(reset);
        let response = client.delete(&target)?;
        client.print(&response, names, reset_text)?;
        let notice = format!(" reservations: see `tollgate reservations list --key {key}`");
        if response.read::<Reset>()?.more { client.print_more(&notice) } else { Ok(()) }
    }
}

fn name(row: &CounterRow) -> Vec<String> {
    vec![row.key.clone()]
}

fn names(page: &Counters) -> Vec<String> {
    page.counters.iter().map(|row| row.key.clone()).collect()
}

/// Shows the hits before and after a reset, like the audit log: `-` if the hits are unknown.
fn reset_text(Reset { reset, dry_run, released, .. }: &Reset, style: &Style) -> String {
    let what = if *dry_run { "would forget (--yes does it):" } else { "forgotten:" };
    let mut text =
        format!("{what}\n{}  before  {}\n  after   0\n", show(reset, style), cell(reset.hits));
    if !released.is_empty() {
        let what = if *dry_run { "would be free:" } else { "free again:" };
        text.push_str(&format!("{what}\n{}", reservations::table(released).text(style, "")));
    }
    let freed = released.iter().flat_map(|row| &row.holds).filter(|hold| hold.key == reset.key);
    let freed = freed.fold(0_u64, |sum, hold| sum.saturating_add(hold.hits));
    if let held @ 1.. = reset.held.saturating_sub(freed) {
        text.push_str(&format!(
            "reservations still hold {held} hits of it: `tollgate reservations release --key {}` \
             frees them\n",
            sanitize(&reset.key)
        ));
    }
    text
}

/// Why a counter may have no limit.
const NO_LIMIT: &str = "no configured limit leads to this counter: removed, changed, the caller's \
                        own, or its label was cut";

pub(super) fn key(text: &str) -> Result<String, String> {
    match parse_key(text) {
        Some(_) => Ok(text.to_owned()),
        None => Err("a key has 32 hexadecimal digits; `tollgate counters find` prints them".into()),
    }
}

fn list(page: &Counters, style: &Style) -> String {
    let mut table = Table::new(&[
        "=KEY", "LABEL", "+DOMAIN", "+PATH", "~>LIMIT", "+>PER", ">HITS", "+>HELD", "+>LEASED",
        ">LEFT", ">RESET", "~>FILL",
    ]);
    for row in &page.counters {
        let limit = row.limit.as_ref();
        let is_over = row.remaining == Some(0) || row.denied_recently;
        let over = (is_over && !row.shadow).then_some(Tone::Bad);
        let mark = match (row.shadow, row.denied_recently) {
            (true, _) => " (shadow)",
            (false, true) => " (denied)",
            (false, false) => "",
        };
        table.row([
            Cell::from(row.key.clone()),
            format!("{}{mark}", row.label).into(),
            cell(row.domain.clone()).into(),
            cell(limit.map(|limit| limit.path.clone())).into(),
            cell(limit.and_then(|limit| limit.limit)).into(),
            cell(limit.and_then(|limit| limit.window_seconds).map(human_time)).into(),
            cell(row.hits).into(),
            row.held.to_string().into(),
            row.leased.to_string().into(),
            Cell::toned(cell(row.remaining), over),
            cell(row.reset_after_seconds.map(human_time)).into(),
            Cell::toned(format!("{}%", row.fill_percent), over),
        ]);
    }
    let mut text = table.text(style, "no counter fits");
    if page.counters.iter().any(|row| row.limit.is_none()) {
        text.push_str(&format!("a row without LEFT: {NO_LIMIT}\n"));
    }
    text
}

fn show(row: &CounterRow, style: &Style) -> String {
    let mut text = format!("{}\n", style.tone(Tone::Heading, sanitize(&row.key)));
    let mut line = |name: &str, value: String| {
        text.push_str(&format!("  {name:<8}{value}\n"));
    };
    line("label", sanitize(&row.label));
    line("domain", sanitize(&cell(row.domain.clone())));
    match &row.limit {
        Some(limit) => {
            let window = limit.window_seconds.map(human_time).unwrap_or_default();
            line("limit", format!("{}, {} per {window}", sanitize(&limit.path), cell(limit.limit)));
        }
        None => line("limit", NO_LIMIT.to_owned()),
    }
    if row.shadow {
        line("", "in shadow mode: requests over the limit are allowed".to_owned());
    }
    line("hits", cell(row.hits));
    line("held", row.held.to_string());
    for id in &row.reservations {
        line("", format!("by {}", sanitize(id)));
    }
    if row.more_reservations {
        line("", format!("and more: `tollgate reservations list --key {}`", sanitize(&row.key)));
    }
    if row.leased > 0 {
        line("leased", row.leased.to_string());
    }
    for LeaseRow { holder, hits, spent, silent, ends_after_seconds } in &row.leases {
        let (holder, ends) = (sanitize(holder), human_time(*ends_after_seconds));
        let state = match silent {
            true => style.tone(Tone::Bad, format!("silent, they count as spent in {ends}")),
            false => format!("{spent} spent so far"),
        };
        line("", format!("{hits} by {holder}: {state}"));
    }
    if row.more_leases {
        line("", "and smaller leases".to_owned());
    }
    if row.stranded > 0 {
        line("", format!("{} are stranded at holders that stopped renewing", row.stranded));
    }
    line(
        "left",
        match row.remaining {
            Some(0) => style.tone(Tone::Bad, 0),
            left => cell(left),
        },
    );
    line(
        "reset",
        row.reset_after_seconds.map_or("-".to_owned(), |after| format!("in {}", human_time(after))),
    );
    line("fill", format!("{}%", row.fill_percent));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row() -> CounterRow {
        CounterRow { key: "0".repeat(32), label: "d a=b".into(), ..CounterRow::default() }
    }

    #[test]
    fn counter_without_limit_is_explained() {
        let row = row();
        assert!(show(&row, &Style::default()).contains("the caller's own, or its label was cut"));
        let page = |counters| Counters { counters, ..Counters::default() };
        assert!(
            list(&page(vec![row]), &Style::default())
                .contains("the caller's own, or its label was cut")
        );
        assert_eq!(list(&page(Vec::new()), &Style::default()), "no counter fits\n");
    }

    #[test]
    fn counter_shows_holders_and_stranded_hits() {
        let lease = |holder: &str, hits, silent| LeaseRow {
            holder: holder.into(),
            hits,
            spent: 7,
            silent,
            ends_after_seconds: 1.0,
        };
        let leases = vec![lease("node a", 30, false), lease("gone\x1b", 12, true)];
        let text =
            show(&CounterRow { leased: 42, stranded: 12, leases, ..row() }, &Style::default());
        for line in [
            "leased  42",
            "30 by node a: 7 spent",
            "silent, they count as spent in 1s",
            "12 are stranded",
        ] {
            assert!(text.contains(line) && !text.contains('\x1b'), "{line}: {text}");
        }
    }
}
