//! The thread that renews a client's leases, and returns them at its end.
//!
//! Rounds overlap, so that a new slice does not wait for the renewals in flight.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tollgate_core::lease::{Grant, RETURN_TIMEOUT, Renewal, RoundTripEstimator, SLICES_MAX};
use tollgate_proto::v1::leases_client::LeasesClient;
use tollgate_proto::v1::{RENEWALS_MAX, RenewRequest, RenewResult, Subject, SubjectRenewal};

use super::{Leases, lock};
use crate::remote::call::Call;
use crate::remote::endpoint::Endpoint;
use crate::remote::failure::Failure;
use crate::{Client, Error, clock, wire};

/// Added to a renewal's timeout, within which a node answers even while it has no leader.
const TIMEOUT_MARGIN: Duration = Duration::from_millis(50);
/// How long the thread sleeps without slices; a new one wakes it.
const IDLE: Duration = Duration::from_secs(60);

/// Owns the thread; dropping it has the leases returned in the background.
#[derive(Debug)]
pub(in crate::remote) struct Renewer {
    pub(in crate::remote) leases: Arc<Leases>,
    /// Set to stop the thread, which drops the receiver when it is done.
    stop: watch::Sender<bool>,
}

struct Worker {
    leases: Arc<Leases>,
    /// A client of its own, whose connections live in this thread.
    client: Client,
    holder: String,
    /// The endpoint of the latest grants. An agent knows only the leases that it has granted.
    preferred: Mutex<Option<usize>>,
    round_trips: Mutex<RoundTripEstimator>,
}

/// A renewal on its way.
struct Pending {
    hash: u64,
    subject: Arc<Subject>,
    renewal: Renewal,
}

impl Renewer {
    /// Starts the thread, which calls through `client` under the name `holder`.
    pub(in crate::remote) fn start(mut client: Client, holder: String) -> io::Result<Self> {
        // The user's bound is meant for checks. The slices bound the renewals in flight.
        if let Some(inner) = Arc::get_mut(&mut client.0) {
            inner.in_flight_max = SLICES_MAX;
        }
        let (leases, (stop, stopped)) = (Arc::new(Leases::new()), watch::channel(false));
        let worker = Worker {
            leases: Arc::clone(&leases),
            client,
            holder,
            preferred: Mutex::default(),
            round_trips: Mutex::default(),
        };
        let (started, result) = std::sync::mpsc::channel();
        // The runtime is built there: it could not be dropped in a caller's async code.
        let run = move || match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                drop(started.send(Ok(())));
                runtime.block_on(Arc::new(worker).run(stopped));
            }
            Err(error) => drop(started.send(Err(error))),
        };
        std::thread::Builder::new().name("tollgate-leases".to_owned()).spawn(run)?;
        result.recv().map_err(io::Error::other)??;
        Ok(Self { leases, stop })
    }

    /// Returns the leases, and waits until that is done or has failed.
    pub(in crate::remote) async fn shutdown(&self) {
        self.stop.send_replace(true);
        self.stop.closed().await;
    }
}

impl Worker {
    async fn run(self: Arc<Self>, mut stopped: watch::Receiver<bool>) {
        tokio::select! {
            () = self.keep_renewed() => {}
            _ = stopped.wait_for(|is_stopped| *is_stopped) => {}
        }
        let rounds = async {
            // The second round returns what a renewal in flight was granted.
            for _ in 0..2 {
                Arc::clone(&self).renew(self.start_due(true)).await;
            }
        };
        let _ = timeout(RETURN_TIMEOUT, rounds).await;
    }

    async fn keep_renewed(self: &Arc<Self>) {
        // Bounded by the timeout and the gap between rounds.
        let mut rounds = JoinSet::new();
        loop {
            let next = self.leases.tables().filter_map(|table| table.next_renewal()).min();
            let wait = next.map_or(IDLE, |next| next.since(self.leases.clock.now()));
            if !wait.is_zero() {
                let _ = timeout(wait, self.leases.wake.notified()).await;
                continue;
            }
            while rounds.try_join_next().is_some() {}
            rounds.spawn(Arc::clone(self).renew(self.start_due(false)));
            let round_trip = lock(&self.round_trips).estimate();
            sleep(round_trip.round_gap(self.leases.tables().map(|table| table.len()).sum())).await;
        }
    }

