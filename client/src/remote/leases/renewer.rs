//! The thread that renews a client's leases, and returns them at its end.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tollgate_core::lease::{Grant, INTERVAL_MAX, Renewal, round_gap};
use tollgate_proto::v1::leases_client::LeasesClient;
use tollgate_proto::v1::{RENEWALS_MAX, RenewRequest, RenewResult, Subject, SubjectRenewal};

use super::{Leases, lock};
use crate::remote::endpoint::Endpoint;
use crate::remote::failure::Failure;
use crate::remote::retry::Call;
use crate::{Client, Error, wire};

/// A node answers within one interval, also while its cluster elects a leader.
const TIMEOUT: Duration = INTERVAL_MAX.saturating_add(Duration::from_millis(50));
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
    preferred: Option<usize>,
    /// Each round returns all slices, whatever is still being checked.
    is_closing: bool,
}

/// A renewal on its way.
struct Pending {
    hash: u64,
    subject: Arc<Subject>,
    renewal: Renewal,
}

impl Renewer {
    /// Starts the thread, which calls through `client` under the name `holder`.
    pub(in crate::remote) fn start(client: Client, holder: String) -> io::Result<Self> {
        let (leases, (stop, stopped)) = (Arc::new(Leases::new()), watch::channel(false));
        let worker = Worker {
            leases: Arc::clone(&leases),
            client,
            holder,
            preferred: None,
            is_closing: false,
        };
        let (started, result) = std::sync::mpsc::channel();
        // The runtime is built there: it could not be dropped in a caller's async code.
        let run = move || match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                drop(started.send(Ok(())));
                runtime.block_on(worker.run(stopped));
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
    async fn run(mut self, mut stopped: watch::Receiver<bool>) {
        tokio::select! {
            () = self.keep_renewed() => {}
            _ = stopped.wait_for(|is_stopped| *is_stopped) => {}
        }
        // The second round returns what a renewal in flight was granted.
        self.is_closing = true;
        self.renew_due().await;
        self.renew_due().await;
    }

    async fn keep_renewed(&mut self) {
        loop {
            self.renew_due().await;
            sleep(round_gap(self.leases.tables().map(|table| table.len()).sum())).await;
            let next = self.leases.tables().filter_map(|table| table.next_renewal()).min();
            let wait = next.map_or(IDLE, |next| next.since(self.leases.clock.now()));
            if !wait.is_zero() {
                let _ = timeout(wait, self.leases.wake.notified()).await;
            }
        }
    }

    async fn renew_due(&mut self) {
        let mut due = Vec::new();
        for mut table in self.leases.tables() {
            let now = self.leases.clock.now();
            if self.is_closing {
                table.close(now);
            }
            table.renew_due(now, |hash, leased, renewal| {
                due.push(Pending { hash, subject: Arc::clone(&leased.subject), renewal });
            });
        }
        let mut failure: Option<Error> = None;
        for batch in due.chunks(RENEWALS_MAX) {
            // After a failure, the other batches would only wait for their own timeouts.
            let result = match &failure {
                Some(error) => Err(error.clone()),
                None => self.send(batch).await,
            };
            failure = result.as_ref().err().cloned();
            self.finish(batch, result);
            lock(&self.leases.error).clone_from(&failure);
        }
    }

    async fn send(&mut self, batch: &[Pending]) -> Result<Vec<RenewResult>, Error> {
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
        // A repeated renewal changes nothing.
        let (subject, preferred) = (batch.first().map(|first| &*first.subject), self.preferred);
        let call =
            Call { operation: "renew", subject, has_key: true, timeout: Some(TIMEOUT), preferred };
        let (response, endpoint) = self.client.0.call(call, attempt).await?;
        let results = response.into_inner().results;
        // A node without its cluster grants nothing, and another may.
        self.preferred = results.iter().any(|one| one.grant.is_some()).then_some(endpoint);
        Ok(results)
    }

    fn finish(&self, batch: &[Pending], result: Result<Vec<RenewResult>, Error>) {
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
    }
}
