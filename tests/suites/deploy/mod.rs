//! The files in `deploy/`, the demo, and the ways in which a node is deployed.

mod agent;
mod chart;
mod compose;
mod create_secret;
mod demo;
mod envoy_example;
mod envoy_gateway_pod;
pub(crate) mod files;
mod healthy_start;
mod idle_memory;
mod init;
mod kubernetes;
mod notify;
mod ratelimit_replicas;
mod rolling_restart;
