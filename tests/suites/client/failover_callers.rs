//! Service-style callers whose client knows every node, one kind per call style. They record each
//! call's outcome and the expected counts.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use tokio::task::JoinSet;
use tokio::time::{Interval, MissedTickBehavior};
use tollgate_client::{
    Check, Client, Decide as _, Decision, Error, Executed, Reason, Ticket, Transport,
};
use tollgate_core::idempotency::RETENTION;
use tollgate_core::time::{Clock as _, Monotonic};
use tollgate_runtime::clock::SystemClock;
use tollgate_tests::cluster::Cluster;
use tollgate_tests::wait::{self, Probe};

/// How long a caller waits for an answer.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Extra time after which a call counts as hung.
const TOLERANCE: Duration = Duration::from_millis(500);

/// Callers of each kind.
const CALLERS_PER_KIND: usize = 3;

/// Between two operations of a caller. Calls have one second: on a machine that is busy with the
/// callers alone they would fail whatever the nodes do.
const PAUSE: Duration = Duration::from_millis(20);

/// Operations of a caller, at most: its calls are kept.
const OPERATIONS_MAX: usize = 100_000;

/// Checks of a batch.
const BATCH: usize = 4;

/// Hits that are reserved, and those that turn out to be needed.
const RESERVED: u64 = 5;
const NEEDED: u64 = 3;

/// Far longer than any expected wait.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// A way to call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Calls,
    Stream,
    Keys,
    Batches,
    Reservations,
}

pub(crate) const KINDS: [Kind; 5] =
    [Kind::Calls, Kind::Stream, Kind::Keys, Kind::Batches, Kind::Reservations];

impl Kind {
    /// The limit that only callers of this kind use.
    pub(crate) fn limit(self) -> &'static str {
        match self {
            Self::Calls => "called",
            Self::Stream => "streamed",
            Self::Keys => "keyed",
            Self::Batches => "batched",
            Self::Reservations => "reserved",
        }
    }

    /// A client as its users make it, which knows every node.
    fn client(self, cluster: &Cluster) -> Result<Client, Error> {
        let transport = if self == Self::Stream { Transport::Stream } else { Transport::Calls };
        let builder = Client::builder().timeout(TIMEOUT).transport(transport);
        let addresses = cluster.nodes().iter().map(|node| node.addresses().decide);
        let endpoints = addresses.map(|address| format!("http://{address}"));
        endpoints.fold(builder, |builder, endpoint| builder.endpoint(endpoint)).build()
    }
}

/// One call.
#[derive(Debug)]
pub(crate) struct Call {
    /// On the callers' clock.
    pub(crate) sent: Duration,
    /// Likewise.
    pub(crate) ended: Duration,
    pub(crate) failure: Option<Failure>,
}

/// Why a call failed.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    /// The reason code.
    pub(crate) reason: String,
    /// Whether the call may have counted something.
    pub(crate) executed: Executed,
    /// Whether the call outlasted its deadline.
    pub(crate) is_hung: bool,
}

impl Failure {
    fn from_error(error: &Error) -> Self {
        Self { reason: error.word().to_owned(), executed: error.executed(), is_hung: false }
    }

    /// A response that no caller here should get.
    fn unexpected(response: &str) -> Self {
        Self { reason: response.to_owned(), executed: Executed::No, is_hung: false }
    }
}

/// One caller's results.
#[derive(Debug)]
pub(crate) struct Record {
    pub(crate) kind: Kind,
    pub(crate) calls: Vec<Call>,
    /// Hits that were surely counted.
    pub(crate) charged: u64,
    /// Further hits that may have been counted.
    pub(crate) in_doubt: u64,
}

/// Callers of every kind, which go on until [`Callers::stop`]. Dropped, they end.
pub(crate) struct Callers {
    running: JoinSet<Record>,
    is_stopped: Arc<AtomicBool>,
    /// Calls that have ended, of each caller.
    done: Vec<Arc<AtomicUsize>>,
    clock: SystemClock,
}

impl Callers {
    /// Starts callers of every kind.
    ///
    /// # Errors
    /// When an address is no endpoint.
    pub(crate) fn start(cluster: &Cluster) -> anyhow::Result<Self> {
        let (is_stopped, clock) = (Arc::<AtomicBool>::default(), SystemClock::start());
        let (mut running, mut done) = (JoinSet::new(), Vec::new());
        for kind in KINDS {
            let client = kind.client(cluster)?;
            for _ in 0..CALLERS_PER_KIND {
                let mut pause = tokio::time::interval(PAUSE);
                pause.set_missed_tick_behavior(MissedTickBehavior::Delay);
                let caller = Caller {
                    number: done.len(),
                    client: client.clone(),
                    clock,
                    pause,
                    is_stopped: Arc::clone(&is_stopped),
                    done: Arc::default(),
                    record: Record { kind, calls: Vec::new(), charged: 0, in_doubt: 0 },
                };
                done.push(Arc::clone(&caller.done));
                running.spawn(caller.run());
            }
        }
        Ok(Self { running, is_stopped, done, clock })
    }

    /// The time on the callers' clock.
    pub(crate) fn now(&self) -> Duration {
        now(self.clock)
    }

    /// Waits until their clock shows this time.
    pub(crate) async fn wait_until(&self, time: Duration) -> anyhow::Result<()> {
        wait::until("a time of the callers' clock", WAIT_TIMEOUT, async || match self.now() {
            now if now >= time => Probe::Ready(()),
            now => Probe::NotYet(format!("{now:?} of {time:?}")),
        })
        .await
    }

