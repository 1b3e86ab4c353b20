//! `tollgate reservations`: lists and releases reservations.

use std::net::{AddrParseError, IpAddr};
use std::time::Duration;

use clap::{Args, Subcommand};
use tollgate_admin_api::op;
use tollgate_admin_api::view::{HoldRow, ReservationRow, Reservations, ReservationsReleased};
use tollgate_core::text::counted;

use super::client::{AdminClient, Reply, Watch, rows};
use super::confirm::{ConfirmArgs, RunMode};
use super::duration;
use super::error::{CliError, CliResult};
use super::exit::Exit;
use super::output::{Cell, Style, Table, cell, countdown, counter_label, sanitize};

const AFTER_HELP: &str = "\
Reserved hits are unavailable to other requests. Look for reservations if a
client is denied although `tollgate counters` shows no hits. Any node of a
cluster can list and release all reservations. The default subcommand is `list`.

Examples:
  tollgate reservations                   all open reservations
  tollgate reservations list alice        those on alice's counters
  tollgate reservations release ID --yes  release one";

const LIST_HELP: &str = "\
`ADDRESS` is the IP address of a caller without credentials. Only the node that
received the call knows it, so use `--address` on that node.

`ID` is an alias, which cannot commit, cancel or extend the reservation.
`release` takes it, or the ID that the caller received.

`HOLDER` is `request` for the slots and estimates of a route's running request.
An edge renews it until the request ends.

Examples:
  tollgate reservations list user=alice
  tollgate reservations list --key KEY
  tollgate reservations list --lasts 10m  open for at least 10 more minutes
  tollgate reservations list --address 192.0.2.7";

const RELEASE_HELP: &str = "\
Select reservations either by ID or by filters. Their hits are available again
immediately. A later commit fails with `unknown_reservation` and spends nothing.
A released request keeps running without its slots, and is charged when it ends.

Examples:
  tollgate reservations release ID --dry-run
  tollgate reservations release --key KEY --yes  all on one counter
  tollgate reservations release --address 192.0.2.7 --yes";

/// The most calls per release: enough for a million reservations, and finite even if new ones keep
/// coming.
const CALLS_MAX: usize = 1_000;

/// Arguments of `tollgate reservations`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct ReservationsArgs {
    #[command(subcommand)]
    command: ReservationsCommand,
    #[command(flatten)]
    reach: AdminClient,
}

#[derive(Debug, Subcommand)]
enum ReservationsCommand {
    /// List open reservations with their counters, hits and expiry
    #[command(after_help = LIST_HELP)]
    List {
        /// Only reservations on counters whose label contains this text, such as `user=alice`
        text: Vec<String>,
        #[command(flatten)]
        which: FilterArgs,
        /// Maximum number of rows, from 1 to 1000 [default: all]
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
        limit: Option<u32>,
        /// Continue after this ID from the previous page
        #[arg(long, value_name = "ID")]
        after: Option<String>,
        #[command(flatten)]
        watch: Watch,
    },
    /// Release the hits that reservations hold
    #[command(after_help = RELEASE_HELP)]
    Release {
        /// Reservation IDs, as `reservations list` prints them
        #[arg(value_name = "ID", conflicts_with_all = ["contains", "key", "address", "lasts"])]
        #[arg(required_unless_present_any = ["contains", "key", "address", "lasts"])]
        ids: Vec<String>,
        /// Only reservations on counters whose label contains this text
        #[arg(long, value_name = "TEXT")]
        contains: Option<String>,
        #[command(flatten)]
        which: FilterArgs,
        #[command(flatten)]
        consent: ConfirmArgs,
    },
}

/// Filters for reservations.
#[derive(Debug, Args)]
struct FilterArgs {
    /// Only reservations on the counter with this key
    #[arg(long, value_name = "KEY", value_parser = super::counters::key)]
    key: Option<String>,
    /// Only reservations that this node received from this IP address without credentials
    #[arg(long, value_name = "IP", value_parser = address)]
    address: Option<IpAddr>,
    /// Only reservations with at least this much time left, from `1s` to `1h`
    #[arg(long, value_name = "TIME", value_parser = parse_ttl)]
    lasts: Option<Duration>,
}

