//! Decides which certificates a TLS connection trusts, for the server and the client crate.
//!
//! rustls verifies chains. This crate adds what users of curl and Go expect: a certificate that is
//! itself in the CA file, `SSL_CERT_FILE` and `SSL_CERT_DIR`, and errors in words.

mod default_cas;
mod handshake_error;
#[cfg(test)]
mod tests;
mod trust;

pub use default_cas::DefaultCas;
pub use handshake_error::HandshakeError;
pub use trust::{PeerRole, Trust};
