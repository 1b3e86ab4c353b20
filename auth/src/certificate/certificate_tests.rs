//! Tests certificate identities and spoofing attempts.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proptest::prelude::*;
use rcgen::{CertificateParams, KeyPair, SanType};

use super::*;
use crate::ParsedOnce;

pub(super) fn certificates(source: CertificateSource, trusted: &[&str]) -> Certificates {
    let trusted = trusted.iter().map(|name| (*name).to_owned()).collect();
    let settings = CertificateSettings::new("mesh".into(), trusted);
    Certificates::new(CertificateSettings { source, client: NamePart::Rest, ..settings }).unwrap()
}

pub(super) fn request<'a>(
    principal: Option<&'a str>,
    lines: Vec<(&'a str, &'a [u8])>,
) -> AuthRequest<'a> {
    AuthRequest {
        method: "GET",
        scheme: "https",
        host: "a",
        target: "/",
        headers: Headers::by_line(lines),
        source: None,
        trusted_peer: None,
        principal,
        certificate: None,
        context: Vec::new(),
        normalized: None,
        parameters: ParsedOnce::default(),
    }
}

/// User and client, or the error reason.
pub(super) fn summary(result: &AuthnResult) -> (String, String) {
    match result {
        AuthnResult::Verified(identity) => {
            let text = |part: &Option<Box<str>>| part.as_deref().unwrap_or_default().to_owned();
            (text(&identity.user), text(&identity.client))
        }
        AuthnResult::Missing => ("missing".into(), String::new()),
        AuthnResult::Invalid(invalid) => ("invalid".into(), invalid.to_string()),
        AuthnResult::Unavailable(reason) => ("unavailable".into(), reason.to_string()),
    }
}

#[test]
fn trust_domain_matches_whole_segments() {
    let trusted = ["spiffe://prod/ns/a/", "spiffe://prod/one", "api.example.com", "CN=ops,O=x"];
    let certificates = certificates(CertificateSource::Principal, &trusted);
    for (name, user, client) in [
        ("spiffe://prod/ns/a/sa/b", "spiffe://prod/ns/a/sa/b", "sa/b"),
        ("spiffe://prod/one", "spiffe://prod/one", "spiffe://prod/one"),
        ("api.example.com", "api.example.com", "api.example.com"),
        ("CN=ops,O=x", "CN=ops,O=x", "CN=ops,O=x"),
        ("", "missing", ""),
        ("spiffe://prod/ns/ab", "invalid", "certificate_not_trusted"),
        ("spiffe://prod/ns/a/", "invalid", "certificate_not_trusted"),
        ("spiffe://prod/ns/a/../b", "invalid", "certificate_not_trusted"),
        ("spiffe://prod/ns/a/%2e%2e/b", "invalid", "certificate_not_trusted"),
        ("spiffe://prod/ns/a//b", "invalid", "certificate_not_trusted"),
        ("spiffe://prod/one/more", "invalid", "certificate_not_trusted"),
        ("spiffe://prod.evil/ns/a/b", "invalid", "certificate_not_trusted"),
        ("api.example.com.evil", "invalid", "certificate_not_trusted"),
    ] {
        let result = certificates.identify(&request(Some(name), Vec::new()));
        assert_eq!(summary(&result), (user.to_owned(), client.to_owned()), "{name}");
    }
    let result = certificates.identify(&request(None, Vec::new()));
    assert_eq!(result, AuthnResult::Missing);
}

/// E15
#[test]
fn name_with_control_byte_is_refused() {
    let certificates = certificates(CertificateSource::Principal, &["spiffe://prod/", "a"]);
    for name in ["a\0", "a\0.example.com", "spiffe://prod/a\0b", "a\n", "a\u{7f}"] {
        let result = certificates.identify(&request(Some(name), Vec::new()));
        assert_eq!(summary(&result).1, "certificate_name_control", "{name:?}");
    }
    let long = format!("spiffe://prod/{}", "a".repeat(NAME_BYTES_MAX));
    let result = certificates.identify(&request(Some(&long), Vec::new()));
    assert_eq!(summary(&result).1, "certificate_name_too_long");
}

#[test]
fn invalid_trusted_names_are_refused() {
    for trusted in [&[][..], &[""], &["spiffe://prod"], &["spiffe://"], &["spiffe:///"], &["a\n"]] {
        let trusted = trusted.iter().map(|name| (*name).to_owned()).collect();
        assert!(Certificates::new(CertificateSettings::new("m".into(), trusted)).is_err());
    }
}

