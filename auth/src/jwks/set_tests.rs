//! Sets of keys against the examples of the RFCs, Wycheproof's hostile ones, and some of our own.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rcgen::{KeyPair, SigningKey as _};
use serde_json::{Value, json};

use super::testing::p256;
use super::*;
use crate::Algorithm;
use crate::test_vectors;

/// Checks a compact JWS as a verifier would that looks at nothing but the signature.
fn is_signed(set: &KeySet, jws: &str) -> bool {
    let (message, signature) = jws.rsplit_once('.').unwrap();
    let header = URL_SAFE_NO_PAD.decode(message.split('.').next().unwrap()).unwrap();
    let header: Value = serde_json::from_slice(&header).unwrap();
    let algorithm = header["alg"].as_str().and_then(Algorithm::from_name);
    let (Some(algorithm), Ok(signature)) = (algorithm, URL_SAFE_NO_PAD.decode(signature)) else {
        return false;
    };
    set.find(header["kid"].as_str(), algorithm)
        .any(|key| key.verify(algorithm, message.as_bytes(), &signature))
}

fn local(keys: &[Value]) -> Result<KeySet, KeySetError> {
    KeySet::parse(json!({ "keys": keys }).to_string().as_bytes(), KeyOrigin::Local)
}

fn fetched(keys: &[Value]) -> Result<KeySet, KeySetError> {
    KeySet::parse(json!({ "keys": keys }).to_string().as_bytes(), KeyOrigin::Fetched)
}

fn secret(kid: &str, bytes: usize) -> Value {
    json!({"kty": "oct", "kid": kid, "k": URL_SAFE_NO_PAD.encode(vec![7; bytes])})
}

fn with(key: &Value, name: &str, value: impl Into<Value>) -> Value {
    let mut key = key.clone();
    key[name] = value.into();
    key
}

fn reason(key: Value) -> KeyError {
    match local(&[key]) {
        Err(KeySetError::Unusable { reason, .. }) => reason,
        other => panic!("{other:?}"),
    }
}

/// J2, J3, J5, J11, J12: confusion of types, `use`, `crv`, names that occur twice, weak keys.
#[test]
fn wycheproof_keys_match_their_labels() {
    let Some(dir) = test_vectors::dir("wycheproof", "wycheproof_keys_match_their_labels") else {
        return;
    };
    let file = std::fs::read(dir.join("json_web_key_test.json")).unwrap();
    let file: Value = serde_json::from_slice(&file).unwrap();
    let mut count = 0;
    for group in file["testGroups"].as_array().unwrap() {
        let keys = group.get("public").unwrap_or(&group["private"]).to_string();
        let set = KeySet::parse(keys.as_bytes(), KeyOrigin::Local);
        for test in group["tests"].as_array().unwrap() {
            let jws = test["jws"].as_str().unwrap();
            let is_valid = set.as_ref().is_ok_and(|set| is_signed(set, jws));
            assert_eq!(is_valid, test["result"] == "valid", "{}: {set:?}", test["tcId"]);
            count += 1;
        }
    }
    assert_eq!(count, 26);
}

#[test]
fn cookbook_keys_verify_their_signatures() {
    let Some(dir) = test_vectors::dir("jose-cookbook", "cookbook_keys_verify_their_signatures")
    else {
        return;
    };
    let read = |name: &str| -> Value {
        serde_json::from_slice(&std::fs::read(dir.join(name)).unwrap()).unwrap()
    };
    for name in [
        "jws/4_1.rsa_v15_signature.json",
        "jws/4_2.rsa-pss_signature.json",
        "jws/4_4.hmac-sha2_integrity_protection.json",
        "curve25519/jws.json",
    ] {
        let example = read(name);
        let jws = example["output"]["compact"].as_str().unwrap();
        let set = local(&[example["input"]["key"].clone()]).unwrap();
        assert!(is_signed(&set, jws), "{name}");
        let (rest, _) = jws.rsplit_once('.').unwrap();
        assert!(!is_signed(&set, &format!("{rest}x.{}", &jws[rest.len() + 1..])), "{name}");
    }
    // P-521 is not among ours, nor is a key for encryption one for signatures.
    assert_eq!(reason(read("jwk/3_1.ec_public_key.json")), KeyError::Curve);
    assert_eq!(reason(read("jwk/3_6.symmetric_key_encryption.json")), KeyError::Purpose);
    local(&[read("jwk/3_3.rsa_public_key.json")]).unwrap();
    local(&[read("jwk/3_5.symmetric_key_mac_computation.json")]).unwrap();
}