/// Also takes the network of an IPv6 address, as a list shows it: `2001:db8::/64`.
fn address(text: &str) -> Result<IpAddr, AddrParseError> {
    text.strip_suffix("/64").unwrap_or(text).parse()
}

fn parse_ttl(text: &str) -> Result<Duration, String> {
    duration::parse_within(text, Duration::from_secs(1)..=Duration::from_secs(3_600))
}

impl FilterArgs {
    fn key(&self) -> &str {
        self.key.as_deref().unwrap_or_default()
    }

    fn address(&self) -> String {
        self.address.map(|address| address.to_string()).unwrap_or_default()
    }

    fn ttl_seconds(&self) -> u64 {
        self.lasts.map_or(0, |lasts| lasts.as_secs())
    }
}

impl ReservationsArgs {
    pub(super) fn run(&self) -> CliResult {
        match &self.command {
            ReservationsCommand::List { text, which: filter, limit, after, watch } => {
                let op = op::ListReservations {
                    contains: Some(text.join(" ")),
                    key: filter.key.clone(),
                    address: Some(filter.address()),
                    lasts_seconds: filter.ttl_seconds() as usize,
                    after: after.clone(),
                    limit: rows(*limit),
                };
                let names = |page: &Reservations| ids(&page.reservations);
                self.reach.list(*watch, &op, "", names, list)?;
            }
            ReservationsCommand::Release { ids, contains, which: filter, consent } => {
                self.release(ids, contains.as_deref().unwrap_or_default(), filter, *consent)?;
            }
        }
        Ok(Exit::Success)
    }

    fn release(
        &self,
        named: &[String],
        contains: &str,
        filter: &FilterArgs,
        consent: ConfirmArgs,
    ) -> Result<(), CliError> {
        let (change, word) = match named {
            [] => ("release all matching reservations".to_owned(), "release"),
            [id] => (format!("release reservation `{id}`"), id.as_str()),
            ids => (format!("release {} reservations", ids.len()), "release"),
        };
        let command_line = match named {
            [] => format!("tollgate reservations release{}", flags(contains, filter)),
            ids => format!("tollgate reservations release {}", sanitize(&ids.join(" "))),
        };
        let dry_run = consent.confirm(&change, word, &command_line)? == RunMode::DryRun;
        let body = op::ReleaseRequest {
            ids: named.to_vec(),
            contains: contains.to_owned(),
            key: filter.key().to_owned(),
            address: filter.address(),
            lasts_seconds: filter.ttl_seconds(),
        };
        let names = |all: &ReservationsReleased| ids(&all.released);
        let response = self.release_all(&op::ReleaseReservations { dry_run, body })?;
        self.reach.print(&response, names, released)?;
        match (response.read()?.more, dry_run) {
            (true, true) => {
                self.reach.print_more("more reservations match and would also be released")
            }
            (true, false) => {
                self.reach.print_more("more reservations match; run the command again")
            }
            (false, _) => Ok(()),
        }
    }

    /// Repeats the call until nothing matches, since each releases only a part.
    fn release_all(
        &self,
        op: &op::ReleaseReservations,
    ) -> Result<Reply<ReservationsReleased>, CliError> {
        let mut node = self.reach.session()?;
        let first = node.call(op)?;
        let mut all = match first.read() {
            Ok(all) if all.more && !all.dry_run => all,
            // Leave parse errors to the output step.
            _ => return Ok(first),
        };
        for _ in 1..CALLS_MAX {
            let part: ReservationsReleased = node.call(op)?.read()?;
            all.more = part.more;
            let is_last = !part.more || part.released.is_empty();
            all.released.extend(part.released);
            if is_last {
                break;
            }
        }
        Reply::from_value(&all)
    }
}

/// The flags that reproduce the filter.
fn flags(contains: &str, filter: &FilterArgs) -> String {
    let lasts = filter.lasts.map(|_| format!("{}s", filter.ttl_seconds())).unwrap_or_default();
    let all = [
        ("contains", contains.to_owned()),
        ("key", filter.key().to_owned()),
        ("address", filter.address()),
        ("lasts", lasts),
    ];
    let given = all.iter().filter(|(_, value)| !value.is_empty());
    given.map(|(name, value)| format!(" --{name} {}", sanitize(&quoted(value)))).collect()
}

