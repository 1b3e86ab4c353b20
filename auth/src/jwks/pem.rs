//! Public keys in PEM files (RFC 7468): by themselves, or in a certificate.

use x509_parser::asn1_rs::Tag;
use x509_parser::oid_registry::{
    OID_EC_P256, OID_KEY_TYPE_EC_PUBLIC_KEY, OID_NIST_EC_P384, OID_PKCS1_RSAENCRYPTION,
    OID_PKCS1_RSASSAPSS, OID_SIG_ED25519,
};
use x509_parser::pem::Pem;
use x509_parser::prelude::{FromDer as _, X509Certificate};
use x509_parser::public_key::RSAPublicKey;
use x509_parser::x509::SubjectPublicKeyInfo;

use super::key::Key;
use super::material::{KeyError, KeyMaterial};

/// The keys of a file, in its order. They have no names.
///
/// Only a certificate's key is used; it is trusted because it is configured.
pub(super) fn keys(text: &[u8]) -> impl Iterator<Item = Result<Key, KeyError>> {
    Pem::iter_from_buffer(text).map(|part| {
        let part = part.map_err(|_| KeyError::Malformed("PEM"))?;
        Key::new(None, None, &material(&part)?)
    })
}

fn material(part: &Pem) -> Result<KeyMaterial, KeyError> {
    match part.label.as_str() {
        "PUBLIC KEY" => {
            let (rest, info) = SubjectPublicKeyInfo::from_der(&part.contents)
                .map_err(|_| KeyError::Malformed("PUBLIC KEY"))?;
            if rest.is_empty() { from_spki(&info) } else { Err(KeyError::Malformed("PUBLIC KEY")) }
        }
        "CERTIFICATE" => {
            let (_, certificate) = X509Certificate::from_der(&part.contents)
                .map_err(|_| KeyError::Malformed("CERTIFICATE"))?;
            from_spki(certificate.public_key())
        }
        "RSA PUBLIC KEY" => rsa(&part.contents),
        label if label.ends_with("PRIVATE KEY") => Err(KeyError::Private),
        _ => Err(KeyError::Unsupported("it is neither a public key nor a certificate")),
    }
}

/// The key of an X.509 `SubjectPublicKeyInfo` (RFC 5280 §4.1.2.7, RFC 5480 §2, RFC 8410 §4).
fn from_spki(info: &SubjectPublicKeyInfo<'_>) -> Result<KeyMaterial, KeyError> {
    let bytes = info.subject_public_key.data.as_ref();
    let kind = &info.algorithm.algorithm;
    if *kind == OID_PKCS1_RSAENCRYPTION {
        rsa(bytes)
    } else if *kind == OID_SIG_ED25519 {
        bytes.try_into().map(KeyMaterial::Ed25519).map_err(|_| KeyError::Malformed("PUBLIC KEY"))
    } else if *kind == OID_KEY_TYPE_EC_PUBLIC_KEY {
        // Compressed points are rarely supported and not written by default.
        if bytes.first() != Some(&4) {
            return Err(KeyError::Unsupported(
                "its point is compressed; convert it with `openssl ec -pubin -conv_form \
                 uncompressed -in FILE`",
            ));
        }
        let name = info.algorithm.parameters.as_ref().filter(|it| it.tag() == Tag::Oid);
        match name.and_then(|curve| curve.as_oid().ok()) {
            Some(curve) if curve == OID_EC_P256 => Ok(KeyMaterial::P256(bytes.to_vec())),
            Some(curve) if curve == OID_NIST_EC_P384 => Ok(KeyMaterial::P384(bytes.to_vec())),
            Some(_) => Err(KeyError::Curve),
            None => Err(KeyError::Unsupported(
                "it has a curve's parameters instead of its name; convert it with `openssl ec \
                 -pubin -param_enc named_curve -in FILE`",
            )),
        }
    } else if *kind == OID_PKCS1_RSASSAPSS {
        Err(KeyError::Unsupported(
            "it is restricted to RSA-PSS; use a plain RSA key, which verifies PS256 too, or a JWKS",
        ))
    } else {
        Err(KeyError::Unsupported("its type is not RSA, ECDSA or Ed25519"))
    }
}

fn rsa(der: &[u8]) -> Result<KeyMaterial, KeyError> {
    let (_, key) = RSAPublicKey::from_der(der).map_err(|_| KeyError::Malformed("PUBLIC KEY"))?;
    Ok(KeyMaterial::rsa(key.modulus, key.exponent))
}
