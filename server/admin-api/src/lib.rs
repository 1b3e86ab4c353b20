//! The admin API as server and CLI share it: operations, responses, roles, bounds and the socket.

pub mod denial_reason;
pub mod endpoint;
pub mod keys;
pub mod networks;
pub mod op;
pub mod openapi;
pub mod placeholder;
pub mod query;
pub mod role;
pub mod socket;
pub mod tokens;
pub mod usage_csv;
pub mod view;
