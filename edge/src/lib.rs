//! The edge proxy: accepts client requests, gets one decision for each, and forwards them.
//!
//! ```text
//! connection ─▶ framing ─▶ hyper ─▶ exchange ─┬─▶ RouteTable  route matching
//!                                             ├─▶ Decide      authentication, authorization, quota
//!                                             └─▶ upstream    per-core connection pools
//! ```
//!
//! It knows nothing of decision logic or files: the caller supplies a [`Decide`] and its
//! [`RouteTable`]. A connection and its upstream connections stay on one core.

mod access_record;
mod acme_challenge;
mod admission;
mod affinity;
mod body_reader;
mod buffer;
mod cache_policy;
mod caching;
mod client;
mod client_body;
pub mod codes;
mod compose;
mod compression;
mod connection;
mod connection_context;
mod cors;
mod cut_off;
mod decide;
mod denial_formats;
mod detect;
mod dispatch;
mod edge_rules;
mod entity_tag;
pub mod error_form;
pub mod events;
mod exchange;
mod failure;
mod finalize;
mod forward;
mod framing;
mod grpc;
mod header_value;
mod headers;
mod http1;
mod http2;
mod http2_request;
mod https_redirect;
mod leg_template;
mod meter;
mod mirror;
mod offline;
mod open_request;
mod origin;
mod parameter_name;
mod parking;
mod pools;
mod preflight;
mod prompt_reader;
mod protocol;
mod proxied_request;
mod proxies;
mod recheck;
mod redirect;
mod redirect_loop;
mod request_context;
mod request_shares;
mod request_trace;
mod response;
mod response_kind;
mod reverse_rewrite;
mod rewrite;
mod route_action;
mod route_preview;
mod route_table;
mod routing;
mod service_cookies;
mod short_timeouts;
mod status_match;
mod sticky_cookie;
mod supervisor;
mod template;
#[cfg(test)]
mod tests;
mod traffic_split;
mod transform;
mod transform_filter;
mod upgrade;
mod upgrade_request;
mod upstream;
mod watch;

pub use self::access_record::{
    AccessRecord, LegRecord, LoggedCaller, MirrorResult, RequestObserver,
};
pub use self::acme_challenge::AcmeChallenges;
pub use self::body_reader::{BodyReader, BodyReading, RequestBody};
pub use self::buffer::{BufferBudget, BufferError, BufferedBody, READ_TIMEOUT};
pub use self::cache_policy::CachePolicy;
pub use self::client::{CertificateHosts, Downstream, HttpsRedirect};
pub use self::compose::{LEGS_MAX, Preview};
pub use self::compression::{Coding, Compression};
pub use self::connection::{Settings, serve};
pub use self::cors::Cors;
pub use self::decide::{AdmissionState, Allowed, Decide, DecisionRequest, EdgeVerdict, Stage};
pub use self::denial_formats::{DenialFormats, DeniedRequest};
pub use self::edge_rules::{Answer, EdgeRules, RenderedEdits};
pub use self::error_form::{FormattedDenial, RetryAdvice};
pub use self::exchange::Edge;
pub use self::failure::EdgeError;
pub use self::framing::{Http2Body, MergingStream, OpenBodies, ReadTimeouts, RefusedHead};
pub use self::headers::edits::HeaderEdits;
pub use self::headers::protected::ProtectedHeaders;
pub use self::leg_template::{LegTarget, LegTargetError};
pub use self::meter::{Completion, Meter};
pub use self::open_request::{KeptHeaders, OpenRequest, RequestCopy, ResponseKind};
pub use self::origin::Origin;
pub use self::pools::{EdgeCapacity, EdgePools};
pub use self::prompt_reader::PromptReader;
pub use self::protocol::Protocol;
pub use self::proxied_request::ProxiedRequest;
pub use self::proxies::{ClientFrom, TrustedProxies};
pub use self::recheck::{RECHECK_INTERVAL, RECHECKS_MAX};
pub use self::redirect::{DirectResponse, Redirect};
pub use self::request_trace::{AttemptSpan, CollectedSpans, RequestTrace};
pub use self::rewrite::{Rewrite, RewriteError};
pub use self::route_preview::{PreviewOutcome, PreviewRequest, Refusal, RoutePreview};
pub use self::route_table::{
    Action, Admission, Composition, ExplicitTimeouts, Fallback, Forward, Leg, Mirror, Placement,
    ResponseTimeout, Route, RouteTable,
};
pub use self::short_timeouts::mark_short_timeouts;
pub use self::status_match::StatusMatch;
pub use self::sticky_cookie::StickyCookie;
pub use self::supervisor::maintain;
pub use self::template::{HeaderTemplate, JsonTemplate, Scope, TemplateError, TextTemplate};
pub use self::traffic_split::{
    Directive, EdgeRollout, Sender, SplitMode, Sticky, VersionChoice, Versions,
};
pub use self::transform::{
    BodyEdits, ErrorFormat, QueryEdits, StatusMap, Transform, strip_body_headers,
};
pub use self::upstream::{
    Balance, Decoded, EndpointHandle, EndpointStatus, HealthCheck, HealthCheckKind, NoResponse,
    ResponseDecoder, ResponseError, RetryOn, RouteBreaker, Service, StandIn, UpstreamTls,
};