/// Shell-quotes a value, since labels have spaces.
fn quoted(value: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.:/=@".contains(letter);
    match value.chars().all(is_plain) {
        true => value.to_owned(),
        false => format!("'{}'", value.replace('\'', r"'\''")),
    }
}

fn ids(rows: &[ReservationRow]) -> Vec<String> {
    rows.iter().map(|row| row.id.clone()).collect()
}

fn list(page: &Reservations, style: &Style) -> String {
    table(&page.reservations).text(style, "No open reservations")
}

/// A line for each counter that a reservation holds of.
fn table(rows: &[ReservationRow]) -> Table {
    let holder = if rows.iter().any(|row| row.request) { "HOLDER" } else { "" };
    let amount = |hold: &HoldRow| {
        if hold.concurrent { counted(hold.hits, "slot") } else { hold.hits.to_string() }
    };
    let mut table = Table::new(&["=ID", "COUNTER", "+KEY", ">HITS", ">EXPIRES", holder, "ADDRESS"]);
    for row in rows {
        let of = row.holds.iter().map(|hold| (Some(&hold.label), Some(&hold.key), amount(hold)));
        // A reservation that matched no limit holds nothing but is still listed.
        let nothing = row.holds.is_empty().then(|| (None, None, "0".to_owned()));
        for (label, key, hits) in of.chain(nothing) {
            table.row([
                Cell::from(row.id.clone()),
                cell(label.map(|label| counter_label(label))).into(),
                cell(key).into(),
                hits.into(),
                format!("in {}", countdown(row.ends_after_seconds)).into(),
                if row.request { "request" } else { "API" }.to_owned().into(),
                cell(row.address.clone()).into(),
            ]);
        }
    }
    table
}

fn released(all: &ReservationsReleased, style: &Style) -> String {
    released_text(&all.released, all.dry_run, style)
}

pub(super) fn released_text(rows: &[ReservationRow], dry_run: bool, style: &Style) -> String {
    if rows.is_empty() {
        return "No matching reservations\n".to_owned();
    }
    let verb = if dry_run { "Would release" } else { "Released" };
    format!("{verb} {}:\n{}", counted(rows.len(), "reservation"), table(rows).text(style, ""))
}

#[cfg(test)]
mod tests {

    use super::*;

    fn row(holds: Vec<HoldRow>) -> ReservationRow {
        ReservationRow {
            id: "ab".into(),
            ends_after_seconds: 60.0,
            address: None,
            holds,
            request: false,
        }
    }

    #[test]
    fn each_hold_has_its_own_line() {
        let hold = |label: &str| HoldRow {
            key: "k".into(),
            label: label.into(),
            hits: 7,
            concurrent: false,
        };
        let rows = vec![row(vec![hold("d a=b"), hold("d a=c")]), row(Vec::new())];
        let text = list(&Reservations { reservations: rows, next: None }, &Style::default());
        assert_eq!(text.lines().count(), 4, "{text}");
        assert!(text.contains("d a=b") && text.contains("d a=c"), "{text}");
    }

    #[test]
    fn a_suggested_command_repeats_the_filter() {
        let lasts = Some(Duration::from_secs(90));
        let filter = FilterArgs { key: None, address: Some([192, 0, 2, 7].into()), lasts };
        assert_eq!(flags("alice", &filter), " --contains alice --address 192.0.2.7 --lasts 90s");
        let filter = FilterArgs { key: None, address: None, lasts: None };
        assert_eq!(flags("d user=ann", &filter), " --contains 'd user=ann'");
        assert_eq!(flags("o'neil", &filter), r" --contains 'o'\''neil'");
    }

    #[test]
    fn listed_address_parses_as_filter() {
        assert_eq!(address("192.0.2.7"), "192.0.2.7".parse::<IpAddr>());
        assert_eq!(address("2001:db8::/64"), "2001:db8::".parse::<IpAddr>());
        assert!(address("2001:db8::/48").is_err());
    }
}
