//! Envoy's external authorization, version 3: the generated types, and borrowed views of the fields
//! that Tollgate reads and writes.

mod encoded_check;
mod ignored;
mod request;
mod response;

pub use envoy_types::pb::envoy::config::core::v3::address::Address;
pub use envoy_types::pb::envoy::config::core::v3::header_value_option::HeaderAppendAction;
pub use envoy_types::pb::envoy::config::core::v3::{
    Address as AddressOf, HeaderMap, HeaderValue, HeaderValueOption, SocketAddress,
};
pub use envoy_types::pb::envoy::service::auth::v3::attribute_context::HttpRequest as HttpAttributes;
pub use envoy_types::pb::envoy::service::auth::v3::attribute_context::{Peer, Request};
pub use envoy_types::pb::envoy::service::auth::v3::check_response::HttpResponse;
pub use envoy_types::pb::envoy::service::auth::v3::{
    AttributeContext, CheckRequest, CheckResponse, DeniedHttpResponse, OkHttpResponse,
    attribute_context, authorization_client, authorization_server,
};
pub use envoy_types::pb::envoy::r#type::v3::HttpStatus;
pub use envoy_types::pb::google::protobuf::value::Kind as ValueKind;
pub use envoy_types::pb::google::protobuf::{BoolValue, Struct, Value};
pub use envoy_types::pb::google::rpc::Status;

pub use self::encoded_check::EncodedCheck;
pub use self::request::{BodyView, CheckRequestView, REASONS};
pub(crate) use self::response::header_option;
pub use self::response::{CheckResponseView, HttpResponseView, TextPair, is_appended};
