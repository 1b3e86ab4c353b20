//! Validates client certificate providers.

use tollgate_auth::{CertificateSettings, CertificateSource, Certificates, NamePart, TrustedProxy};

use super::{Field, names};
use crate::authorization::ProviderSettings;
use crate::raw::lengths::PROVIDER_LIST_MAX;
use crate::raw::{RawCertificate, RawCertificateSource, RawNamePart};
use crate::report::excerpt;

pub(super) fn validate(
    field: &Field<'_>,
    name: &str,
    raw: &RawCertificate,
) -> Option<ProviderSettings> {
    field.key("trust").check_len(raw.trust.len(), PROVIDER_LIST_MAX);
    let form = "an IP address, a CIDR range or a certificate name";
    let proxies = field.key("proxies").parse_items(&raw.proxies, form, TrustedProxy::parse);
    let is_in_header =
        matches!(raw.from, RawCertificateSource::Xfcc | RawCertificateSource::ClientCert);
    let is_from_invalid = field.key("from").is_reported();
    if is_in_header == raw.proxies.is_empty() && !is_from_invalid {
        let (message, help) = if is_in_header {
            (
                "reading client certificates from a header requires `proxies`, because any client \
                 can forge the header",
                "list the proxies that may send the header, such as `proxies: [10.0.0.0/8]`",
            )
        } else {
            (
                "`proxies` requires `from: xfcc` or `from: client_cert`",
                "set `from`, or remove `proxies`",
            )
        };
        field.key("proxies").reject_if_decoded(message, help);
    }
    if raw.forward && !is_in_header && !is_from_invalid {
        field.key("forward").error("`forward` requires `from: xfcc` or `from: client_cert`");
    }
    let settings = CertificateSettings {
        provider: name.into(),
        source: match raw.from {
            RawCertificateSource::Connection => CertificateSource::Principal,
            RawCertificateSource::ForwardAuth => CertificateSource::ForwardAuth,
            RawCertificateSource::Xfcc => CertificateSource::Xfcc,
            RawCertificateSource::ClientCert => CertificateSource::ClientCert,
        },
        trusted: raw.trust.clone(),
        user: part(raw.user),
        client: part(raw.client),
        user_prefix: names::prefix(&field.key("user_prefix"), raw.user_prefix.as_deref(), false),
        client_prefix: names::prefix(
            &field.key("client_prefix"),
            raw.client_prefix.as_deref(),
            false,
        ),
        tier: (!raw.tier.is_empty()).then(|| raw.tier.as_str().into()),
        is_forwarded: raw.forward,
    };
    match Certificates::new(settings) {
        Ok(certificates) => {
            for (index, help) in certificates.unmatchable() {
                let message = format!("`{}` matches no certificate", excerpt(&raw.trust[index]));
                field.key("trust").index(index).warn(message, help);
            }
            Some(ProviderSettings::Certificate { certificates, proxies })
        }
        Err(error) => {
            field.key("trust").error_if_decoded(error);
            None
        }
    }
}

const fn part(raw: RawNamePart) -> NamePart {
    match raw {
        RawNamePart::None => NamePart::Nothing,
        RawNamePart::Full => NamePart::Whole,
        RawNamePart::Suffix => NamePart::Rest,
    }
}
