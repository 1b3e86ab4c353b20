//! Certificate revocation lists (RFC 5280 §5) for client certificates.
//!
//! Signatures are verified once, on loading, so that every open connection can be checked after a
//! reload. rustls would verify them for each certificate, read only one list of each CA, refuse
//! version 1, and never revoke an intermediate CA that is in the CA file.

use std::collections::{HashMap, HashSet};
use std::path::Path;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use x509_parser::num_bigint::BigUint;
use x509_parser::oid_registry::OID_X509_EXT_ISSUER_DISTRIBUTION_POINT;
use x509_parser::prelude::{CertificateRevocationList, FromDer as _, X509Certificate};

use super::pem::{self, PemError};

/// The certificates that the lists of one file revoke.
#[derive(Debug, Default)]
pub(super) struct RevokedCerts {
    /// Serial numbers, by their issuer's name in DER.
    serials: HashMap<Vec<u8>, HashSet<BigUint>>,
    /// The names of revoked CAs in the CA file. Clients need not present those.
    issuers: HashSet<Vec<u8>>,
    /// When the first list is due to be replaced, in seconds since the UNIX epoch.
    pub(super) next_update: Option<i64>,
}

impl RevokedCerts {
    /// Reads lists in PEM, or one in DER, that the CAs in `ca_file` have signed.
    pub(super) fn load(path: &Path, ca_file: &Path) -> Result<Self, PemError> {
        let invalid = |message: String| PemError { path: path.to_owned(), message };
        let malformed =
            || invalid("the file is truncated, or contains no CRL in PEM or DER".into());
        let bytes = pem::read_at_most(path, pem::CRL_BYTES_MAX)?;
        let lists: Result<Vec<_>, _> =
            CertificateRevocationListDer::pem_slice_iter(&bytes).collect();
        let mut lists = lists.map_err(|_| malformed())?;
        if lists.is_empty() {
            lists.push(bytes.into());
        }
        let cas = pem::certificates(ca_file)?;
        let cas: Vec<_> = cas.iter().filter_map(parse).collect();
        let mut revoked = Self::default();
        for der in &lists {
            let Ok(([], list)) = CertificateRevocationList::from_der(der) else {
                return Err(malformed());
            };
            revoked.add(&list, &cas).map_err(invalid)?;
        }
        while let Some(ca) = cas
            .iter()
            .find(|ca| revoked.contains(ca) && !revoked.issuers.contains(ca.subject().as_raw()))
        {
            revoked.issuers.insert(ca.subject().as_raw().to_vec());
        }
        Ok(revoked)
    }

    /// Whether a certificate is revoked, or cannot be looked up.
    pub(super) fn is_revoked(&self, certificate: &CertificateDer<'_>) -> bool {
        parse(certificate).is_none_or(|certificate| self.contains(&certificate))
    }

    fn contains(&self, certificate: &X509Certificate<'_>) -> bool {
        let issuer = certificate.issuer().as_raw();
        self.issuers.contains(issuer)
            || self.serials.get(issuer).is_some_and(|all| all.contains(&certificate.serial))
    }

    fn add(
        &mut self,
        list: &CertificateRevocationList<'_>,
        cas: &[X509Certificate<'_>],
    ) -> Result<(), String> {
        let issuer = list.issuer();
        if !cas.iter().any(|ca| has_signed(ca, list)) {
            return Err(format!(
                "no CA in `client_ca` has signed the CRL of `{issuer}`; add that CA's \
                 certificate, or remove the CRL"
            ));
        }
        // A list of one distribution point revokes like any other. A delta lacks the entries of its
        // base (§5.2.4).
        let mut critical = list.extensions().iter().filter(|extension| extension.critical);
        if critical.any(|extension| extension.oid != OID_X509_EXT_ISSUER_DISTRIBUTION_POINT) {
            return Err(format!(
                "the CRL of `{issuer}` has an unsupported critical extension, as a delta CRL does; \
                 use the CA's complete CRL"
            ));
        }
        let serials = self.serials.entry(issuer.as_raw().to_vec()).or_default();
        for entry in list.iter_revoked_certificates() {
            // Such as `certificateIssuer`, which gives the serial numbers to another CA (§5.3).
            if entry.extensions().iter().any(|extension| extension.critical) {
                return Err(format!(
                    "the CRL of `{issuer}` has an entry with a critical extension, as an indirect \
                     CRL does; use each CA's own CRL"
                ));
            }
            serials.insert(entry.serial().clone());
        }
        let due = list.next_update().map(|time| time.timestamp());
        self.next_update = self.next_update.into_iter().chain(due).min();
        Ok(())
    }
}

fn parse<'a>(der: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    X509Certificate::from_der(der).ok().map(|(_, certificate)| certificate)
}

fn has_signed(ca: &X509Certificate<'_>, list: &CertificateRevocationList<'_>) -> bool {
    let key = &ca.public_key().subject_public_key.data;
    let signature = &list.signature_value.data;
    let algorithms = pem::provider().signature_verification_algorithms.all;
    ca.subject().as_raw() == list.issuer().as_raw()
        && algorithms
            .iter()
            .any(|it| it.verify_signature(key, list.tbs_cert_list.as_ref(), signature).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A CA, and its CRL with `deltaCRLIndicator`, which rcgen cannot write.
    const DELTA: &str = "-----BEGIN CERTIFICATE-----
MIHFMHmgAwIBAgIBATAFBgMrZXAwDTELMAkGA1UEAwwCY2EwHhcNMjAwMTAxMDAw
MDAwWhcNNDAwMTAxMDAwMDAwWjANMQswCQYDVQQDDAJjYTAqMAUGAytlcAMhAOSV
gZp2TJGRJT0v+mAvSgceI5c1KVTWOYsriYosGKUIMAUGAytlcANBAJvsMegsh/rD
mfkPzzQRUwoVi6ZALwCNuESeIQke/4+ymVgn8Txwwlnuh8PI522cZSkXce4Heoyd
fH+YWPEOuwo=
-----END CERTIFICATE-----
-----BEGIN X509 CRL-----
MIGWMEoCAQEwBQYDK2VwMA0xCzAJBgNVBAMMAmNhFw0yMDAxMDEwMDAwMDBaFw00
MDAxMDEwMDAwMDBaoBEwDzANBgNVHRsBAf8EAwIBATAFBgMrZXADQQCUk6J8tUYr
XE9Gypj9fVmDVudcBeaV4GuQjQENJWDd4CHbLZhn9TOW1RUG8WFpTN2O36jzL++d
dHtjW7bNLAwL
-----END X509 CRL-----
";

    #[test]
    fn delta_crl_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, DELTA).unwrap();
        let error = RevokedCerts::load(file.path(), file.path()).unwrap_err();
        assert!(error.message.contains("delta CRL"), "{error}");
    }
}
