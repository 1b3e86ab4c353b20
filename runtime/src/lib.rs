//! What every process of Tollgate needs, and nothing of what it decides: the one real clock,
//! listening sockets (TCP and Unix), as many open files as the system gives, a current-thread runtime a core,
//! wake-ups between cores, turns of a core's connections, and drain.

pub mod alarm;
pub mod clock;
pub mod connect;
pub mod connections;
pub mod cores;
pub mod courier;
pub mod drain;
pub mod files;
pub mod listen;
mod owner;
pub mod patience;
pub mod private;
pub mod rounds;
pub mod seldom;
pub mod stream;
pub mod turns;
pub mod unix;
mod write_through;
