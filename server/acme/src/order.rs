//! Takes an order from its creation to its certificate (RFC 8555 §7.4).
//!
//! The certificate's key is stored with the order before the CA sees it, and the challenges are
//! stored before the CA is told to validate them.

use std::time::Duration;

use instant_acme::{
    AuthorizationStatus, ChallengeStatus, ChallengeType, Error, Identifier, NewOrder, Order,
    OrderStatus, RetryPolicy,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use tokio::time::sleep;
use tollgate_config::ChallengeKind;
use tollgate_listen::tls::ManagedCert;
use tollgate_proto::records::{AcmeCertificate, AcmeChallenge, AcmeOrder, AcmeState};

use crate::ca::{Ca, identifier};
use crate::failure::{Failure, FailureKind, classify, describe, verdict};
use crate::schedule::{self, issuer, set_renewal};

/// How one step waits for the CA.
const POLLING: RetryPolicy = RetryPolicy::new().timeout(Duration::from_secs(90)).backoff(1.5);

/// Reads of a refused order, a second apart, until all its hosts have a result.
const RESULT_POLLS_MAX: usize = 15;

/// Seconds after which hosts that are still being validated no longer hold the others up.
const VALIDATION_SECONDS: u64 = 15 * 60;

/// Seconds after which a failing order is given up: some stay `processing` forever.
const STUCK_SECONDS: u64 = 3_600;

/// The result of one step of an open order.
pub(crate) enum Progress {
    /// These challenges must reach every edge.
    Challenges(Vec<AcmeChallenge>),
    /// The CA has a result, which the next step reads.
    Validated,
    Issued(Box<AcmeCertificate>),
}

impl Ca<'_> {
    /// Creates an order, with a new key for its certificate.
    pub(crate) async fn order(
        &self,
        state: &AcmeState,
        hosts: Vec<String>,
    ) -> Result<AcmeOrder, Failure> {
        let account = self.account(state.account.as_ref()).await?;
        let names: Vec<_> = hosts.iter().cloned().map(Identifier::Dns).collect();
        let new = || match &*self.acme.profile {
            "" => NewOrder::new(&names),
            profile => NewOrder::new(&names).profile(profile),
        };
        // Let's Encrypt exempts such a renewal from its limits.
        let replaced = state.certificate.as_ref().filter(|it| it.issuer == issuer(self.acme));
        let replacing = match replaced.and_then(identifier) {
            Some(id) => Some(account.new_order(&new().replaces(id)).await),
            None => None,
        };
        let created = match replacing {
            // An order that was lost may have replaced it already, or the CA lacks the extension.
            Some(Err(error)) if !is_about_replacing(&error) => Err(error),
            Some(Err(_)) | None => account.new_order(&new()).await,
            Some(Ok(order)) => Ok(order),
        };
        let order =
            created.map_err(|error| Failure::of_hosts("order a certificate", &error, &hosts))?;
        let key =
            rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(Failure::local)?;
        Ok(AcmeOrder {
            url: order.url().to_owned(),
            issuer: issuer(self.acme),
            hosts,
            sealed_key: self.sealer.seal(key.serialized_der())?,
            created: self.now,
            challenges: Vec::new(),
        })
    }

    /// Takes the next step of the open order, whichever the CA says that is.
    pub(crate) async fn advance(
        &self,
        state: &AcmeState,
        open: &AcmeOrder,
    ) -> Result<Progress, Failure> {
        let account = self.account(state.account.as_ref()).await?;
        let mut is_issued = false;
        let progress = match account.order(open.url.clone()).await {
            Ok(mut order) => {
                let progress = self.follow(state, open, &mut order).await;
                is_issued = order.state().status == OrderStatus::Valid;
                progress
            }
            Err(error) => Err(Failure::of_read("read the order", &error)),
        };
        // A certificate that cannot be downloaded or used still counts against the CA's limits.
        let is_kept = is_issued && state.failure.as_ref().is_some_and(|it| it.refusals >= 2);
        let is_stuck = !is_kept && self.now.abs_diff(open.created) > STUCK_SECONDS;
        progress.map_err(|failure| match failure.kind {
            FailureKind::Transient if is_stuck => failure.into_refusal(),
            _ => failure,
        })
    }

    /// Does what the order's status calls for.
    async fn follow(
        &self,
        state: &AcmeState,
        open: &AcmeOrder,
        order: &mut Order,
    ) -> Result<Progress, Failure> {
        let key = self.sealer.unseal(&open.sealed_key)?;
        match order.state().status {
            OrderStatus::Invalid => return Err(refusal(order, &open.hosts).await),
            OrderStatus::Pending => return self.validate(state, open, order).await,
            OrderStatus::Ready => {
                let request = signing_request(&open.hosts, &key).map_err(Failure::local)?;
                // The CA checks CAA records again, and may leave the order ready if they forbid it.
                let finalized = order.finalize_csr(&request).await;
                finalized.map_err(|error| {
                    Failure::of_hosts("finalize the order", &error, &open.hosts)
                })?;
            }
            OrderStatus::Processing | OrderStatus::Valid => {}
        }
        match order.poll_certificate(&POLLING).await {
            Ok(chain) => Ok(Progress::Issued(Box::new(self.certificate(open, &chain, key)?))),
            Err(_) if order.state().status == OrderStatus::Invalid => {
                Err(refusal(order, &open.hosts).await)
            }
            Err(error) => Err(Failure::of_step("download the certificate", &error)),
        }
    }

    /// Publishes the challenges, or has the CA validate those that are published.
    async fn validate(
        &self,
        state: &AcmeState,
        open: &AcmeOrder,
        order: &mut Order,
    ) -> Result<Progress, Failure> {
        let failed = |error: Error| Failure::of_read("answer the challenges", &error);
        let kinds = schedule::challenges(state, self.acme, &open.hosts);
        let (mut challenges, mut authorizations) =
            (open.challenges.clone(), order.authorizations());
        while let Some(authorization) = authorizations.next().await {
            let mut authorization = authorization.map_err(failed)?;
            if authorization.status != AuthorizationStatus::Pending {
                continue;
            }
            let host = authorization.identifier().to_string();
            let published = open.challenges.iter().find(|it| it.host == host);
            let is_offered =
                |it: &ChallengeType| authorization.challenges.iter().any(|c| c.r#type == *it);
            let kind = match published {
                Some(published) => Some(challenge_type(published.tls_alpn)),
                None => kinds
                    .clone()
                    .map(|it| challenge_type(it == ChallengeKind::TlsAlpn))
                    .find(is_offered),
            };
            let Some(mut challenge) = kind.and_then(|kind| authorization.challenge(kind)) else {
                let message = format!("the CA offers none of `tls.acme.challenges` for {host}");
                let others = open.hosts.iter().filter(|it| **it != host).cloned().collect();
                return Err(Failure::new(FailureKind::Refused(others), message));
            };
            if published.is_none() {
                let key_authorization = challenge.key_authorization().as_str().to_owned();
                let tls_alpn = challenge.r#type == ChallengeType::TlsAlpn01;
                challenges.push(AcmeChallenge { host, tls_alpn, key_authorization });
            } else if challenge.status == ChallengeStatus::Pending {
                // A verdict shows in the order, and the other hosts still get theirs.
                let ready = challenge.set_ready().await;
                ready.or_else(|error| {
                    if verdict(&error).is_some() { Ok(()) } else { Err(failed(error)) }
                })?;
            }
        }
        if challenges.len() > open.hosts.len() {
            let message = "the order has more authorizations than hosts";
            return Err(Failure::new(FailureKind::Refused(Vec::new()), message));
        }
        if challenges != open.challenges {
            return Ok(Progress::Challenges(challenges));
        }
        match order.poll_ready(&POLLING).await {
            Err(Error::Timeout(_)) if self.now.abs_diff(open.created) > VALIDATION_SECONDS => {
                Err(refusal(order, &open.hosts).await)
            }
            Err(error) if order.state().status != OrderStatus::Invalid => Err(failed(error)),
            _ => Ok(Progress::Validated),
        }
    }

    /// Reads a chain, which must belong to the order's key.
    fn certificate(
        &self,
        open: &AcmeOrder,
        pem: &str,
        key: Vec<u8>,
    ) -> Result<AcmeCertificate, Failure> {
        let unusable = |error: &dyn std::fmt::Display| {
            Failure::local(format_args!("the CA's certificate is unusable: {error}"))
        };
        let chain = parse_chain(pem).map_err(|error| unusable(&error))?;
        ManagedCert::identity(&chain, key).map_err(|error| unusable(&error))?;
        let leaf = x509_parser::parse_x509_certificate(chain.first().map_or(&[], Vec::as_slice));
        let validity = leaf.map_err(|error| unusable(&error))?.1.validity().clone();
        let [not_before, not_after] = [validity.not_before, validity.not_after]
            .map(|time| u64::try_from(time.timestamp()).unwrap_or(0));
        let mut certificate = AcmeCertificate {
            issuer: open.issuer.clone(),
            hosts: open.hosts.clone(),
            chain,
            sealed_key: open.sealed_key.clone(),
            not_before,
            not_after,
            obtained: self.now,
            ..AcmeCertificate::default()
        };
        set_renewal(&mut certificate, None, 0, self.now);
        Ok(AcmeCertificate { check_at: self.now, ..certificate })
    }
}

/// The certificates in DER. A file with anything else is invalid (RFC 8555 §11.4).
fn parse_chain(pem: &str) -> Result<Vec<Vec<u8>>, String> {
    if pem.split("-----BEGIN").skip(1).any(|rest| !rest.starts_with(" CERTIFICATE-")) {
        return Err("its file has more than certificates".into());
    }
    let chain = CertificateDer::pem_slice_iter(pem.as_bytes());
    chain.map(|it| it.map(|der| der.to_vec()).map_err(|error| error.to_string())).collect()
}

const fn challenge_type(is_tls_alpn: bool) -> ChallengeType {
    if is_tls_alpn { ChallengeType::TlsAlpn01 } else { ChallengeType::Http01 }
}

fn is_about_replacing(error: &Error) -> bool {
    verdict(error).is_some()
        || matches!(error, Error::Unsupported(_))
        // Also Boulder's internal error when it cannot look the certificate up.
        || error.to_string().contains("replaces")
}

/// Why an order is invalid or stays pending, and which of its hosts are not at fault.
async fn refusal(order: &mut Order, hosts: &[String]) -> Failure {
    let (mut valid, mut pending, mut causes) = (Vec::new(), Vec::new(), Vec::new());
    let mut polls = 0;
    let mut authorizations = order.authorizations();
    while let Some(authorization) = authorizations.next().await {
        // A host whose result is unknown must not be left out.
        let mut authorization = match authorization {
            Ok(authorization) => authorization,
            Err(error) => return Failure::of_read("read why the CA refused the order", &error),
        };
        while authorization.status == AuthorizationStatus::Pending && polls < RESULT_POLLS_MAX {
            polls += 1;
            sleep(Duration::from_secs(1)).await;
            let _ = authorization.refresh().await;
        }
        let host = authorization.identifier().to_string();
        let problem = authorization.challenges.iter().find_map(|it| it.error.as_ref());
        match (authorization.status, problem) {
            (AuthorizationStatus::Valid, _) => valid.push(host),
            (_, Some(problem)) => causes.push(format!("{host}: {}", describe(problem))),
            (AuthorizationStatus::Pending, None) => pending.push(host),
            (status, None) => {
                causes.push(format!("{host}: its authorization is {status:?}").to_lowercase());
            }
        }
    }
    let (kind, cause) = match &order.state().error {
        _ if !causes.is_empty() => {
            (FailureKind::Refused([valid, pending].concat()), causes.join("; "))
        }
        Some(problem) => match classify(problem, hosts) {
            FailureKind::Transient | FailureKind::Limited => {
                (FailureKind::Refused(Vec::new()), describe(problem))
            }
            kind => (kind, describe(problem)),
        },
        None if pending.is_empty() => (FailureKind::Unexplained, "it gave no reason".to_owned()),
        None => {
            (FailureKind::Refused(valid), format!("it has not validated {}", pending.join(", ")))
        }
    };
    Failure::new(kind, format_args!("the CA refused the order: {cause}"))
}

fn signing_request(hosts: &[String], key: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
    let mut params = rcgen::CertificateParams::new(hosts)?;
    params.distinguished_name = rcgen::DistinguishedName::new();
    Ok(params.serialize_request(&rcgen::KeyPair::try_from(key)?)?.der().to_vec())
}

#[cfg(test)]
mod tests {
    use super::parse_chain;

    #[test]
    fn chain_has_only_certificates() {
        let section = |label| format!("-----BEGIN {label}-----\nAQ==\n-----END {label}-----\n");
        let certificate = section("CERTIFICATE");
        assert_eq!(parse_chain(&certificate.repeat(2)), Ok(vec![vec![1]; 2]));
        assert!(parse_chain(&(section("PRIVATE KEY") + &certificate)).is_err());
    }
}
