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

use super::diagnosis::parse;
use super::file_format::{self, Expected};
use super::pem::{self, PemError};

/// RSA with MD5, RSA with SHA-1, and ECDSA with SHA-1 (RFC 3279 §2.2).
const BROKEN_SIGNATURES: [&str; 3] =
    ["1.2.840.113549.1.1.4", "1.2.840.113549.1.1.5", "1.2.840.10045.4.1"];

/// The certificates that the lists of one file revoke.
#[derive(Debug, Default)]
pub(super) struct RevokedCerts {
    /// Serial numbers, by their issuer's name in DER.
    serials: HashMap<Vec<u8>, HashSet<BigUint>>,
    /// When the first list is due to be replaced, in seconds since the UNIX epoch.
    pub(super) next_update: Option<i64>,
}

impl RevokedCerts {
    /// Reads lists in PEM, or one in DER, that the CAs in `ca_file` have signed.
    pub(super) fn load(path: &Path, ca_file: &Path) -> Result<Self, PemError> {
        let bytes = pem::read_at_most(path, pem::CRL_BYTES_MAX)?;
        let text = file_format::normalize(&bytes);
        let malformed = || PemError::mistake(path, &text, Expected::Crl);
        let lists: Result<Vec<_>, _> =
            CertificateRevocationListDer::pem_slice_iter(&text).collect();
        let mut lists = lists.map_err(|_| malformed())?;
        if lists.is_empty() {
            lists.push(bytes.into());
        }
        let trusted = pem::certificates(ca_file)?;
        let cas: Vec<_> = trusted.iter().filter_map(parse).collect();
        let mut revoked = Self::default();
        for der in &lists {
            let Ok(([], list)) = CertificateRevocationList::from_der(der) else {
                return Err(malformed());
            };
            revoked
                .add(&list, &cas)
                .map_err(|message| PemError { path: path.to_owned(), message })?;
        }
        Ok(revoked)
    }

    /// Whether a certificate is revoked, or cannot be looked up.
    pub(super) fn is_revoked(&self, certificate: &CertificateDer<'_>) -> bool {
        parse(certificate).is_none_or(|certificate| self.contains(&certificate))
    }

    /// The certificates of a CA file, without the revoked ones and those that only these have signed.
    /// An entry revokes one certificate (§4.1.2.2), so another of the same name or key stays.
    pub(super) fn still_trusted(
        &self,
        file: &[CertificateDer<'static>],
    ) -> Vec<CertificateDer<'static>> {
        let all: Vec<_> = file.iter().filter_map(|der| Some((der, parse(der)?))).collect();
        let cas: Vec<_> = all.iter().map(|(_, ca)| ca).collect();
        let mut revoked: Vec<_> = (0..cas.len()).filter(|at| self.contains(cas[*at])).collect();
        let mut is_trusted = vec![true; cas.len()];
        while let Some(index) = revoked.pop() {
            if !std::mem::replace(&mut is_trusted[index], false) {
                continue;
            }
            for (child, ca) in cas.iter().enumerate() {
                if ca.issuer().as_raw() == cas[index].subject().as_raw()
                    && signers(ca, &cas).into_iter().all(|signer| !is_trusted[signer])
                {
                    revoked.push(child);
                }
            }
        }
        let trusted = all.iter().zip(is_trusted).filter(|(_, is_trusted)| *is_trusted);
        trusted.map(|((der, _), _)| (*der).clone()).collect()
    }

    fn contains(&self, certificate: &X509Certificate<'_>) -> bool {
        let serials = self.serials.get(certificate.issuer().as_raw());
        serials.is_some_and(|all| all.contains(&certificate.serial))
    }

