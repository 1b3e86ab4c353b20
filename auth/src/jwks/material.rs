//! Key material and the algorithms it supports.

use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, ED25519, ParsedPublicKey,
};
use aws_lc_rs::{digest, hmac};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use super::key::{Thumbprint, VerifyingKey};
use super::rsa;
use crate::Algorithm;

/// Why a key is unusable. The message contains no key bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum KeyError {
    /// A member is missing, has the wrong type, length or encoding, or the point is not on its
    /// curve.
    #[error("the key's `{0}` is missing or invalid")]
    Malformed(&'static str),
    /// A `kty` that no algorithm here uses.
    #[error("unsupported key type (`kty`): expected RSA, EC, OKP or oct")]
    Type,
    /// A curve that no algorithm here uses.
    #[error("unsupported curve (`crv`): expected P-256, P-384 or Ed25519")]
    Curve,
    /// The key is for encryption, or for signing only.
    #[error("the key's `use` or `key_ops` does not allow verifying signatures")]
    Purpose,
    /// A private key in a PEM file.
    #[error("it is a private key; export its public key with `openssl pkey -pubout -in FILE`")]
    Private,
    /// A valid key of a kind that no algorithm here uses, with the kind and the remedy.
    #[error("{0}")]
    Unsupported(&'static str),
    /// The key's `alg` is unknown, or does not fit its type, curve and size.
    #[error("the key's algorithm (`alg`) is unsupported or does not match the key's type and size")]
    Algorithm,
    /// Too weak to trust, with the reason.
    #[error("the key is too weak: {0}")]
    Weak(&'static str),
    /// A secret that came over the network.
    #[error("symmetric keys are not accepted from a remote JWKS")]
    Symmetric,
    /// A private key in a set that everybody may read.
    #[error("the key is compromised, because the JWKS publishes its private part")]
    Exposed,
}

impl KeyError {
    /// Every [`Self::name`].
    pub const NAMES: [&str; 8] =
        ["malformed", "type", "curve", "purpose", "algorithm", "weak", "symmetric", "exposed"];

    /// The metric label.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Malformed(_) => "malformed",
            Self::Type | Self::Unsupported(_) => "type",
            Self::Curve => "curve",
            Self::Purpose | Self::Private => "purpose",
            Self::Algorithm => "algorithm",
            Self::Weak(_) => "weak",
            Self::Symmetric => "symmetric",
            Self::Exposed => "exposed",
        }
    }
}

/// The types of keys (RFC 7518 §6.1, RFC 8037 §2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyType {
    Rsa,
    Ec,
    Okp,
    Oct,
}

/// The bytes that a key is made of; numbers are big-endian.
pub(super) enum KeyMaterial {
    /// Modulus and exponent, without leading zeros.
    Rsa { n: Vec<u8>, e: Vec<u8> },
    /// A point of P-256 as SEC 1 has it, not compressed.
    P256(Vec<u8>),
    /// A point of P-384, encoded as for P-256.
    P384(Vec<u8>),
    /// An Ed25519 public key.
    Ed25519([u8; 32]),
    /// A secret that HMAC is keyed with.
    Secret(Vec<u8>),
}

impl KeyMaterial {
    /// An RSA key. Some publish the modulus with a zero in front, which libraries write so that it
    /// is not read as negative (RFC 7518 §6.3.1.1).
    pub(super) fn rsa(n: &[u8], e: &[u8]) -> Self {
        let minimal =
            |number: &[u8]| number.iter().copied().skip_while(|byte| *byte == 0).collect();
        Self::Rsa { n: minimal(n), e: minimal(e) }
    }

    pub(super) const fn family(&self) -> KeyType {
        match self {
            Self::Rsa { .. } => KeyType::Rsa,
            Self::P256(_) | Self::P384(_) => KeyType::Ec,
            Self::Ed25519(_) => KeyType::Okp,
            Self::Secret(_) => KeyType::Oct,
        }
    }

