//! Native callers of a cluster's nodes that record their call history.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;
use tollgate_client::{Check, Client, Decide as _, Decision, Error, Executed};
use tollgate_core::time::{Clock as _, Monotonic};
use tollgate_runtime::clock::SystemClock;
use tollgate_tests::cluster::{Cluster, Node};
use tollgate_tests::history::{Call, History, Outcome};
use tollgate_tests::wait::{self, Probe};

/// How long a caller waits: longer than any election.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(3);

/// Far above an election and some calls.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Between a background caller's calls, leaving the nodes time to handle events.
const PAUSE: Duration = Duration::from_millis(5);

/// Most calls per background caller, which bounds its history.
const CALLS_MAX: usize = 200_000;

/// A client of one node, without retries.
pub(crate) fn node_client(node: &Node) -> Result<Client, Error> {
    client_with_timeout(node, TIMEOUT)
}

fn client_with_timeout(node: &Node, timeout: Duration) -> Result<Client, Error> {
    let endpoint = format!("http://{}", node.addresses().decide);
    Client::builder().endpoint(endpoint).timeout(timeout).attempts_max(1).build()
}

/// Callers spread over the nodes of a cluster.
pub(crate) struct Callers {
    clients: Vec<Client>,
    each: usize,
    /// Calls that have ended.
    done: Arc<AtomicUsize>,
}

impl Callers {
    /// `each` callers per node.
    ///
    /// # Errors
    /// When an address is no endpoint.
    pub(crate) fn new(cluster: &Cluster, each: usize) -> anyhow::Result<Self> {
        let clients = cluster.nodes().iter().map(node_client).collect::<Result<_, _>>()?;
        Ok(Self { clients, each, done: Arc::default() })
    }

    /// `each` callers per node, except this one.
    ///
    /// # Errors
    /// When an address is no endpoint.
    pub(crate) fn without(cluster: &Cluster, name: &str, each: usize) -> anyhow::Result<Self> {
        Self::with_timeout(cluster, name, each, TIMEOUT)
    }

    /// Creates callers with this call timeout.
    ///
    /// # Errors
    /// When an address is no endpoint.
    pub(crate) fn with_timeout(
        cluster: &Cluster,
        except: &str,
        each: usize,
        timeout: Duration,
    ) -> anyhow::Result<Self> {
        let others = cluster.nodes().iter().filter(|node| node.name() != except);
        let clients =
            others.map(|node| client_with_timeout(node, timeout)).collect::<Result<_, _>>()?;
        Ok(Self { clients, each, done: Arc::default() })
    }

    /// `each` callers that share this client.
    pub(crate) fn with_client(client: Client, each: usize) -> Self {
        Self { clients: vec![client], each, done: Arc::default() }
    }

    /// How many calls have ended, to be watched while they go on.
    pub(crate) fn done(&self) -> Arc<AtomicUsize> {
        Arc::clone(&self.done)
    }

    /// Has every caller make so many calls, one after another.
    pub(crate) async fn run(
        self,
        check: impl Fn() -> Check + Clone + Send + Sync + 'static,
        calls: usize,
    ) -> anyhow::Result<History> {
        Ok(self.spawn(check, calls, None).join().await)
    }

    /// Has every caller make calls, with a pause after each, until [`BackgroundLoad::stop`].
    pub(crate) fn in_background(
        self,
        check: impl Fn() -> Check + Clone + Send + Sync + 'static,
    ) -> BackgroundLoad {
        let (is_stopped, done) = (Arc::default(), self.done());
        let running = self.spawn(check, CALLS_MAX, Some(&is_stopped));
        BackgroundLoad { running, is_stopped, done }
    }

    fn spawn(
        &self,
        check: impl Fn() -> Check + Clone + Send + Sync + 'static,
        calls: usize,
        is_stopped: Option<&Arc<AtomicBool>>,
    ) -> CallerTasks {
        let clock = Arc::new(SystemClock::start());
        let mut callers = JoinSet::new();
        for client in self.clients.iter().flat_map(|client| vec![client; self.each]) {
            let (client, clock, check) = (client.clone(), Arc::clone(&clock), check.clone());
            let (done, is_stopped) = (Arc::clone(&self.done), is_stopped.cloned());
            callers.spawn(async move {
                let start = Monotonic::default();
                let mut pause = tokio::time::interval(PAUSE);
                pause.set_missed_tick_behavior(MissedTickBehavior::Delay);
                let mut history = Vec::new();
                for _ in 0..calls {
                    if let Some(is_stopped) = &is_stopped {
                        pause.tick().await;
                        if is_stopped.load(Ordering::Relaxed) {
                            break;
                        }
                    }
                    let sent = clock.monotonic().since(start);
                    let outcome = classify(client.check(&check()).await);
                    history.push(Call { sent, ended: clock.monotonic().since(start), outcome });
                    done.fetch_add(1, Ordering::Relaxed);
                }
                history
            });
        }
        CallerTasks(callers)
    }
}

/// Classifies a call's result.
fn classify(response: Result<Decision, Error>) -> Outcome {
    match response {
        Ok(decision) if decision.allowed() => Outcome::Allowed,
        Ok(_) => Outcome::Denied,
        Err(error) if error.executed() == Executed::No => Outcome::NotExecuted,
        Err(_) => Outcome::Unknown,
    }
}

struct CallerTasks(JoinSet<Vec<Call>>);

impl CallerTasks {
    async fn join(self) -> History {
        History { calls: self.0.join_all().await.into_iter().flatten().collect() }
    }
}

/// Callers that make calls while a test does something to the nodes. Dropped, they end.
pub(crate) struct BackgroundLoad {
    running: CallerTasks,
    is_stopped: Arc<AtomicBool>,
    done: Arc<AtomicUsize>,
}

impl BackgroundLoad {
    /// Waits for this many more completed calls.
    pub(crate) async fn wait_calls(&self, calls: usize) -> anyhow::Result<()> {
        let before = self.done.load(Ordering::Relaxed);
        wait::until("calls", WAIT_TIMEOUT, async || {
            match self.done.load(Ordering::Relaxed) - before {
                seen if seen >= calls => Probe::Ready(()),
                seen => Probe::NotYet(format!("{seen} of {calls}")),
            }
        })
        .await
    }

    /// Stops each after its current call.
    pub(crate) async fn stop(self) -> anyhow::Result<History> {
        self.is_stopped.store(true, Ordering::Relaxed);
        tokio::time::timeout(WAIT_TIMEOUT, self.running.join()).await.context("callers")
    }
}
