//! Adds up the answers of several nodes, then orders and cuts each list.

use std::cmp::{Ordering, Reverse};
use std::collections::BTreeSet;

use tollgate_admin_api::view::{
    Activity, BreakerRow, EdgeRow, EdgeStatus, EndpointRow, KeyHits, LimitTraffic, NearCounter,
    TrafficRow,
};
use tollgate_telemetry::activity::{LATENCY_BOUNDS, SampleVerdict};

use super::cursor::Cursor;
use super::query::{ActivityQuery, Topic};

/// Adds another node's answer.
pub(super) fn add(all: &mut Activity, other: Activity) {
    all.nodes.extend(other.nodes);
    all.edges.extend(other.edges);
    all.decisions.extend(other.decisions);
    add_to(&mut all.decisions_not_shown, other.decisions_not_shown);
    all.events.extend(other.events);
    all.cut.extend(other.cut);
    all.cursor = format!("{}.{}", all.cursor, other.cursor);
    combine(&mut all.traffic, other.traffic, |one, other| one.api.cmp(&other.api), add_traffic);
    combine(&mut all.limits, other.limits, |one, other| one.limit.cmp(&other.limit), add_limit);
    combine(&mut all.counters, other.counters, |one, other| one.key.cmp(&other.key), add_counter);
    let (endpoints, breakers) = (other.endpoints, other.breakers);
    add_upstreams(all, EdgeStatus { endpoints, breakers, is_cut: false });
}

/// Adds the upstreams of one more edge.
pub(super) fn add_upstreams(all: &mut Activity, status: EdgeStatus) {
    fn endpoint(row: &EndpointRow) -> [&str; 3] {
        [&row.service, &row.endpoint, &row.state]
    }
    fn breaker(row: &BreakerRow) -> [&str; 3] {
        [&row.route, &row.service, &row.state]
    }
    all.cut.extend(status.is_cut.then(|| "upstreams".to_owned()));
    let add_endpoint = |sum: &mut EndpointRow, other: &mut EndpointRow| {
        add_to(&mut sum.in_flight, other.in_flight);
        add_to(&mut sum.openings, other.openings);
        sum.on.append(&mut other.on);
    };
    let add_breaker = |sum: &mut BreakerRow, other: &mut BreakerRow| sum.on.append(&mut other.on);
    combine(
        &mut all.endpoints,
        status.endpoints,
        |a, b| endpoint(a).cmp(&endpoint(b)),
        add_endpoint,
    );
    combine(&mut all.breakers, status.breakers, |a, b| breaker(a).cmp(&breaker(b)), add_breaker);
}

/// Orders limits: the most hits over the limit first, then the most hits.
pub(super) const fn busiest(over: u64, hits: u64) -> Reverse<(u64, u64)> {
    Reverse((over, hits))
}

/// Orders and cuts every list, once all answers are added.
pub(super) fn finish(all: &mut Activity, query: &ActivityQuery) {
    sort(&mut all.nodes, |one, other| one.name.cmp(&other.name));
    drop_replaced_edges(&mut all.edges);
    for row in &mut all.traffic {
        [row.p50_ms, row.p99_ms] =
            [50, 99].map(|percent| percentile(&row.latency_buckets, percent));
    }
    sort(&mut all.limits, |a, b| busiest(a.over, a.hits).cmp(&busiest(b.over, b.hits)));
    if !query.shows(Topic::Limits) {
        truncate(&mut all.limits, query.rows, "limits", &mut all.cut);
    }
    for keys in all.limits.iter_mut().flat_map(|limit| [&mut limit.top_hits, &mut limit.top_over]) {
        sort(keys, |one, other| other.hits.cmp(&one.hits));
        truncate(keys, query.keys, "keys", &mut all.cut);
    }
    sort(&mut all.counters, fullest);
    truncate(&mut all.counters, query.rows, "counters", &mut all.cut);
    cut_decisions(all, query.rows);
    sort(&mut all.events, |one, other| other.at.cmp(&one.at));
    truncate(&mut all.events, query.rows, "events", &mut all.cut);
    let mut cursor = Cursor::parse(&all.cursor).unwrap_or_default();
    if all.nodes.iter().any(|node| node.error.is_some()) {
        cursor.keep_missing(&query.after);
    }
    all.cursor = cursor.to_string();
}

/// Keeps the first `max` rows, and adds the list's name to `cut` if it had more.
pub(super) fn truncate<T>(rows: &mut Vec<T>, max: usize, name: &str, cut: &mut BTreeSet<String>) {
    cut.extend((rows.len() > max).then(|| name.to_owned()));
    rows.truncate(max);
}

/// A stable sort that is compiled once for each type of row.
fn sort<T>(rows: &mut [T], compare: fn(&T, &T) -> Ordering) {
    rows.sort_by(compare);
}