    fn add(
        &mut self,
        list: &CertificateRevocationList<'_>,
        cas: &[X509Certificate<'_>],
    ) -> Result<(), String> {
        let issuer = list.issuer();
        check_signature(list, cas)?;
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

fn check_signature(
    list: &CertificateRevocationList<'_>,
    cas: &[X509Certificate<'_>],
) -> Result<(), String> {
    let issuer = list.issuer();
    let named: Vec<_> = cas.iter().filter(|ca| ca.subject().as_raw() == issuer.as_raw()).collect();
    if named
        .iter()
        .any(|ca| has_signed(ca, list.tbs_cert_list.as_ref(), &list.signature_value.data))
    {
        return Ok(());
    }
    let algorithm = &list.signature_algorithm.algorithm;
    Err(if named.is_empty() {
        format!(
            "no CA in `client_ca` has signed the CRL of `{issuer}`; add that CA's certificate, or \
             remove the CRL"
        )
    } else if BROKEN_SIGNATURES.contains(&&*algorithm.to_id_string()) {
        format!("the CRL of `{issuer}` is signed with SHA-1 or MD5; sign it with `-md sha256`")
    } else {
        format!(
            "the signature on the CRL of `{issuer}` does not match the key of that CA in \
             `client_ca`; if the CA has a new key, add its new certificate"
        )
    })
}

/// The positions of the CAs that have signed a certificate. If its signature shows none, as with an
/// unsupported algorithm, any of its issuer's name may have.
fn signers(certificate: &X509Certificate<'_>, cas: &[&X509Certificate<'_>]) -> Vec<usize> {
    let is_named = |at: &usize| cas[*at].subject().as_raw() == certificate.issuer().as_raw();
    let named: Vec<_> = (0..cas.len()).filter(is_named).collect();
    let message = certificate.tbs_certificate.as_ref();
    let mut verified = named.clone();
    verified.retain(|at| has_signed(cas[*at], message, &certificate.signature_value.data));
    if verified.is_empty() { named } else { verified }
}

fn has_signed(ca: &X509Certificate<'_>, message: &[u8], signature: &[u8]) -> bool {
    let key = &ca.public_key().subject_public_key.data;
    let algorithms = pem::provider().signature_verification_algorithms.all;
    algorithms.iter().any(|it| it.verify_signature(key, message, signature).is_ok())
}

#[cfg(test)]
mod tests {
    use rcgen::{
        BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer,
        DnType, IsCa, KeyIdMethod, KeyPair, RevokedCertParams, date_time_ymd,
    };
    use rustls::pki_types::UnixTime;
    use rustls::{CertificateError, Error};

    use super::*;
    use crate::tls::{ClientAuth, ClientCertPolicy};

    type Issued = CertifiedIssuer<'static, KeyPair>;

    fn issue(name: &str, serial: u64, key: KeyPair, issuer: Option<&Issued>) -> Issued {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.serial_number = Some(serial.into());
        if name != "client" {
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        }
        match issuer {
            Some(issuer) => CertifiedIssuer::signed_by(params, key, issuer).unwrap(),
            None => CertifiedIssuer::self_signed(params, key).unwrap(),
        }
    }

    fn crl(ca: &Issued, serial: u64) -> String {
        let time = date_time_ymd(2020, 1, 1);
        let entry = RevokedCertParams {
            serial_number: serial.into(),
            revocation_time: time,
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: time,
            next_update: date_time_ymd(2040, 1, 1),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: vec![entry],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        list.signed_by(ca).unwrap().pem().unwrap()
    }

    #[test]
    fn entry_revokes_a_certificate_and_not_its_name() {
        let key = || KeyPair::generate().unwrap();
        let root = issue("root", 1, key(), None);
        let old = issue("issuing", 2, key(), Some(&root));
        let new = issue("issuing", 3, key(), Some(&root));
        let old_key = KeyPair::from_pem(&old.key().serialize_pem()).unwrap();
        let reissued = issue("issuing", 4, old_key, Some(&root));
        let below = issue("below", 5, key(), Some(&old));
        let dir = tempfile::tempdir().unwrap();
        let ca = dir.path().join("ca.pem");
        let list = dir.path().join("crl.pem");
        std::fs::write(&list, crl(&root, 2)).unwrap();
        let names = Vec::new();
        let policy =
            ClientCertPolicy { ca: ca.clone(), crl: None, auth: ClientAuth::Require, names };
        let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(1_800_000_000));
        // The CA file, the client's issuer, what else the client presents, and whether it passes.
        let cases: [(&[&Issued], &Issued, &[&Issued], bool); 9] = [
            (&[&root, &old, &new], &old, &[], false),
            (&[&root, &old, &new], &new, &[], true),
            (&[&root, &old], &new, &[&new], true),
            (&[&root, &new], &old, &[&old], false),
            (&[&root, &old, &reissued], &old, &[&old], true),
            (&[&below, &root, &old, &new], &below, &[], false),
            (&[&below, &root, &old, &reissued], &below, &[], true),
            (&[&root, &old, &new], &below, &[&below], false),
            (&[&root], &below, &[&below, &old], false),
        ];
        for (case, (file, issuer, presented, passes)) in cases.into_iter().enumerate() {
            std::fs::write(&ca, file.iter().map(|it| it.pem()).collect::<String>()).unwrap();
            let revoked = RevokedCerts::load(&list, &ca).unwrap();
            let verifier = policy.verifier(Some(revoked.into())).unwrap();
            let client = issue("client", 9, key(), Some(issuer));
            let presented: Vec<_> = presented.iter().map(|it| it.der().clone()).collect();
            let expected =
                if passes { Ok(()) } else { Err(Error::from(CertificateError::Revoked)) };
            assert_eq!(verifier.verify(client.der(), &presented, now, now), expected, "{case}");
        }
        std::fs::write(&ca, new.pem()).unwrap();
        std::fs::write(&list, crl(&old, 9)).unwrap();
        assert!(RevokedCerts::load(&list, &ca).unwrap_err().message.contains("a new key"));
    }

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
