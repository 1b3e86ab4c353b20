//! Sends the waiting events to one webhook, at its own pace.
//!
//! An event that fails waits longer each time, and holds back only later events of its counter. If
//! several retries fail in a row, the receiver may be down, and all retries pause. First attempts
//! have lanes of their own, so that events which the receiver rejects delay no others. Each client has
//! a share of the lanes, and a line of its own for them.

use std::cell::{Cell, RefCell};
use std::collections::{HashMap, HashSet};
use std::future::ready;
use std::time::Duration;

use futures_util::future::join;
use futures_util::{StreamExt as _, stream};
use tokio::time::sleep;
use tollgate_auth::jwks::{HttpFetcher, Proxies};
use tollgate_config::Webhook;
use tollgate_core::share;
use tollgate_core::time::Monotonic;
use tollgate_runtime::backoff::{Backoff, around};
use tollgate_runtime::share::Turns;
use tollgate_telemetry::metrics;

use super::event::{Event, EventId, Source};
use super::request::{self, Failure, LANES};
use super::{Outbox, PASS_INTERVAL};
use crate::events::{self, log};

const EVENT_BACKOFF: Backoff =
    Backoff { first: Duration::from_secs(1), max: Duration::from_secs(600) };

const WEBHOOK_BACKOFF: Backoff =
    Backoff { first: Duration::from_secs(1), max: Duration::from_secs(60) };

/// A denial by another group's limit takes a charge back within this time, and its event with it.
const SETTLING_TIME: Duration = Duration::from_millis(500);

/// Attempts that even an old event gets, which take about a quarter of an hour.
const ATTEMPTS_MIN: u32 = 10;

const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// What one webhook has received, until all have and the events are acknowledged.
#[derive(Default)]
pub(super) struct Progress {
    pub(super) events: RefCell<HashMap<EventId, Delivery>>,
    /// Retries that have failed since the last success.
    failures_in_a_row: Cell<usize>,
    logged_at: Cell<Option<Monotonic>>,
}

/// The state of one event.
#[derive(Clone, Copy)]
pub(super) struct Delivery {
    /// `None` once it is delivered.
    pub(super) retry_at: Option<Monotonic>,
    attempts: u32,
    /// When the event was last known to exist.
    pub(super) seen_at: Monotonic,
}

impl Progress {
    /// Whether an event is delivered, or the receiver had a fair chance to take it from this node.
    pub(super) fn was_tried(&self, id: &EventId) -> bool {
        let is_tried = |it: &Delivery| it.retry_at.is_none() || it.attempts >= ATTEMPTS_MIN;
        self.failures_in_a_row.get() >= LANES * ATTEMPTS_MIN as usize
            || self.events.borrow().get(id).is_some_and(is_tried)
    }
}

pub(super) struct Sender<'a> {
    outbox: &'a Outbox<'a>,
    webhook: &'a Webhook,
    progress: &'a Progress,
    fetcher: HttpFetcher,
    /// The pause that the receiver has asked for.
    paused_until: Cell<Monotonic>,
    retries_paused_until: Cell<Monotonic>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Attempt {
    First,
    Retry,
}

/// What the lanes for one kind of attempt have to do about an event.
enum State {
    /// It is delivered, or the webhook does not want it.
    Done,
    Due {
        attempts: u32,
    },
    NotDue,
}

impl<'a> Sender<'a> {
    pub(super) fn new(
        outbox: &'a Outbox<'a>,
        webhook: &'a Webhook,
        progress: &'a Progress,
    ) -> Self {
        metrics::count_webhook_attempts(&webhook.name, 0, 0);
        let proxies = Proxies::from_env(|name| std::env::var(name).ok());
        let fetcher = HttpFetcher::new(&webhook.tls, webhook.reach).with_proxies(proxies);
        let (paused_until, retries_paused_until) = Default::default();
        Self { outbox, webhook, progress, fetcher, paused_until, retries_paused_until }
    }

    /// Never returns.
    pub(super) async fn run(self) {
        join(self.run_lanes(Attempt::First), self.run_lanes(Attempt::Retry)).await;
    }

