//! What all listeners share: TLS, allowed networks, the in-flight budget and draining.

pub mod allow_from;
pub mod budget;
pub mod call_peer;
pub mod drain;
pub mod events;
pub mod secret_permissions;
pub mod state;
pub mod tls;
