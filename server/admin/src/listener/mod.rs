//! The admin listener: HTTP/1.1, HTTP/2 and gRPC for operators, their browsers, probes and
//! Prometheus.

#[cfg(test)]
mod access_tests;
mod browser;
mod connection;
mod connection_auth;
mod dashboard;
#[cfg(test)]
mod dashboard_tests;
mod grpc;
mod ratelimit_metrics;
mod refusal;
mod routes;
pub(crate) mod socket;

pub use self::connection::AdminConnections;
pub use self::ratelimit_metrics::RatelimitPage;
pub use self::routes::Admin;
