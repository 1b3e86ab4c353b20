//! `tollgate counters`: inspects and resets live counters.

mod render;
mod selector;

use clap::{Args, Subcommand, ValueEnum};
use tollgate_admin_api::op;
use tollgate_admin_api::query::parse_key;
use tollgate_admin_api::view::{ClockSet, CounterRow, Counters, Reset, UsageDeleted};
use tollgate_core::text::counted;

use self::render::{list, reset_text, show};
use self::selector::CounterSelector;
use super::client::{AdminClient, Watch, rows};
use super::confirm::{ConfirmArgs, RunMode};
use super::error::{CliError, CliResult};
use super::exit::Exit;
use super::output::sanitize;

const AFTER_HELP: &str = "\
The default subcommand is `top`. Select a counter by its key, or by the label in
the column `COUNTER`, such as `plan client=acme`. `USED` is the share of the
quota that is spent, reserved or leased.

A counter appears without a limit if its limit was removed or has a new window.
The same applies if the caller sent an override, or if the label was truncated
to 256 bytes.

The quota shown for a counter comes from the client's API key, record or
tier, else from the limit. If several keys, tiers or routes could apply, the
quota that matches the counter's last charge is shown.

Examples:
  tollgate counters                      the busiest counters
  tollgate counters find alice           labels that contain alice
  tollgate counters find --over          clients that are being limited
  tollgate counters top --by used -n 5   the five nearest to their limit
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
`reserved` is the number of hits that reservations and running requests hold.
`remaining` excludes used, reserved and leased hits. `debt` is the part of the
hits beyond the quota.

Examples:
  tollgate counters show plan client=acme
  tollgate counters show KEY
  tollgate counters show KEY -o json | jq .remaining";

const RESET_HELP: &str = "\
Hits held by reservations stay held unless you pass `--release`. If no hits were
counted yet, or to free the slots of a concurrency limit, use
`tollgate reservations release --key KEY` instead. For credits, a reset restores
the starting balance, and leaves top-ups as they are.

Examples:
  tollgate counters reset KEY --dry-run        preview the reset
  tollgate counters reset plan client=acme     prompt, then reset
  tollgate counters reset KEY --yes            reset without a prompt
  tollgate counters reset KEY --release --yes  also release reserved hits";

const PURGE_HELP: &str = "\
Unlike `reset`, this cannot be undone, and it requires the role `admin`. Export
the totals first with `tollgate usage --period kept -o csv`. With `--client` and
without `--limit`, it also deletes the client's earlier plans.

Examples:
  tollgate counters purge --client acme --dry-run  count a client's counters
  tollgate counters purge --limit old-plan --yes   free a retired limit's";

const SET_CLOCK_HELP: &str = "\
The new time is that of a single node's machine, or of a majority of a cluster's
members, so correct their clocks first. Hits with a later date move to the
running window and to today, which cannot be undone. Balances stay. This
requires the role `admin`, and is safe to repeat.

Examples:
  tollgate counters set-clock --dry-run  show both times
  tollgate counters set-clock --yes      repair without a prompt";

