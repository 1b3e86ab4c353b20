//! Attacks through a token's header and encoding. Each test names its line in the list of attacks
//! (J1 …).

use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::test_issuer::{Idp, SigningKey, base64url, claims, test_settings, with, without};
use super::{JwtError, Settings};
use crate::Algorithm;

static HONEST: LazyLock<SigningKey> = LazyLock::new(|| SigningKey::new("honest", Algorithm::Es256));
static RSA: LazyLock<SigningKey> = LazyLock::new(|| SigningKey::new("rsa", Algorithm::Rs256));

/// Verifies a correctly signed token with this header.
fn verify(header: &Value) -> Result<(), JwtError> {
    let token = HONEST.sign(&header.to_string(), &claims().to_string());
    Idp::new(&[&HONEST]).verify(&token).map(drop)
}

fn with_header(name: &str, value: Value) -> Result<(), JwtError> {
    verify(&with(&HONEST.header(), name, value))
}

/// J1.
#[test]
fn alg_none_is_always_refused() {
    let idp = Idp::new(&[&HONEST]);
    let good = HONEST.token(&claims());
    let signature = good.rsplit('.').next().unwrap();
    for name in ["none", "None", "nOnE", "NONE", "", "null"] {
        let header = json!({"alg": name, "kid": "honest"}).to_string();
        let message = format!("{}.{}", base64url(header), base64url(claims().to_string()));
        for signature in ["", signature] {
            let outcome = idp.verify(&format!("{message}.{signature}"));
            assert_eq!(outcome.unwrap_err(), JwtError::Algorithm, "{name}");
        }
    }
    let (message, _) = good.rsplit_once('.').unwrap();
    assert_eq!(idp.verify(&format!("{message}.")).unwrap_err(), JwtError::Signature);
    assert_eq!(verify(&without(&HONEST.header(), "alg")), Err(JwtError::Algorithm));
    assert_eq!(with_header("alg", json!(["ES256"])), Err(JwtError::Member("alg".into())));
}

/// J2: anybody could sign with a public key if it were used as an HMAC secret.
#[test]
fn public_key_is_never_hmac_secret() {
    let pem = RSA.public_pem.clone();
    let base64: String = pem.lines().filter(|line| !line.starts_with('-')).collect();
    let der = STANDARD.decode(base64).unwrap();
    let secrets = [format!("\n {pem}").into(), pem.into(), der, RSA.jwk().to_string().into_bytes()];
    // HS256 is among the algorithms of this provider.
    let idp = Idp::new(&[&RSA]);
    for secret in secrets {
        let key = jsonwebtoken::EncodingKey::from_secret(&secret).unwrap();
        let mut header = jsonwebtoken::Header::new(jsonwebtoken::Algorithm::HS256);
        header.kid = Some("rsa".to_owned());
        let token = jsonwebtoken::encode(&header, &claims(), &key).unwrap();
        assert_eq!(idp.verify(&token).unwrap_err(), JwtError::KeyAlgorithm(Algorithm::Hs256));
    }
}

/// J3.
#[test]
fn algorithm_must_match_key_and_provider() {
    let idp = Idp::new(&[&HONEST, &RSA]);
    for (kid, name) in [("rsa", "PS256"), ("rsa", "RS512"), ("rsa", "ES256"), ("honest", "ES384")] {
        let header = json!({"alg": name, "kid": kid}).to_string();
        let outcome = idp.verify(&RSA.sign(&header, &claims().to_string()));
        let expected = JwtError::KeyAlgorithm(Algorithm::from_name(name).unwrap());
        assert_eq!(outcome.unwrap_err(), expected, "{kid} {name}");
    }
    assert_eq!(idp.keys.refreshes(), 0, "the keys are there, whatever they are for");

    let settings = Settings { algorithms: vec![Algorithm::Es256], ..test_settings() };
    let narrow = Idp::with(&[&HONEST, &RSA], settings, &Default::default());
    assert!(narrow.verify(&HONEST.token(&claims())).is_ok());
    assert_eq!(narrow.verify(&RSA.token(&claims())).unwrap_err(), JwtError::Algorithm);
}

/// J4: an embedded key is attacker-controlled.
#[test]
fn embedded_keys_and_urls_are_ignored() {
    let attacker = SigningKey::new("attacker", Algorithm::Es256);
    let idp = Idp::new(&[&HONEST]);
    let embedded = [
        ("jwk", attacker.jwk()),
        ("jku", json!("https://attacker.example/keys")),
        ("x5u", json!("https://attacker.example/chain")),
        ("x5c", json!(["MIIB"])),
    ];
    for (name, value) in embedded {
        assert_eq!(with_header(name, value.clone()), Ok(()), "an honest issuer may say it: {name}");
        for (kid, error) in [("honest", JwtError::Signature), ("attacker", JwtError::UnknownKey)] {
            let header = with(&with(&attacker.header(), "kid", json!(kid)), name, value.clone());
            let token = attacker.sign(&header.to_string(), &claims().to_string());
            assert_eq!(idp.verify(&token).unwrap_err(), error, "{name}");
        }
    }
    assert_eq!(idp.keys.refreshes(), 4, "the source is asked for names, and is the provider's own");
}

