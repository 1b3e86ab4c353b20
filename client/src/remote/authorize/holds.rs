//! Renews the holds of running requests, in one task that ends when none is left.

use std::collections::HashSet;
use std::sync::Mutex;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::task::{JoinHandle, JoinSet};
use tollgate_proto::v1;

use super::{BATCH_MAX, Client, Service, lock, settlements};
use crate::auth::{End, Hold, Receipt, Settlement};
use crate::{Error, Reason, clock};

/// A fifth of a hold's term, so that it survives three failed renewals.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Holds(Mutex<State>);

#[derive(Default)]
struct State {
    running: HashSet<String>,
    task: Option<JoinHandle<()>>,
}

/// A ticket, whose hold is renewed until it is settled.
pub(super) struct RemoteHold {
    client: Client,
    ticket: String,
    /// `None` if the ticket only refunds a request that does not run.
    id: Option<String>,
    /// For a permit that is dropped on a thread without a runtime.
    runtime: Handle,
}

impl RemoteHold {
    pub(super) fn start(client: &Client, ticket: String, id: Option<String>) -> Self {
        let runtime = Handle::current();
        if let Some(id) = &id {
            let mut state = lock(&client.0.backlog.holds.0);
            state.running.insert(id.clone());
            if state.task.as_ref().is_none_or(JoinHandle::is_finished) {
                state.task = Some(runtime.spawn(renew_all(client.clone())));
            }
        }
        Self { client: client.clone(), ticket, id, runtime }
    }
}

impl Hold for RemoteHold {
    fn settle(self: Box<Self>, settlement: &Settlement) -> Option<Receipt> {
        if let Some(id) = &self.id {
            lock(&self.client.0.backlog.holds.0).running.remove(id);
        } else if settlement.end != End::NotStarted {
            return None;
        }
        let runtime = Handle::try_current().unwrap_or(self.runtime);
        Some(settlements::start(self.client, &runtime, self.ticket, settlement.clone()))
    }
}

async fn renew_all(client: Client) {
    let mut renewed_at = clock::now();
    loop {
        tokio::time::sleep_until(renewed_at + RENEWAL_INTERVAL).await;
        renewed_at = clock::now();
        let holds: Vec<_> = {
            let mut state = lock(&client.0.backlog.holds.0);
            if state.running.is_empty() {
                state.task = None;
                return;
            }
            state.running.iter().cloned().collect()
        };
        let mut calls = JoinSet::new();
        for batch in holds.chunks(BATCH_MAX) {
            calls.spawn(renew(client.clone(), batch.to_vec()));
        }
        while calls.join_next().await.is_some() {}
    }
}

async fn renew(client: Client, holds: Vec<String>) {
    let message = v1::RenewHoldsRequest { holds };
    let send = |mut service: Service, request| async move { service.renew(request).await };
    let Ok(response) = client.0.background_call("renew_holds", &message, send).await else {
        return;
    };
    for id in response.lost {
        // A request that ended during the call has lost nothing.
        let was_running = lock(&client.0.backlog.holds.0).running.remove(&id);
        if was_running {
            let message = "a running request's hold has expired, so another may take its slots";
            client.0.on_error.report(&Error::refused(Reason::UnknownReservation, message));
        }
    }
}