const TOP_HELP: &str = "\
Examples:
  tollgate counters top                 the busiest counters
  tollgate counters top --by used -n 5  the five nearest to their limit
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
        /// Text in the label, such as `alice` or `plan client=acme`
        text: Vec<String>,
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
        #[command(flatten)]
        counter: CounterSelector,
    },
    /// Reset one counter, which restores its client's quota
    #[command(after_help = RESET_HELP)]
    Reset {
        #[command(flatten)]
        counter: CounterSelector,
        /// Also release the hits that reservations hold on this counter
        #[arg(long)]
        release: bool,
        #[command(flatten)]
        consent: ConfirmArgs,
    },
    /// Delete durable counters, with their credits and usage history
    #[command(after_help = PURGE_HELP)]
    #[command(group = clap::ArgGroup::new("selector").args(["limit", "client"]).multiple(true).required(true))]
    Purge {
        /// Only counters of the limit with this name
        #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        limit: Option<String>,
        /// Only counters of this client
        #[arg(long, value_parser = clap::builder::NonEmptyStringValueParser::new())]
        client: Option<String>,
        #[command(flatten)]
        consent: ConfirmArgs,
    },
    /// Repair the clock that windows follow, and keep credits and usage
    #[command(after_help = SET_CLOCK_HELP)]
    SetClock {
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
        #[arg(short, value_name = "N", default_value_t = 20)]
        #[arg(value_parser = clap::value_parser!(u32).range(1..=1000))]
        n: u32,
        #[command(flatten)]
        watch: Watch,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum SortBy {
    /// Current number of hits
    Hits,
    /// Used share of the quota at the counter's last hit
    Used,
}

impl CountersArgs {
    pub(super) fn run(&self) -> CliResult {
        let client = &self.reach;
        match &self.command {
            CountersCommand::Find { text, domain, over, limit, after, watch } => {
                let op = op::FindCounters {
                    domain: domain.clone(),
                    contains: Some(text.join(" ")),
                    over: *over,
                    after: after.clone(),
                    limit: rows(*limit),
                };
                client.list(*watch, &op, "", names, list)?;
            }
            CountersCommand::Show { counter } => {
                let body = client.call(&op::ShowCounter { key: counter.resolve(client)? })?;
                client.print(&body, name, show)?;
            }
            CountersCommand::Reset { counter, release, consent } => {
                self.reset(counter, *release, *consent)?;
            }
            CountersCommand::Purge { limit, client, consent } => {
                self.purge([limit, client].map(|it| it.as_deref().unwrap_or_default()), *consent)?;
            }
            CountersCommand::SetClock { consent } => self.set_clock(*consent)?,
            CountersCommand::Top { by, n, watch } => {
                let by = match by {
                    SortBy::Hits => "hits",
                    SortBy::Used => "fill",
                };
                let op = op::TopCounters { by: Some(by.to_owned()), n: *n as usize };
                let remedy = "increase `-n`, or list all counters with `tollgate counters find`";
                client.list(*watch, &op, remedy, names, list)?;
            }
        }
        Ok(Exit::Success)
    }

    fn purge(&self, [limit, client]: [&str; 2], consent: ConfirmArgs) -> Result<(), CliError> {
        let given =
            [("limit", limit), ("client", client)].into_iter().filter(|(_, it)| !it.is_empty());
        let flags = Vec::from_iter(given.map(|(flag, it)| format!("--{flag} {:?}", sanitize(it))))
            .join(" ");
        let change = format!("delete the credits and usage history of {flags}");
        let word = if client.is_empty() { limit } else { client };
        let dry_run =
            consent.confirm(&change, word, &format!("tollgate counters purge {flags}"))?
                == RunMode::DryRun;
        let body = op::PurgeRequest { limit: limit.to_owned(), client: client.to_owned() };
        let response = self.reach.call(&op::DeleteUsage { dry_run, body })?;
        let verb = if dry_run { "Would delete" } else { "Deleted" };
        let text =
            |it: &UsageDeleted, _: &_| format!("{verb} {}", counted(it.deleted, "durable counter"));
        self.reach.print(&response, |_| Vec::new(), text)
    }

    fn set_clock(&self, consent: ConfirmArgs) -> Result<(), CliError> {
        let change = "set the counters' clock, and move hits with a later date to the present";
        let mode = consent.confirm(change, "set-clock", "tollgate counters set-clock")?;
        let dry_run = mode == RunMode::DryRun;
        let response = self.reach.call(&op::SetClock { dry_run })?;
        let [set, redate] =
            if dry_run { ["Would set", "Would redate"] } else { ["Set", "Redated"] };
        let text = |it: &ClockSet, _: &_| {
            let [from, to] = [&it.from, &it.to].map(|time| sanitize(time));
            let clock = match from == to {
                true => format!("The clock stays at {to}"),
                false => format!("{set} the clock from {from} to {to}"),
            };
            format!("{clock}\n{redate} {}", counted(it.redated, "durable counter"))
        };
        self.reach.print(&response, |_| Vec::new(), text)
    }

    fn reset(
        &self,
        counter: &CounterSelector,
        release: bool,
        consent: ConfirmArgs,
    ) -> Result<(), CliError> {
        let (given, key) = (counter.text(), counter.resolve(&self.reach)?);
        let client = &self.reach;
        let (and, flag) = match release {
            true => (" and release its reservations", " --release"),
            false => ("", ""),
        };
        let change = format!("reset counter `{given}`{and}");
        let command_line = format!("tollgate counters reset {key}{flag}");
        let dry_run = consent.confirm(&change, &given, &command_line)? == RunMode::DryRun;
        let names = |Reset { reset, .. }: &Reset| name(reset);
        let response = client.call(&op::ResetCounter { key: key.clone(), release, dry_run })?;
        client.print(&response, names, reset_text)?;
        let notice = format!(
            "the counter has more reservations; see `tollgate reservations list --key {key}`"
        );
        if response.read()?.more { client.print_more(&notice) } else { Ok(()) }
    }
}

fn name(row: &CounterRow) -> Vec<String> {
    vec![row.key.clone()]
}

fn names(page: &Counters) -> Vec<String> {
    page.counters.iter().map(|row| row.key.clone()).collect()
}

pub(super) fn key(text: &str) -> Result<String, &'static str> {
    let expected = "expected a counter key of 32 hexadecimal digits; see `tollgate counters find`";
    parse_key(text).map(|_| text.to_owned()).ok_or(expected)
}