    /// Passes overlap, so that a slow response holds up only its own lane.
    async fn run_lanes(&self, attempt: Attempt) {
        let passes = stream::repeat(()).then(|()| sleep(PASS_INTERVAL));
        let passes = passes.filter(|()| ready(!self.is_paused(attempt)));
        let sources = passes.flat_map(|()| self.outbox.sources()).flat_map(stream::iter);
        let lanes = Turns::new(LANES, share::largest(LANES));
        let waiting = RefCell::new(HashSet::new());
        let send = async |source: Source| {
            if self.is_due(&source, attempt) && waiting.borrow_mut().insert(source.id()) {
                let _lane = lanes.wait(source.caller_id()).await;
                waiting.borrow_mut().remove(&source.id());
                Box::pin(self.send_all(&source, attempt)).await;
            }
        };
        sources.for_each_concurrent(None, send).await;
    }

    /// Whether the source's oldest undelivered event is due.
    fn is_due(&self, source: &Source, attempt: Attempt) -> bool {
        for event in &source.events() {
            match self.state(event, attempt) {
                State::Done => {}
                State::Due { .. } => return true,
                State::NotDue => return false,
            }
        }
        false
    }

    async fn send_all(&self, source: &Source, attempt: Attempt) {
        for event in &source.events() {
            loop {
                match self.state(event, attempt) {
                    State::Done => break,
                    State::NotDue => return,
                    State::Due { .. } if self.is_paused(attempt) => sleep(PASS_INTERVAL).await,
                    State::Due { attempts } => self.send(source, event, attempts).await,
                }
            }
        }
    }

    fn state(&self, event: &Event, attempt: Attempt) -> State {
        if !self.webhook.events.contains(&event.kind) {
            return State::Done;
        }
        match self.progress.events.borrow().get(&event.id).copied() {
            Some(Delivery { retry_at: None, .. }) => State::Done,
            Some(Delivery { retry_at: Some(at), attempts, .. })
                if attempt == Attempt::Retry && at <= self.now() =>
            {
                State::Due { attempts }
            }
            None if attempt == Attempt::First && self.outbox.age(event) >= SETTLING_TIME => {
                State::Due { attempts: 0 }
            }
            _ => State::NotDue,
        }
    }

    fn is_paused(&self, attempt: Attempt) -> bool {
        let now = self.now();
        self.paused_until.get() > now
            || attempt == Attempt::Retry && self.retries_paused_until.get() > now
    }

    async fn send(&self, source: &Source, event: &Event, attempts: u32) {
        let (decider, pause) = (self.outbox.decider, around(EVENT_BACKOFF.delay(attempts)));
        let note = |wait: Option<Duration>| {
            let (seen_at, attempts) = (self.now(), attempts.saturating_add(1));
            let retry_at = wait.map(|wait| seen_at.plus(wait));
            let delivery = Delivery { retry_at, attempts, seen_at };
            self.progress.events.borrow_mut().insert(event.id.clone(), delivery);
        };
        // Keeps the next passes from sending it meanwhile.
        note(Some(self.webhook.timeout + pause));
        let (id, body) =
            (event.message_id(), source.body(event, &decider.snapshot().authorization));
        let result =
            request::post(self.webhook, &self.fetcher, &id, body, decider.clock().wall()).await;
        metrics::count_webhook_attempts(
            &self.webhook.name,
            result.is_ok().into(),
            result.is_err().into(),
        );
        note(result.is_err().then_some(pause));
        match result {
            Ok(()) => {
                self.progress.failures_in_a_row.set(0);
                self.retries_paused_until.take();
            }
            Err(failure) => self.note_failure(&id, failure, attempts > 0),
        }
    }

    fn note_failure(&self, id: &str, Failure { error, retry_after }: Failure, is_retry: bool) {
        let failures = self.progress.failures_in_a_row.get().saturating_add(is_retry.into());
        self.progress.failures_in_a_row.set(failures);
        let (now, rounds) = (self.now(), u32::try_from(failures / LANES).unwrap_or(u32::MAX));
        if let Some(retries) = rounds.checked_sub(1).filter(|_| is_retry) {
            self.retries_paused_until.set(now.plus(around(WEBHOOK_BACKOFF.delay(retries))));
        }
        let asked = retry_after.unwrap_or_default().min(EVENT_BACKOFF.max);
        self.paused_until.set(self.paused_until.get().max(now.plus(asked)));
        if self.progress.logged_at.get().is_none_or(|at| now.since(at) >= LOG_INTERVAL) {
            self.progress.logged_at.set(Some(now));
            let webhook = &*self.webhook.name;
            log!(
                events::WEBHOOK_FAILED,
                webhook,
                id,
                error,
                "cannot deliver an event to a webhook; retrying"
            );
        }
    }

    fn now(&self) -> Monotonic {
        self.outbox.decider.clock().monotonic()
    }
}
