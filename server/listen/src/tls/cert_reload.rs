//! Hot reload of certificates.
//!
//! The files are polled every second, so no watch is needed and a Kubernetes symlink
//! swap is an ordinary change. New connections get the new certificate; open ones keep theirs.
//! Invalid files leave the old one in use.

use std::sync::Arc;
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};
use tollgate_core::time::{Clock, NANOS_PER_SECOND};
use tollgate_telemetry::metrics;

use super::acceptor::AcceptorState;
use super::cert_status::CertStatus;
use super::settings::{LoadedTls, Tls};
use crate::events::{self, log};

/// How often the files are polled.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

const DAY_SECONDS: i64 = 86_400;

/// Keeps one listener's certificate in step with its files.
pub struct CertReloader {
    acceptor: Arc<AcceptorState>,
    tls: Tls,
    /// Tells when certificates and CAs expire.
    clock: Arc<dyn Clock>,
    status: CertStatus,
    /// Hash of the content being served; `None` after a change of the settings.
    served: Option<u64>,
    /// Hash of content invalid at the last poll; it may still be being written.
    suspect: Option<u64>,
    /// Hash of content invalid at two polls.
    refused: Option<u64>,
    /// The due time of the CRL that was last reported as overdue.
    overdue: Option<i64>,
    /// The expiry of the CA that has expired last.
    expired_ca: Option<i64>,
}

impl CertReloader {
    pub(super) fn new(
        acceptor: Arc<AcceptorState>,
        tls: Tls,
        clock: Arc<dyn Clock>,
        served: u64,
    ) -> Self {
        let not_after = acceptor.current.load().not_after;
        let status = CertStatus::new(not_after, tls.managed.clone());
        let new = Self {
            acceptor,
            tls,
            clock,
            status,
            served: Some(served),
            suspect: None,
            refused: None,
            overdue: None,
            expired_ca: None,
        };
        new.log_loaded(not_after);
        new
    }

    /// The name of the listener that presents the certificate.
    pub fn listener(&self) -> &'static str {
        self.acceptor.listener
    }

    /// The certificate's status, for operators.
    pub fn status(&self) -> CertStatus {
        self.status.clone()
    }

    /// Reads the files, and serves what they hold if that is new and valid.
    fn poll(&mut self) {
        let acceptor = Arc::clone(&self.acceptor);
        let settings = acceptor.settings.lock();
        if *settings != self.tls {
            self.tls = settings.clone();
            self.served = None;
            self.refused = None;
        }
        self.report_overdue_crl();
        self.withdraw_expired_ca();
        let hash = self.tls.fingerprint();
        if self.served == Some(hash) {
            self.suspect = None;
            if self.refused.take().is_some() {
                metrics::tls_recovered(self.acceptor.listener);
                self.status.recover();
                log!(
                    events::TLS_RECOVERED,
                    listener = self.acceptor.listener,
                    "the TLS certificate files match the active certificate again"
                );
            }
            return;
        }
        if self.refused == Some(hash) {
            return;
        }
        let error = match self.tls.load(acceptor.protocol) {
            Ok(served) => return self.accept(hash, served),
            Err(error) => error,
        };
        if self.suspect != Some(hash) {
            self.suspect = Some(hash);
            return;
        }
        let listener = self.acceptor.listener;
        log!(
            events::TLS_REJECTED,
            listener,
            %error,
            "cannot reload the TLS certificate; the previous certificate stays active"
        );
        metrics::tls_rejected(listener);
        self.status.refuse(error.to_string());
        self.refused = Some(hash);
    }

    /// An overdue CRL stays in force: refusing every client would turn a late job into an outage.
    fn report_overdue_crl(&mut self) {
        let due = self.acceptor.current.load().revoked.as_ref().and_then(|it| it.next_update);
        if let Some(next_update) = due
            && next_update < self.now()
            && self.overdue != due
        {
            self.overdue = due;
            log!(
                events::TLS_CRL_OVERDUE,
                listener = self.acceptor.listener,
                next_update,
                "a CRL is past its next update and may lack revocations; replace `client_crl`"
            );
        }
    }

    /// Handshakes check a CA's dates themselves, but open connections need to be told.
    fn withdraw_expired_ca(&mut self) {
        let current = self.acceptor.current.load_full();
        let expired = current.ca_expiries.iter().copied().filter(|at| *at < self.now()).max();
        if let Some(not_after) = expired
            && self.expired_ca != expired
        {
            // Connections verify their certificates again when this pointer changes.
            self.acceptor.current.store(Arc::new(LoadedTls::clone(&current)));
            log!(
                events::TLS_CA_EXPIRED,
                listener = self.acceptor.listener,
                not_after,
                "a CA has expired, so its certificates are rejected; renew it, or remove it from \
                 the CA file"
            );
        }
        self.expired_ca = expired;
    }

    /// Seconds since the UNIX epoch.
    fn now(&self) -> i64 {
        i64::try_from(self.clock.wall().as_nanos() / NANOS_PER_SECOND).unwrap_or(i64::MAX)
    }

    fn accept(&mut self, hash: u64, served: LoadedTls) {
        let not_after = served.not_after;
        self.acceptor.current.store(Arc::new(served));
        (self.served, self.suspect, self.refused) = (Some(hash), None, None);
        self.status.serve(not_after);
        self.log_loaded(not_after);
    }

    /// Reports the served certificate. An expired one is still served: not every peer checks, and a
    /// clock may be wrong.
    fn log_loaded(&self, not_after: Option<i64>) {
        let Some(not_after) = not_after else { return };
        let listener = self.acceptor.listener;
        metrics::tls_loaded(listener, not_after);
        let seconds_left = not_after.saturating_sub(self.now());
        let days_left = seconds_left / DAY_SECONDS;
        log!(events::TLS_LOADED, listener, not_after, days_left, "TLS certificate loaded");
        if seconds_left <= 0 {
            let advice =
                "the listener's TLS certificate has expired; replace the certificate files";
            log!(events::TLS_EXPIRED, listener, not_after, days_left, "{advice}");
        }
    }
}

/// Runs all reloaders forever. SIGHUP triggers an immediate poll.
///
/// # Errors
/// If the process cannot install a handler for SIGHUP, or a poll panics.
pub async fn run(mut all: Vec<CertReloader>) -> anyhow::Result<()> {
    if all.is_empty() {
        return std::future::pending().await;
    }
    let mut hangup = signal(SignalKind::hangup())?;
    loop {
        tokio::select! {
            () = tokio::time::sleep(POLL_INTERVAL) => {}
            Some(()) = hangup.recv() => {}
        }
        // A file system that hangs holds up this, and nobody else.
        let polled = tokio::task::spawn_blocking(move || {
            all.iter_mut().for_each(CertReloader::poll);
            all
        });
        all = polled.await?;
    }
}

#[cfg(test)]
#[path = "cert_reload_tests.rs"]
mod tests;
