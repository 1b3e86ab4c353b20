//! The admin listener: HTTP/1.1, HTTP/2 and gRPC for operators, probes and Prometheus.

mod connection;
mod grpc;
mod ratelimit_page;
mod routes;
mod standing;

pub use self::connection::ServeAdmin;
pub use self::ratelimit_page::RatelimitPage;
pub use self::routes::Admin;
