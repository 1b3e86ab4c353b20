//! Applies a route's transforms to an exchange: buffers and edits bodies, and formats error
//! responses.
//!
//! The transforms themselves are defined in `transform`.

use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT_ENCODING, CONTENT_TYPE, IF_NONE_MATCH, RETRY_AFTER};
use http::{HeaderMap, Method, Response, StatusCode};
use http_body::Body as _;

use crate::buffer::{
    BufferBudget, BufferError, BufferedBody, Encoding, READ_TIMEOUT, decompress, gzip,
};
use crate::caching;
use crate::codes;
use crate::decide::{Allowed, Decide};
use crate::entity_tag::{self, EDITED};
use crate::exchange::{Edge, Exchange, RequestParts};
use crate::failure::EdgeError;
use crate::finalize::finalize_error;
use crate::grpc::is_grpc;
use crate::prompt_reader::PromptReader;
use crate::response::ResponseBody;
use crate::route_table::Forward;
use crate::routing::RoutedRequest;
use crate::template::TemplateVars;
use crate::transform::{
    BodyEdits, ErrorFormat, NOT_JSON, Transform, TransformError, error_vars, is_json,
    json_request_type, mark_gzip, request_readable, strip_body_headers,
};
use crate::upstream::Upload;

/// Bytes of an error's own body that are looked at.
const BODY_MAX: u64 = 64 << 10;

/// The timeout for reading an error's body.
const BODY_TIMEOUT: Duration = Duration::from_secs(5);

impl<D: Decide> Edge<D> {
    /// Forwards a request on a route that changes more than headers.
    pub(crate) async fn transform(
        &self,
        ctx: &RoutedRequest<'_>,
        forward: &Forward,
        transform: &Transform,
        mut message: RequestParts,
        allowed: Allowed,
        mut exchange: Exchange<'_, D::Snapshot>,
    ) -> Result<Response<ResponseBody>, EdgeError> {
        let (identity, stripped) = (allowed.identity.clone(), allowed.stripped_parameters.clone());
        let vars =
            TemplateVars { identity: &identity, stripped: &stripped, ..TemplateVars::new(ctx) };
        let limit_headers = allowed.limit_headers.clone();
        let charged = |error| finalize_error(error, ctx, &limit_headers);
        if let Some(edits) = &transform.request {
            let method = forward.method.as_ref().unwrap_or(ctx.method);
            let edited =
                self.transform_request(&mut message, edits, forward, method, &vars, &mut exchange);
            edited.await.map_err(charged)?;
        }
        self.read_prompt(forward, &mut message, &mut exchange).await.map_err(charged)?;
        let mut has_edited_copy = false;
        if let Some(edits) = &transform.response {
            request_readable(&mut message.headers);
            has_edited_copy = entity_tag::restore(&mut message.headers, &IF_NONE_MATCH, &[EDITED])
                || !edits.passes_non_json && !message.headers.contains_key(IF_NONE_MATCH);
        }
        let gzip_ok = message.headers.contains_key(ACCEPT_ENCODING);
        let buffers = exchange.shares.buffers();
        let record = exchange.record;
        let exchange = Exchange { record: &mut *record, ..exchange };
        let response = self.forward(ctx, forward, message, allowed, exchange).await?;
        if !response.body().is_relayed() {
            return Ok(response);
        }
        let mut response = transform.statuses.apply(response);
        let Some(edits) = &transform.response else { return Ok(response) };
        let status = response.status();
        if status == StatusCode::NOT_MODIFIED {
            // A cache finds its copy by the tag, and updates its other headers (RFC 9111 §4.3.4).
            strip_body_headers(response.headers_mut());
            if has_edited_copy {
                entity_tag::weaken(response.headers_mut(), EDITED);
            }
        }
        if !status.is_success() || edits.passes_non_json && !is_json(response.headers()) {
            return Ok(response);
        }
        if *ctx.method == Method::HEAD {
            let is_gzip = Encoding::from_headers(response.headers()) == Ok(Encoding::Gzip);
            describe_edited(response.headers_mut(), is_gzip && gzip_ok);
            return Ok(response);
        }
        let changed = transform_response(response, edits, gzip_ok, &vars, &buffers).await;
        changed.map_err(|error| {
            let sample = record.sample.iter_mut().filter(|_| error.is_upstream_fault());
            sample.for_each(|sample| sample.fail());
            charged(error.to_response_error())
        })
    }