/// RFC 8037 A.3.
#[test]
fn thumbprint_matches_rfc_example() {
    let x = "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo";
    let set = local(&[json!({"kty": "OKP", "crv": "Ed25519", "x": x})]).unwrap();
    let thumbprint = set.keys()[0].thumbprint();
    assert_eq!(URL_SAFE_NO_PAD.encode(thumbprint), "kPrK_qmxVWaYVA9wwBF6Iuo3vVzz7TxHCTwXBygrS4k");
    assert!(set.has_thumbprint(thumbprint));
    assert!(!set.has_thumbprint(&[0; 32]));
}

/// J2, J3, J12.
#[test]
fn key_enforces_algorithm_and_signature_length() {
    let (pair, jwk) = p256("a");
    let set = local(&[jwk]).unwrap();
    let key = &set.keys()[0];
    let signature = der_to_fixed(&pair.sign(b"message").unwrap());
    assert!(key.verify(Algorithm::Es256, b"message", &signature));
    for algorithm in Algorithm::ALL.into_iter().filter(|one| *one != Algorithm::Es256) {
        assert!(!key.verify(algorithm, b"message", &signature), "{algorithm:?}");
        assert!(set.find(Some("a"), algorithm).is_empty(), "{algorithm:?}");
    }
    for invalid in [&pair.sign(b"message").unwrap()[..], &signature[1..], &[0; 64], &[0; 65], &[]] {
        assert!(!key.verify(Algorithm::Es256, b"message", invalid), "{} bytes", invalid.len());
    }
}

/// J15.
#[test]
fn fetched_set_skips_unusable_keys() {
    let (_, good) = p256("good");
    let odd = [
        secret("oct", 32),
        with(&good, "use", "enc"),
        with(&good, "key_ops", json!(["sign"])),
        with(&good, "alg", "ES384"),
        with(&good, "d", "AA"),
        with(&good, "kid", 5),
        with(&good, "kid", "k".repeat(257)),
        with(&good, "crv", "secp256k1"),
        with(&good, "kty", "AKP"),
        json!("text"),
    ];
    let set = fetched(&[&odd[..], std::slice::from_ref(&good)].concat()).unwrap();
    assert_eq!(set.keys().len(), 1);
    let reasons: Vec<_> = set.skipped().iter().map(|left| left.reason.name()).collect();
    let expected = ["symmetric", "purpose", "purpose", "algorithm", "exposed", "malformed"];
    assert_eq!(reasons[..6], expected);
    assert_eq!(reasons[6..], ["malformed", "curve", "type", "malformed"]);
    let none = fetched(&odd).unwrap();
    assert_eq!((none.keys().len(), none.skipped().len()), (0, 10));
    let error = local(&odd[1..4]).unwrap_err();
    assert!(matches!(error, KeySetError::Empty { skipped: 3, .. }), "{error}");

    // A configured set is usually a copy of a published one, but secrets must be usable.
    let set = local(&[&odd[1..4], &[with(&good, "kid", "other")]].concat()).unwrap();
    assert_eq!((set.keys().len(), set.skipped().len()), (1, 3));
    assert!(matches!(local(&[secret("s", 32), secret("t", 8)]), Err(KeySetError::Unusable { .. })));
}

/// Empty and unknown members.
#[test]
fn library_jwk_variants_are_accepted() {
    let (pair, key) = p256("a");
    let x = key["x"].as_str().unwrap();
    let signature = der_to_fixed(&pair.sign(b"message").unwrap());
    for (name, value) in [
        ("alg", json!(null)),
        ("alg", json!("")),
        ("use", json!(null)),
        ("use", json!("")),
        ("key_ops", json!(null)),
        ("key_ops", json!([])),
        ("x", json!(format!("{x}="))),
        ("x5c", json!("no certificate")),
        ("x5c", json!([7])),
        ("x5t", json!(null)),
        ("issuer", json!(null)),
        ("nbf", json!({"since": 1})),
    ] {
        let set = fetched(&[with(&key, name, value.clone())]).unwrap();
        let mut found = set.find(Some("a"), Algorithm::Es256);
        assert!(
            found.any(|key| key.verify(Algorithm::Es256, b"message", &signature)),
            "{name} {value}"
        );
    }
    for kid in [json!(null), json!("")] {
        let set = fetched(&[with(&key, "kid", kid)]).unwrap();
        assert_eq!(set.keys()[0].kid(), None);
        assert_eq!(set.find(Some("any"), Algorithm::Es256).count(), 1);
    }
}

