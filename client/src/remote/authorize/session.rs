//! Numbers a client's calls, and abandons those that may be charged although they never ran.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, OnceLock};

use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tollgate_proto::v1;

use super::{BACKLOG_MAX, BATCH_MAX, Client, Failure, Service, lock, pause_after_failure};
use crate::remote::random::random_id;
use crate::{Error, Executed};

#[derive(Default)]
pub(super) struct Session {
    id: OnceLock<String>,
    state: Mutex<State>,
    emptied: Notify,
}

#[derive(Default)]
struct State {
    last: u64,
    in_flight: BTreeSet<u64>,
    to_abandon: BTreeSet<u64>,
    task: Option<JoinHandle<()>>,
}

impl Session {
    /// Waits until no call is left to abandon.
    pub(super) async fn flushed(&self) {
        let emptied = self.emptied.notified();
        if !lock(&self.state).to_abandon.is_empty() {
            emptied.await;
        }
    }

    fn id(&self) -> String {
        self.id.get_or_init(random_id).clone()
    }
}

impl State {
    /// Starts the task if it has work, also if its runtime has shut down.
    fn start_abandoning(&mut self, client: &Client) {
        if !self.to_abandon.is_empty()
            && self.task.as_ref().is_none_or(JoinHandle::is_finished)
            && let Ok(runtime) = Handle::try_current()
        {
            self.task = Some(runtime.spawn(abandon(client.clone())));
        }
    }
}

/// A call in flight. Dropping it abandons the call if an attempt is in doubt.
pub(in crate::remote) struct OpenCall<'a> {
    client: &'a Client,
    sequence: u64,
    oldest: u64,
    /// Attempts that may have reached a node.
    delivered: AtomicU32,
    /// Attempts that may have been charged without a verdict.
    in_doubt: AtomicU32,
}

impl<'a> OpenCall<'a> {
    pub(in crate::remote) fn start(client: &'a Client) -> Self {
        let mut state = lock(&client.0.backlog.session.state);
        state.last += 1;
        let sequence = state.last;
        let open = state.in_flight.first().into_iter().chain(state.to_abandon.first());
        let oldest = open.min().copied().unwrap_or(sequence);
        state.in_flight.insert(sequence);
        Self { client, sequence, oldest, delivered: 0.into(), in_doubt: 0.into() }
    }

    /// Counts an attempt, which is in doubt until its response arrives.
    pub(super) fn send(&self) -> v1::Attempt {
        self.in_doubt.fetch_add(1, Relaxed);
        v1::Attempt {
            session: self.client.0.backlog.session.id(),
            sequence: self.sequence,
            oldest: self.oldest,
            is_retry: self.delivered.fetch_add(1, Relaxed) > 0,
        }
    }

    /// The idempotency key of a check, which is in doubt until it is kept.
    pub(in crate::remote) fn check_key(&self) -> String {
        let v1::Attempt { session, sequence, oldest, .. } = self.send();
        format!("call:{session}:{sequence}:{oldest}")
    }

    pub(super) fn on_verdict(&self) {
        self.in_doubt.fetch_sub(1, Relaxed);
    }

    pub(super) fn on_failure(&self, failure: &Failure) {
        if failure.error.executed() == Executed::No {
            self.in_doubt.fetch_sub(1, Relaxed);
        }
        if failure.is_undelivered() {
            self.delivered.fetch_sub(1, Relaxed);
        }
    }

    /// Leaves nothing to abandon, because the request runs or was not charged.
    pub(in crate::remote) fn keep(&self) {
        self.in_doubt.store(0, Relaxed);
    }
}

impl Drop for OpenCall<'_> {
    fn drop(&mut self) {
        let mut state = lock(&self.client.0.backlog.session.state);
        state.in_flight.remove(&self.sequence);
        let is_in_doubt = self.in_doubt.load(Relaxed) > 0;
        let is_full = state.to_abandon.len() >= BACKLOG_MAX;
        if is_in_doubt && !is_full {
            state.to_abandon.insert(self.sequence);
        }
        state.start_abandoning(self.client);
        drop(state);
        if is_in_doubt && is_full {
            self.client.0.on_error.report(&Error::BacklogFull { reports_max: BACKLOG_MAX });
        }
    }
}

async fn abandon(client: Client) {
    let session = &client.0.backlog.session;
    loop {
        let sequences = lock(&session.state).to_abandon.iter().take(BATCH_MAX).copied().collect();
        let message = v1::AbandonRequest { session: session.id(), sequences };
        let send = |mut service: Service, request| async move { service.abandon(request).await };
        let result = client.0.background_call("abandon", &message, send).await;
        if result.is_err_and(|error| !error.is_callers_mistake()) {
            pause_after_failure().await;
            continue;
        }
        let mut state = lock(&session.state);
        for sequence in &message.sequences {
            state.to_abandon.remove(sequence);
        }
        if state.to_abandon.is_empty() {
            state.task = None;
            return session.emptied.notify_waiters();
        }
    }
}
