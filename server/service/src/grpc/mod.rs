//! The decide listener: gRPC over HTTP/2, one connection on one core.

mod authorization;
mod calls;
mod check_exchange;
mod connection;
mod cork;
mod deadline;
mod drain_body;
mod executor;
mod ext_proc;
mod fail_closed;
#[cfg(test)]
mod fixture;
mod frame;
mod gated_body;
mod health;
mod keepalive;
#[cfg(test)]
mod oracle_messages;
#[cfg(test)]
mod oracle_tests;
mod ratelimit;
mod ratelimit_server;
mod recv_body;
mod responder;
mod router;
mod timeout_body;
mod unary;

pub use tollgate_listen::drain::ConnectionAge;

pub use authorization::ExtAuthz;
pub use connection::{GrpcServer, Http2Bounds};
pub use executor::CallExecutor;
pub use ext_proc::ExtProc;
pub use health::{Health, SERVICE_NAME};
pub use ratelimit::RateLimit;
pub use router::{Router, Services, Stopwatches};
pub use timeout_body::TimeoutBody;
