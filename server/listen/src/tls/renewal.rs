//! Certificates that are renewed while a node serves.
//!
//! The files are read every second: there are three of them, and they are small, so nothing has to
//! be watched, and a link that Kubernetes swaps is seen like any other change. New connections get
//! the new certificate, live ones go on with theirs. What is wrong keeps the old one.

use std::sync::Arc;
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};
use tollgate_core::time::{Clock, NANOS_PER_SECOND};
use tollgate_telemetry::metrics;

use super::door::{Guard, Protocol};
use super::settings::{Served, Tls};
use super::shown::Shown;

/// How often the files are looked at.
const LOOK: Duration = Duration::from_secs(1);

const DAY_SECONDS: i64 = 86_400;

/// Keeps one listener's certificate in step with its files.
pub struct Renewal {
    guard: Arc<Guard>,
    tls: Tls,
    protocol: Protocol,
    /// For what is told of a certificate's end; nothing else depends on it.
    clock: Arc<dyn Clock>,
    shown: Shown,
    /// The content that is served.
    served: u64,
    /// A content that was wrong at the last look: somebody may still be writing it.
    doubtful: Option<u64>,
    /// A content that was wrong at two looks.
    refused: Option<u64>,
}

impl Renewal {
    pub(super) fn new(
        guard: Arc<Guard>,
        tls: Tls,
        protocol: Protocol,
        clock: Arc<dyn Clock>,
        served: u64,
    ) -> Self {
        let not_after = guard.current.load().not_after;
        let shown = Shown::new(not_after);
        let new =
            Self { guard, tls, protocol, clock, shown, served, doubtful: None, refused: None };
        new.announce(not_after);
        new
    }

    /// Whose certificate it is.
    pub fn listener(&self) -> &'static str {
        self.guard.listener
    }

    /// What operators see of the certificate.
    pub fn shown(&self) -> Shown {
        self.shown.clone()
    }

    /// Reads the files, and serves what they hold if that is new and right.
    fn look(&mut self) {
        let content = self.tls.fingerprint();
        if content == self.served {
            self.doubtful = None;
            if self.refused.take().is_some() {
                metrics::tls_recovered(self.guard.listener);
                self.shown.recover();
                tracing::info!(event = "tls_recovered", listener = self.guard.listener);
            }
            return;
        }
        if self.refused == Some(content) {
            return;
        }
        let error = match self.tls.load(self.protocol) {
            Ok(served) => return self.accept(content, served),
            Err(error) => error,
        };
        if self.doubtful != Some(content) {
            self.doubtful = Some(content);
            return;
        }
        let listener = self.guard.listener;
        tracing::error!(event = "tls_rejected", listener, %error, "the old certificate stays");
        metrics::tls_rejected(listener);
        self.shown.refuse(error.to_string());
        self.refused = Some(content);
    }

    fn accept(&mut self, content: u64, served: Served) {
        let not_after = served.not_after;
        self.guard.current.store(Arc::new(served));
        (self.served, self.doubtful, self.refused) = (content, None, None);
        self.shown.serve(not_after);
        self.announce(not_after);
    }

    /// Tells what is served now. One that has ended is served all the same: not every peer looks,
    /// and a clock may be wrong.
    fn announce(&self, not_after: i64) {
        let listener = self.guard.listener;
        metrics::tls_loaded(listener, not_after);
        let now = i64::try_from(self.clock.wall().as_nanos() / NANOS_PER_SECOND);
        let seconds_left = not_after.saturating_sub(now.unwrap_or(i64::MAX));
        let days_left = seconds_left / DAY_SECONDS;
        tracing::info!(event = "tls_loaded", listener, not_after, days_left);
        if seconds_left <= 0 {
            let advice = "the served certificate has expired: peers that verify it refuse it";
            tracing::error!(event = "tls_expired", listener, not_after, days_left, "{advice}");
        }
    }
}

/// Renews all of them for as long as it is polled; never ends. SIGHUP leads to a look at once.
///
/// # Errors
/// If the process cannot install a handler for SIGHUP, or a look panics.
pub async fn run(mut all: Vec<Renewal>) -> anyhow::Result<()> {
    if all.is_empty() {
        return std::future::pending().await;
    }
    let mut hangup = signal(SignalKind::hangup())?;
    loop {
        tokio::select! {
            () = tokio::time::sleep(LOOK) => {}
            Some(()) = hangup.recv() => {}
        }
        // A file system that hangs holds up this, and nobody else.
        let looked = tokio::task::spawn_blocking(move || {
            all.iter_mut().for_each(Renewal::look);
            all
        });
        all = looked.await?;
    }
}

#[cfg(test)]
#[path = "renewal_tests.rs"]
mod tests;
