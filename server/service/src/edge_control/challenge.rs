//! HMAC challenge-response, by which an edge proves it has the cluster secret without sending it.

use aws_lc_rs::hmac;

/// Prefix of the signed data, distinct from any other use of this secret.
const DOMAIN_SEPARATOR: &[u8] = b"tollgate-edge-1\0";

/// Bytes of a challenge.
pub(super) const CHALLENGE_BYTES: usize = 32;

/// A fresh random challenge.
pub(super) fn generate() -> Result<[u8; CHALLENGE_BYTES], getrandom::Error> {
    let mut challenge = [0; CHALLENGE_BYTES];
    getrandom::fill(&mut challenge)?;
    Ok(challenge)
}

/// The response to a challenge.
pub(super) fn prove(secret: &[u8], challenge: &[u8]) -> Vec<u8> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret);
    hmac::sign(&key, &[DOMAIN_SEPARATOR, challenge].concat()).as_ref().to_vec()
}

/// Verifies a response in constant time.
pub(super) fn verify(secret: &[u8], challenge: &[u8], proof: &[u8]) -> bool {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret);
    hmac::verify(&key, &[DOMAIN_SEPARATOR, challenge].concat(), proof).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_secret_answers_a_challenge() {
        let (one, other) = (generate().unwrap(), generate().unwrap());
        assert_ne!(one, other);
        let proof = prove(b"secret", &one);
        assert!(verify(b"secret", &one, &proof));
        assert!(!verify(b"secret", &other, &proof), "it was another one");
        assert!(!verify(b"Secret", &one, &proof));
        assert!(!verify(b"secret", &one, &proof[1..]) && !verify(b"secret", &one, b""));
    }
}