/// J11: each is refused with its reason. Wycheproof has the others.
#[test]
fn weak_keys_are_refused_by_name() {
    let rsa = |n: &[u8], e: &[u8]| {
        let [n, e] = [n, e].map(|number| URL_SAFE_NO_PAD.encode(number));
        json!({"kty": "RSA", "n": n, "e": e})
    };
    let modulus = [0xc5; 256];
    let is_weak = |key: Value| matches!(reason(key), KeyError::Weak(_));
    assert!(is_weak(rsa(&modulus, &[4])));
    assert!(is_weak(rsa(&modulus, &[1])));
    assert!(is_weak(rsa(&modulus, &[0])));
    assert!(is_weak(rsa(&[0xc4; 256], &[3])));
    assert!(is_weak(rsa(&[&[0x7f][..], &modulus[1..]].concat(), &[3])), "2047 bits");
    assert!(is_weak(rsa(&[&[0; 2][..], &modulus[1..]].concat(), &[3])), "zeros are no length");
    assert!(reason(rsa(&[0xc5; 1025], &[3])).to_string().contains("longer than 8192 bits"));
    assert_eq!(reason(rsa(&modulus, &[3; 5])), KeyError::Malformed("e"));
    assert!(is_weak(json!({"kty": "oct", "k": ""})));
    let (mut one, mut minus_one) = ([0_u8; 32], [0xff; 32]);
    (one[0], minus_one[0]) = (1, 0xec);
    for x in [[0; 32], one, minus_one] {
        let x = URL_SAFE_NO_PAD.encode(x);
        assert!(is_weak(json!({"kty": "OKP", "crv": "Ed25519", "x": x})));
    }
}

/// J5, J16.
#[test]
fn set_enforces_bounds_and_unique_secrets() {
    let (_, a) = p256("a");
    let twins = [32, 33].map(|bytes| secret("s", bytes));
    assert_eq!(local(&twins).unwrap_err(), KeySetError::Duplicate { kid: "s".into() });
    local(&[secret("s", 32), with(&secret("s", 32), "alg", "HS256")]).expect("one, listed twice");
    assert_eq!(local(&[a.clone(), secret("s", 32)]).unwrap_err(), KeySetError::Mixed);
    let many = vec![a; 101];
    assert_eq!(fetched(&many).unwrap_err(), KeySetError::TooMany { keys: 101, max: 100 });
    // An issuer-chosen `kid` must not inject log lines.
    let forged = "a\n\u{1b}[31mevent=forged";
    let twins = twins.map(|key| with(&key, "kid", forged));
    let message = local(&twins).unwrap_err().to_string();
    assert!(message.contains("forged") && !message.contains(char::is_control), "{message}");
    let large = vec![b' '; 256 * 1024 + 1];
    assert!(matches!(KeySet::parse(&large, KeyOrigin::Fetched), Err(KeySetError::TooLarge { .. })));
    assert_eq!(local(&[]).unwrap_err(), KeySetError::Empty { skipped: 0, first: None });
    for text in ["", "[]", "{}", r#"{"keys": "SECRET"}"#, r#"{"keys": [], "keys": []}"#] {
        let error = KeySet::parse(text.as_bytes(), KeyOrigin::Local).unwrap_err();
        assert!(matches!(error, KeySetError::Json { .. }), "{text}");
        assert!(!error.to_string().contains("SECRET"));
    }
}

/// Two while an issuer changes them, one for each curve, or a hundred to keep us busy.
#[test]
fn shared_kid_candidates_are_bounded() {
    let pairs: Vec<_> = (0..9).map(|_| p256("a")).collect();
    let mut keys: Vec<_> = pairs.iter().map(|(_, key)| key.clone()).collect();
    let p384 = json!({"kty": "EC", "crv": "P-384", "kid": "a", "alg": "ES384",
        "x": "Uzm0c7W0SOsHvLZdKMiN4SWiVGjqta5qfsRo9-Bawe-uUWAbdtmMG2Gr9S2x1via",
        "y": "3DF-FfPPexvKpEhJ9c5E3_0L7nkCGtGbEDs1NBimihO1hqPLTkrFcJ5IRt9qZZee"});
    keys.insert(0, p384);
    let set = fetched(&keys).unwrap();
    assert_eq!(set.find(Some("a"), Algorithm::Es384).count(), 1);
    for (index, (pair, _)) in pairs.iter().enumerate() {
        let signature = der_to_fixed(&pair.sign(b"message").unwrap());
        let mut candidates = set.find(Some("a"), Algorithm::Es256);
        let is_found = candidates.any(|key| key.verify(Algorithm::Es256, b"message", &signature));
        assert_eq!(is_found, index < 8, "{index}");
    }
}

