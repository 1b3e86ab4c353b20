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
    /// The certificate in use. It stays if the state loses it.
    installed: Option<AcmeCertificate>,
    challenges: Vec<AcmeChallenge>,
    /// This process's own error: it cannot unseal the key, or nobody orders its hosts.
    error: Option<String>,
    /// Checks in a row that found a host without a certificate, an order or a failure.
    unordered_checks: u32,
}

impl Installer {
    pub(crate) const fn new(managed: ManagedCert) -> Self {
        Self { managed, installed: None, challenges: Vec::new(), error: None, unordered_checks: 0 }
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
        let is_unknown = **context.registry.watch_acme().borrow() == AcmeState::default();
        self.error.clone().or_else(|| is_unknown.then(|| UNORDERED.to_owned()))
    }

    pub(crate) fn update(&mut self, context: &Context) {
        let Some((acme, sealer)) = context.settings() else { return };
        let state = context.registry.watch_acme().borrow().clone();
        let AcmeState { certificate, order, failure, .. } = &*state;
        let installed = certificate.as_ref().map(|it| self.install(it, &sealer));
        let served = self.installed.as_ref().map_or(&[][..], |it| &it.hosts);
        let missing: Vec<_> =
            acme.hosts.iter().filter(|it| !served.contains(it)).cloned().collect();
        let is_unordered = !missing.is_empty() && order.is_none() && failure.is_none();
        self.unordered_checks =
            if is_unordered { self.unordered_checks.saturating_add(1) } else { 0 };
        let unordered =
            (self.unordered_checks > UNORDERED_CHECKS_MAX).then(|| UNORDERED.to_owned());
        let error = installed.and_then(Result::err).map(|failure| failure.message).or(unordered);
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
            not_after: self.installed.as_ref().map(|it| it.not_after),
            renew_at: self.installed.as_ref().map(|it| it.renew_at),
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

    fn install(&mut self, certificate: &AcmeCertificate, sealer: &Sealer) -> Result<(), Failure> {
        if self.installed.as_ref().is_none_or(|it| it.chain != certificate.chain) {
            let key = sealer.unseal(&certificate.sealed_key)?;
            self.managed
                .install(ManagedCert::identity(&certificate.chain, key).map_err(Failure::local)?);
            let (hosts, not_after) = (certificate.hosts.join(", "), certificate.not_after);
            log!(
                events::ACME_INSTALLED,
                hosts,
                not_after,
                "serving a TLS certificate from the ACME CA"
            );
        }
        self.installed = Some(certificate.clone());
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
    let key = rcgen::KeyPair::generate().ok()?;
    let certificate = params.self_signed(&key).ok()?.der().clone();
    Some(Challenge::TlsAlpn { host, certificate, key: key.serialize_der() })
}
