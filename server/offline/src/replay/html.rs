//! Renders a report as one page without scripts or other files.

use std::fmt::{self, Display, Formatter};
use std::time::Duration;

use tollgate_config::HumanDuration;
use tollgate_core::text::counted;
use tollgate_core::time::{NANOS_PER_SECOND, Wall};
use tollgate_telemetry::time_format::rfc3339;

use super::report::{Changes, LimitReport, Report, Timeline};
use crate::markup::Escaped;

const HEAD: &str = r#"<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<meta name="viewport" content="width=device-width, initial-scale=1">"#;

struct Page<'a> {
    report: &'a Report,
    title: &'a str,
}

/// The page for a replay of the configuration with this name.
pub fn html(report: &Report, title: &str) -> String {
    Page { report, title }.to_string()
}

impl Display for Page<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (report, title) = (self.report, Escaped(self.title));
        writeln!(f, "{HEAD}\n<title>Replay of {title}</title>")?;
        writeln!(
            f,
            "<style>\n{}</style>\n<main>\n<h1>Replay of {title}</h1>",
            include_str!("page.css")
        )?;
        let Report { first, last, denied, .. } = report;
        let requests = counted(report.requests, "request");
        writeln!(f, "<p>{requests} from {first} to {last}; {denied} denied.</p>")?;
        for note in report.notes() {
            writeln!(f, r#"<p class="warning">{}</p>"#, Escaped(&note))?;
        }
        timeline(f, &report.timeline)?;
        if let Some(all) = &report.changes {
            changes(f, all)?;
        }
        report.limits.iter().try_for_each(|one| limit(f, one))?;
        writeln!(f, "<h2>Routes</h2>")?;
        table(f, &["Route", "Requests", "Denied", "Peak per minute"], &report.routes, |f, it| {
            cells(f, &it.route, &[&it.requests, &it.denied, &it.peak_per_minute])
        })?;
        writeln!(f, "<h2>Denials</h2>")?;
        table(f, &["Reason", "Requests"], &report.reasons, |f, (reason, it)| {
            cells(f, reason, &[it])
        })?;
        writeln!(
            f,
            "<h2>Skipped lines</h2>\n<p>{} out of order were sorted.</p>",
            counted(report.unordered, "line")
        )?;
        table(f, &["Reason", "Lines", "First"], &report.skipped, |f, it| {
            cells(f, &it.reason, &[&it.lines, &Escaped(&it.first)])
        })?;
        writeln!(f, "</main>")
    }
}

fn timeline(f: &mut Formatter<'_>, timeline: &Timeline) -> fmt::Result {
    let intervals = || timeline.allowed.iter().zip(&timeline.denied).zip(0_u64..);
    let top = intervals().map(|((allowed, denied), _)| allowed + denied).max().unwrap_or(0).max(1);
    let (count, step) = (timeline.allowed.len() as u64, timeline.step_seconds);
    let time =
        |index| rfc3339(Wall::from_nanos((timeline.start + index * step) * NANOS_PER_SECOND));
    writeln!(
        f,
        r#"<figure><figcaption><span>Requests per {}, up to {top}</span><span><b class="ok">allowed</b> <b class="bad">denied</b></span></figcaption>
<svg class="timeline" role="img" aria-label="Requests over time" viewBox="0 0 {count} 100" preserveAspectRatio="none">"#,
        HumanDuration(Duration::from_secs(step))
    )?;
    for ((allowed, denied), index) in intervals().filter(|((one, other), _)| **one + **other > 0) {
        let [low, high] = [allowed, denied].map(|requests| *requests as f64 * 100.0 / top as f64);
        write!(f, "<g><title>{}: {allowed} allowed, {denied} denied</title>", time(index))?;
        for (class, y, height) in [("ok", 100.0 - low, low), ("bad", 100.0 - low - high, high)] {
            write!(
                f,
                r#"<rect class="{class}" x="{index}" y="{y:.2}" width="0.9" height="{height:.2}"/>"#
            )?;
        }
        writeln!(f, "</g>")?;
    }
    writeln!(
        f,
        r#"</svg><div class="axis"><span>{}</span><span>{}</span></div></figure>"#,
        time(0),
        time(count)
    )
}

