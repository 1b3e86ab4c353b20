//! Tests which certificates are trusted, and where the default ones come from.

use std::fs;
use std::time::Duration;

use rcgen::{
    BasicConstraints, Certificate, CertificateParams, CertifiedIssuer, ExtendedKeyUsagePurpose,
    IsCa, KeyPair, date_time_ymd,
};
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::UnixTime;

use super::*;

/// The parameters of `openssl req -x509`, for the host `a`.
fn params() -> CertificateParams {
    let mut params = CertificateParams::new(["a".to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
}

fn self_signed(edit: fn(&mut CertificateParams)) -> Certificate {
    let mut params = params();
    edit(&mut params);
    params.self_signed(&KeyPair::generate().unwrap()).unwrap()
}

/// Verifies in the year 2020, and returns `ok` or the error.
fn verify(trusted: &str, presented: &Certificate, host: &str) -> String {
    let trust = Trust::from_pem(trusted.as_bytes()).unwrap();
    let now = UnixTime::since_unix_epoch(Duration::from_secs(1_600_000_000));
    let result =
        trust.verify_server_cert(presented.der(), &[], &host.try_into().unwrap(), &[], now);
    result.map_or_else(|error| HandshakeError(error).to_string(), |_| "ok".to_owned())
}

#[test]
fn listed_certificate_is_still_checked() {
    let for_clients =
        self_signed(|it| it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth]);
    for (certificate, host, expected) in [
        (self_signed(|_| {}), "a", "ok"),
        (self_signed(|it| it.is_ca = IsCa::NoCa), "a", "ok"),
        (self_signed(|_| {}), "b", "not valid for b, only for a;"),
        (self_signed(|it| it.subject_alt_names.clear()), "a", "subjectAltName"),
        (self_signed(|it| it.not_after = date_time_ymd(2001, 1, 1)), "a", "2001"),
        (self_signed(|it| it.not_before = date_time_ymd(2040, 1, 1)), "a", "2040"),
        (for_clients, "a", "serverAuth"),
    ] {
        let result = verify(&certificate.pem(), &certificate, host);
        assert!(result.contains(expected), "{expected}: {result}");
    }
}

#[test]
fn other_certificates_need_their_ca() {
    let ca = CertifiedIssuer::self_signed(params(), KeyPair::generate().unwrap()).unwrap();
    let leaf = CertificateParams::new(["a".to_owned()]).unwrap();
    let leaf = leaf.signed_by(&KeyPair::generate().unwrap(), &ca).unwrap();
    let namesake = self_signed(|_| {});
    assert_eq!(verify(&ca.pem(), &leaf, "a"), "ok");
    assert_eq!(verify(&leaf.pem(), &leaf, "a"), "ok");
    assert!(verify(&ca.pem(), &leaf, "b").contains("not valid for b"));
    assert!(verify("", &leaf, "a").contains("no trusted CA"));
    assert!(verify(&namesake.pem(), &leaf, "a").contains("signature"));
    assert!(verify(&ca.pem(), &namesake, "a").contains("self-signed"));
}

#[test]
fn expired_ca_vouches_for_nobody() {
    let key = KeyPair::generate().unwrap();
    let renewed = params().self_signed(&key).unwrap();
    let mut expired = params();
    expired.not_after = date_time_ymd(2019, 1, 1);
    let expired = CertifiedIssuer::self_signed(expired, key).unwrap();
    let leaf = CertificateParams::new(["a".to_owned()]).unwrap();
    let leaf = leaf.signed_by(&KeyPair::generate().unwrap(), &expired).unwrap();
    assert!(verify(&expired.pem(), &leaf, "a").contains("2019"));
    assert!(verify(&(expired.pem() + &self_signed(|_| {}).pem()), &leaf, "a").contains("2019"));
    assert_eq!(verify(&(expired.pem() + &renewed.pem()), &leaf, "a"), "ok");
}

#[test]
fn only_a_ca_vouches_for_others() {
    for is_ca in [IsCa::ExplicitNoCa, IsCa::NoCa] {
        let mut params = params();
        params.is_ca = is_ca;
        let listed = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let forged = CertificateParams::new(["b".to_owned()]).unwrap();
        let forged = forged.signed_by(&KeyPair::generate().unwrap(), &listed).unwrap();
        assert!(verify(&listed.pem(), &forged, "b").contains("no trusted CA"));
    }
}

#[test]
fn variables_skip_what_is_unusable() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).display().to_string();
    let damaged = "-----BEGIN CERTIFICATE-----\n!\n-----END CERTIFICATE-----\n";
    let [one, two] = [(); 2].map(|()| self_signed(|_| {}).pem());
    fs::create_dir_all(path("certs/java")).unwrap();
    fs::write(path("bundle"), format!("{damaged}{one}")).unwrap();
    fs::write(path("certs/both"), one + &two).unwrap();
    fs::write(path("certs/README"), "text").unwrap();
    // The numbers of warnings and of CAs.
    let load = |file: &str, dirs: &str| {
        let value = |name: &str| Some(if name == "SSL_CERT_FILE" { file } else { dirs }.into());
        let cas = DefaultCas::from_variables(value);
        (cas.warnings.len(), cas.into_trust().map_or(0, |it| it.roots().len()))
    };
    assert_eq!(load("", ""), (0, 0));
    assert_eq!(load(&path("bundle"), ""), (0, 1));
    assert_eq!(load(&path("bundle"), &path("certs")), (0, 2));
    assert_eq!(load("", &format!(":{}:{}", path("none"), path("certs"))), (1, 2));
    assert_eq!(load(&path("certs"), &path("bundle")), (2, 0));
    assert_eq!(load(&path("certs/README"), &path("certs/java")), (2, 0));
    fs::File::create_new(path("certs/huge")).unwrap().set_len(17 << 20).unwrap();
    assert_eq!(load(&path("none"), &path("certs")), (2, 2));
}
