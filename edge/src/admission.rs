//! The edge's part in limits that need more than a decision: it reads the body for their values,
//! holds back the requests that they queue, and starts to meter those that hold something.

use std::future::pending;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use http::header::CONTENT_TYPE;
use http::{HeaderMap, Method};
use http_body::Body as _;
use tokio::time::sleep;
use tollgate_core::method_override::Form;
use tollgate_core::route::HeaderLookup as _;
use tollgate_json::{Json, Pointer};
use tollgate_runtime::boxed::out_of_line;
use tollgate_usage::{RequestSize, request_size};

use crate::buffer::{BufferBudget, Encoding, decompress};
use crate::codes;
use crate::decide::{AdmissionState, BodyValues, Decide, EdgeVerdict};
use crate::exchange::{Edge, Exchange, RequestParts};
use crate::failure::EdgeError;
use crate::headers::HeaderLines;
use crate::meter::Meter;
use crate::route_table::{Action, Admission};
use crate::routing::RoutedRequest;
use crate::transform::json_request_type;
use crate::upstream::Upload;

/// The longest body that is read ahead, or for a route that has no bound of its own.
const BODY_BYTES_MAX: u64 = 1 << 20;

/// Bytes of a member's values, which travel to a node in one small message.
const VALUE_BYTES_MAX: usize = 4 << 10;

impl<D: Decide> Edge<D> {
    /// Gets the decision, and waits until an allowed request is due. If the client leaves, this
    /// future is dropped with all that it holds; only billed hits are refunded.
    pub(crate) async fn admit(
        &self,
        admission: &Admission,
        ctx: &RoutedRequest<'_>,
        parts: &mut RequestParts,
        exchange: &mut Exchange<'_, D::Snapshot>,
    ) -> Result<EdgeVerdict, EdgeError> {
        let mut body = if admission.body_members.is_empty() && admission.size_key.is_none() {
            Vec::new()
        } else {
            out_of_line(|| self.read_values(admission, ctx, parts, exchange)).await?
        };
        if let Some(key) = admission.form_key.as_ref().filter(|_| ctx.method == Method::POST) {
            let values = out_of_line(|| self.read_form_methods(ctx, parts, exchange)).await?;
            body.push(BodyValues { key: Arc::clone(key), values });
        }
        // Taken first, because a booked hit cannot be turned into a denial.
        let permit = admission.queues.then(|| self.admission.waiting.try_acquire().ok()).flatten();
        let state = AdmissionState {
            body,
            may_wait: permit.is_some(),
            is_logged: admission.is_logged,
            holds: admission.holds,
            refunds: admission.refunds,
            ..AdmissionState::default()
        };
        let trace = exchange.record.trace.as_deref();
        let mut verdict =
            self.decide(ctx, &parts.headers, exchange.snapshot, trace, Some(&state)).await;
        // Before the wait, so that a queued request can be ended too.
        exchange.start_watch(&mut verdict, ctx);
        let delay = state.delay.get();
        exchange.record.limits = state.applied.take();
        let meter = state.completion.take().map(|it| Meter::new(it, admission.response.as_ref()));
        *exchange.meter = meter.map(Rc::new);
        if let Some(confirmed) = state.confirmed.take() {
            confirmed.await;
        }
        if delay > Duration::ZERO {
            exchange.record.queued = Some(delay);
            out_of_line(|| self.wait(delay, ctx, parts, exchange)).await?;
        }
        match (&*exchange.meter, &ctx.route.action) {
            (Some(meter), Action::Forward(forward))
                if meter.usage_format().is_some() && forward.transform.is_none() =>
            {
                out_of_line(|| self.read_prompt(forward, true, parts, exchange)).await?;
            }
            (None, _) | (_, Action::Forward(_)) => {}
            (Some(meter), _) => meter.start_local(),
        }
        Ok(verdict)
    }

    async fn wait(
        &self,
        delay: Duration,
        ctx: &RoutedRequest<'_>,
        parts: &mut RequestParts,
        exchange: &mut Exchange<'_, D::Snapshot>,
    ) -> Result<(), EdgeError> {
        let (due, conn) = (sleep(delay), exchange.conn);
        let is_late = {
            let due = due.deadline();
            // The request needs the other half.
            move || sleep(conn.drain_timeout / 2).deadline() < due
        };
        let too_late = async {
            conn.draining.started().await;
            if !is_late() {
                pending::<()>().await;
            }
        };
        tokio::select! {
            biased;
            () = due => Ok(()),
            () = too_late => Err(shutting_down()),
            error = self.read_ahead(ctx, parts, exchange) => Err(error),
        }
    }

    /// Reads the body of a waiting request, because a client's departure shows only after the data
    /// that it has sent. Returns only if the body fails.
    async fn read_ahead(
        &self,
        ctx: &RoutedRequest<'_>,
        parts: &mut RequestParts,
        exchange: &mut Exchange<'_, D::Snapshot>,
    ) -> EdgeError {
        let length = exchange.unread.as_ref().and_then(|body| body.size_hint().exact());
        let length = length.filter(|length| (1..=BODY_BYTES_MAX).contains(length));
        let permit = length.and_then(|length| self.admission.buffers.reserve(length as usize).ok());
        let is_used = ctx.route.action.body_bytes_max().is_some();
        if let Some(body) = exchange.unread.take_if(|_| permit.is_some() && is_used) {
            let upload = Upload::new(body, BODY_BYTES_MAX, &self.clock, exchange.conn.body_timeout);
            *exchange.upload = Some(upload.clone());
            if let Err(failed) = parts.edited.insert(upload).read_ahead().await {
                return failed.into();
            }
        }
        pending().await
    }