#[test]
fn missing_kid_tries_eight_keys() {
    let keys: Vec<_> = (0..9).map(|index| p256(&index.to_string()).1).collect();
    let set = local(&keys).unwrap();
    assert_eq!(set.find(None, Algorithm::Es256).count(), 8);
    assert_eq!(set.find(Some("8"), Algorithm::Es256).count(), 1);
    assert!(set.find(Some("9"), Algorithm::Es256).is_empty());
    // A key without a name may be anyone's.
    let mut nameless = p256("").1;
    nameless.as_object_mut().unwrap().remove("kid");
    let set = local(&[nameless, keys[0].clone()]).unwrap();
    assert!(set.find(Some("9"), Algorithm::Es256).all(|key| key.kid().is_none()));
    assert_eq!(set.find(Some("9"), Algorithm::Es256).count(), 1);
    assert_eq!(set.find(Some("0"), Algorithm::Es256).count(), 1);
}

#[test]
fn pem_keys_and_certificates_parse() {
    for (kind, algorithm) in [
        (&rcgen::PKCS_ECDSA_P256_SHA256, Algorithm::Es256),
        (&rcgen::PKCS_ECDSA_P384_SHA384, Algorithm::Es384),
        (&rcgen::PKCS_ED25519, Algorithm::EdDsa),
        (&rcgen::PKCS_RSA_SHA256, Algorithm::Rs256),
    ] {
        let pair = KeyPair::generate_for(kind).unwrap();
        let parameters = rcgen::CertificateParams::new(["here".to_owned()]).unwrap();
        let certificate = parameters.self_signed(&pair).unwrap().pem();
        let signature = pair.sign(b"message").unwrap();
        let is_ecdsa = matches!(algorithm, Algorithm::Es256 | Algorithm::Es384);
        let signature = if is_ecdsa { der_to_fixed(&signature) } else { signature };
        for text in [pair.public_key_pem(), certificate] {
            let set = KeySet::from_pem(text.as_bytes()).unwrap();
            let mut found = set.find(Some("any"), algorithm);
            assert!(found.any(|key| key.verify(algorithm, b"message", &signature)), "{text}");
        }
        let private = KeySet::from_pem(pair.serialize_pem().as_bytes()).unwrap_err();
        assert!(matches!(private, KeySetError::Unusable { reason: KeyError::Private, .. }));
    }
    assert_eq!(
        KeySet::from_pem(b"nothing").unwrap_err(),
        KeySetError::Empty { skipped: 0, first: None }
    );
}

/// J2.
#[test]
fn public_key_is_refused_as_secret() {
    let pair = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let text = pair.public_key_pem();
    for text in [text.clone(), format!(" \n{text}"), p256("a").1.to_string()] {
        assert_eq!(KeySet::from_secret(text.as_bytes()).unwrap_err(), KeySetError::NoSecret);
    }
    let set = KeySet::from_secret(&[&[7; 48][..], b"\n"].concat()).unwrap();
    let same = local(&[secret("s", 48)]).unwrap();
    assert!(set.has_thumbprint(same.keys()[0].thumbprint()));
    assert!(!set.find(None, Algorithm::Hs384).is_empty());
    assert!(set.find(None, Algorithm::Hs512).is_empty(), "48 bytes are too few");
    assert!(KeySet::from_secret(b"short").is_err());
}

/// P5.
#[test]
fn debug_redacts_key_bytes() {
    let debug = format!("{:?}", local(&[secret("s", 32)]).unwrap());
    assert!(debug.contains("\"s\""), "{debug}");
    assert!(debug.len() < 120, "{debug}");
}

/// An ECDSA signature in DER, as r and s of fixed length.
fn der_to_fixed(der: &[u8]) -> Vec<u8> {
    let size = if der.len() > 80 { 48 } else { 32 };
    let r_bytes = usize::from(der[3]);
    let number = |bytes: &[u8]| {
        let bytes = &bytes[bytes.len().saturating_sub(size)..];
        [vec![0; size - bytes.len()], bytes.to_vec()].concat()
    };
    [number(&der[4..4 + r_bytes]), number(&der[6 + r_bytes..])].concat()
}