/// J5.
#[test]
fn kid_is_short_opaque_string() {
    for kid in ["../../dev/null", "' OR 1=1 --", "honest\0", "Honest", "\r\nhonest", ""] {
        assert_eq!(with_header("kid", json!(kid)), Err(JwtError::UnknownKey), "{kid}");
    }
    assert_eq!(with_header("kid", json!("k".repeat(257))), Err(JwtError::UnknownKey));
    for kid in [json!(1), json!(null), json!(["honest"])] {
        assert_eq!(with_header("kid", kid), Err(JwtError::Member("kid".into())));
    }
    assert_eq!(verify(&without(&HONEST.header(), "kid")), Ok(()), "the one key that fits");
}

/// J6.
#[test]
fn header_extensions_are_refused() {
    for (name, value) in [
        ("crit", json!(["exp"])),
        ("crit", json!([])),
        ("b64", json!(false)),
        ("b64", json!(true)),
        ("zip", json!("DEF")),
        ("cty", json!("JWT")),
        ("cty", json!("application/jwt")),
    ] {
        assert_eq!(with_header(name, value), Err(JwtError::Extension), "{name}");
    }
    assert_eq!(with_header("cty", json!("json")), Ok(()));
    let idp = Idp::new(&[&HONEST]);
    let good = HONEST.token(&claims());
    assert_eq!(idp.verify(&format!("{good}.e30.e30")).unwrap_err(), JwtError::Encrypted);
}

/// J7.
#[test]
fn wrong_token_type_is_refused() {
    for name in ["JWT", "jwt", "at+jwt", "application/at+jwt", "Application/JWT"] {
        assert_eq!(with_header("typ", json!(name)), Ok(()), "{name}");
    }
    for name in ["dpop+jwt", "logout+jwt", "secevent+jwt", "", "application/", "xapplication/jwt"] {
        assert_eq!(with_header("typ", json!(name)), Err(JwtError::Type), "{name}");
    }
    assert_eq!(with_header("typ", json!(["JWT"])), Err(JwtError::Member("typ".into())));
    assert_eq!(verify(&without(&HONEST.header(), "typ")), Ok(()));

    let settings = || Settings { types: vec!["at+jwt".into()], ..test_settings() };
    let verify = |settings, header: &Value| {
        let idp = Idp::with(&[&HONEST], settings, &Default::default());
        idp.verify(&HONEST.sign(&header.to_string(), &claims().to_string())).map(drop)
    };
    let untyped = without(&HONEST.header(), "typ");
    assert_eq!(verify(settings(), &HONEST.header()), Err(JwtError::Type), "maybe an ID token");
    assert_eq!(verify(settings(), &untyped), Ok(()));
    let strict = Settings { is_type_required: true, ..settings() };
    assert_eq!(verify(strict, &untyped), Err(JwtError::Untyped));
}

/// J9: a parser that picks the other member would see a different token.
#[test]
fn duplicate_members_are_refused() {
    let idp = Idp::new(&[&HONEST]);
    let twice = |object: &Value, member: &str| {
        let text = object.to_string();
        format!("{},{member}}}", text.strip_suffix('}').unwrap())
    };
    let (header, payload) = (HONEST.header(), claims());
    for member in [r#""alg":"ES256""#, r#""kid":"honest""#, r#""k\u0069d":"honest""#] {
        let token = HONEST.sign(&twice(&header, member), &payload.to_string());
        assert_eq!(idp.verify(&token).unwrap_err(), JwtError::DuplicateMember, "{member}");
    }
    for member in [r#""sub":"u1""#, r#""exp":1900000000"#, r#""x":{"role":1,"role":2}"#] {
        let token = HONEST.sign(&header.to_string(), &twice(&payload, member));
        assert_eq!(idp.verify(&token).unwrap_err(), JwtError::DuplicateMember, "{member}");
    }
    let token = HONEST.sign(&header.to_string(), &twice(&payload, r#""iss":"https://other""#));
    assert_eq!(idp.verify(&token).unwrap_err(), JwtError::Issuer, "nobody is asked whose it is");
}

/// J13.
#[test]
fn noncanonical_encodings_are_refused() {
    let idp = Idp::new(&[&HONEST]);
    // Some signature has both characters that other alphabets write in another way.
    let good = std::iter::repeat_with(|| HONEST.token(&claims()))
        .find(|token| {
            token.rsplit('.').next().is_some_and(|it| it.contains('-') && it.contains('_'))
        })
        .unwrap();
    assert!(idp.verify(&good).is_ok());
    let [header, payload, signature] = good.split('.').collect::<Vec<_>>()[..] else { panic!() };
    let (rest, last) = signature.split_at(signature.len() - 1);
    // 64 bytes leave four bits of the last character without a meaning.
    let unused_bit = char::from(last.as_bytes()[0] + 1);
    for other in [
        format!("{header}=.{payload}.{signature}"),
        format!("{header}.{payload}=.{signature}"),
        format!("{header}.{payload}.{signature}=="),
        format!("{header}.{payload}.{rest}{unused_bit}"),
        format!("{header}.{payload}.{}", signature.replace('-', "+")),
        format!("{header}.{payload}.{}", signature.replace('_', "/")),
        format!(" {good}"),
        format!("{good}\n"),
        format!("{header}.{payload}. {signature}"),
        format!("{header}.{payload}.{signature}\0"),
        format!("{header}.{payload}.{signature}AAAA"),
    ] {
        assert!(idp.verify(&other).is_err(), "{other}");
    }
    for form in
        ["", ".", "..", "...", "a.b", &format!("{good}."), &format!(".{good}"), "tollgate_x"]
    {
        assert!(idp.verify(form).is_err(), "{form}");
    }
}
