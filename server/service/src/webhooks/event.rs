//! The events that wait for webhooks, and their bodies.

use aws_lc_rs::digest;
use bytes::Bytes;
use serde_json::{Map, Value, json};
use tollgate_config::WebhookEvent;
use tollgate_core::bucket::{Line, Notice, Span};
use tollgate_core::key::Key;
use tollgate_core::plan::Label;
use tollgate_core::store::DurableCounter;
use tollgate_core::time::Wall;
use tollgate_core::traffic::Phase;
use tollgate_registry::EndedRollout;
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

/// A waiting event.
pub(super) struct Event {
    pub(super) id: EventId,
    pub(super) kind: WebhookEvent,
    pub(super) at: Wall,
    notice: Option<Notice>,
}

impl Source {
    /// The waiting events, oldest first.
    pub(super) fn events(&self) -> Vec<Event> {
        match self {
            Self::Counter(key, counter) => {
                let event = |notice: &Notice| Event {
                    id: EventId::Notice(*key, notice.at),
                    kind: notice
                        .threshold
                        .map_or(WebhookEvent::WindowClosed, |_| WebhookEvent::ThresholdReached),
                    at: notice.at,
                    notice: Some(*notice),
                };
                counter.account().iter().flat_map(|account| &account.notices).map(event).collect()
            }
            Self::Rollout(ended) => {
                let (id, at) = (EventId::Rollout(ended.key.clone()), ended.rollout.changed);
                vec![Event { id, kind: WebhookEvent::RolloutEnded, at, notice: None }]
            }
        }
    }

    /// The body of one of its events.
    pub(super) fn body(&self, event: &Event, authorization: &Authorization) -> String {
        let data = match (self, &event.notice) {
            (Self::Counter(_, counter), Some(notice)) => {
                counter_data(counter, notice, authorization)
            }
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
        json!({"type": event.kind, "timestamp": rfc3339(event.at), "data": data}).to_string()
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

fn counter_data(counter: &DurableCounter, notice: &Notice, authorization: &Authorization) -> Value {
    let name = CounterName::parse(&counter.text);
    let values = name.iter().flat_map(|name| &name.values);
    let values: Map<_, _> = values.map(|it| (it.key.to_owned(), it.value.into())).collect();
    let client = name.as_ref().and_then(CounterName::client);
    let record = client.and_then(|client| authorization.client(client));
    // Credits have windows only for their history.
    let has_window =
        notice.threshold.is_none() || counter.account().is_some_and(|it| !it.is_endless);
    let mut data = json!({
        "limit": name.as_ref().map(|name| authorization.renames.limits.current(name.limit)),
        "client": client,
        "labels": record.map(|record| record.labels.clone()).unwrap_or_default(),
        "values": values,
        "used": notice.window.hits,
        "quota": notice.quota,
        "window_start": has_window.then(|| rfc3339(notice.window.starts)),
        "window_end": has_window.then(|| rfc3339(notice.window.ends)),
    });
    if let Some(threshold) = notice.threshold {
        data["threshold"] = threshold.percent().into();
        if let Some(hits) = threshold.hits() {
            data["threshold_remaining"] = hits.into();
        }
        data["denied"] = notice.is_denial().into();
    } else if let Some(account) = counter.account() {
        let span = Span::window(notice.window.starts);
        let line = Line::sum(&account.all_lines(), span, notice.window.hits);
        data["estimated"] = line.estimated.into();
        let tier = line.terms.as_ref().and_then(|terms| terms.tier.as_deref());
        data["tier"] = tier.map(|tier| authorization.renames.tiers.current(tier)).into();
        data["quota"] = line.terms.map_or(notice.quota, |terms| terms.quota).into();
    }
    if name.is_none_or(|name| name.is_truncated) {
        data["counter"] = Label::printable(&counter.text).into();
    }
    data
}
