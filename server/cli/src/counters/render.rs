//! Human-readable output for counters.

use tollgate_admin_api::view::{CounterRow, Counters, LeaseRow, LimitRow, Reset};
use tollgate_core::text::counted;

use crate::output::{
    Cell, Style, Table, Tone, cell, countdown, counter_label, limit_name, limit_quota, limit_title,
    sanitize, window,
};
use crate::reservations;

/// Why a counter may have no limit.
const NO_LIMIT: &str = "the limit was removed, changed or overridden by the caller, or the \
                        counter's label was truncated";

pub(super) fn list(page: &Counters, style: &Style) -> String {
    let any = |has: fn(&CounterRow) -> bool| page.counters.iter().any(has);
    let mut table = Table::new(&[
        "=KEY",
        "COUNTER",
        "+DOMAIN",
        "+LIMIT",
        "~>QUOTA",
        "+>WINDOW",
        ">HITS",
        if any(|row| row.requests > 0 && !is_concurrent(row)) { ">RESERVED" } else { "+>RESERVED" },
        if any(is_concurrent) { ">IN FLIGHT" } else { "" },
        if any(|row| row.debt > 0) { ">DEBT" } else { "" },
        "+>LEASED",
        ">REMAINING",
        ">RESET",
        "~>USED",
        if any(|row| row.banned_until.is_some()) { "BANNED UNTIL" } else { "" },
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
        let windowed = |hits: Option<u64>| Cell::from(cell(hits.filter(|_| !is_concurrent(row))));
        table.row([
            Cell::from(row.key.clone()),
            format!("{}{mark}", counter_label(&row.label)).into(),
            cell(row.domain.clone()).into(),
            cell(limit.map(|limit| limit_name(&limit.path))).into(),
            limit
                .filter(|it| it.unlimited)
                .map_or_else(|| cell(limit.and_then(|it| it.limit)), |_| "unlimited".to_owned())
                .into(),
            cell(
                limit.and_then(|limit| Some(window(limit.window.as_ref(), limit.window_seconds?))),
            )
            .into(),
            windowed(row.hits),
            windowed(Some(row.held)),
            cell(is_concurrent(row).then_some(row.held)).into(),
            windowed(Some(row.debt)),
            row.leased.to_string().into(),
            Cell::toned(cell(remaining(row)), over),
            cell(row.reset_after_seconds.map(countdown)).into(),
            Cell::toned(format!("{}%", used_percent(row)), over),
            Cell::toned(cell(row.banned_until.clone()), over),
        ]);
    }
    let mut text = table.text(style, "No matching counters");
    if page.counters.iter().any(|row| row.limit.is_none()) {
        text.push_str(&format!("note: `-` means that the quota is unknown: {NO_LIMIT}\n"));
    }
    text
}

pub(super) fn show(row: &CounterRow, style: &Style) -> String {
    let mut text = format!("{}\n", style.tone(Tone::Heading, sanitize(counter_label(&row.label))));
    let mut line = |name: &str, value: String| {
        text.push_str(&format!("  {name:<11}{value}\n"));
    };
    let key = sanitize(&row.key);
    line("key", key.clone());
    line("domain", sanitize(&cell(row.domain.clone())));
    match &row.limit {
        Some(limit) => {
            let quota = cell(limit.limit.map(|hits| limit_quota(hits, limit)));
            let quota = if limit.unlimited { "unlimited".to_owned() } else { quota };
            line("limit", format!("{}, {quota}", sanitize(&limit_title(&limit.path))));
        }
        None => line("limit", format!("unknown: {NO_LIMIT}")),
    }
    if row.shadow {
        line("", "shadow mode: requests over the limit are allowed".to_owned());
    }
    if let Some(until) = &row.banned_until {
        line("banned", style.tone(Tone::Bad, format!("until {}", sanitize(until))));
        line("", format!("to lift the ban, run `tollgate counters reset {key}`"));
    }
    line("used", format!("{}%", used_percent(row)));
    if is_concurrent(row) {
        line("in flight", row.held.to_string());
    } else {
        line("hits", cell(row.hits));
        if row.debt > 0 {
            line("debt", style.tone(Tone::Bad, row.debt));
        }
        line("reserved", row.held.to_string());
    }
    if row.requests > 0 {
        line("", counted(row.requests, "running request"));
    }
    for id in &row.reservations {
        line("", format!("reservation {}", sanitize(id)));
    }
    if row.more_reservations || row.requests > 0 {
        line("", format!("for all reservations, run `tollgate reservations list --key {key}`"));
    }
    if row.leased > 0 {
        line("leased", row.leased.to_string());
    }
    row.leases.iter().for_each(|lease| line("", lease_text(lease, style)));
    if row.more_leases {
        line("", "only the largest leases of this counter are shown".to_owned());
    }
    if row.stranded > 0 {
        let hits = counted(row.stranded, "leased hit");
        line("", format!("{hits} will count as used unless the leases are renewed"));
    }
    let remaining = match remaining(row) {
        Some(0) => style.tone(Tone::Bad, 0),
        remaining => cell(remaining),
    };
    line("remaining", remaining);
    if !is_concurrent(row) {
        line("resets in", cell(row.reset_after_seconds.map(countdown)));
    }
    text
}

/// Shows the hits before and after a reset, like the audit log. The `hits` of credits omit those
/// before the latest top-up, so they do not show the change.
pub(super) fn reset_text(Reset { reset, dry_run, released, .. }: &Reset, style: &Style) -> String {
    let verb = if *dry_run { "Would reset" } else { "Reset" };
    let label = sanitize(counter_label(&reset.label));
    let before = reset.hits.map_or_else(|| "unknown".to_owned(), |hits| hits.to_string());
    let mut text = match reset.limit.as_ref().and_then(|limit| limit.window.as_deref()) {
        Some("never") => {
            format!("{verb} {label} to its starting balance plus its unspent top-ups\n")
        }
        _ => format!("{verb} {label}: {before} -> 0 hits\n"),
    };
    if let Some(until) = &reset.banned_until {
        let verb = if *dry_run { "Would lift" } else { "Lifted" };
        text.push_str(&format!("{verb} its ban, which was to end at {}\n", sanitize(until)));
    }
    if !released.is_empty() {
        text.push_str(&reservations::released_text(released, *dry_run, style));
    }
    let freed = released.iter().flat_map(|row| &row.holds).filter(|hold| hold.key == reset.key);
    let freed = freed.fold(0_u64, |sum, hold| sum.saturating_add(hold.hits));
    if let held @ 1.. = reset.held.saturating_sub(freed) {
        text.push_str(&format!(
            "Reservations still hold {} of this counter. Release them with `tollgate \
             reservations release --key {}`.\n",
            counted(held, "hit"),
            sanitize(&reset.key)
        ));
    }
    text
}

fn is_concurrent(row: &CounterRow) -> bool {
    row.limit.as_ref().is_some_and(LimitRow::is_concurrent)
}

/// An unlimited quota has no meaningful rest.
fn remaining(row: &CounterRow) -> Option<u64> {
    row.remaining.filter(|_| !row.limit.as_ref().is_some_and(|limit| limit.unlimited))
}

fn lease_text(lease: &LeaseRow, style: &Style) -> String {
    let LeaseRow { holder, hits, spent, silent, ends_after_seconds } = lease;
    let expiry = countdown(*ends_after_seconds);
    let state = match silent {
        true => style.tone(Tone::Bad, format!("lease not renewed; expires in {expiry}")),
        false => format!("{spent} used so far"),
    };
    format!("{hits} leased by {}, {state}", sanitize(holder))
}

/// The used share of the quota, with reserved and leased hits. `fill_percent` is only the fallback,
/// because it dates from the last hit and is rounded twice.
fn used_percent(row: &CounterRow) -> u64 {
    let capacity = row.limit.as_ref().and_then(|limit| limit.burst.or(limit.limit));
    let used = row.hits.map(|hits| hits.saturating_add(row.held).saturating_add(row.leased));
    let exact = used
        .zip(capacity)
        .and_then(|(hits, capacity)| hits.saturating_mul(100).checked_div(capacity));
    exact.unwrap_or(row.fill_percent.into()).min(100)
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::json_output_tests::limit;

    fn row() -> CounterRow {
        let label = "tollgate limit=plan client=acme".to_owned();
        CounterRow { key: "0".repeat(32), label, ..CounterRow::default() }
    }

    #[test]
    fn counter_without_limit_is_explained() {
        assert!(show(&row(), &Style::default()).contains(NO_LIMIT));
        let page = |counters| Counters { counters, ..Counters::default() };
        assert!(list(&page(vec![row()]), &Style::default()).contains(NO_LIMIT));
        assert_eq!(list(&page(Vec::new()), &Style::default()).lines().count(), 1);
    }

    #[test]
    fn used_share_is_exact() {
        for (hits, burst, expected) in [
            (Some(1), 5, 20),
            (Some(999), 1_000, 99),
            (Some(u64::MAX), 5, 100),
            (Some(0), 0, 19),
            (None, 5, 19),
        ] {
            let limit = Some(LimitRow { burst: Some(burst), ..limit() });
            let row = CounterRow { hits, limit, fill_percent: 19, ..row() };
            assert_eq!(used_percent(&row), expected, "{hits:?} of {burst}");
        }
        let limit = Some(LimitRow { burst: Some(10), ..limit() });
        assert_eq!(
            used_percent(&CounterRow { hits: Some(1), held: 2, leased: 4, limit, ..row() }),
            70
        );
    }

    #[test]
    fn ban_is_shown_with_its_end() {
        let (until, style) = ("2027-01-04T13:00:00Z", &Style::default());
        let banned = CounterRow { banned_until: Some(until.to_owned()), ..row() };
        let page = Counters { counters: vec![banned.clone()], ..Counters::default() };
        let reset = Reset { reset: banned.clone(), ..Reset::default() };
        for text in [show(&banned, style), list(&page, style), reset_text(&reset, style)] {
            assert!(text.contains(until), "{text}");
        }
    }

    #[test]
    fn reset_snapshot() {
        let reset = Reset { reset: CounterRow { hits: Some(3), ..row() }, ..Reset::default() };
        assert_eq!(reset_text(&reset, &Style::default()), "Reset plan client=acme: 3 -> 0 hits\n");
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
            show(&CounterRow { leased: 45, stranded: 15, leases, ..row() }, &Style::default());
        for values in [&["45"][..], &["30", "node a", "7"], &["12", "gone\u{fffd}", "1s"], &["15"]]
        {
            let has_all = |line: &str| values.iter().all(|value| line.contains(value));
            assert!(text.lines().any(has_all), "{values:?}: {text}");
        }
    }
}
