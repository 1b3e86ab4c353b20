//! Simulated HTTP/1.1 endpoints behind in-memory connections, each of which can fail in one way.

use std::cell::RefCell;
use std::collections::HashMap;
use std::future::pending;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
use tokio::time::sleep;
use tokio_util::either::Either;
use tokio_util::sync::CancellationToken;

use crate::upstream::maglev;
use crate::upstream::transport::Transport;

thread_local! {
    /// Each simulation has a thread of its own.
    static SERVERS: RefCell<HashMap<String, Arc<Server>>> = RefCell::default();
}

/// The time that `/slow` takes at a healthy endpoint.
const SLOW: Duration = Duration::from_secs(3);

const OK: &str = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";
const ERROR: &str = "HTTP/1.1 500 Internal Server Error\r\ncontent-length: 0\r\n\r\n";
const UNAVAILABLE: &str = "HTTP/1.1 503 Service Unavailable\r\ncontent-length: 0\r\n\r\n";
const THROTTLED: &str = "HTTP/1.1 429 Too Many Requests\r\ncontent-length: 0\r\n\r\n";
const HALF: &str = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\no";
const CHUNK: &str = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n1\r\no\r\n";

/// A way of failing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// Reads requests and never responds.
    Hangs,
    /// Refuses connections.
    Refuses,
    /// Drops all packets.
    Vanishes,
    /// Returns 503 at once.
    Unavailable,
    /// Returns 500 at once.
    Errors,
    /// Returns 500 at once to half of the requests.
    Flaky,
    /// Returns 429 at once.
    Throttles,
    /// Closes the connection instead of responding.
    Closes,
    /// Closes the connection within the body.
    Truncates,
    /// Stops within the body.
    Stalls,
}

/// One endpoint.
#[derive(Debug, Default)]
pub(in crate::upstream) struct Server {
    pub(super) fault: Mutex<Option<Fault>>,
    /// Requests that were sent to it, including those that got no connection.
    pub(super) attempts: AtomicU64,
    /// Closes the connections that are open.
    process: Mutex<CancellationToken>,
    seed: u64,
}

/// The simulated endpoint at this address, if any.
pub(in crate::upstream) fn find(address: &str) -> Option<Arc<Server>> {
    SERVERS.with_borrow(|servers| servers.get(address).cloned())
}

impl Server {
    pub(super) fn start(address: &str) -> Arc<Self> {
        let server = Arc::new(Self { seed: maglev::hash(address.as_bytes()), ..Self::default() });
        SERVERS.with_borrow_mut(|servers| servers.insert(address.to_owned(), Arc::clone(&server)));
        server
    }

    /// Begins to fail.
    pub(super) fn fail(&self, fault: Fault) {
        *self.fault.lock() = Some(fault);
        if fault == Fault::Refuses {
            self.restart();
        }
    }

    /// Closes all connections, and accepts new ones at once.
    pub(super) fn restart(&self) {
        std::mem::take(&mut *self.process.lock()).cancel();
    }

    pub(in crate::upstream) async fn accept(self: Arc<Self>) -> io::Result<Transport> {
        let fault = *self.fault.lock();
        if let Some(Fault::Refuses | Fault::Vanishes) = fault {
            self.attempts.fetch_add(1, Relaxed);
            if fault == Some(Fault::Vanishes) {
                pending::<()>().await;
            }
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let ((near, far), process) = (duplex(1024), self.process.lock().clone());
        tokio::spawn(process.run_until_cancelled_owned(self.serve(far)));
        Ok(Either::Right(Box::new(Either::Right(near))))
    }

    async fn serve(self: Arc<Self>, mut stream: DuplexStream) -> io::Result<()> {
        let mut buffer = [0; 256];
        loop {
            let length = stream.read(&mut buffer).await?;
            let request = String::from_utf8_lossy(&buffer[..length]);
            let Some(path) = request.split(' ').nth(1) else { return Ok(()) };
            let number = self.attempts.fetch_add(1, Relaxed);
            let random = maglev::hash(&(self.seed ^ number).to_ne_bytes());
            let fault = *self.fault.lock();
            let response = match (fault, path) {
                (Some(Fault::Hangs | Fault::Vanishes), _) | (_, "/never") => continue,
                (Some(Fault::Closes | Fault::Refuses), _) | (_, "/closes") => return Ok(()),
                (Some(Fault::Truncates), _) => return stream.write_all(HALF.as_bytes()).await,
                (Some(Fault::Stalls), _) => HALF,
                (Some(Fault::Unavailable), _) | (_, "/unavailable") => UNAVAILABLE,
                (Some(Fault::Errors), _) | (_, "/error") => ERROR,
                (Some(Fault::Flaky), _) if random >> 63 == 0 => ERROR,
                (Some(Fault::Throttles), _) => THROTTLED,
                (_, "/drained") => {
                    sleep(SLOW).await; // tidy: virtual time
                    UNAVAILABLE
                }
                (_, "/stream") => CHUNK,
                (_, path) => {
                    let usual = Duration::from_millis(150 + random % 100);
                    sleep(if path == "/slow" { SLOW } else { usual }).await; // tidy: virtual time
                    OK
                }
            };
            stream.write_all(response.as_bytes()).await?;
        }
    }
}
