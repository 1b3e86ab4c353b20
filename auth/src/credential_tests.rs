//! Tests the extraction of credentials.

use super::*;
use crate::Headers;
use crate::reasons;

fn request<'a>(lines: &[(&'a str, &'a str)], is_merged: bool, target: &'a str) -> AuthRequest<'a> {
    let lines = lines.iter().map(|(name, value)| (*name, value.as_bytes())).collect();
    let headers = if is_merged { Headers::merged(lines) } else { Headers::by_line(lines) };
    let (method, scheme, host) = ("GET", "https", "api.shop");
    AuthRequest { method, scheme, host, target, headers, ..AuthRequest::default() }
}

fn extract(
    source: &CredentialSource,
    lines: &[(&str, &str)],
) -> Result<Option<String>, CredentialError> {
    let found = source.find(&request(lines, true, "/"));
    found.map(|found| found.map(Cow::into_owned))
}

#[test]
fn scheme_is_matched_case_insensitively() {
    for value in ["Bearer abc", "bearer abc", "BEARER   abc", " Bearer abc "] {
        let found = extract(&CredentialSource::bearer(), &[("authorization", value)]);
        assert_eq!(found, Ok(Some("abc".to_owned())), "{value}");
    }
    for value in ["Basic abc", "Bearerabc", "abc", ""] {
        assert_eq!(
            extract(&CredentialSource::bearer(), &[("authorization", value)]),
            Ok(None),
            "{value}"
        );
    }
}

#[test]
fn empty_value_is_no_credential() {
    let key = CredentialSource::Header { name: "x-api-key".into(), scheme: None };
    let (bearer, cookie) = (CredentialSource::bearer(), CredentialSource::Cookie("sid".into()));
    for (source, name, empty, full) in [
        (&bearer, "authorization", &["", "Bearer", "bearer \t"][..], "Bearer abc"),
        (&key, "x-api-key", &["", " "], "abc"),
        (&cookie, "cookie", &["", "sid", "sid=", "sid=\"\"", "sid= ; a=1"], "sid=abc"),
    ] {
        for empty in empty {
            assert_eq!(extract(source, &[(name, empty)]), Ok(None), "{empty}");
            let beside = extract(source, &[(name, empty), (name, full)]);
            assert_eq!(beside, Ok(Some("abc".to_owned())), "{empty}");
        }
    }
    let query = CredentialSource::Query("key".into());
    for target in ["/?key", "/?key=", "/?key=&key="] {
        assert_eq!(query.find(&request(&[], false, target)), Ok(None), "{target}");
    }
    let beside = request(&[], false, "/?key=&%6Bey=abc");
    assert_eq!(query.find(&beside), Ok(Some("abc".into())));
    assert_eq!(query.carrier(&beside), Some(Carrier::Query("%6Bey")));
}

/// E4.
#[test]
fn duplicate_credentials_are_refused() {
    let key = CredentialSource::Header { name: "x-api-key".into(), scheme: None };
    for (source, lines) in [
        (
            CredentialSource::bearer(),
            &[("authorization", "Bearer a"), ("authorization", "Bearer b")][..],
        ),
        (CredentialSource::bearer(), &[("authorization", "Bearer a,Bearer b")]),
        (CredentialSource::bearer(), &[("authorization", "Bearer a, Basic b")]),
        (CredentialSource::bearer(), &[("authorization", "Basic a,Bearer b")]),
        (
            CredentialSource::bearer(),
            &[("authorization", "Basic a"), ("authorization", "Bearer b")],
        ),
        (key.clone(), &[("x-api-key", "a"), ("x-api-key", "b")]),
        (key, &[("x-api-key", "a,b")]),
    ] {
        assert_eq!(extract(&source, lines), Err(MULTIPLE), "{lines:?}");
    }
    // Other schemes have commas of their own (RFC 7616 §3.4).
    let digest = [("authorization", r#"Digest username="a", realm="Bearer b", nc=1"#)];
    assert_eq!(extract(&CredentialSource::bearer(), &digest), Ok(None));
}

/// E17.
#[test]
fn cookie_name_must_be_unique() {
    let source = CredentialSource::Cookie("sid".into());
    for (value, sid) in [
        ("sid=abc", Ok(Some("abc"))),
        ("a=1; sid=abc; b=2", Ok(Some("abc"))),
        ("a=1,sid=abc", Ok(Some("abc"))),
        ("sid=\"abc\"", Ok(Some("abc"))),
        ("xsid=abc; sids=1", Ok(None)),
        ("sid=abc; sid=def", Err(MULTIPLE)),
        ("sid=abc,sid=def", Err(MULTIPLE)),
        ("sid =def; sid=abc", Err(MULTIPLE)),
        ("sid=abc; a=1 sid=def", Err(MULTIPLE)),
        ("sid=abc; %73ID[]=def", Err(MULTIPLE)),
        ("a=sid=1&sid=2; sid=abc; sid=abc", Ok(Some("abc"))),
        ("sid=a b", Err(CredentialError::Malformed(reasons::UNREADABLE_CREDENTIAL))),
    ] {
        let sid = sid.map(|sid| sid.map(str::to_owned));
        assert_eq!(extract(&source, &[("cookie", value)]), sid, "{value}");
    }
}

#[test]
fn parameter_is_decoded_and_unique() {
    let source = CredentialSource::Query("key".into());
    for (target, key) in [
        ("/?key=a%2Bb", Ok(Some("a+b"))),
        ("/?x=1&key=ab&y", Ok(Some("ab"))),
        ("/?keys=ab", Ok(None)),
        ("/", Ok(None)),
        ("/?%6bey=ab", Ok(Some("ab"))),
        ("/?key=a&key=b", Err(MULTIPLE)),
        ("/?key=a&%6Bey=b", Err(MULTIPLE)),
        ("/?key=%ff", Err(CredentialError::Malformed(reasons::UNREADABLE_CREDENTIAL))),
    ] {
        let found = source.find(&request(&[], false, target));
        assert_eq!(found, key.map(|key| key.map(Into::into)), "{target}");
    }
}

/// E7.
#[test]
fn non_utf8_credential_is_malformed() {
    let headers = Headers::by_line(vec![("authorization", b"Bearer \xff\xfe")]);
    let request = AuthRequest { headers, ..request(&[], false, "/") };
    assert!(matches!(
        CredentialSource::bearer().find(&request),
        Err(CredentialError::Malformed(_))
    ));
}
