//! TLS for what listens and for what connects: certificates from files, one provider, rustls's own
//! safe defaults (TLS 1.2 and 1.3; between the nodes of a cluster 1.3 alone).
//!
//! `client` is what connects; `choice` the certificate that a client is shown; `settings` is what a listener needs, `door` the handshake, `counted`
//! what it may hold, `renewal` the change of certificates while the node serves, `shown` what
//! operators see of it, `san` the names of clients that are let in, `peer_certificate` what is asked of a
//! client's certificate after the handshake, `member` what a node of a cluster needs beside a listener,
//! `failure` what failed handshakes were about.

mod choice;
mod client;
mod counted;
mod door;
mod failure;
#[cfg(any(test, feature = "testing"))]
pub mod made;
pub mod material;
mod member;
mod peer_certificate;
mod renewal;
mod san;
mod settings;
mod shown;

pub use self::client::ClientTls;
pub use self::door::{Door, PEER_HANDSHAKE_MAX, Protocol, Wire};
pub use self::failure::{error_in, refusal, words};
pub use self::material::{MaterialError, PairFiles};
pub use self::peer_certificate::PeerCertificate;
pub use self::renewal::{Renewal, run as renew};
pub use self::san::San;
pub use self::settings::{ClientAuth, Clients, Tls};
pub use self::shown::{Certificate, Shown};
