//! RSA key strength checks and verifiers.

use aws_lc_rs::signature::{
    RSA_PKCS1_2048_8192_SHA256, RSA_PKCS1_2048_8192_SHA384, RSA_PKCS1_2048_8192_SHA512,
    RSA_PSS_2048_8192_SHA256, RSA_PSS_2048_8192_SHA384, RSA_PSS_2048_8192_SHA512, RsaParameters,
    RsaPublicKeyComponents,
};

use super::key::VerifyingKey;
use super::material::KeyError;
use crate::Algorithm;

/// Shorter moduli can be broken (RFC 7518 §3.3); longer ones are expensive to verify.
const MODULUS_BITS: std::ops::RangeInclusive<usize> = 2048..=8192;
/// The largest exponent that the library checks with, which bounds the cost of a signature.
const EXPONENT_MAX: u64 = (1 << 33) - 1;

/// The six algorithms of RSA keys.
const ALL: [(Algorithm, &RsaParameters); 6] = [
    (Algorithm::Rs256, &RSA_PKCS1_2048_8192_SHA256),
    (Algorithm::Rs384, &RSA_PKCS1_2048_8192_SHA384),
    (Algorithm::Rs512, &RSA_PKCS1_2048_8192_SHA512),
    (Algorithm::Ps256, &RSA_PSS_2048_8192_SHA256),
    (Algorithm::Ps384, &RSA_PSS_2048_8192_SHA384),
    (Algorithm::Ps512, &RSA_PSS_2048_8192_SHA512),
];

/// Verifiers for one algorithm, or all six if unspecified.
pub(super) fn verifiers(
    n: &[u8],
    e: &[u8],
    required: Option<Algorithm>,
) -> Result<Vec<(Algorithm, VerifyingKey)>, KeyError> {
    validate(n, e)?;
    let mut verifiers = Vec::new();
    for (algorithm, parameters) in ALL {
        if required.is_none_or(|required| required == algorithm) {
            let key = RsaPublicKeyComponents { n, e }
                .to_parsed_public_key(parameters)
                .map_err(|_| KeyError::Malformed("n, e"))?;
            verifiers.push((algorithm, VerifyingKey::Signature(key)));
        }
    }
    if verifiers.is_empty() { Err(KeyError::Algorithm) } else { Ok(verifiers) }
}

/// Refuses weak keys.
fn validate(n: &[u8], e: &[u8]) -> Result<(), KeyError> {
    let (Some(first), Some(last)) = (n.first(), n.last()) else {
        return Err(KeyError::Malformed("n"));
    };
    let bits = n.len() * 8 - first.leading_zeros() as usize;
    if bits < *MODULUS_BITS.start() {
        return Err(KeyError::Weak("the RSA modulus is shorter than 2048 bits"));
    }
    if bits > *MODULUS_BITS.end() {
        return Err(KeyError::Unsupported("the RSA modulus is longer than 8192 bits"));
    }
    if last % 2 == 0 {
        return Err(KeyError::Weak("the RSA modulus is even"));
    }
    let exponent = e.iter().try_fold(0_u64, |value, byte| {
        Some(value * 256 + u64::from(*byte)).filter(|value| *value <= EXPONENT_MAX)
    });
    match exponent {
        None => return Err(KeyError::Malformed("e")),
        Some(exponent) if exponent < 3 => {
            return Err(KeyError::Weak("the RSA exponent is less than 3"));
        }
        Some(exponent) if exponent % 2 == 0 => {
            return Err(KeyError::Weak("the RSA exponent is even"));
        }
        Some(_) => {}
    }
    if has_roca_fingerprint(n) {
        return Err(KeyError::Weak("the RSA modulus has the ROCA vulnerability (CVE-2017-15361)"));
    }
    Ok(())
}

/// Whether a modulus has the ROCA fingerprint of a smart card library (CVE-2017-15361): its
/// remainder by each small prime is a power of 65537. Of others, one in many millions is.
fn has_roca_fingerprint(n: &[u8]) -> bool {
    /// The primes that divide the generator's constant for keys of every size.
    const PRIMES: [u32; 38] = [
        3, 5, 7, 11, 13, 17, 19, 23, 29, 31, 37, 41, 43, 47, 53, 59, 61, 67, 71, 73, 79, 83, 89,
        97, 101, 103, 107, 109, 113, 127, 131, 137, 139, 149, 151, 157, 163, 167,
    ];
    PRIMES.iter().all(|prime| {
        let remainder = n.iter().fold(0, |rest, byte| (rest * 256 + u32::from(*byte)) % prime);
        let mut power = 1;
        // The powers repeat after less than `prime` steps.
        (0..*prime).any(|_| {
            power = power * 65537 % prime;
            power == remainder
        })
    })
}
