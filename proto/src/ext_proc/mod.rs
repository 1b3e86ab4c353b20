//! Envoy's external processing, version 3: the messages that Tollgate reads, and its replies.

mod message;
mod reply;

pub use envoy_types::pb::envoy::extensions::filters::http::ext_proc::v3::ProcessingMode;
pub use envoy_types::pb::envoy::extensions::filters::http::ext_proc::v3::processing_mode::{
    BodySendMode, HeaderSendMode,
};
pub use envoy_types::pb::envoy::service::ext_proc::v3 as wire;

pub use self::message::{Chunk, HEAD_BYTES_MAX, Head, Message, Modes};
pub use self::reply::{BodyEdit, Direction, HeaderEdits, METADATA_NAMESPACE, Reply};

/// The path of the service's one method.
pub const PROCESS: &str = "/envoy.service.ext_proc.v3.ExternalProcessor/Process";
