//! The decide listener: gRPC over HTTP/2, one connection on one core.

mod authorization;
mod connection;
mod deadline;
mod drain_body;
mod executor;
mod fail_closed;
mod health;
mod ratelimit;
mod router;
mod timeout_body;

pub use tollgate_listen::drain::ConnectionAge;

pub use authorization::ExtAuthz;
pub use connection::{GrpcServer, Http2Bounds};
pub use executor::CallExecutor;
pub use health::{Health, SERVICE_NAME};
pub use ratelimit::RateLimit;
pub use router::{Router, Services, Stopwatches};
pub use timeout_body::TimeoutBody;