    async fn transform_request(
        &self,
        message: &mut RequestParts,
        edits: &BodyEdits,
        forward: &Forward,
        method: &Method,
        vars: &TemplateVars<'_>,
        exchange: &mut Exchange<'_, D::Snapshot>,
    ) -> Result<(), EdgeError> {
        let is_empty = message.edited.is_none()
            && exchange.unread.as_ref().is_none_or(http_body::Body::is_end_stream);
        let fills_empty = edits.fills_empty(method);
        if is_empty && !fills_empty || !is_json(&message.headers) && edits.passes_non_json {
            return Ok(());
        }
        if is_empty {
            // Many clients declare a form, or an encoding, although they send nothing.
            strip_body_headers(&mut message.headers);
            if json_request_type(&message.headers).is_none() {
                message.headers.remove(CONTENT_TYPE);
            }
            // A tunnel would pass by the edits.
            message.upgrade = None;
        }
        let content_type = json_request_type(&message.headers).ok_or(NOT_JSON)?;
        let encoding = Encoding::from_headers(&message.headers)?;
        let max = edits.bytes_max.min(forward.body_bytes_max);
        let buffered = self.read_request(message.edited.take(), exchange, max).await?;
        if buffered.bytes.is_empty() && !fills_empty {
            return Ok(());
        }
        let rendered = edits.render(vars);
        let bytes_max = edits.bytes_max;
        let edit = move |sent| {
            let mut plain = decompress(sent, encoding, bytes_max)?;
            let is_filled = fills_empty && plain.bytes.is_empty();
            if is_filled {
                plain = plain.replace(b"{}".to_vec())?;
            }
            Ok((rendered.apply(plain)?, is_filled))
        };
        let edited = buffered.process(encoding, edit).await;
        let (changed, is_filled) = edited.map_err(TransformError::to_request_error)?;
        strip_body_headers(&mut message.headers);
        // With `on_non_json: pass`, a body without a type need not be JSON.
        if is_filled || !edits.passes_non_json || message.headers.contains_key(CONTENT_TYPE) {
            message.headers.insert(CONTENT_TYPE, content_type);
        }
        message.edited = Some(Upload::from_bytes(changed.into()));
        Ok(())
    }

    /// Has a [`PromptReader`] read the body that the route's own edits have left.
    pub(crate) async fn read_prompt(
        &self,
        forward: &Forward,
        message: &mut RequestParts,
        exchange: &mut Exchange<'_, D::Snapshot>,
    ) -> Result<(), EdgeError> {
        let Some(meter) = exchange.meter.clone() else { return Ok(()) };
        let Some(format) = meter.usage_format() else { return Ok(()) };
        let reader = PromptReader::new(format, forward.may_ask_for_usage(), meter.enforces_usage());
        let is_cheap = || self.is_cheap_to_read(message, exchange);
        if !reader.needs_body(&message.headers, message.upgrade.is_some(), is_cheap)? {
            return Ok(());
        }
        let max = forward.body_bytes_max;
        let mut body = self.read_request(message.edited.take(), exchange, max).await?;
        if !body.bytes.is_empty() {
            reader.read(&mut body, max, &mut message.headers, &meter).await?;
            message.edited = Some(Upload::from_bytes(body.into()));
        }
        Ok(())
    }

    /// Whether the body is short or already in memory, and finds room in the buffers.
    fn is_cheap_to_read(
        &self,
        message: &RequestParts,
        exchange: &Exchange<'_, D::Snapshot>,
    ) -> bool {
        let is_short = |length: &u64| *length <= PromptReader::OPTIONAL_BYTES_MAX;
        let length = match (&message.edited, &*exchange.unread) {
            (Some(read), _) => read.body().size_hint().exact(),
            (None, Some(body)) => body.size_hint().exact().filter(is_short),
            (None, None) => None,
        };
        length.is_some_and(|length| exchange.shares.buffers().has_room(length as usize))
    }

    /// Reads the whole request body, up to the given size. `read` is the body, if limits have
    /// already read it.
    pub(crate) async fn read_request(
        &self,
        read: Option<Upload>,
        exchange: &mut Exchange<'_, D::Snapshot>,
        max: u64,
    ) -> Result<BufferedBody, EdgeError> {
        let buffers = exchange.shares.buffers();
        if let Some(read) = read {
            return read_whole(&buffers, &read, max).await;
        }
        let upload = match exchange.unread.take() {
            Some(body) => {
                Upload::new(body, max, &self.clock, exchange.conn.body_timeout, exchange.shares)
            }
            None => Upload::empty(),
        };
        read_whole(&buffers, exchange.upload.insert(upload), max).await
    }

