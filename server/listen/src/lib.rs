//! What all listeners share: TLS, allowed networks, the in-flight budget and draining.

pub mod allow_from;
pub mod budget;
pub mod drained;
pub mod exposed;
pub mod source;
pub mod state;
pub mod tls;
