//! The admin listener: HTTP/1.1, HTTP/2 and gRPC for operators, probes and Prometheus.

mod connection;
mod connection_auth;
mod grpc;
mod ratelimit_metrics;
mod routes;

pub use self::connection::AdminConnections;
pub use self::ratelimit_metrics::RatelimitPage;
pub use self::routes::Admin;