    /// Verifiers for `algorithm`, or for every supported algorithm.
    pub(super) fn verifiers(
        &self,
        algorithm: Option<Algorithm>,
    ) -> Result<Vec<(Algorithm, VerifyingKey)>, KeyError> {
        match self {
            Self::Rsa { n, e } => rsa::verifiers(n, e, algorithm),
            Self::P256(point) => {
                let key = ParsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, point);
                single_verifier(
                    Algorithm::Es256,
                    algorithm,
                    key.map_err(|_| KeyError::Malformed("x, y"))?,
                )
            }
            Self::P384(point) => {
                let key = ParsedPublicKey::new(&ECDSA_P384_SHA384_FIXED, point);
                single_verifier(
                    Algorithm::Es384,
                    algorithm,
                    key.map_err(|_| KeyError::Malformed("x, y"))?,
                )
            }
            Self::Ed25519(point) => {
                if has_small_order(point) {
                    return Err(KeyError::Weak("the Ed25519 public key is a point of small order"));
                }
                let key = ParsedPublicKey::new(&ED25519, point);
                single_verifier(
                    Algorithm::EdDsa,
                    algorithm,
                    key.map_err(|_| KeyError::Malformed("x"))?,
                )
            }
            Self::Secret(secret) => hmac_verifiers(secret, algorithm),
        }
    }

    /// The SHA-256 of the members that a key of this type must have, in the order of their names
    /// (RFC 7638 §3).
    pub(super) fn thumbprint(&self) -> Thumbprint {
        let text = |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes);
        let point = |curve: &str, point: &[u8]| {
            // The first byte says that both coordinates follow.
            let (x, y) = point.get(1..).unwrap_or_default().split_at(point.len() / 2);
            format!(r#"{{"crv":"{curve}","kty":"EC","x":"{}","y":"{}"}}"#, text(x), text(y))
        };
        let members = match self {
            Self::Rsa { n, e } => format!(r#"{{"e":"{}","kty":"RSA","n":"{}"}}"#, text(e), text(n)),
            Self::P256(both) => point("P-256", both),
            Self::P384(both) => point("P-384", both),
            Self::Ed25519(x) => format!(r#"{{"crv":"Ed25519","kty":"OKP","x":"{}"}}"#, text(x)),
            Self::Secret(k) => format!(r#"{{"k":"{}","kty":"oct"}}"#, text(k)),
        };
        let mut thumbprint = Thumbprint::default();
        thumbprint.copy_from_slice(digest::digest(&digest::SHA256, members.as_bytes()).as_ref());
        thumbprint
    }
}

/// The verifier of a key that supports one algorithm.
fn single_verifier(
    supported: Algorithm,
    required: Option<Algorithm>,
    key: ParsedPublicKey,
) -> Result<Vec<(Algorithm, VerifyingKey)>, KeyError> {
    if required.is_some_and(|required| required != supported) {
        return Err(KeyError::Algorithm);
    }
    Ok(vec![(supported, VerifyingKey::Signature(key))])
}

/// HMAC verifiers. The secret must be at least as long as the hash (RFC 7518 §3.2).
fn hmac_verifiers(
    secret: &[u8],
    required: Option<Algorithm>,
) -> Result<Vec<(Algorithm, VerifyingKey)>, KeyError> {
    let all = [
        (Algorithm::Hs256, hmac::HMAC_SHA256),
        (Algorithm::Hs384, hmac::HMAC_SHA384),
        (Algorithm::Hs512, hmac::HMAC_SHA512),
    ];
    if required.is_some_and(|required| !required.is_symmetric()) {
        return Err(KeyError::Algorithm);
    }
    let verifiers: Vec<_> = all
        .into_iter()
        .filter(|(algorithm, _)| required.is_none_or(|required| required == *algorithm))
        .filter(|(algorithm, _)| Some(secret.len()) >= algorithm.secret_bytes_min())
        .map(|(algorithm, hash)| {
            (algorithm, VerifyingKey::Mac(Box::new(hmac::Key::new(hash, secret))))
        })
        .collect();
    if verifiers.is_empty() {
        return Err(KeyError::Weak(
            "the secret must be at least 32 bytes for HS256, 48 for HS384 and 64 for HS512",
        ));
    }
    Ok(verifiers)
}

/// Whether anybody can sign for this Ed25519 key: one of the eight small-order points, in any of
/// their encodings. Zeros, which somebody may have left in place of a key, are among them.
fn has_small_order(point: &[u8; 32]) -> bool {
    /// The y-coordinates of the points of order 8; little-endian, as keys are.
    const ORDER_8_POINTS: [[u8; 32]; 2] = [
        *b"\x26\xe8\x95\x8f\xc2\xb2\x27\xb0\x45\xc3\xf4\x89\xf2\xef\x98\xf0\
           \xd5\xdf\xac\x05\xd3\xc6\x33\x39\xb1\x38\x02\x88\x6d\x53\xfc\x05",
        *b"\xc7\x17\x6a\x70\x3d\x4d\xd8\x4f\xba\x3c\x0b\x76\x0d\x10\x67\x0f\
           \x2a\x20\x53\xfa\x2c\x39\xcc\xc6\x4e\xc7\xfd\x77\x92\xac\x03\x7a",
    ];
    let [low, middle @ .., high] = point;
    // The highest bit is the sign of the other coordinate.
    let high = high & 0x7f;
    let is_near_zero = *low <= 1 && high == 0 && middle.iter().all(|byte| *byte == 0);
    // -1, 0 and 1 as p - 1, p and p + 1, where p is 2^255 - 19.
    let is_near_p = *low >= 0xec && *low <= 0xee && high == 0x7f;
    is_near_zero
        || (is_near_p && middle.iter().all(|byte| *byte == 0xff))
        || ORDER_8_POINTS.iter().any(|weak| weak[..31] == point[..31] && weak[31] == high)
}
