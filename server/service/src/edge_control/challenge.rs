//! HMAC challenge-response, by which an edge proves it has the cluster secret without sending it.

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::{HeaderMap, HeaderValue};
use tollgate_config::cluster::PeerSecret;
use tollgate_registry::access::TOKEN_HEADER;

/// Prefix of the signed data, distinct from any other use of this secret.
const DOMAIN_SEPARATOR: &[u8] = b"tollgate-edge-1\0";

/// The signed data of [`edge_token`]. It has another prefix, so the token answers no challenge.
const TOKEN_CONTEXT: &[u8] = b"tollgate-edge-token-1\0";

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

/// The token that admits an edge with this cluster secret to a closed listener, and grants nothing
/// else.
pub fn edge_token(secret: &[u8]) -> Option<HeaderValue> {
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), TOKEN_CONTEXT);
    let mut token = HeaderValue::try_from(URL_SAFE_NO_PAD.encode(tag)).ok()?;
    token.set_sensitive(true);
    Some(token)
}

/// The metadata that admits an edge's calls. Open listeners ignore it.
pub fn edge_credentials(token: Option<HeaderValue>, secret: Option<&PeerSecret>) -> HeaderMap {
    let token = token.or_else(|| edge_token(secret?.as_bytes()));
    token.map(|token| (TOKEN_HEADER, token)).into_iter().collect()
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
