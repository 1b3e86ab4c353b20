//! The edge proxy: takes requests from clients, asks once whether each may go on, and forwards it.
//!
//! ```text
//! connection ─▶ framing ─▶ hyper ─▶ exchange ─┬─▶ Table    which route
//!                                             ├─▶ Decide   who is it, may they, have they any quota left
//!                                             └─▶ upstream connections that are kept, of this core
//! ```
//!
//! It knows nothing of how a decision is made, nor of files: whoever starts it gives it a [`Decide`] and its
//! [`Table`]. A connection stays on one core from its first byte to its last, and so does what it is
//! forwarded over.

mod answer;
mod asked;
mod begun;
mod bodies;
mod client;
mod compose;
mod connection;
mod connection_context;
mod cors;
mod decide;
mod exchange;
mod failure;
mod forward;
mod framing;
mod grpc;
mod header_value;
mod headers;
mod http1;
mod http2;
mod http2_request;
mod https;
mod leg_template;
mod on_route;
mod preflight;
mod protocol;
mod proxies;
mod record;
mod redirect;
mod rewrite;
mod routing;
mod supervisor;
mod table;
mod template;
#[cfg(test)]
mod tests;
mod transform;
mod transform_filter;
mod upstream;
mod version;

pub use self::client::{Client, Names, ToHttps};
pub use self::compose::{LEGS_MAX, Preview};
pub use self::connection::{Settings, serve};
pub use self::cors::{Cors, Origin};
pub use self::decide::{Decide, Leave, Question, Verdict};
pub use self::exchange::Edge;
pub use self::framing::{Patience, RefusedHead};
pub use self::headers::edits::Edits;
pub use self::leg_template::{BadLegTarget, LegTarget};
pub use self::protocol::Protocol;
pub use self::proxies::{ClientFrom, Proxies};
pub use self::record::{LegRecord, Record, Watch};
pub use self::redirect::{Redirect, Reply};
pub use self::rewrite::{BadTarget, Target};
pub use self::supervisor::tend;
pub use self::table::{Action, AnswerTimeout, Composition, Fallback, Forward, Leg, Route, Table};
pub use self::template::{BadTemplate, JsonTemplate, Scope, Template, TextTemplate};
pub use self::transform::{BodyEdits, ErrorFormat, QueryEdits, Statuses, StatusesOf, Transform};
pub use self::upstream::{
    Balance, CallFailed, Caller, Check, CheckBy, RouteBreaker, Server, Service, Tls,
};
pub use self::version::{Chosen, Division, EdgeRollout, Order, Sender, Sticky, Versions};