/// Appends rows, and folds those that compare equal into one.
fn combine<T>(
    rows: &mut Vec<T>,
    more: Vec<T>,
    compare: fn(&T, &T) -> Ordering,
    add: fn(&mut T, &mut T),
) {
    rows.extend(more);
    sort(rows, compare);
    rows.dedup_by(|other, sum| {
        let is_same = compare(other, sum).is_eq();
        if is_same {
            add(sum, other);
        }
        is_same
    });
}

const fn add_to(sum: &mut u64, count: u64) {
    *sum = sum.saturating_add(count);
}

fn add_traffic(sum: &mut TrafficRow, other: &mut TrafficRow) {
    add_series(&mut sum.allowed, &mut other.allowed);
    add_series(&mut sum.denied, &mut other.denied);
    add_series(&mut sum.allowed_per_30s, &mut other.allowed_per_30s);
    add_series(&mut sum.denied_per_30s, &mut other.denied_per_30s);
    add_series(&mut sum.latency_buckets, &mut other.latency_buckets);
    add_to(&mut sum.errors, other.errors);
    add_to(&mut sum.late, other.late);
}

/// Aligns them at the end: a node that started later has fewer seconds.
fn add_series(sum: &mut Vec<u64>, other: &mut Vec<u64>) {
    if other.len() > sum.len() {
        std::mem::swap(sum, other);
    }
    sum.iter_mut().rev().zip(other.iter().rev()).for_each(|(sum, count)| add_to(sum, *count));
}

fn add_limit(sum: &mut LimitTraffic, other: &mut LimitTraffic) {
    add_to(&mut sum.hits, other.hits);
    add_to(&mut sum.over, other.over);
    add_to(&mut sum.crossings, other.crossings);
    for (keys, more) in
        [(&mut sum.top_hits, &mut other.top_hits), (&mut sum.top_over, &mut other.top_over)]
    {
        let add = |sum: &mut KeyHits, other: &mut KeyHits| add_to(&mut sum.hits, other.hits);
        combine(keys, std::mem::take(more), |one, other| one.key.cmp(&other.key), add);
    }
}

/// Every member has the same counter; only the denials that each has seen add up.
fn add_counter(sum: &mut NearCounter, other: &mut NearCounter) {
    sum.remaining = sum.remaining.min(other.remaining);
    sum.denied_recently |= other.denied_recently;
    add_to(&mut sum.over, other.over);
}

fn fullest(one: &NearCounter, other: &NearCounter) -> Ordering {
    let left = |row: &NearCounter| row.remaining as f64 / row.number.max(1) as f64;
    let rank = |row: &NearCounter| (!row.is_over(), row.is_over() && row.shadow);
    let by_fill = rank(one).cmp(&rank(other)).then(left(one).total_cmp(&left(other)));
    by_fill.then(other.over.cmp(&one.over)).then_with(|| one.label.cmp(&other.label))
}

/// Leaves out an edge whose stream closed if it has attached again, or a successor of its name has.
fn drop_replaced_edges(edges: &mut Vec<EdgeRow>) {
    let open: Vec<_> = edges.iter().filter(|edge| edge.closed_at.is_none()).cloned().collect();
    edges.retain(|edge| {
        edge.closed_at.as_ref().is_none_or(|closed_at| {
            let replaces = |new: &EdgeRow| {
                new.id == edge.id || new.name == edge.name && new.since >= *closed_at
            };
            !open.iter().any(replaces)
        })
    });
    sort(edges, |one, other| (&one.name, &one.id).cmp(&(&other.name, &other.id)));
}

/// Keeps denials before allowed decisions, and orders the rest by time.
fn cut_decisions(all: &mut Activity, rows: usize) {
    sort(&mut all.decisions, |one, other| other.at.cmp(&one.at));
    let allow = SampleVerdict::Allow.name();
    let denials = all.decisions.iter().filter(|row| row.verdict != allow).count().min(rows);
    let (mut room, before) = ([denials, rows - denials], all.decisions.len());
    all.decisions.retain(|row| {
        let room = &mut room[usize::from(row.verdict == allow)];
        room.checked_sub(1).map(|less| *room = less).is_some()
    });
    all.cut.extend((before > all.decisions.len()).then(|| "decisions".to_owned()));
    add_to(&mut all.decisions_not_shown, (before - all.decisions.len()) as u64);
}

/// The bound of the bucket that holds this percentile; the greatest bound for what is beyond all.
fn percentile(buckets: &[u64], percent: u64) -> Option<f64> {
    let total = buckets.iter().fold(0_u64, |total, count| total.saturating_add(*count));
    let mut left = total.saturating_mul(percent).div_ceil(100);
    let index = buckets.iter().position(|count| {
        left = left.saturating_sub(*count);
        left == 0 && total > 0
    })?;
    let bound = LATENCY_BOUNDS.get(index).or(LATENCY_BOUNDS.last())?;
    Some(bound.as_micros() as f64 / 1_000.0)
}
