//! Gives this process's listeners the stored certificate and challenges, and reports on them.

use std::time::Duration;

use aws_lc_rs::digest;
use tokio::time::timeout;
use tollgate_listen::tls::{AcmeStatus, Challenge, ManagedCert};
use tollgate_proto::records::{AcmeCertificate, AcmeChallenge, AcmeState};
use tollgate_telemetry::metrics::{self, AcmeGauges};

use crate::Context;
use crate::events::{self, log};
use crate::failure::Failure;
use crate::saved::SavedCerts;
use crate::sealing::Sealer;

/// How often a reload's hosts and sealing keys are looked for.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Checks after which a host that nobody orders is reported. The leader needs about two.
const UNORDERED_CHECKS_MAX: u32 = 15;

const UNORDERED: &str = "no node reports an order for these hosts; give all nodes the same \
    `tls.acme`, and check that this process reaches them";

/// Follows the stored state.
pub(crate) struct Installer {
    managed: ManagedCert,
    /// The certificates in use, newest first. They stay if the state loses them.
    installed: Vec<AcmeCertificate>,
    saved: Option<SavedCerts>,
    challenges: Vec<AcmeChallenge>,
    /// This process's own error: it cannot unseal the key, or nobody orders its hosts.
    error: Option<String>,
    /// Checks in a row that found a host without a certificate, an order or a failure.
    unordered_checks: u32,
}

impl Installer {
    pub(crate) const fn new(managed: ManagedCert, saved: Option<SavedCerts>) -> Self {
        Self {
            managed,
            installed: Vec::new(),
            saved,
            challenges: Vec::new(),
            error: None,
            unordered_checks: 0,
        }
    }

    /// Serves the saved certificates, unless a node has sent any.
    pub(crate) fn restore(&mut self, context: &Context) {
        let Some((acme, sealer)) = context.settings() else { return };
        if context.registry.watch_acme().borrow().certificate.is_none()
            && let Some(state) = self.saved.as_mut().and_then(|it| it.load(context.now()))
            && let Err(Failure { message: error, .. }) =
                self.install(&state, &acme.hosts, &sealer, context.now())
        {
            log!(events::ACME_UNUSABLE, error, "cannot use the saved TLS certificate");
        }
    }

    /// Never returns.
    pub(crate) async fn run(&mut self, context: &Context) {
        let mut states = context.registry.watch_acme();
        loop {
            self.update(context);
            let _ = timeout(CHECK_INTERVAL, states.changed()).await;
        }
    }

    /// Why this process will get no certificate, if that is known.
    pub(crate) fn obstacle(&self, context: &Context) -> Option<String> {
        let is_unknown = self.installed.is_empty()
            && **context.registry.watch_acme().borrow() == AcmeState::default();
        self.error.clone().or_else(|| is_unknown.then(|| UNORDERED.to_owned()))
    }

    pub(crate) fn update(&mut self, context: &Context) {
        let Some((acme, sealer)) = context.settings() else { return };
        let state = context.registry.watch_acme().borrow().clone();
        let AcmeState { order, failure, .. } = &*state;
        let installed = self.install(&state, &acme.hosts, &sealer, context.now());
        let is_served = |host| self.installed.iter().any(|it| it.hosts.contains(host));
        let missing: Vec<_> = acme.hosts.iter().filter(|it| !is_served(*it)).cloned().collect();
        let is_unordered = !missing.is_empty() && order.is_none() && failure.is_none();
        self.unordered_checks =
            if is_unordered { self.unordered_checks.saturating_add(1) } else { 0 };
        let unordered =
            (self.unordered_checks > UNORDERED_CHECKS_MAX).then(|| UNORDERED.to_owned());
        let error = installed.err().map(|failure| failure.message).or(unordered);
        if let Some(error) = error.as_ref().filter(|_| error != self.error) {
            log!(events::ACME_UNUSABLE, error, "cannot get the TLS certificate from the nodes");
        }
        self.error = error;
        let challenges = order.as_ref().map_or(&[][..], |order| &order.challenges);
        if challenges != self.challenges {
            self.managed.set_challenges(challenges.iter().filter_map(answer).collect());
            self.challenges = challenges.to_vec();
        }
        let status = AcmeStatus {
            hosts: acme.hosts.clone(),
            missing,
            not_after: self.installed.iter().map(|it| it.not_after).min(),
            renew_at: self.installed.first().map(|it| it.renew_at),
            error: self.error.clone().or_else(|| failure.as_ref().map(|it| it.error.clone())),
            retry_at: failure.as_ref().map(|it| it.retry_at),
        };
        metrics::set_acme(&AcmeGauges {
            not_after: status.not_after,
            renew_at: status.renew_at,
            hosts_missing: status.missing.len(),
            failures: failure.as_ref().map_or(0, |it| it.count).max(self.error.is_some().into()),
        });
        self.managed.set_status(status);
    }

    /// Serves the certificates of `state`, if it has any.
    fn install(
        &mut self,
        state: &AcmeState,
        hosts: &[String],
        sealer: &Sealer,
        now: u64,
    ) -> Result<(), Failure> {
        let Some(newest) = &state.certificate else { return Ok(()) };
        let is_left_out = |host| hosts.contains(host) && !newest.hosts.contains(host);
        let previous = state
            .previous
            .iter()
            .filter(|it| now < it.not_after && it.hosts.iter().any(is_left_out));
        let all: Vec<_> = [newest].into_iter().chain(previous).cloned().collect();
        if all == self.installed {
            return Ok(());
        }
        let identities = all.iter().map(|it| {
            ManagedCert::identity(&it.chain, sealer.unseal(&it.sealed_key)?).map_err(Failure::local)
        });
        let identities: Result<Vec<_>, _> = identities.collect();
        // A key that was sealed again may be unreadable here, while its certificate is in use.
        if let (Ok(_), Some(saved)) = (&identities, &mut self.saved) {
            saved.store(state);
        }
        if !all.iter().map(|it| &it.chain).eq(self.installed.iter().map(|it| &it.chain)) {
            self.managed.install(identities?);
            let (hosts, not_after) = (newest.hosts.join(", "), newest.not_after);
            log!(
                events::ACME_INSTALLED,
                hosts,
                not_after,
                "serving a TLS certificate from the ACME CA"
            );
        }
        self.installed = all;
        Ok(())
    }
}

/// The response to a challenge. For TLS-ALPN-01 it is a self-signed certificate (RFC 8737 §3).
fn answer(challenge: &AcmeChallenge) -> Option<Challenge> {
    let AcmeChallenge { host, tls_alpn, key_authorization } = challenge.clone();
    if !tls_alpn {
        return Some(Challenge::Http { host, key_authorization });
    }
    let digest = digest::digest(&digest::SHA256, key_authorization.as_bytes());
    let mut params = rcgen::CertificateParams::new([host.clone()]).ok()?;
    params.custom_extensions.push(rcgen::CustomExtension::new_acme_identifier(digest.as_ref()));
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).ok()?;
    let certificate = params.self_signed(&key).ok()?.der().clone();
    Some(Challenge::TlsAlpn { host, certificate, key: key.serialize_der() })
}