fn changes(f: &mut Formatter<'_>, changes: &Changes) -> fmt::Result {
    writeln!(f, "<h2>Changes</h2>\n<p>{}.</p>", changes.summary())?;
    table(f, &["Before", "After", "Requests"], &changes.outcomes, |f, it| {
        cells(f, &it.before, &[&Escaped(&it.after), &it.requests])
    })?;
    table(f, &["Caller", "Newly denied", "Newly allowed", "Other"], &changes.top, |f, it| {
        cells(f, &it.caller, &[&it.counts.newly_denied, &it.counts.newly_allowed, &it.counts.other])
    })
}

fn limit(f: &mut Formatter<'_>, limit: &LimitReport) -> fmt::Result {
    let LimitReport { denied, denied_callers, peaks, needed, .. } = limit;
    writeln!(f, "<h2>{}: {}</h2>", Escaped(&limit.title()), Escaped(&limit.quota()))?;
    writeln!(
        f,
        "<p>It denies {denied} of {} and {denied_callers} of {}. The callers' peaks are {} (median), \
         {} (99th percentile) and {} (highest).</p>",
        counted(limit.requests, "request"),
        counted(limit.callers, "caller"),
        peaks.median,
        peaks.p99,
        peaks.max
    )?;
    let number =
        |needed: Option<u64>| needed.map_or("a larger burst".to_owned(), |it| it.to_string());
    let shares = [
        ("1 %", needed.deny_1_percent),
        ("0.1 %", needed.deny_1_permille),
        ("none", needed.deny_none),
    ];
    let heading = if limit.moves_burst { "Rate and burst" } else { "Number" };
    table(f, &["Callers to deny at most", heading], shares, |f, (share, it)| {
        cells(f, share, &[&number(it)])
    })?;
    let scale = peaks.max.max(limit.number.unwrap_or(0)).max(1) as f64 / 100.0;
    let chart = if limit.number.is_some() { "Peak, and the limit as a line" } else { "Chart" };
    table(f, &["Caller", "Requests", "Denied", "Needs", "Peak", chart], &limit.top, |f, it| {
        let name = if it.caller.is_empty() { "all callers" } else { &it.caller };
        cells(f, name, &[&it.requests, &it.denied, &number(it.needed), &it.peak])?;
        let (class, width) = (if it.denied > 0 { "bad" } else { "ok" }, it.peak as f64 / scale);
        write!(
            f,
            r#"<td class="bar"><svg aria-hidden="true"><rect class="{class}" width="{width:.2}%" height="100%"/>"#
        )?;
        if let Some(x) = limit.number.map(|number| number as f64 / scale) {
            write!(f, r#"<line x1="{x:.2}%" x2="{x:.2}%" y1="-40%" y2="140%"/>"#)?;
        }
        f.write_str("</svg></td>")
    })
}

fn table<T>(
    f: &mut Formatter<'_>,
    headings: &[&str],
    rows: impl IntoIterator<Item = T>,
    write_row: impl Fn(&mut Formatter<'_>, T) -> fmt::Result,
) -> fmt::Result {
    let mut rows = rows.into_iter().peekable();
    if rows.peek().is_none() {
        return writeln!(f, "<p>None.</p>");
    }
    writeln!(f, r#"<div class="scroll"><table><tr><th>{}</th></tr>"#, headings.join("</th><th>"))?;
    for row in rows {
        f.write_str("<tr>")?;
        write_row(f, row)?;
        writeln!(f, "</tr>")?;
    }
    writeln!(f, "</table></div>")
}

/// A row's name, and cells that are numbers or escaped.
fn cells(f: &mut Formatter<'_>, name: &str, others: &[&dyn Display]) -> fmt::Result {
    write!(f, "<td>{}</td>", Escaped(name))?;
    others.iter().try_for_each(|cell| write!(f, "<td>{cell}</td>"))
}
