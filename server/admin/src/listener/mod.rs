//! The admin listener: HTTP/1.1, HTTP/2 and gRPC for operators, their browsers, probes and
//! Prometheus.

mod browser;
mod connection;
mod connection_auth;
mod dashboard;
mod grpc;
mod ratelimit_metrics;
mod refusal;
mod routes;

pub use self::connection::AdminConnections;
pub use self::ratelimit_metrics::RatelimitPage;
pub use self::routes::Admin;
