//! Says why well-formed certificates and keys do not work.

use std::path::Path;

use rustls::pki_types::CertificateDer;
use x509_parser::asn1_rs::Tag;
use x509_parser::oid_registry::{
    OID_EC_P256, OID_KEY_TYPE_EC_PUBLIC_KEY, OID_NIST_EC_P384, OID_NIST_EC_P521,
    OID_PKCS1_RSAENCRYPTION, OID_PKCS1_RSASSAPSS, OID_SIG_ED448,
};
use x509_parser::prelude::{FromDer as _, X509Certificate, X509Version};
use x509_parser::public_key::PublicKey;
use x509_parser::time::ASN1Time;

use super::crl::RevokedCerts;
use super::pem;
use super::settings::Tls;

/// The keys that TLS supports.
pub(super) const SUPPORTED_KEYS: &str =
    "use RSA with 2048 to 8192 bits, ECDSA on P-256, P-384 or P-521, or Ed25519";

impl Tls {
    /// What makes handshakes fail at `now`, in seconds since the UNIX epoch, although the files load.
    /// These are no errors, because a clock may be wrong, and not every client checks.
    pub fn warnings(&self, now: i64) -> Vec<String> {
        let mut warnings = Vec::new();
        for pair in self.pair.iter().chain(&self.others) {
            let chain = pem::certificates(&pair.cert).unwrap_or_default();
            let Some(leaf) = chain.first().and_then(parse) else { continue };
            if let Some(problem) = date_problem(&leaf, now).or_else(|| purpose_problem(&leaf)) {
                let path = pair.cert.display();
                warnings.push(format!("clients will reject the TLS certificate {path}: {problem}"));
            }
        }
        let Some(clients) = &self.clients else { return warnings };
        warnings.extend(ca_warnings(&clients.ca, now));
        if let Some(crl) = &clients.crl
            && let Ok(revoked) = RevokedCerts::load(crl, &clients.ca)
            && let Some(due) = revoked.next_update
            && due < now
        {
            warnings.push(format!(
                "a CRL in {} was due to be replaced on {}, so it may lack revocations; it stays in \
                 force until you replace it",
                crl.display(),
                date(due)
            ));
        }
        warnings
    }
}

fn ca_warnings(path: &Path, now: i64) -> Vec<String> {
    let certificates = pem::certificates(path).unwrap_or_default();
    let cas: Vec<_> = certificates.iter().filter_map(parse).collect();
    let path = path.display();
    let mut warnings = Vec::new();
    for ca in &cas {
        let expiry = ca.validity().not_after.timestamp();
        let problem = match unsupported_key(ca) {
            Some(problem) => problem,
            None if expiry < now => format!("it has expired on {}; renew it", date(expiry)),
            None => continue,
        };
        warnings.push(format!("`{}` in {path} verifies no client: {problem}", ca.subject()));
    }
    // A self-signed certificate is there to admit its owner. One from a CA is more likely a mix-up.
    let is_issued_leaf = |it: &X509Certificate<'_>| {
        it.version() == X509Version::V3 && !it.is_ca() && it.subject() != it.issuer()
    };
    if let Some(first) = cas.first()
        && cas.iter().all(is_issued_leaf)
    {
        warnings.push(format!(
            "`{}` in {path} is not a CA, so it verifies no certificate but itself; use that of its \
             issuer, `{}`",
            first.subject(),
            first.issuer()
        ));
    }
    warnings
}

fn date_problem(certificate: &X509Certificate<'_>, now: i64) -> Option<String> {
    let start = certificate.validity().not_before.timestamp();
    let end = certificate.validity().not_after.timestamp();
    if end <= now {
        Some(format!("it has expired on {}; renew the certificate", date(end)))
    } else if now < start {
        Some(format!("it is not valid before {}; check this machine's clock", date(start)))
    } else {
        None
    }
}

fn purpose_problem(certificate: &X509Certificate<'_>) -> Option<String> {
    let usage = certificate.extended_key_usage().ok()??.value;
    if usage.server_auth || usage.any {
        return None;
    }
    Some("its extended key usage lacks `serverAuth`; issue one that has it".to_owned())
}

/// Why TLS cannot present this certificate, whatever its private key.
pub(super) fn unusable_leaf(der: &CertificateDer<'_>) -> Option<String> {
    let Some(certificate) = parse(der) else {
        return Some("it is damaged, and cannot be parsed as X.509".to_owned());
    };
    if certificate.version() != X509Version::V3 {
        let problem = "it has no extensions (X.509 version 1); issue one with `subjectAltName`";
        return Some(problem.to_owned());
    }
    unsupported_key(&certificate)
}

fn unsupported_key(certificate: &X509Certificate<'_>) -> Option<String> {
    let key = certificate.public_key();
    let kind = &key.algorithm.algorithm;
    let problem = if *kind == OID_PKCS1_RSAENCRYPTION {
        let Ok(PublicKey::RSA(rsa)) = key.parsed() else { return None };
        let bits = rsa.modulus.iter().skip_while(|byte| **byte == 0).count() * 8;
        if (2048..=8192).contains(&bits) {
            return None;
        }
        format!("its RSA key has {bits} bits")
    } else if *kind == OID_KEY_TYPE_EC_PUBLIC_KEY {
        let name = key.algorithm.parameters.as_ref().filter(|it| it.tag() == Tag::Oid);
        match name.and_then(|curve| curve.as_oid().ok()) {
            Some(curve) if [OID_EC_P256, OID_NIST_EC_P384, OID_NIST_EC_P521].contains(&curve) => {
                return None;
            }
            Some(curve) => format!("its key is on an unsupported curve (OID {curve})"),
            None => {
                let problem = "its key has a curve's parameters instead of its name; issue it for \
                               a key with `ec_param_enc:named_curve`";
                return Some(problem.to_owned());
            }
        }
    } else if *kind == OID_PKCS1_RSASSAPSS {
        "its key is restricted to RSA-PSS".to_owned()
    } else if *kind == OID_SIG_ED448 {
        "its key is of the type Ed448".to_owned()
    } else {
        return None;
    };
    Some(format!("{problem}; {SUPPORTED_KEYS}"))
}

pub(super) fn parse<'a>(der: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    X509Certificate::from_der(der).ok().map(|(_, certificate)| certificate)
}

fn date(seconds: i64) -> String {
    match ASN1Time::from_timestamp(seconds) {
        Ok(time) => time.to_datetime().date().to_string(),
        Err(_) => seconds.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use rcgen::ExtendedKeyUsagePurpose::ClientAuth as ForClients;

    use crate::tls::test_certs::TestCerts;
    use crate::tls::{ClientAuth, ClientCertPolicy, Tls};

    #[test]
    fn files_that_load_but_fail_handshakes_are_reported() {
        const NOW: i64 = 1_800_000_000;
        let files = TestCerts::new();
        files.issue_for("client", "client.test", vec![ForClients]);
        let warnings = |pair: &str, ca: &str, now| {
            let ca = files.path(ca);
            let clients =
                ClientCertPolicy { ca, crl: None, auth: ClientAuth::Require, names: vec![] };
            Tls::new(files.pair(pair), Some(clients)).warnings(now).join("\n")
        };
        assert_eq!(warnings("node", "ca.pem", NOW), "");
        assert!(warnings("client", "ca.pem", NOW).contains("lacks `serverAuth`"));
        assert!(warnings("node", "ca.pem", 0).contains("not valid before 1975-01-01"));
        let late = warnings("node", "ca.pem", 100 * NOW);
        assert_eq!(late.matches("has expired on 4096-01-01").count(), 2, "{late}");
    }
}
