//! Delivers events to webhooks, at least once.
//!
//! An event is part of the replicated state that it reports on, and stays there until it is
//! acknowledged. One node reads the waiting events again and again, apart from all decisions. It
//! remembers in memory which webhook has which, so its successor may send some again.

mod event;
mod request;
mod sender;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{Stream, StreamExt as _, stream};
use tokio::task::yield_now;
use tokio::time::sleep;
use tollgate_config::Webhook;
use tollgate_core::command::{AccountAction, AccountUpdate};
use tollgate_registry::Registry;
use tollgate_telemetry::metrics;

use self::event::{Event, EventId, Source};
use self::sender::{Progress, Sender};
use crate::decide::Decider;
use crate::events::{self, log};
use crate::ledger::{AccountCursor, Groups};

/// The pause between two reads of all waiting events.
const PASS_INTERVAL: Duration = Duration::from_millis(500);

/// An event is given up at this age.
const AGE_MAX: Duration = Duration::from_secs(3 * 86_400);

/// How long events wait on a node without webhooks, whose file may be about to get them.
const UNWANTED_AGE_MAX: Duration = Duration::from_secs(600);

/// How long an acknowledged event stays marked as delivered: a sender may still have a copy of it.
const REMEMBERED_FOR: Duration = Duration::from_secs(600);

/// Counters that are read without a pause.
const COUNTERS_PER_STEP: usize = 256;

/// Events that one command acknowledges.
const EVENTS_PER_COMMAND: usize = 256;

/// Delivers events whenever it is this node's turn. Never returns.
pub async fn deliver(decider: &Decider, registry: &Registry) {
    let (outbox, mut progress) =
        (Outbox { decider, registry }, HashMap::<Arc<str>, Progress>::new());
    loop {
        sleep(PASS_INTERVAL).await;
        if !decider.ledger().is_coordinator() {
            progress.clear();
            continue;
        }
        let webhooks = Arc::clone(&decider.snapshot().authorization.webhooks);
        let own =
            |it: &Webhook| (Arc::clone(&it.name), progress.remove(&it.name).unwrap_or_default());
        progress = webhooks.iter().map(own).collect();
        let all: Vec<_> =
            webhooks.iter().filter_map(|it| Some((it, progress.get(&it.name)?))).collect();
        let sending =
            join_all(all.iter().map(|(it, progress)| Sender::new(&outbox, it, progress).run()));
        let is_current = || Arc::ptr_eq(&webhooks, &decider.snapshot().authorization.webhooks);
        let acknowledging = async {
            while decider.ledger().is_coordinator() && is_current() {
                outbox.acknowledge(&all).await;
                sleep(PASS_INTERVAL).await;
            }
        };
        tokio::select! {
            _ = sending, if !all.is_empty() => {}
            () = acknowledging => {}
        }
    }
}

/// The events that are not acknowledged.
struct Outbox<'a> {
    decider: &'a Decider,
    registry: &'a Registry,
}

impl Outbox<'_> {
    /// One pass over them, in steps.
    fn sources(&self) -> impl Stream<Item = Vec<Source>> {
        let rollouts =
            self.registry.ended_rollouts().into_iter().map(Box::new).map(Source::Rollout);
        let first = (self.decider.totals().notifying > 0).then(AccountCursor::default);
        let counters = stream::unfold(
            (first, self.decider.ledger().accounts(Groups::ALL)),
            async |(mut cursor, mut accounts)| {
                cursor?;
                let mut found = Vec::new();
                while let Some(from) = cursor.filter(|_| found.len() < COUNTERS_PER_STEP) {
                    cursor = accounts.read_notifying(from, &mut found).await;
                }
                // A long backlog must leave this thread time to accept connections.
                sleep(Duration::from_millis(1)).await;
                Some((
                    found.into_iter().map(|(key, it)| Source::Counter(key, it)).collect(),
                    (cursor, accounts),
                ))
            },
        );
        stream::iter([rollouts.collect()]).chain(counters)
    }

    fn age(&self, event: &Event) -> Duration {
        self.decider.ledger().wall().max(self.decider.now().epoch).since(event.at)
    }

    /// Removes the events that all their webhooks have, or that are too old. A failure is left to the
    /// next pass.
    async fn acknowledge(&self, webhooks: &[(&Webhook, &Progress)]) {
        let (started, mut steps) =
            (self.decider.clock().monotonic(), std::pin::pin!(self.sources()));
        while let Some(sources) = steps.next().await {
            let (mut updates, mut expired, mut overflown) = (Vec::new(), 0, 0);
            for source in &sources {
                let before = updates.len();
                for event in source.events() {
                    let Some(is_delivered) = self.outcome(&event, webhooks) else { continue };
                    expired += u64::from(!is_delivered);
                    match event.id {
                        EventId::Notice(key, at) => {
                            updates.push(AccountUpdate {
                                key,
                                action: AccountAction::Acknowledge(at),
                            });
                        }
                        EventId::Rollout(key) => {
                            let _ = self.registry.acknowledge_rollout(&key).await;
                        }
                    }
                }
                if let Source::Counter(_, counter) = source
                    && updates.len() > before
                {
                    overflown += counter.account().map_or(0, |it| u64::from(it.notices_dropped));
                }
                // One counter can have thousands of events.
                yield_now().await;
            }
            let mut is_acknowledged = true;
            for updates in updates.chunks(EVENTS_PER_COMMAND) {
                if self.decider.update_accounts(updates.to_vec()).await.is_err() {
                    is_acknowledged = false;
                    break;
                }
                yield_now().await;
            }
            if is_acknowledged {
                report_dropped("expired", expired);
                report_dropped("overflow", overflown);
            }
        }
        for (_, progress) in webhooks {
            let mut events = progress.events.borrow_mut();
            events.retain(|_, delivery| started.since(delivery.seen_at) < REMEMBERED_FOR);
            events.shrink_to(COUNTERS_PER_STEP);
        }
    }

    /// Whether every webhook that wants an event has it; `None` while its delivery goes on.
    fn outcome(&self, event: &Event, webhooks: &[(&Webhook, &Progress)]) -> Option<bool> {
        let mut is_delivered = true;
        for (_, progress) in webhooks.iter().filter(|(it, _)| it.events.contains(&event.kind)) {
            let mut events = progress.events.borrow_mut();
            is_delivered &= events.get_mut(&event.id).is_some_and(|delivery| {
                delivery.seen_at = self.decider.clock().monotonic();
                delivery.retry_at.is_none()
            });
        }
        match webhooks {
            [] => (self.age(event) > UNWANTED_AGE_MAX).then_some(true),
            _ if is_delivered => Some(true),
            // After a long stop, old events still get their attempts.
            _ => (self.age(event) > AGE_MAX && was_tried(event, webhooks)).then_some(false),
        }
    }
}

fn was_tried(event: &Event, webhooks: &[(&Webhook, &Progress)]) -> bool {
    let mut wanting = webhooks.iter().filter(|(it, _)| it.events.contains(&event.kind));
    wanting.all(|(_, progress)| progress.was_tried(&event.id))
}

fn report_dropped(reason: &'static str, number: u64) {
    if number > 0 {
        metrics::count_dropped_events(reason, number);
        log!(
            events::WEBHOOK_EVENTS_DROPPED,
            reason,
            number,
            "gave up events that a webhook has not received"
        );
    }
}
