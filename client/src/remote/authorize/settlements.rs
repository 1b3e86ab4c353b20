//! Delivers the ends of requests, through outages and whatever happens to the requests' tasks.

use std::sync::Mutex;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::{Semaphore, watch};
use tollgate_proto::v1;

use super::{BACKLOG_MAX, Client, Service, lock, pause_after_failure};
use crate::auth::{End, Receipt, Settlement, Usage};
use crate::{Error, Reason};

/// Settlements that call or retry at once. The others wait, so a backlog cannot flood a cluster.
const CALLS_MAX: usize = 256;

/// The longest time for which a settlement delays the end of its response.
const RECEIPT_WAIT_MAX: Duration = Duration::from_secs(1);

/// The most recent settlements that a call waits for.
const UNAWAITED_MAX: usize = 16;

pub(super) struct Settlements {
    /// Each pending settlement has one receiver.
    pending: watch::Sender<()>,
    calls: Semaphore,
    /// First calls that no response waits for, as after a panic. Each ends by closing its channel.
    unawaited: Mutex<Vec<watch::Receiver<()>>>,
}

impl Default for Settlements {
    fn default() -> Self {
        let calls = Semaphore::new(CALLS_MAX);
        Self { pending: watch::Sender::new(()), calls, unawaited: Mutex::default() }
    }
}

impl Settlements {
    pub(super) async fn flushed(&self) {
        self.pending.closed().await;
    }

    /// A wait for the slots that dropped permits are freeing. Without it, a sequential caller could
    /// be denied because of its own previous request.
    pub(super) fn unawaited(&self) -> Option<impl Future<Output = ()>> {
        let mut calls = lock(&self.unawaited);
        calls.retain(|call| call.has_changed().is_ok());
        let calls = (!calls.is_empty()).then(|| calls.clone())?;
        Some(async move {
            for mut call in calls {
                let _closed = call.changed().await;
            }
        })
    }
}

/// Passes a settlement's first call on to later requests, unless its own request waits for it.
struct Waiter {
    client: Client,
    first_call: Option<watch::Receiver<()>>,
}

impl Waiter {
    async fn wait(mut self) {
        if let Some(call) = &mut self.first_call {
            let _ended = tokio::time::timeout(RECEIPT_WAIT_MAX, call.changed()).await;
        }
        self.first_call = None;
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        let Some(call) = self.first_call.take() else { return };
        let mut calls = lock(&self.client.0.backlog.settlements.unawaited);
        if calls.len() == UNAWAITED_MAX {
            calls.remove(0);
        }
        calls.push(call);
    }
}

pub(super) fn start(
    client: Client,
    runtime: &Handle,
    ticket: String,
    settlement: Settlement,
) -> Receipt {
    let pending = &client.0.backlog.settlements.pending;
    if pending.receiver_count() >= BACKLOG_MAX {
        client.0.on_error.report(&Error::BacklogFull { reports_max: BACKLOG_MAX });
        return Box::pin(async {});
    }
    let pending = pending.subscribe();
    let (sender, first_call) = watch::channel(());
    let delivery = deliver(client.clone(), message(ticket, settlement), sender);
    runtime.spawn(async move {
        delivery.await;
        drop(pending);
    });
    Box::pin(Waiter { client, first_call: Some(first_call) }.wait())
}

async fn deliver(client: Client, mut message: v1::SettleRequest, first_call: watch::Sender<()>) {
    let _turn = client.0.backlog.settlements.calls.acquire().await;
    let mut first_call = Some(first_call);
    loop {
        let send = |mut service: Service, request| async move { service.settle(request).await };
        let Err(error) = client.0.background_call("settle", &message, send).await else { return };
        if !error.is_callers_mistake() {
            drop(first_call.take());
            pause_after_failure().await;
            continue;
        }
        // A handler's invalid report must not keep the slots, so omit one part after the other.
        let is_reduced = matches!(error, Error::Refused { reason: Reason::BadRequest, .. })
            && (!std::mem::take(&mut message.values).is_empty()
                || message.usage.take().is_some()
                || std::mem::take(&mut message.status) != 0);
        if !is_reduced {
            return;
        }
    }
}

fn message(ticket: String, settlement: Settlement) -> v1::SettleRequest {
    let end = match settlement.end {
        End::Complete => v1::RequestEnd::Complete,
        End::Failed => v1::RequestEnd::Failed,
        End::Cancelled => v1::RequestEnd::Cancelled,
        End::NotStarted => v1::RequestEnd::NotStarted,
    };
    let usage = settlement.usage.map(|usage| {
        let Usage { input, output, cache_read, cache_write, reasoning, model } = usage;
        v1::Usage { input, output, cache_read, cache_write, reasoning, model }
    });
    let status = settlement.status.map_or(0, |status| status.as_u16().into());
    v1::SettleRequest { ticket, end: end.into(), status, usage, values: settlement.values }
}
