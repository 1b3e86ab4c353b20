//! A node's listeners: TLS, draining, and their bounds under attack.

pub(crate) mod attack_fixture;
pub(crate) mod closed;
mod connection_limits;
mod drain;
pub(crate) mod envoy_load;
mod fd_limits;
mod honest_caller;
mod hostile_input;
pub(crate) mod http2_floods;
mod in_flight_budget;
mod noisy_neighbours;
mod tightening;
mod tls;
mod tls_floods;
mod web_pages;
