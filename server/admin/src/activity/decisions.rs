//! Filters this node's rings of decisions and events.

use tollgate_admin_api::view::{Activity, DecisionRow, EntryView, EventRow};
use tollgate_core::plan::Label;
use tollgate_telemetry::activity::{Collected, DecisionSample, Event, Subject};
use tollgate_telemetry::time_format::{self, rfc3339_millis};

use super::query::ActivityQuery;
use crate::caller;
use crate::counters::{format_key, label_contains};
use crate::status::LocalNode;

/// Adds the newest decisions that match. Where there are too many, denials go first.
pub(super) fn add_decisions(
    all: &mut Activity,
    node: &LocalNode,
    collected: &Collected,
    query: &ActivityQuery,
) {
    let after = query.after.item_of(node.instance);
    let [denied, allowed] =
        [&collected.denied, &collected.allowed].map(|ring| ring.newer_than(after.unwrap_or(0)));
    let (mut decisions, mut shown) = (0, Vec::new());
    for (number, sample) in denied.chain(allowed).filter(|(_, sample)| is_match(sample, query)) {
        decisions += u64::from(sample.weight);
        if shown.len() < query.rows {
            shown.push((number, sample));
        } else {
            all.cut.insert("decisions".to_owned());
        }
    }
    // Decisions of one millisecond keep their order.
    shown.sort_unstable_by_key(|(number, _)| u64::MAX - number);
    all.decisions = shown.into_iter().map(|(_, sample)| row(sample, &node.name)).collect();
    all.decisions_not_shown =
        after.map_or(0, |_| decisions.saturating_sub(all.decisions.len() as u64));
}

fn is_match(sample: &DecisionSample, query: &ActivityQuery) -> bool {
    let ActivityQuery { limit, contains, verdicts, apis, .. } = query;
    (verdicts.is_empty() || verdicts.contains(&sample.verdict))
        && (apis.is_empty() || apis.contains(&sample.api))
        && sample.details.limit_name.as_deref().unwrap_or_default().contains(limit)
        && (contains.is_empty() || mentions(sample, contains))
}

fn mentions(sample: &DecisionSample, text: &str) -> bool {
    let is_in_subject = match &sample.details.subject {
        Subject::Descriptor { label, .. } => label_contains(label, text),
        Subject::Request { route, line, identity, address, limits } => {
            let names =
                identity.iter().flat_map(|one| [one.user.as_deref(), one.client.as_deref()]);
            [route.as_deref(), Some(line.as_str()), limits.as_deref()]
                .into_iter()
                .chain(names)
                .flatten()
                .any(|part| part.contains(text))
                || address.is_some_and(|address| address.to_string().contains(text))
        }
    };
    let is_trace = |trace_id: u128| u128::from_str_radix(text, 16) == Ok(trace_id);
    is_in_subject || sample.details.reason.contains(text) || sample.trace_id.is_some_and(is_trace)
}

fn row(sample: &DecisionSample, node: &str) -> DecisionRow {
    let details = &sample.details;
    let wait = details.limit.and_then(|limit| limit.retry_after);
    let mut row = DecisionRow {
        at: rfc3339_millis(sample.at),
        node: node.to_owned(),
        api: sample.api.name().to_owned(),
        verdict: sample.verdict.name().to_owned(),
        reason: details.reason.to_owned(),
        limit: details.limit_name.as_deref().map(str::to_owned),
        key: details.limit.map(|limit| format_key(limit.key)),
        remaining: details.limit.map(|limit| limit.remaining),
        retry_after_seconds: wait.map(time_format::seconds),
        trace_id: sample.trace_id.map(|trace_id| format!("{trace_id:032x}")),
        ..DecisionRow::default()
    };
    match &details.subject {
        Subject::Descriptor { label, .. } => {
            row.subject = Label::printable(label);
            if let Some((domain, entries)) = Label::parse(label) {
                row.domain = Some(domain.to_owned());
                row.entries = entries.into_iter().map(EntryView::from).collect();
            }
        }
        Subject::Request { route, line, identity, address, limits } => {
            row.subject = Label::printable(line);
            row.route = route.as_deref().map(str::to_owned);
            let identity = identity.as_deref().filter(|identity| !identity.is_anonymous);
            let name = identity.and_then(|one| one.user.as_deref().or(one.client.as_deref()));
            row.identity = name.map(Label::printable);
            row.applied = limits.as_deref().map(Label::printable);
            row.caller = identity.map(caller::view);
            row.address = address.map(|address| address.to_string());
        }
    }
    row
}

/// The newest events that match: one more than is shown, which tells that the list is cut.
pub(super) fn events(
    node: &LocalNode,
    collected: &Collected,
    query: &ActivityQuery,
) -> Vec<EventRow> {
    let after = query.after.item_of(node.instance).unwrap_or(0);
    let is_match = |event: &&Event| {
        event.name.contains(&query.contains) || event.text.contains(&query.contains)
    };
    let row = |event: &Event| EventRow {
        at: rfc3339_millis(event.at),
        node: node.name.clone(),
        level: event.level.as_str().to_ascii_lowercase(),
        event: event.name.clone(),
        text: event.text.clone(),
    };
    let events = collected.events.newer_than(after).map(|(_, event)| event);
    events.filter(is_match).take(query.rows + 1).map(row).collect()
}