    /// Starts the due renewals. A closing client returns all slices, whatever is still checked.
    fn start_due(&self, is_closing: bool) -> Vec<Pending> {
        let (mut due, round_trip) = (Vec::new(), lock(&self.round_trips).estimate());
        for mut table in self.leases.tables() {
            let now = self.leases.clock.now();
            if is_closing {
                table.close(now);
            }
            table.renew_due(round_trip, now, |hash, leased, renewal| {
                due.push(Pending { hash, subject: Arc::clone(&leased.subject), renewal });
            });
        }
        due
    }

    async fn renew(self: Arc<Self>, mut due: Vec<Pending>) {
        if due.is_empty() {
            return;
        }
        let (sent_at, mut batches) = (clock::now(), JoinSet::new());
        while !due.is_empty() {
            let batch = due.split_off(due.len().saturating_sub(RENEWALS_MAX));
            let worker = Arc::clone(&self);
            batches.spawn(async move { worker.finish(&batch, worker.send(&batch).await) });
        }
        let is_answered = !batches.join_all().await.contains(&false);
        lock(&self.round_trips).record(clock::now() - sent_at, is_answered);
        // The grants have rescheduled their slices.
        self.leases.wake.notify_one();
    }

    async fn send(&self, batch: &[Pending]) -> Result<Vec<RenewResult>, Error> {
        let lease = |Pending { subject, renewal, .. }: &Pending| SubjectRenewal {
            subject: Some(Subject::clone(subject)),
            renewal: Some((*renewal).into()),
        };
        let message =
            RenewRequest { holder: self.holder.clone(), leases: batch.iter().map(lease).collect() };
        let attempt = |endpoint: Arc<Endpoint>, left| {
            let request = endpoint.request(message.clone(), left);
            async move {
                let response =
                    LeasesClient::new(endpoint.connection().channel.clone()).renew(request).await;
                response.map_err(|status| Failure::from_status(&status, endpoint.address(), left))
            }
        };
        let round_trip = batch.first().and_then(|first| first.renewal.round_trip);
        let timeout = Some(round_trip.unwrap_or_default().timeout() + TIMEOUT_MARGIN);
        // A repeated renewal changes nothing.
        let (subject, preferred) =
            (batch.first().map(|first| &*first.subject), *lock(&self.preferred));
        let call = Call { operation: "renew", subject, has_key: true, timeout, preferred };
        let (response, endpoint) = self.client.0.call(call, attempt).await?;
        let results = response.into_inner().results;
        // A node without its cluster grants nothing, and another may.
        *lock(&self.preferred) = results.iter().any(|one| one.grant.is_some()).then_some(endpoint);
        Ok(results)
    }

    /// Hands the grants to their slices, and returns whether each renewal got one.
    fn finish(&self, batch: &[Pending], result: Result<Vec<RenewResult>, Error>) -> bool {
        *lock(&self.leases.error) = result.as_ref().err().cloned();
        let is_answered =
            result.as_ref().is_ok_and(|all| all.iter().all(|one| one.grant.is_some()));
        // A refusal will not go away soon: no permission, or a node without leases.
        let refusal =
            result.as_ref().is_err_and(|error| !error.is_unavailable()).then_some(Grant::NONE);
        let (now, mut results) = (self.leases.clock.now(), result.unwrap_or_default().into_iter());
        for Pending { hash, renewal, .. } in batch {
            let RenewResult { grant, limit } = results.next().unwrap_or_default();
            let mut table = self.leases.table(*hash);
            let Some(entry) = table.find_lease(*hash, renewal.id) else { continue };
            entry.slice.finish(renewal.seq, grant.map(Grant::from).or(refusal).as_ref(), now);
            if let Some(limit) = limit {
                entry.subject.limit = Some(wire::counted_limit(limit));
            }
        }
        is_answered
    }
}
