//! The decide listener: gRPC over HTTP/2, one connection on one core.

mod arriving;
mod authorization;
mod calls;
mod connection;
mod deadline;
mod denying;
mod health;
mod ratelimit;
mod router;
mod watch;

pub use tollgate_listen::drained::Age;

pub use arriving::Arriving;
pub use authorization::ExtAuthz;
pub use calls::Calls;
pub use connection::{Http2Bounds, ServeGrpc};
pub use health::{Health, SERVICE_NAME};
pub use ratelimit::RateLimit;
pub use router::{Router, Services, Stopwatches};
