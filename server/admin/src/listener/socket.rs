//! Serves the admin socket on its own thread, so that a scan of the ledger never delays a probe or
//! a scrape on the TCP listener.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::runtime::LocalOptions;
use tokio::sync::{Semaphore, watch};
use tokio_util::task::TaskTracker;
use tollgate_admin_api::socket::{AdminSocket, admitted_uid};
use tollgate_registry::access::PeerIdentity;
use tollgate_runtime::drain::DrainSignal;
use tollgate_runtime::stream::Peer;

use super::AdminConnections;
use crate::events::{self, log};

/// Connections open at the same time: people and their scripts, each for a moment.
pub const CONNECTIONS_MAX: usize = 32;

/// The pause after an accept that failed for want of resources.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(10);

/// The time between attempts to bind a released path again.
const RECLAIM_INTERVAL: Duration = Duration::from_millis(50);

/// How long a drain waits for answers in flight; a scan takes far less.
const DRAIN_MAX: Duration = Duration::from_secs(5);

/// A socket that is served until the drain.
#[derive(Debug)]
pub struct SocketServer {
    thread: JoinHandle<()>,
    free: Arc<Semaphore>,
}

impl SocketServer {
    /// Serves `socket` with `serve` on a new thread. While `is_released` is true, its path is free
    /// for the successor of a hot restart.
    ///
    /// # Errors
    /// If the system refuses the thread or its runtime.
    pub fn start(
        socket: AdminSocket,
        serve: AdminConnections,
        draining: DrainSignal,
        is_released: watch::Receiver<bool>,
    ) -> io::Result<Self> {
        let free = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        let permits = Arc::clone(&free);
        let run = move || -> io::Result<()> {
            let mut builder = tokio::runtime::Builder::new_current_thread();
            let runtime = builder.enable_all().build_local(LocalOptions::default())?;
            runtime.block_on(run(socket, &serve, &permits, &draining, is_released))
        };
        let thread =
            std::thread::Builder::new().name("admin-socket".to_owned()).spawn(move || {
                if let Err(error) = run() {
                    log!(
                        events::ADMIN_SOCKET_FAILED,
                        %error,
                        "the admin socket failed; restart the node, or use `--endpoint`"
                    );
                }
            })?;
        Ok(Self { thread, free })
    }

    /// A handle to its connection count.
    pub fn connections(&self) -> SocketConnections {
        SocketConnections(Arc::clone(&self.free))
    }

    /// Waits for its end; call after the drain has started.
    pub fn join(self) {
        if self.thread.join().is_err() {
            log!(events::CORE_PANICKED, "the admin socket thread panicked");
        }
    }
}

/// Counts the connections of the admin socket.
#[derive(Clone, Debug)]
pub struct SocketConnections(Arc<Semaphore>);

impl SocketConnections {
    /// The number of open connections.
    pub fn count(&self) -> usize {
        CONNECTIONS_MAX.saturating_sub(self.0.available_permits())
    }
}

async fn run(
    socket: AdminSocket,
    serve: &AdminConnections,
    free: &Arc<Semaphore>,
    draining: &DrainSignal,
    mut is_released: watch::Receiver<bool>,
) -> io::Result<()> {
    let connections = TaskTracker::new();
    let path = socket.path().to_owned();
    let serving = async {
        let mut socket = socket;
        loop {
            tokio::select! {
                result = accept(socket, serve, free, &connections) => return result,
                Ok(_) = is_released.wait_for(|it| *it) => {}
            }
            socket = reclaim(&path, &is_released).await;
        }
    };
    tokio::select! {
        result = serving => result?,
        () = draining.started() => {}
    }
    connections.close();
    if tokio::time::timeout(DRAIN_MAX, connections.wait()).await.is_err() {
        log!(
            events::DRAIN_CUT_OFF,
            connections = connections.len(),
            "drain timed out; closing the remaining admin socket connections"
        );
    }
    Ok(())
}

/// Binds `path` again, once a successor has failed and no longer holds it.
async fn reclaim(path: &Path, is_released: &watch::Receiver<bool>) -> AdminSocket {
    loop {
        tokio::time::sleep(RECLAIM_INTERVAL).await;
        if !*is_released.borrow()
            && let Ok(socket) = AdminSocket::bind(path)
        {
            return socket;
        }
    }
}

/// Accepts connections until it is dropped, which removes the socket's file.
async fn accept(
    socket: AdminSocket,
    serve: &AdminConnections,
    free: &Arc<Semaphore>,
    connections: &TaskTracker,
) -> io::Result<()> {
    let owner = socket.user();
    let (listener, _file) = socket.into_parts();
    let listener = tokio::net::UnixListener::from_std(listener)?;
    loop {
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                log!(events::ACCEPT_FAILED, %error, "cannot accept an admin socket connection");
                tokio::time::sleep(ACCEPT_BACKOFF).await;
                continue;
            }
        };
        let Some(uid) = admitted_uid(&stream, owner) else {
            log!(
                events::CONNECTION_REFUSED,
                reason = "another user",
                "admin socket connection rejected: only the node's user and root may connect"
            );
            continue;
        };
        let Ok(permit) = Arc::clone(free).try_acquire_owned() else {
            log!(
                events::CONNECTION_REFUSED,
                reason = "connections_max",
                "admin socket connection rejected: too many open connections"
            );
            continue;
        };
        let connection = serve.serve(stream, Peer::Local, PeerIdentity::Socket { uid });
        connections.spawn_local(async move {
            connection.await;
            drop(permit);
        });
    }
}
