//! How an edge shows that it has the cluster's secret, without sending it.

use aws_lc_rs::hmac;

/// What is signed before the challenge: nobody else signs the same under this secret.
const PURPOSE: &[u8] = b"tollgate-edge-1\0";

/// Bytes of a challenge.
pub(super) const CHALLENGE: usize = 32;

/// A challenge that was never there before.
pub(super) fn challenge() -> Result<[u8; CHALLENGE], getrandom::Error> {
    let mut challenge = [0; CHALLENGE];
    getrandom::fill(&mut challenge)?;
    Ok(challenge)
}

/// The answer of whoever has the secret.
pub(super) fn prove(secret: &[u8], challenge: &[u8]) -> Vec<u8> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret);
    hmac::sign(&key, &[PURPOSE, challenge].concat()).as_ref().to_vec()
}

/// Whether this is that answer; in the same time for every wrong one.
pub(super) fn is_proven(secret: &[u8], challenge: &[u8], proof: &[u8]) -> bool {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret);
    hmac::verify(&key, &[PURPOSE, challenge].concat(), proof).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_secret_answers_a_challenge() {
        let (one, other) = (challenge().unwrap(), challenge().unwrap());
        assert_ne!(one, other);
        let proof = prove(b"secret", &one);
        assert!(is_proven(b"secret", &one, &proof));
        assert!(!is_proven(b"secret", &other, &proof), "it was another one");
        assert!(!is_proven(b"Secret", &one, &proof));
        assert!(!is_proven(b"secret", &one, &proof[1..]) && !is_proven(b"secret", &one, b""));
    }
}
