//! The confirmation claim `cnf` (RFC 7800), which binds a token to a key of its holder.
//!
//! Only the binding to a client certificate (RFC 8705 §3) can be verified. A token with another
//! binding must not pass as a bearer token (RFC 9449 §7.2): its issuer expects a copy to be useless.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::Value;

use super::JwtError;
use crate::Claims;

/// The SHA-256 digest of a certificate's DER encoding.
pub(crate) type CertificateDigest = [u8; aws_lc_rs::digest::SHA256_OUTPUT_LEN];

const CERTIFICATE: &str = "x5t#S256";

/// The other confirmation methods of RFC 7800, RFC 9203 and RFC 9449.
const OTHER_METHODS: [&str; 6] = ["jwk", "jwe", "kid", "jku", "osc", "jkt"];

/// The certificate to which the claims bind the token, if they have a binding.
pub(super) fn parse(claims: &Claims) -> Result<Option<CertificateDigest>, JwtError> {
    let methods = match claims.get("cnf") {
        None | Some(Value::Null) => return Ok(None),
        Some(Value::Object(methods)) => methods,
        Some(_) => return Err(JwtError::Member("cnf".into())),
    };
    // Unknown members beside a supported one are ignored (RFC 7800 §3.1).
    let has_other = OTHER_METHODS.iter().any(|name| methods.contains_key(*name));
    let thumbprint = methods.get(CERTIFICATE).filter(|_| !has_other);
    let thumbprint = thumbprint.ok_or(JwtError::UnsupportedBinding)?;
    let digest =
        thumbprint.as_str().and_then(|text| URL_SAFE_NO_PAD.decode(text).ok()?.try_into().ok());
    digest.map(Some).ok_or_else(|| JwtError::Member("cnf.x5t#S256".into()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_certificate_bindings_are_supported() {
        // The SHA-256 digest of no bytes.
        let thumbprint = "47DEQpj8HBSa-_TImW-5JCeuQeRkm5NMpJWZG3hSuFU";
        let bound = crate::Fingerprint::from_der(b"");
        let member = |name: &str| Err(JwtError::Member(name.into()));
        for (cnf, expected) in [
            (json!(null), Ok(None)),
            (json!({"x5t#S256": thumbprint}), Ok(Some(*bound.as_bytes()))),
            (json!({"x5t#S256": thumbprint, "note": 1}), Ok(Some(*bound.as_bytes()))),
            (json!({"x5t#S256": thumbprint, "jkt": thumbprint}), Err(JwtError::UnsupportedBinding)),
            (json!({"jwk": {}}), Err(JwtError::UnsupportedBinding)),
            (json!({"X5T#S256": thumbprint}), Err(JwtError::UnsupportedBinding)),
            (json!({}), Err(JwtError::UnsupportedBinding)),
            (json!({"x5t#S256": bound.to_string()}), member("cnf.x5t#S256")),
            (json!({"x5t#S256": ""}), member("cnf.x5t#S256")),
            (json!({"x5t#S256": null}), member("cnf.x5t#S256")),
            (json!(thumbprint), member("cnf")),
        ] {
            let claims = Claims::from_iter([("cnf".to_owned(), cnf.clone())]);
            assert_eq!(parse(&claims), expected, "{cnf}");
        }
    }
}
