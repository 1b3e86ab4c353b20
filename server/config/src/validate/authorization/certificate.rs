//! Providers that know clients by their certificates.

use tollgate_auth::{CertificateSettings, CertificateSource, Certificates, Part, Voucher};

use super::Validator;
use crate::authorization::KnownBy;
use crate::document::Trail;
use crate::raw::{LISTED, RawCertificate, RawCertificateSource, RawPart};
use crate::report::excerpt;

impl Validator<'_> {
    pub(super) fn certificate(
        &mut self,
        trail: &Trail<'_>,
        name: &str,
        raw: &RawCertificate,
    ) -> Option<KnownBy> {
        let most = usize::try_from(LISTED.max).unwrap_or(usize::MAX);
        self.is_listed(&trail.key("trust"), raw.trust.len(), most);
        let vouchers = self.vouchers(&trail.key("proxies"), &raw.proxies);
        let is_in_header = raw.from != RawCertificateSource::Connection;
        let is_from_told = self.document.is_told(&trail.key("from"));
        if is_in_header == raw.proxies.is_empty() && !is_from_told {
            let message = if is_in_header {
                "is empty: any client can write that header; which proxies may?"
            } else {
                "goes with `from: xfcc` and `from: client_cert`"
            };
            self.refuse_whole(&trail.key("proxies"), message);
        }
        if raw.forward && !is_in_header && !is_from_told {
            let message = "goes with `from: xfcc` and `from: client_cert`";
            self.issues.push(self.document.issue(&trail.key("forward"), message));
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
            Ok(certificates) => Some(KnownBy::Certificate { certificates, vouchers }),
            Err(wrong) => {
                self.refuse_whole(&trail.key("trust"), wrong.to_string());
                None
            }
        }
    }

    fn vouchers(&mut self, trail: &Trail<'_>, raw: &[String]) -> Vec<Voucher> {
        let mut vouchers = Vec::new();
        for (index, text) in raw.iter().enumerate() {
            let Some(voucher) = Voucher::parse(text) else {
                let message = format!(
                    "expected an address, a network or the name of a certificate, found \"{}\"",
                    excerpt(text)
                );
                self.issues.push(self.document.issue(&trail.index(index), message));
                continue;
            };
            vouchers.push(voucher);
        }
        vouchers
    }
}

const fn part(raw: RawPart) -> Part {
    match raw {
        RawPart::Nothing => Part::Nothing,
        RawPart::Whole => Part::Whole,
        RawPart::Rest => Part::Rest,
    }
}