    /// Waits until each has completed this many more calls.
    pub(crate) async fn wait_calls(&self, calls: usize) -> anyhow::Result<()> {
        let ended = || self.done.iter().map(|done| done.load(Ordering::Relaxed));
        let before: Vec<_> = ended().collect();
        wait::until("calls of every caller", WAIT_TIMEOUT, async || {
            let fewest = ended().zip(&before).map(|(now, before)| now - before).min();
            match fewest.unwrap_or_default() {
                fewest if fewest >= calls => Probe::Ready(()),
                fewest => Probe::NotYet(format!("{fewest} of {calls}")),
            }
        })
        .await
    }

    /// Stops each after its current call.
    pub(crate) async fn stop(self) -> anyhow::Result<Vec<Record>> {
        self.is_stopped.store(true, Ordering::Relaxed);
        tokio::time::timeout(WAIT_TIMEOUT, self.running.join_all()).await.context("callers")
    }
}

fn now(clock: SystemClock) -> Duration {
    clock.monotonic().since(Monotonic::default())
}

struct Caller {
    /// Unique among the callers.
    number: usize,
    client: Client,
    clock: SystemClock,
    pause: Interval,
    is_stopped: Arc<AtomicBool>,
    done: Arc<AtomicUsize>,
    record: Record,
}

impl Caller {
    async fn run(mut self) -> Record {
        let kind = self.record.kind;
        for operation in 0..OPERATIONS_MAX {
            self.pause.tick().await;
            if self.is_stopped.load(Ordering::Relaxed) {
                break;
            }
            let check = Check::limit(kind.limit()).value("client", "everybody");
            match kind {
                Kind::Calls | Kind::Stream => self.check(&check).await,
                Kind::Keys => {
                    let key = format!("{}-{operation}", self.number);
                    self.check(&check.idempotency_key(key)).await;
                }
                Kind::Batches => self.batch(&vec![check; BATCH]).await,
                Kind::Reservations => self.reserve(&check.hits(RESERVED)).await,
            }
        }
        self.record
    }

    async fn check(&mut self, check: &Check) {
        let sent = now(self.clock);
        let response = with_deadline(self.client.check(check)).await;
        self.record_decisions(sent, vec![response]);
    }

    async fn batch(&mut self, checks: &[Check]) {
        let sent = now(self.clock);
        let responses = match with_deadline(self.client.check_batch(checks)).await {
            Ok(responses) => {
                let responses = responses.into_iter();
                responses
                    .map(|response| response.map_err(|error| Failure::from_error(&error)))
                    .collect()
            }
            Err(failure) => vec![Err(failure); checks.len()],
        };
        self.record_decisions(sent, responses);
    }

    /// Notes a call by the answers to its checks: it failed if any of them did.
    fn record_decisions(&mut self, sent: Duration, responses: Vec<Result<Decision, Failure>>) {
        let mut failed = None;
        for response in responses {
            match response {
                Ok(decision) if decision.allowed() => self.record.charged += 1,
                Ok(_) => failed = Some(Failure::unexpected("denied")),
                Err(failure) => {
                    self.record.in_doubt += u64::from(failure.executed == Executed::Maybe);
                    failed = Some(failure);
                }
            }
        }
        self.record_call(sent, failed);
    }

    async fn reserve(&mut self, check: &Check) {
        let sent = now(self.clock);
        let reserved = with_deadline(self.client.reserve(check)).await;
        let ticket = reserved.and_then(|reservation| {
            reservation.ticket().cloned().ok_or_else(|| Failure::unexpected("denied"))
        });
        self.record_call(sent, ticket.as_ref().err().cloned());
        if let Ok(ticket) = ticket {
            self.commit(&ticket).await;
        }
    }

    /// Commits, retrying until the outcome is known.
    async fn commit(&mut self, ticket: &Ticket) {
        let (first, mut is_in_doubt) = (now(self.clock), false);
        loop {
            let sent = now(self.clock);
            let failure = match with_deadline(self.client.commit(ticket, NEEDED)).await {
                Ok(settled) if settled.charged == NEEDED => {
                    self.record.charged += NEEDED;
                    return self.record_call(sent, None);
                }
                Ok(settled) => Failure::unexpected(&format!("charged {}", settled.charged)),
                Err(failure) => failure,
            };
            // By now the nodes may have forgotten an earlier attempt that they executed.
            let is_forgotten = is_in_doubt && now(self.clock) >= first + RETENTION;
            if is_forgotten && failure.reason == Reason::UnknownReservation.word() {
                self.record_call(sent, None);
                break;
            }
            is_in_doubt |= failure.executed == Executed::Maybe;
            self.record_call(sent, Some(failure));
            if self.is_stopped.load(Ordering::Relaxed) {
                break;
            }
            self.pause.tick().await;
        }
        self.record.in_doubt += if is_in_doubt { NEEDED } else { 0 };
    }

    fn record_call(&mut self, sent: Duration, failure: Option<Failure>) {
        self.record.calls.push(Call { sent, ended: now(self.clock), failure });
        self.done.fetch_add(1, Ordering::Relaxed);
    }
}

/// Awaits a call until its deadline. The client's own timer is polled first, so a stalled test does
/// not blame the call.
async fn with_deadline<T>(call: impl Future<Output = Result<T, Error>>) -> Result<T, Failure> {
    match tokio::time::timeout(TIMEOUT + TOLERANCE, call).await {
        Ok(response) => response.map_err(|error| Failure::from_error(&error)),
        Err(_) => {
            Err(Failure { reason: "endless".to_owned(), executed: Executed::Maybe, is_hung: true })
        }
    }
}
