//! Reads the body that Envoy's `with_request_body` adds to a check request.
//!
//! Envoy marks each body that it has buffered as whole or partial, and drops a client's header of
//! that name. Without the mark, only the request's own headers show that it has no body.

use tollgate_auth::{AuthRequest, EDGE_KEY};
use tollgate_core::request_body::NO_BODY_KEY;
use tollgate_edge::{BodyReading, RequestBody};
use tollgate_proto::authorization::{BodyView, CheckResponseView};

use super::other_proxies::WITHOUT_BODY;
use super::{AuthzResult, AuthzService, after_delay, response};
use crate::call_info::CallInfo;
use crate::snapshot::Authorization;

const PARTIAL: &str = "x-envoy-auth-partial-body";

/// The context extension that says that the filter has `with_request_body`. Without that setting,
/// the check for a chunked body looks like the check for none.
const SENDS_BODY_KEY: &str = "tollgate.sends_body";

/// What Envoy writes for a byte that is not UTF-8, unless it has `pack_as_bytes`.
const REPLACEMENT: char = '!';

impl AuthzService {
    /// [`Self::check`] for a call of ext_authz. One configuration reads its body and judges it.
    pub(crate) async fn check_envoy<R>(
        &self,
        sent: AuthRequest<'_>,
        body: BodyView<'_>,
        call: CallInfo,
        encode: impl FnOnce(&CheckResponseView<'_>) -> R,
    ) -> R {
        let (response, delay) = {
            let active = self.decider.active();
            let reading;
            let (mut request, mut content_type) = (sent, None);
            if !active.authorization.body_readers.is_empty() {
                reading = read(&active.authorization, &mut request, body);
                request.context.extend(reading.iter().flat_map(|it| it.entries()));
                content_type = reading.as_ref().and_then(|it| it.content_type.as_ref());
            }
            let (request, version) = (&request, self.route_version(&active, &request));
            let call =
                CallInfo { parent: call.parent.or_else(|| self.request_parent(request)), ..call };
            let respond =
                |result: AuthzResult<'_>| response(request, &result, content_type, encode);
            self.evaluate(version.config(&active), &version, request, call, None, respond).await
        };
        after_delay(response, delay).await
    }
}

/// A request without a body only gets a mark in its context, so that it is not routed twice.
#[inline(never)]
fn read(
    authorization: &Authorization,
    request: &mut AuthRequest<'_>,
    sent: BodyView<'_>,
) -> Option<Box<BodyReading>> {
    let bytes = if sent.raw.is_empty() { sent.text.as_bytes() } else { sent.raw };
    if bytes.is_empty() {
        if has_no_body(request) && request.context_value(EDGE_KEY).is_none() {
            request.context.push((NO_BODY_KEY, ""));
        }
        return None;
    }
    let reader = authorization.body_reader(request)?;
    let is_whole = request.headers.all(PARTIAL).all(|mark| mark == b"false")
        && sent.size <= bytes.len() as i64
        && request.headers.all("content-length").all(|it| length(it) == Some(bytes.len()));
    let body = if is_whole { RequestBody::Whole(bytes) } else { RequestBody::TooLarge };
    let mut reading = reader.read(request.method, &request.headers, body);
    // With `allow_partial_message`, a chunk that ends at Envoy's bound is marked as the whole body.
    // A JSON document shows its own end, but a form could go on.
    let is_form = is_whole && reading.content_type.is_none();
    if is_form && request.headers.all("content-length").next().is_none() {
        reading = reader.read(request.method, &request.headers, RequestBody::Unread);
    }
    if sent.raw.is_empty() {
        reading.context.retain(|(_, values)| !values.contains(REPLACEMENT));
    }
    Some(Box::new(reading))
}

fn has_no_body(request: &AuthRequest<'_>) -> bool {
    // `Content-Type` shows nothing: MCP's clients send it with every request.
    let mut has_none = WITHOUT_BODY.contains(&request.method)
        && request.context_value(SENDS_BODY_KEY) == Some("true");
    for (name, value) in request.headers.iter() {
        match name {
            "content-length" if length(value) == Some(0) => has_none = true,
            PARTIAL if value == b"false" => has_none = true,
            "content-length" | "transfer-encoding" | PARTIAL => return false,
            // Envoy buffers nothing of an upgrade.
            "upgrade" if request.method != "GET" => return false,
            _ => {}
        }
    }
    has_none
}

fn length(value: &[u8]) -> Option<usize> {
    str::from_utf8(value).ok()?.parse().ok()
}
