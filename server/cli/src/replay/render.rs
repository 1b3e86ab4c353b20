//! The report of a replay as tables.

use tollgate_core::text::counted;
use tollgate_offline::replay::report::{Changes, LimitReport, Report};

use crate::output::{Style, Table, Tone, human_count, sanitize};

/// Routes and kinds of changes that are listed without `-o wide`.
const ROWS_MAX: usize = 20;

/// The callers that would be denied, for `-o name`.
pub(super) fn names(report: &Report) -> Vec<String> {
    let callers = report.limits.iter().flat_map(|limit| &limit.top);
    callers.filter(|caller| caller.denied > 0).map(|caller| caller.caller.clone()).collect()
}

pub(super) fn text(report: &Report, style: &Style) -> String {
    let mut sections = vec![summary(report)];
    if let Some(changes) = report.changes.as_ref().filter(|changes| changes.callers > 0) {
        sections.extend(changed(changes, style));
    }
    sections.extend(report.limits.iter().map(|it| limit(it, style)));
    let mut routes = Table::new(&["ROUTE", ">REQUESTS", ">DENIED", ">PEAK/MIN"]);
    for route in shown(&report.routes, style) {
        routes.row(row(&route.route, &[route.requests, route.denied, route.peak_per_minute]));
    }
    sections.push(routes.text(style, "no request matched a route") + &more(&report.routes, style));
    sections.join("\n")
}

fn summary(report: &Report) -> String {
    let mut text = String::new();
    let mut line =
        |name: &str, value: String| text.push_str(&format!("{name:<11}{}\n", sanitize(&value)));
    let formats = Vec::from_iter(report.formats.keys().map(String::as_str)).join(", ");
    let Report { first, last, .. } = report;
    line(
        "requests",
        format!("{} from {first} to {last} ({formats})", human_count(report.requests)),
    );
    let reasons =
        report.reasons.iter().map(|(reason, it)| format!("{} {reason}", human_count(*it)));
    let reasons = if report.denied > 0 {
        format!(": {}", Vec::from_iter(reasons).join(", "))
    } else {
        String::new()
    };
    let share = report.denied as f64 * 100.0 / report.requests.max(1) as f64;
    line("denied", format!("{} ({share:.1}%){reasons}", human_count(report.denied)));
    for skipped in &report.skipped {
        let lines = counted(human_count(skipped.lines), "line");
        line("skipped", format!("{lines}: {}; the first is {}", skipped.reason, skipped.first));
    }
    if report.unordered > 0 {
        line(
            "unordered",
            format!("{}, sorted by time", counted(human_count(report.unordered), "line")),
        );
    }
    if let Some(logged) = &report.differs_from_log {
        let first =
            logged.first.first().map(|line| format!("; the first is {line}")).unwrap_or_default();
        line(
            "differing",
            format!(
                "{} from the log's own{first}",
                counted(human_count(logged.requests), "verdict")
            ),
        );
    }
    if let Some(changes) = &report.changes {
        line("changed", changes.summary());
    }
    text
}

fn changed(changes: &Changes, style: &Style) -> [String; 2] {
    let mut outcomes = Table::new(&["BEFORE", "AFTER", ">REQUESTS"]);
    for outcome in shown(&changes.outcomes, style) {
        outcomes.row([
            outcome.before.clone(),
            outcome.after.clone(),
            human_count(outcome.requests),
        ]);
    }
    let mut callers = Table::new(&["CALLER", ">NEWLY DENIED", ">NEWLY ALLOWED", ">OTHER"]);
    for caller in &changes.top {
        let counts = caller.counts;
        callers
            .row(row(&caller.caller, &[counts.newly_denied, counts.newly_allowed, counts.other]));
    }
    [outcomes.text(style, "") + &more(&changes.outcomes, style), callers.text(style, "")]
}

fn limit(limit: &LimitReport, style: &Style) -> String {
    let number = |needed: Option<u64>| needed.map_or("more burst".to_owned(), human_count);
    let (peaks, needed) = (limit.peaks, limit.needed);
    let title =
        style.tone(Tone::Heading, sanitize(&format!("limit {}: {}", limit.title(), limit.quota())));
    let mut text = format!(
        "{title}\ndenied     {} of {}, {} of {}\npeaks      {} median, {} at the 99th percentile, {} highest\n\
         to deny    1% of callers: {}, 0.1%: {}, none: {}{}\n",
        human_count(limit.denied),
        counted(human_count(limit.requests), "request"),
        human_count(limit.denied_callers),
        counted(human_count(limit.callers), "caller"),
        human_count(peaks.median),
        human_count(peaks.p99),
        human_count(peaks.max),
        number(needed.deny_1_percent),
        number(needed.deny_1_permille),
        number(needed.deny_none),
        if limit.moves_burst { " (as rate and burst)" } else { "" },
    );
    if !limit.top.is_empty() {
        let mut callers = Table::new(&["CALLER", ">REQUESTS", ">DENIED", ">PEAK", ">NEEDS"]);
        for caller in &limit.top {
            let name = if caller.caller.is_empty() { "(all)" } else { &caller.caller };
            let counts = row(name, &[caller.requests, caller.denied, caller.peak]);
            callers.row(counts.into_iter().chain([number(caller.needed)]));
        }
        text.push_str(&callers.text(style, ""));
    }
    text
}

fn row(name: &str, counts: &[u64]) -> Vec<String> {
    [name.to_owned()].into_iter().chain(counts.iter().copied().map(human_count)).collect()
}

fn shown<'a, T>(all: &'a [T], style: &Style) -> &'a [T] {
    if style.wide { all } else { &all[..all.len().min(ROWS_MAX)] }
}

fn more<T>(all: &[T], style: &Style) -> String {
    match all.len() - shown(all, style).len() {
        0 => String::new(),
        count => format!("and {count} more; `-o wide` lists all\n"),
    }
}