    /// Runs a route that has its own error format.
    pub(crate) async fn format_errors(
        &self,
        format: &ErrorFormat,
        ctx: &RoutedRequest<'_>,
        message: RequestParts,
        exchange: Exchange<'_, D::Snapshot>,
    ) -> Result<Response<ResponseBody>, EdgeError> {
        let is_grpc = is_grpc(&message.headers);
        let (active, record) = (exchange.active, exchange.record);
        let shares = exchange.shares;
        let exchange = Exchange { record: &mut *record, shares: &mut *shares, ..exchange };
        let result = self.run_route(ctx, message, exchange).await;
        // gRPC clients read no body, and framing errors have their own response.
        if is_grpc || active.is_some_and(|it| it.refused().is_some()) {
            return result;
        }
        let response = record.or_local_reply(result);
        let status = response.status();
        if !status.is_client_error() && !status.is_server_error() {
            return Ok(response);
        }
        let (mut head, mut body) = response.into_parts();
        let encoding = Encoding::from_headers(&head.headers);
        let read = shares.buffers().read(&mut body, BODY_MAX, BODY_TIMEOUT).await;
        let read = read.and_then(|buffered| decompress(buffered, encoding?, BODY_MAX));
        let retry_after = head.headers.get(RETRY_AFTER).and_then(|it| it.to_str().ok());
        let error = error_vars(status, read.as_ref().map_or(b"", |it| &it.bytes), retry_after);
        let vars = TemplateVars { error: Some(&error), ..TemplateVars::new(ctx) };
        describe_edited(&mut head.headers, false);
        let text = format.render(&vars, &mut head.headers);
        if ctx.route.caching.has_personal_errors {
            caching::make_private(&mut head.headers);
        }
        Ok(ResponseBody::local(Response::from_parts(head, text.into())))
    }
}

async fn transform_response(
    response: Response<ResponseBody>,
    edits: &BodyEdits,
    gzip_ok: bool,
    vars: &TemplateVars<'_>,
    buffers: &BufferBudget,
) -> Result<Response<ResponseBody>, TransformError> {
    let (mut head, mut body) = response.into_parts();
    if http_body::Body::is_end_stream(&body) {
        return Ok(Response::from_parts(head, body));
    }
    if !is_json(&head.headers) {
        return Err(TransformError::Json);
    }
    let encoding = Encoding::from_headers(&head.headers)?;
    let bytes_max = edits.bytes_max;
    let read = buffers.read(&mut body, bytes_max, READ_TIMEOUT).await;
    if read.as_ref().is_err_and(|error| *error == BufferError::Timeout) {
        body.time_out();
    }
    let buffered = read?;
    if buffered.bytes.is_empty() {
        return Ok(ResponseBody::local(Response::from_parts(head, Bytes::new())));
    }
    let rendered = edits.render(vars);
    let is_gzip = encoding == Encoding::Gzip && gzip_ok;
    let edit = move |sent| -> Result<BufferedBody, TransformError> {
        let changed = rendered.apply(decompress(sent, encoding, bytes_max)?)?;
        Ok(if is_gzip { gzip(changed)? } else { changed })
    };
    let changed = buffered.process(encoding, edit).await?;
    describe_edited(&mut head.headers, is_gzip);
    Ok(ResponseBody::local(Response::from_parts(head, changed.into())))
}

/// Reads a request's body; a failure of the client's takes precedence.
async fn read_whole(
    buffers: &BufferBudget,
    upload: &Upload,
    max: u64,
) -> Result<BufferedBody, EdgeError> {
    buffers.read(&mut upload.body(), max, READ_TIMEOUT).await.map_err(|error| {
        match upload.error() {
            Some(failed) => failed.into(),
            None if error == BufferError::Timeout => EdgeError::framing(codes::REQUEST_TIMEOUT),
            None => error.into(),
        }
    })
}

/// Corrects the headers of a response whose body the edge replaces.
fn describe_edited(headers: &mut HeaderMap, is_gzip: bool) {
    strip_body_headers(headers);
    entity_tag::weaken(headers, EDITED);
    if is_gzip {
        mark_gzip(headers);
    }
}
