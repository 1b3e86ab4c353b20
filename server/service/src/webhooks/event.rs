//! The events that wait for webhooks, and their bodies.

use aws_lc_rs::digest;
use bytes::Bytes;
use serde_json::{Map, Value, json};
use tollgate_config::WebhookEvent;
use tollgate_core::bucket::{Account, Entry, EntryKind, Line, Span};
use tollgate_core::key::Key;
use tollgate_core::plan::Label;
use tollgate_core::store::DurableCounter;
use tollgate_core::time::Wall;
use tollgate_core::traffic::Phase;
use tollgate_registry::EndedRollout;
use tollgate_runtime::share::CallerId;
use tollgate_telemetry::time_format::rfc3339;

use crate::ledger::CounterName;
use crate::snapshot::Authorization;

/// Names an event on every node, for as long as it waits.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum EventId {
    Notice(Key, Wall),
    Rollout(Bytes),
}

/// The waiting events of one counter or rollout, which are sent in order.
pub(super) enum Source {
    Counter(Key, DurableCounter),
    Rollout(Box<EndedRollout>),
}

/// Names a source.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum SourceId {
    Counter(Key),
    Rollout(Bytes),
}

/// A waiting event.
pub(super) struct Event {
    pub(super) id: EventId,
    /// The name under which a webhook asks for it.
    pub(super) kind: WebhookEvent,
    pub(super) at: Wall,
    entry: Option<Entry>,
}

impl Source {
    pub(super) fn id(&self) -> SourceId {
        match self {
            Self::Counter(key, _) => SourceId::Counter(*key),
            Self::Rollout(ended) => SourceId::Rollout(ended.key.clone()),
        }
    }

    /// The waiting events, oldest first.
    pub(super) fn events(&self) -> Vec<Event> {
        match self {
            Self::Counter(key, counter) => {
                let event = |entry: Entry| Event {
                    id: EventId::Notice(*key, entry.at),
                    kind: match entry.kind {
                        EntryKind::Threshold(_) => WebhookEvent::ThresholdReached,
                        // Whoever bills a total needs its corrections.
                        EntryKind::Total | EntryKind::Correction => WebhookEvent::WindowClosed,
                    },
                    at: entry.at,
                    entry: Some(entry),
                };
                counter.account().into_iter().flat_map(Account::events).map(event).collect()
            }
            Self::Rollout(ended) => {
                let (id, at) = (EventId::Rollout(ended.key.clone()), ended.rollout.changed);
                vec![Event { id, kind: WebhookEvent::RolloutEnded, at, entry: None }]
            }
        }
    }

    /// The client of a counter that has one; any other source stands for itself.
    pub(super) fn caller_id(&self) -> CallerId {
        let Self::Counter(_, counter) = self else { return CallerId::default() };
        let name = CounterName::parse(&counter.text);
        let client = name.as_ref().and_then(CounterName::client);
        CallerId::from_names(client.or(Some(&counter.text)), None).unwrap_or_default()
    }

    /// The body of one of its events.
    pub(super) fn body(&self, event: &Event, authorization: &Authorization) -> String {
        let data = match (self, &event.entry) {
            (Self::Counter(_, counter), Some(entry)) => counter_data(counter, entry, authorization),
            (Self::Rollout(ended), _) => {
                let rollout = &ended.rollout;
                let is_promoted = rollout.state.phase == Phase::Promoted;
                json!({
                    "rollout": *rollout.name,
                    "result": if is_promoted { "promoted" } else { "rolled_back" },
                    "from": *rollout.from,
                    "to": *rollout.to,
                    "reason": rollout.reason,
                })
            }
            (Self::Counter(..), None) => Value::Null,
        };
        let kind = match &event.entry {
            Some(Entry { kind: EntryKind::Correction, .. }) => json!("usage.corrected"),
            _ => json!(event.kind),
        };
        json!({"type": kind, "timestamp": rfc3339(event.at), "data": data}).to_string()
    }
}

impl Event {
    /// The value of `webhook-id`. It is a hash, so that it has no dot and shows no counter's key.
    pub(super) fn message_id(&self) -> String {
        let mut context = digest::Context::new(&digest::SHA256);
        match &self.id {
            EventId::Notice(key, _) => {
                context.update([key.high(), key.low()].map(u64::to_be_bytes).as_flattened());
            }
            EventId::Rollout(key) => context.update(key),
        }
        context.update(&self.at.as_nanos().to_be_bytes());
        let hash = context.finish().as_ref().first_chunk().map_or(0, |it| u128::from_be_bytes(*it));
        format!("msg_{hash:032x}")
    }
}

fn counter_data(counter: &DurableCounter, entry: &Entry, authorization: &Authorization) -> Value {
    let name = CounterName::parse(&counter.text);
    let values = name.iter().flat_map(|name| &name.values);
    let values: Map<_, _> = values.map(|it| (it.key.to_owned(), it.value.into())).collect();
    let client = name.as_ref().and_then(CounterName::client);
    let record = client.and_then(|client| authorization.client(client));
    // Credits have windows only for their history.
    let has_window = !matches!(entry.kind, EntryKind::Threshold(_))
        || counter.account().is_some_and(|it| !it.is_endless);
    let mut data = json!({
        "limit": name.as_ref().map(|name| authorization.renames.limits.current(name.limit)),
        "client": client,
        "labels": record.map(|record| record.labels.clone()).unwrap_or_default(),
        "values": values,
        "used": entry.window.hits,
        "quota": entry.quota,
        "window_start": has_window.then(|| rfc3339(entry.window.starts)),
        "window_end": has_window.then(|| rfc3339(entry.window.ends)),
    });
    if let EntryKind::Threshold(threshold) = entry.kind {
        data["threshold"] = threshold.percent().into();
        if let Some(hits) = threshold.hits() {
            data["threshold_remaining"] = hits.into();
        }
        data["denied"] = entry.is_denial().into();
    } else {
        let line = line_of(entry, counter.account());
        let sign = if entry.kind == EntryKind::Correction { -1 } else { 1 };
        data["used"] = (sign * 0_i64.saturating_add_unsigned(line.hits)).into();
        data["estimated"] = (sign * 0_i64.saturating_add_unsigned(line.estimated)).into();
        let tier = line.terms.as_ref().and_then(|terms| terms.tier.as_deref());
        data["tier"] = tier.map(|tier| authorization.renames.tiers.current(tier)).into();
        data["quota"] = line.terms.map_or(entry.quota, |terms| terms.quota).into();
    }
    if name.is_none_or(|name| name.is_truncated) {
        data["counter"] = Label::printable(&counter.text).into();
    }
    data
}

/// The hits of a total or a correction, with their terms.
fn line_of(entry: &Entry, account: Option<&Account>) -> Line {
    let span = Span::window(entry.window.starts);
    match &entry.lines[..] {
        [line] if entry.kind == EntryKind::Correction => line.clone(),
        [] => {
            let total = account.and_then(|account| account.closed_total(entry.window.starts));
            Line::sum(&total.map(|total| total.lines).unwrap_or_default(), span, entry.window.hits)
        }
        lines => Line::sum(lines, span, entry.window.hits),
    }
}