/// E15: the nearest proxy adds at the end, and only it is trusted.
#[test]
fn last_xfcc_element_always_wins() {
    let certificates = certificates(CertificateSource::Xfcc, &["spiffe://prod/"]);
    let ours = r#"By=spiffe://prod/p;Hash=00;Subject="CN=a,O=\"x\"";URI=spiffe://prod/b;DNS=c"#;
    for (value, expected) in [
        (ours.to_owned(), "b"),
        (format!("Hash=1;URI=spiffe://prod/admin,{ours}"), "b"),
        (format!("Hash=1;URI=spiffe://prod/admin, {ours}"), "b"),
        (format!("{ours},Hash=1;URI=spiffe://evil/b"), "certificate_not_trusted"),
        (format!("{ours},Hash=1;URI="), ""),
        (format!("Subject=\"open,{ours}"), "certificate_xfcc"),
        (format!("Subject=\"open\\,{ours}"), "certificate_xfcc"),
        (format!("{ours},"), "certificate_xfcc"),
        (format!("{ours};"), "certificate_xfcc"),
        ("spiffe://prod/b".to_owned(), "certificate_xfcc"),
        ("URI=a\"b".to_owned(), "certificate_xfcc"),
        ("URI=spiffe://prod/a\tb".to_owned(), "certificate_name_control"),
        (String::new(), ""),
    ] {
        let lines = vec![("x-forwarded-client-cert", value.as_bytes())];
        let result = certificates.identify(&request(Some("spiffe://prod/gateway"), lines));
        assert_eq!(summary(&result).1, expected, "{value}");
    }
    let lines =
        ["URI=spiffe://prod/admin", ours].map(|v| ("x-forwarded-client-cert", v.as_bytes()));
    assert_eq!(summary(&certificates.identify(&request(None, lines.into()))).1, "b");
}

#[test]
fn principal_prefers_uri_then_dns() {
    for (value, expected) in [
        (r#"Subject="CN=a";DNS=d1;DNS=d2;URI=u1;URI=u2"#, Some("u1")),
        (r#"subject="CN=a";uri=;dns=d1;dns=d2"#, Some("d1")),
        (r#"Hash=1;Subject="/C=US/CN=a \\ b\, c";URI="#, Some(r"/C=US/CN=a \ b\, c")),
        (r#"Hash=1;Subject="""#, None),
        (r#"Hash=1;New=x"#, None),
    ] {
        let element = XfccElement::parse_last(value).unwrap().unwrap();
        assert_eq!(element.principal(), expected, "{value}");
    }
}

#[test]
fn client_cert_uses_trusted_name() {
    let certificates = certificates(CertificateSource::ClientCert, &["spiffe://prod/", "d"]);
    let header = |names| {
        let mut params = CertificateParams::default();
        params.subject_alt_names = names;
        let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        format!(":{}:", STANDARD.encode(certificate.der()))
    };
    let dns = |name: &str| SanType::DnsName(name.try_into().unwrap());
    let uri = |name: &str| SanType::URI(name.try_into().unwrap());
    for (value, expected) in [
        (header(vec![dns("d"), uri("spiffe://prod/a")]), "a"),
        (header(vec![dns("d"), dns("e")]), "d"),
        (header(vec![dns("e"), dns("d")]), "d"),
        (header(vec![]), "certificate_not_trusted"),
        (header(vec![dns("d")]).replace(':', "!"), "certificate_not_base64"),
        (String::new(), ""),
        ("::".to_owned(), ""),
        (":AAAA:".to_owned(), "certificate_not_x509"),
    ] {
        let line = ("client-cert", value.as_bytes());
        assert_eq!(summary(&certificates.identify(&request(None, vec![line]))).1, expected);
        let twice = certificates.identify(&request(None, vec![line, line]));
        assert_eq!(summary(&twice).1, expected);
        let two = certificates.identify(&request(None, vec![line, ("client-cert", b":BBBB:")]));
        assert_eq!(summary(&two).1, "certificate_repeated");
    }
}

fn pairs() -> impl Strategy<Value = Vec<(XfccKey, Cow<'static, str>)>> {
    let key = prop::sample::select(vec![XfccKey::Uri, XfccKey::Dns, XfccKey::Subject, XfccKey::By]);
    prop::collection::vec((key, any::<String>().prop_map(Cow::from)), 1..6)
}

proptest! {
    #[test]
    fn xfcc_element_round_trips(first in pairs(), last in pairs()) {
        let (first, last) = (XfccElement::new(first), XfccElement::new(last));
        let value = format!("{first},{last}");
        prop_assert_eq!(XfccElement::parse_last(&value), Ok(Some(last)));
    }

    #[test]
    fn arbitrary_header_never_panics(value in r#"([a-zA-Z]{0,3}|[=;,"\\ ]|é){0,30}"#, bytes in any::<Vec<u8>>()) {
        let _ = XfccElement::parse_last(&value);
        for source in [CertificateSource::Xfcc, CertificateSource::ClientCert] {
            let certificates = certificates(source, &["a"]);
            for value in [value.as_bytes(), &bytes] {
                let lines = ["x-forwarded-client-cert", "client-cert"].map(|name| (name, value));
                let result = certificates.identify(&request(None, lines.into()));
                prop_assert!(!matches!(result, AuthnResult::Unavailable(_)));
            }
        }
    }
}
