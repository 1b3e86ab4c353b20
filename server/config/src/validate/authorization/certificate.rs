//! Validates client certificate providers.

use tollgate_auth::{CertificateSettings, CertificateSource, Certificates, NamePart, TrustedProxy};

use super::Validator;
use crate::authorization::ProviderSettings;
use crate::document::KeyPath;
use crate::raw::{LIST_LEN, RawCertificate, RawCertificateSource, RawForwardAuth, RawNamePart};
use crate::report::excerpt;
use crate::validate::is_header_name;

impl Validator<'_> {
    pub(super) fn certificate(
        &mut self,
        key_path: &KeyPath<'_>,
        name: &str,
        raw: &RawCertificate,
    ) -> Option<ProviderSettings> {
        let max = usize::try_from(LIST_LEN.max).unwrap_or(usize::MAX);
        self.check_len(&key_path.key("trust"), raw.trust.len(), max);
        let trusted_proxies = self.trusted_proxies(&key_path.key("proxies"), &raw.proxies);
        let is_in_header = raw.from != RawCertificateSource::Connection;
        let is_from_invalid = self.document.is_reported(&key_path.key("from"));
        if is_in_header == raw.proxies.is_empty() && !is_from_invalid {
            let message = if is_in_header {
                "is empty: any client can write that header; which proxies may?"
            } else {
                "goes with `from: xfcc` and `from: client_cert`"
            };
            self.report_section(&key_path.key("proxies"), message);
        }
        if raw.forward && !is_in_header && !is_from_invalid {
            let message = "goes with `from: xfcc` and `from: client_cert`";
            self.issues.push(self.document.issue(&key_path.key("forward"), message));
        }
        let settings = CertificateSettings {
            provider: name.into(),
            source: match raw.from {
                RawCertificateSource::Connection => CertificateSource::Principal,
                RawCertificateSource::Xfcc => CertificateSource::Xfcc,
                RawCertificateSource::ClientCert => CertificateSource::ClientCert,
            },
            trusted: raw.trust.clone(),
            user: part(raw.user),
            client: part(raw.client),
            tier: (!raw.tier.is_empty()).then(|| raw.tier.as_str().into()),
            is_forwarded: raw.forward,
        };
        match Certificates::new(settings) {
            Ok(certificates) => {
                Some(ProviderSettings::Certificate { certificates, proxies: trusted_proxies })
            }
            Err(error) => {
                self.report_section(&key_path.key("trust"), error.to_string());
                None
            }
        }
    }

    /// The header in which forward-auth proxies send the client's certificate.
    pub(in crate::validate) fn certificate_header(
        &mut self,
        listener: &KeyPath<'_>,
        raw: &RawForwardAuth,
    ) -> Option<Box<str>> {
        let name = Some(&raw.certificate_header).filter(|name| !name.is_empty())?;
        if !is_header_name(name) {
            let message = format!("expected a header name, found \"{}\"", excerpt(name));
            self.report_section(&listener.key("forward_auth").key("certificate_header"), message);
        }
        Some(name.to_ascii_lowercase().into())
    }

    fn trusted_proxies(&mut self, key_path: &KeyPath<'_>, raw: &[String]) -> Vec<TrustedProxy> {
        let mut trusted_proxies = Vec::new();
        for (index, text) in raw.iter().enumerate() {
            let Some(proxy) = TrustedProxy::parse(text) else {
                let message = format!(
                    "expected an address, a network or the name of a certificate, found \"{}\"",
                    excerpt(text)
                );
                self.issues.push(self.document.issue(&key_path.index(index), message));
                continue;
            };
            trusted_proxies.push(proxy);
        }
        trusted_proxies
    }
}

const fn part(raw: RawNamePart) -> NamePart {
    match raw {
        RawNamePart::Nothing => NamePart::Nothing,
        RawNamePart::Whole => NamePart::Whole,
        RawNamePart::Rest => NamePart::Rest,
    }
}