    /// The methods that a form names; `None` if the body is no form, or too long to read ahead.
    async fn read_form_methods(
        &self,
        ctx: &RoutedRequest<'_>,
        parts: &mut RequestParts,
        exchange: &mut Exchange<'_, D::Snapshot>,
    ) -> Result<Option<Vec<String>>, EdgeError> {
        let Some(body) = &exchange.unread else { return Ok(None) };
        // No upstream gets the body of a route without this bound.
        let Some(max) = ctx.route.action.body_bytes_max().filter(|_| !body.is_end_stream()) else {
            return Ok(Some(Vec::new()));
        };
        let is_readable = body.size_hint().exact().is_some_and(|length| length <= BODY_BYTES_MAX)
            && matches!(Encoding::from_headers(&parts.headers), Ok(Encoding::Identity));
        let headers = HeaderLines(&parts.headers);
        let form =
            Form::from_content_type(&headers.header_value("content-type").unwrap_or_default());
        let Some(form) = form.filter(|_| is_readable) else { return Ok(None) };
        let buffered = self.read_upload(&self.admission.buffers, exchange, max).await?;
        let methods = form.methods(&buffered.bytes);
        parts.edited = Some(Upload::from_bytes(buffered.into()));
        Ok(Some(methods).filter(|all| is_short(all)))
    }

    /// Reads the members that limits count by. The upstream gets the body as it was sent.
    async fn read_values(
        &self,
        admission: &Admission,
        ctx: &RoutedRequest<'_>,
        parts: &mut RequestParts,
        exchange: &mut Exchange<'_, D::Snapshot>,
    ) -> Result<Vec<BodyValues>, EdgeError> {
        let is_empty = exchange.unread.as_ref().is_none_or(http_body::Body::is_end_stream);
        if is_empty {
            return Ok(admission.read(Some(b"")));
        }
        // An upstream could find another value in a form, or in another charset.
        let Some(content_type) = json_request_type(&parts.headers) else {
            return Ok(admission.read(None));
        };
        let max = ctx.route.action.body_bytes_max().unwrap_or(BODY_BYTES_MAX);
        let buffers = &self.admission.buffers;
        let buffered = self.read_upload(buffers, exchange, max).await?;
        let values = read_encoded(admission, buffers, &buffered.bytes, &parts.headers, max);
        if !buffered.bytes.is_empty() {
            parts.headers.insert(CONTENT_TYPE, content_type);
        }
        parts.edited = Some(Upload::from_bytes(buffered.into()));
        Ok(values)
    }
}

fn is_short(values: &[String]) -> bool {
    values.iter().map(|value| value.len() + 1).sum::<usize>() <= VALUE_BYTES_MAX
}

fn shutting_down() -> EdgeError {
    let message = "the gateway is shutting down; retry later";
    EdgeError { retry_after: Some(1), ..EdgeError::new(codes::SHUTTING_DOWN, message) }
}

fn read_encoded(
    admission: &Admission,
    buffers: &BufferBudget,
    body: &[u8],
    headers: &HeaderMap,
    max: u64,
) -> Vec<BodyValues> {
    let plain = match Encoding::from_headers(headers) {
        Ok(Encoding::Identity) => return admission.read(Some(body)),
        encoding => encoding.and_then(|it| decompress(buffers.hold(body.to_vec())?, it, max)),
    };
    admission.read(plain.as_ref().ok().map(AsRef::as_ref))
}

impl Admission {
    /// The values of each of [`Self::body_members`] in a JSON body, and its size if that is needed;
    /// `None` is an unreadable body.
    pub fn read(&self, body: Option<&[u8]>) -> Vec<BodyValues> {
        let text = body.filter(|_| !self.body_members.is_empty());
        let text = text.map(|body| if body.is_empty() { b"{}" } else { body });
        let mut json = text.and_then(|text| Json::parse(str::from_utf8(text).ok()?).ok());
        let read = |(key, pointer): &(Arc<str>, Pointer)| BodyValues {
            key: Arc::clone(key),
            values: json
                .as_mut()
                .and_then(|json| json.scalars(pointer))
                .filter(|all| is_short(all)),
        };
        let size = |key: &Arc<str>| {
            let texts = |RequestSize { bytes, output_cap, is_cap_binding, choices, model }| {
                let sign = if is_cap_binding { "" } else { "+" };
                let cap = output_cap.map(|cap| format!("{sign}{cap}")).unwrap_or_default();
                vec![bytes.to_string(), cap, choices.to_string(), model]
            };
            let size = body.and_then(|body| request_size(self.response.as_ref()?.usage?, body));
            BodyValues { key: Arc::clone(key), values: size.map(texts) }
        };
        self.body_members.iter().map(read).chain(self.size_key.iter().map(size)).collect()
    }
}
