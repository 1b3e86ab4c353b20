//! Rate-limit decisions, through Envoy and the decision API.

mod call_modes;
mod cold_start;
mod decision_api;
pub(crate) mod envoy_fixture;
mod envoy_gateway_descriptors;
mod exact_counting;
mod failure_mode;
mod ledger_shares;
mod negative_hits;
mod reference_example;
mod reservations;
mod semantics;
mod spoiled_calls;
mod through_envoy;
