//! Tests that every way in reads the same names, and what `trust` matches.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use rcgen::{CertificateParams, DnType, KeyPair, SanType};

use super::certificate_tests::{certificates, request, summary};
use super::*;

const UNTRUSTED: &str = "certificate_not_trusted";

#[test]
fn every_source_finds_the_same_name() {
    const SUBJECT: &str = r"O=Sue\, M\C3\BCller,CN=\#1";
    let dns = |name: &str| SanType::DnsName(name.try_into().unwrap());
    let uri = |name: &str| SanType::URI(name.try_into().unwrap());
    for (names, expected) in [
        (vec![dns("other"), uri("spiffe://prod/a")], "a"),
        (vec![dns("b.test"), uri("spiffe://prod/a")], "a"),
        (vec![uri("spiffe://dev/a"), dns("B.Test")], "b"),
        (vec![dns("other"), dns("spiffe://prod/a")], UNTRUSTED),
        (vec![dns("other"), uri("a:\";URI=\"spiffe://prod/a")], UNTRUSTED),
        (vec![dns("other")], UNTRUSTED),
        (vec![], SUBJECT),
    ] {
        let mut params = CertificateParams::default();
        params.subject_alt_names = names;
        params.distinguished_name.push(DnType::CommonName, "#1");
        params.distinguished_name.push(DnType::OrganizationName, "Sue, Müller");
        let issued = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        let pem = utf8_percent_encode(&issued.pem(), NON_ALPHANUMERIC).to_string();
        let xfcc = format!("Hash=0;Cert=\"{pem}\"");
        let names = CertificateNames::from_der(issued.der()).unwrap();
        let fingerprint = Fingerprint::from_der(issued.der());
        let report = names.report(fingerprint);
        assert_eq!(Fingerprint::parse(&report), Some(fingerprint));
        for (source, principal, certificate, expected) in [
            (CertificateSource::Principal, names.edge_principal().as_deref(), &report, expected),
            (CertificateSource::Principal, names.principal(), &pem, expected),
            (CertificateSource::Principal, None, &pem, ""),
            (CertificateSource::ForwardAuth, None, &pem, expected),
            (CertificateSource::ClientCert, None, &report, expected),
            (CertificateSource::Xfcc, None, &report, expected),
        ] {
            let lines = vec![(XFCC, xfcc.as_bytes()), (CLIENT_CERT, pem.as_bytes())];
            let request =
                AuthRequest { certificate: Some(certificate), ..request(principal, lines) };
            let provider = certificates(source, &["*.test", "spiffe://prod/", SUBJECT]);
            assert_eq!(summary(&provider.identify(&request)).1, expected, "{source:?} {names:?}");
        }
    }
}

#[test]
fn principal_of_another_kind_is_refused() {
    let name = "spiffe://prod/a";
    let mut params = CertificateParams::default();
    params.subject_alt_names = vec![SanType::DnsName(name.try_into().unwrap())];
    let issued = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
    // As Envoy encodes it.
    let pem = utf8_percent_encode(&issued.pem(), NON_ALPHANUMERIC).to_string().replace("%2D", "-");
    let request = AuthRequest { certificate: Some(&pem), ..request(Some(name), Vec::new()) };
    let provider = certificates(CertificateSource::Principal, &["spiffe://prod/"]);
    assert_eq!(summary(&provider.identify(&request)).1, UNTRUSTED);
}

#[test]
fn wildcard_stays_within_its_part() {
    for (entry, name, expected) in [
        ("*.A.test", "b.a.test", "b"),
        ("*.a.test", "*.a.test", "*.a.test"),
        ("*.a.test", "c.b.a.test", UNTRUSTED),
        ("*.a.test", ".a.test", UNTRUSTED),
        ("*.a.test", "CN=b.a.test", UNTRUSTED),
        ("a.*", "a.test.evil", UNTRUSTED),
        ("spiffe://p/ns/*/sa/*", "spiffe://p/ns/a/sa/b", "a/sa/b"),
        ("spiffe://p/*/sa/", "spiffe://p/a/sa/b/c", "a/sa/b/c"),
        ("spiffe://p/*/sa/", "spiffe://p/../sa/b", UNTRUSTED),
        ("spiffe://p/*", "spiffe://p/a/b", UNTRUSTED),
        ("CN=device-*,O=x", "CN=device-1,O=x", "1"),
        ("CN=*,O=x", r"CN=a\,O=x", UNTRUSTED),
        ("CN=*,O=x", "CN=a+O=y,O=x", UNTRUSTED),
        ("CN=*", "CN=a,O=y", UNTRUSTED),
    ] {
        let provider = certificates(CertificateSource::Principal, &[entry]);
        let result = provider.identify(&request(Some(name), Vec::new()));
        assert_eq!(summary(&result).1, expected, "{entry} {name}");
        assert_eq!(provider.unmatchable().count(), 0, "{entry}");
    }
}

#[test]
fn entries_that_match_nothing_are_reported() {
    let count = |entry| certificates(CertificateSource::Principal, &[entry]).unmatchable().count();
    let names = ["*", "**.a", ".a.test", "DNS:a", "10.0.0.1", "a@b.test", "prod/a", "^x://a/b"];
    for entry in names.into_iter().chain(["/CN=a", "CN=a, O=b", "CN = a", "cn=a", "CN=ü"]) {
        assert_eq!(count(entry), 1, "{entry}");
    }
    for entry in ["A.test.", "urn:uuid:1", r"CN=a b,O=c\, d", "CN=a+OU=b", "CN=x://a/b"] {
        assert_eq!(count(entry), 0, "{entry}");
    }
}
