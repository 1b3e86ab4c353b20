//! The integration test harness: processes, clients and fakes.
//!
//! Tests here run the real `tollgate` binary against real peers (Envoy, gRPC and HTTP clients) over
//! loopback. The harness owns every process it starts and every task it spawns, bounds every wait,
//! and puts what it saw into its failure messages. It asserts nothing about Tollgate's answers:
//! that is the suites' part.

pub mod ads;
pub mod agent;
pub mod binary;
pub mod certificates;
pub mod cluster;
mod cluster_files;
mod cluster_health;
mod cluster_leader;
mod cluster_node;
pub mod curl;
pub mod envoy;
pub mod envoy_authz;
pub mod envoy_bootstrap;
pub mod envoy_route;
pub mod fault_injector;
pub mod flood;
pub mod greedy_client;
pub mod held_port;
pub mod history;
pub mod http;
pub mod issuer;
pub mod memory_usage;
pub mod network;
mod node_builder;
mod node_config;
pub mod otlp;
pub mod output_capture;
pub mod pebble;
pub mod printed;
pub mod process;
pub mod proxy;
pub mod python;
pub mod raw_grpc;
pub mod raw_h2;
pub mod released;
pub mod rls;
pub mod seed;
pub mod skip;
pub mod slow_link;
mod socket_owner;
pub mod startup;
pub mod terminal;
pub mod tollgate;
pub mod tool;
pub mod upstream;
pub mod wait;
