//! Runs valid and hostile signature vectors from other projects and the RFCs.

use std::path::Path;

use serde_json::{Value, json};

use super::jws::{Jws, Signer};
use super::test_issuer::{Idp, at, key_set, test_settings};
use super::{JwtError, Settings, Token};
use crate::jwks::{KeyOrigin, KeySet};
use crate::{Algorithm, test_vectors};

/// Valid signatures that are refused here, and why.
const WYCHEPROOF_REFUSED: [(u64, &str); 6] = [
    (346, "signed with PS384 by a key that says it is for PS256"),
    (347, "ES512 is not spoken; its key says ES521"),
    (350, "as 346"),
    (351, "as 347"),
    (372, "a foreign character in the header, which other decoders pass over"),
    (373, "the same in the payload"),
];

/// Checks format, header and signature, ignoring the payload.
fn signer(token: &str, keys: &KeySet) -> Result<Signer, JwtError> {
    let settings = Settings { algorithms: Algorithm::ALL.into(), ..Settings::default() };
    Jws::parse(&Token::new(token.as_bytes())?, &settings)?.signer(keys, None)
}

fn read(path: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap()
}

/// Where our results differ from a vector file.
#[derive(Debug, Default, PartialEq)]
struct Mismatches {
    count: usize,
    /// Valid, and refused.
    refused: Vec<u64>,
    /// Invalid, and accepted. Texts that the file calls valid somewhere else are `ambiguous`.
    accepted: Vec<u64>,
    ambiguous: Vec<u64>,
}

fn run_vectors(file: &Value) -> Mismatches {
    let mut mismatches = Mismatches::default();
    for group in file["testGroups"].as_array().unwrap() {
        let key = group.get("public").unwrap_or(&group["private"]);
        let set = if key.get("keys").is_some() { key.clone() } else { json!({ "keys": [key] }) };
        let keys = KeySet::parse(set.to_string().as_bytes(), KeyOrigin::Local);
        let tests = group["tests"].as_array().unwrap();
        // Others are encrypted.
        for test in tests.iter().filter(|test| test.get("jws").is_some()) {
            let jws = &test["jws"];
            let text = jws.as_str().map_or_else(|| jws.to_string(), ToOwned::to_owned);
            let is_accepted = keys.as_ref().is_ok_and(|keys| signer(&text, keys).is_ok());
            let is_called_valid = |test: &Value| test["jws"] == *jws && test["result"] == "valid";
            let list = match (test["result"] == "valid", is_accepted) {
                (true, false) => Some(&mut mismatches.refused),
                (false, true) if tests.iter().any(is_called_valid) => {
                    Some(&mut mismatches.ambiguous)
                }
                (false, true) => Some(&mut mismatches.accepted),
                _ => None,
            };
            if let Some(list) = list {
                list.push(test["tcId"].as_u64().unwrap());
            }
            mismatches.count += 1;
        }
    }
    mismatches
}

/// J1, J3, J11, J12, J13.
#[test]
fn wycheproof_invalid_signatures_are_refused() {
    let test = "wycheproof_invalid_signatures_are_refused";
    let Some(dir) = test_vectors::dir("wycheproof", test) else { return };
    let error = WYCHEPROOF_REFUSED.map(|(id, _)| id).into();
    // Both were to have padding, which was lost on their way into the file.
    let ambiguous = vec![367, 370];
    let expected = Mismatches { count: 401, refused: error, ambiguous, accepted: vec![] };
    assert_eq!(run_vectors(&read(&dir.join("json_web_signature_test.json"))), expected);
    let expected = Mismatches { count: 49, ..Mismatches::default() };
    assert_eq!(run_vectors(&read(&dir.join("json_web_crypto_test.json"))), expected);
}

/// RFC 7520 §4 and RFC 8037 A.4 verify; what RFC 7797 adds is refused (J6).
#[test]
fn supported_cookbook_signatures_verify() {
    let test = "supported_cookbook_signatures_verify";
    let Some(dir) = test_vectors::dir("jose-cookbook", test) else { return };
    for (name, expected) in [
        ("jws/4_1.rsa_v15_signature.json", Ok(Algorithm::Rs256)),
        ("jws/4_2.rsa-pss_signature.json", Ok(Algorithm::Ps384)),
        ("jws/4_4.hmac-sha2_integrity_protection.json", Ok(Algorithm::Hs256)),
        ("curve25519/jws.json", Ok(Algorithm::EdDsa)),
        ("jws/4_5.signature_with_detached_content.json", Err(JwtError::Signature)),
        // Its payload has a dot of its own.
        ("rfc7797/4.2.hmac-sha2_b64_false.json", Err(JwtError::Malformed)),
        ("rfc7797/hmac-sha2_b64_false.json", Err(JwtError::Extension)),
    ] {
        let example = read(&dir.join(name));
        let mut key = example["input"]["key"].clone();
        let members = key.as_object_mut().unwrap();
        // Only its owner has these of a pair of keys.
        for private in ["d", "p", "q", "dp", "dq", "qi"] {
            members.remove(private);
        }
        let compact = example["output"]["compact"].as_str();
        let flat = &example["output"]["json_flat"];
        let part = |name: &str| flat[name].as_str().unwrap();
        let token = compact.map_or_else(
            || format!("{}.{}.{}", part("protected"), part("payload"), part("signature")),
            ToOwned::to_owned,
        );
        let found = signer(&token, &key_set(&[key])).map(|signer| signer.algorithm);
        assert_eq!(found, expected, "{name}");
    }
}

/// RFC 7515 A.1 and A.3, which are whole tokens.
#[test]
fn rfc_tokens_verify_until_expiry() {
    const PAYLOAD: &str = "eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlL\
                           mNvbS9pc19yb290Ijp0cnVlfQ";
    let examples = [
        (
            "eyJ0eXAiOiJKV1QiLA0KICJhbGciOiJIUzI1NiJ9",
            "dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk",
            json!({"kty": "oct", "k": "AyM1SysPpbyDfgZld3umj1qzKObwVMkoqQ-EstJQLr_T-1qS0gZH75aKtMN3\
                                       Yj0iPS4hcgUuTwjAzZr1Z9CAow"}),
        ),
        (
            "eyJhbGciOiJFUzI1NiJ9",
            "DtEhU3ljbEg8L38VWAfUAqOyKAM6-Xx-F4GawxaepmXFCgfTjDxw5djxLa8ISlSApmWQxfKTUJqPP3-Kg6NU1Q",
            json!({"kty": "EC", "crv": "P-256",
                   "x": "f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU",
                   "y": "x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0"}),
        ),
    ];
    let settings = Settings {
        issuer: "joe".into(),
        required: vec!["exp".into()],
        max_lifetime: None,
        ..test_settings()
    };
    let idp = Idp::with(
        &[&super::test_issuer::SigningKey::new("k", Algorithm::Hs256)],
        settings,
        &Default::default(),
    );
    for (header, signature, key) in examples {
        *idp.keys.current.lock() = Ok(key_set(&[key]));
        let token = format!("{header}.{PAYLOAD}.{signature}");
        let verify = |now| idp.verify_at(&token, at(now));
        assert!(matches!(verify(1_300_819_379), super::Verification::Verified(_)), "{header}");
        assert!(matches!(verify(1_300_819_410), super::Verification::Refused(JwtError::Expired)));
    }
}
