//! Reads the body that Envoy's `with_request_body` adds to a check request.
//!
//! Envoy marks each body that it has buffered as whole or partial, and drops a client's header of
//! that name. Without the mark, only the request's own headers show that it has no body.

use std::sync::Arc;

use tollgate_auth::{AuthRequest, Denial, DenialKind, EDGE_KEY, SCREENED_KEY, SetCookies, reasons};
use tollgate_core::request_body::NO_BODY_KEY;
use tollgate_edge::{BodyReader, BodyReading, BufferBudget, BufferError, RequestBody};
use tollgate_proto::authorization::{BodyView, CheckResponseView};

use super::other_proxies::WITHOUT_BODY;
use super::{AuthzResult, AuthzService, after_delay, refusal, response};
use crate::call_info::CallInfo;
use crate::snapshot::{ActiveConfig, Authorization};

const PARTIAL: &str = "x-envoy-auth-partial-body";

/// The context extension that says that the filter has `with_request_body`. Without that setting,
/// the check for a chunked body looks like the check for none.
const SENDS_BODY_KEY: &str = "tollgate.sends_body";

/// What Envoy writes for a byte that is not UTF-8, unless it has `pack_as_bytes`.
const REPLACEMENT: char = '!';

impl AuthzService {
    /// [`Self::check`] for a call of ext_authz. One configuration reads its body and judges it.
    pub(crate) async fn check_envoy<R: Send>(
        &self,
        sent: AuthRequest<'_>,
        body: BodyView<'_>,
        call: CallInfo,
        mut encode: impl FnMut(&CheckResponseView<'_>) -> R + Send,
    ) -> R {
        let (response, delay) = {
            let active = self.decider.active();
            let reading;
            let mut cookies = SetCookies::default();
            let mut request = sent;
            let mut content_type = None;
            active.authorization.find_envoy_client(&mut request, call.client);
            if let Some(reader) = find_reader(&active.authorization, &mut request, body) {
                let read =
                    self.read_body(&active, reader, &request, body, call.clone(), &mut encode);
                (reading, cookies) = match Box::pin(read).await {
                    Ok(read) => read,
                    Err(denied) => return denied,
                };
                request.context.push((SCREENED_KEY, ""));
                request.context.extend(reading.entries());
                content_type = reading.content_type.as_ref();
            }
            let (request, version) = (&request, self.route_version(&active, &request));
            let call =
                CallInfo { parent: call.parent.or_else(|| self.request_parent(request)), ..call };
            let respond = |mut result: AuthzResult<'_>| {
                result.add_cookies(cookies);
                response(request, &result, content_type, encode)
            };
            self.evaluate(version.config(&active), &version, request, call, None, respond).await
        };
        after_delay(response, delay).await
    }

    /// Screens the request, and then reads its body. Fails with the response to a denied request.
    async fn read_body<R: Send>(
        &self,
        active: &ActiveConfig,
        reader: &Arc<BodyReader>,
        request: &AuthRequest<'_>,
        sent: BodyView<'_>,
        call: CallInfo,
        encode: &mut (impl FnMut(&CheckResponseView<'_>) -> R + Send),
    ) -> Result<(Box<BodyReading>, SetCookies), R> {
        let mut denied = None;
        let mut deny =
            |result: AuthzResult<'_>| denied = Some(response(request, &result, None, &mut *encode));
        let screened = self.screen(active, request, call, &mut deny).await.unwrap_or_default();
        if let Some(denied) = denied {
            return Err(denied);
        }
        let buffers = BufferBudget::new(self.decider.buffers(), screened.caller);
        let reading = read(reader, request, sent, &buffers).await.map_err(|_| {
            self.count_refused(DenialKind::Unavailable);
            refusal(&active.authorization, request, &Denial::new(reasons::OVERFLOW), encode)
        })?;
        Ok((reading, screened.cookies))
    }
}

/// The reader of a request that has a body. One without only gets a mark in its context, so that it
/// is not routed twice.
#[inline]
fn find_reader<'a>(
    authorization: &'a Authorization,
    request: &mut AuthRequest<'_>,
    sent: BodyView<'_>,
) -> Option<&'a Arc<BodyReader>> {
    if authorization.body_readers.is_empty() {
        return None;
    }
    if !sent.raw.is_empty() || !sent.text.is_empty() {
        return authorization.body_reader(request);
    }
    if has_no_body(request) && request.context_value(EDGE_KEY).is_none() {
        request.context.push((NO_BODY_KEY, ""));
    }
    None
}

async fn read(
    reader: &Arc<BodyReader>,
    request: &AuthRequest<'_>,
    sent: BodyView<'_>,
    buffers: &BufferBudget,
) -> Result<Box<BodyReading>, BufferError> {
    let bytes = if sent.raw.is_empty() { sent.text.as_bytes() } else { sent.raw };
    let is_whole = request.headers.all(PARTIAL).all(|mark| mark == b"false")
        && sent.size <= bytes.len() as i64
        && request.headers.all("content-length").all(|it| length(it) == Some(bytes.len()));
    let mut reading = if is_whole {
        let body = buffers.hold(bytes.to_vec())?;
        reader.read_buffered(request.method, &request.headers, body).await.0
    } else {
        reader.read(request.method, &request.headers, RequestBody::TooLarge)
    };
    // With `allow_partial_message`, a chunk that ends at Envoy's bound is marked as the whole body.
    // A JSON document shows its own end, but a form could go on.
    let is_form = is_whole && reading.content_type.is_none();
    if is_form && request.headers.all("content-length").next().is_none() {
        reading = reader.read(request.method, &request.headers, RequestBody::Unread);
    }
    if sent.raw.is_empty() {
        reading.context.retain(|(_, values)| !values.contains(REPLACEMENT));
    }
    Ok(Box::new(reading))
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
