//! Applies a route's transforms to an exchange: buffers and edits bodies, and formats error responses.
//!
//! The transforms themselves are defined in `transform`.

use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_TYPE};
use http::{HeaderValue, Method, Response, StatusCode};

use crate::answer::Answer;
use crate::bodies::{Encoding, READ_MAX, Unread, Whole, decoded, gzipped};
use crate::decide::{Decide, Leave};
use crate::exchange::{Edge, Message, Serving};
use crate::failure::Failure;
use crate::framing::Refused;
use crate::grpc::is_grpc;
use crate::routing::RoutedRequest;
use crate::table::Forward;
use crate::template::Facts;
use crate::transform::{
    BodyEdits, ErrorFormat, Transform, Unchanged, ask_for_readable, error_facts, forget, is_json,
};
use crate::upstream::Upload;

/// Bytes of an error's own body that are looked at.
const BODY_MAX: u64 = 64 << 10;

/// How long they are waited for.
const BODY_WITHIN: Duration = Duration::from_secs(5);

impl<D: Decide> Edge<D> {
    /// Forwards a request on a route that changes more than headers.
    pub(crate) async fn transform(
        &self,
        asked: &RoutedRequest<'_>,
        forward: &Forward,
        transform: &Transform,
        mut message: Message,
        leave: Leave,
        mut serving: Serving<'_, D::Snapshot>,
    ) -> Result<Response<Answer>, Failure> {
        let (identity, hidden) = (leave.identity.clone(), leave.hidden_parameters.clone());
        let facts = Facts { identity: &identity, hidden: &hidden, ..Facts::of(asked) };
        if let Some(edits) = &transform.request {
            self.change_request(&mut message, edits, forward, &facts, &mut serving).await?;
        }
        if transform.response.is_some() {
            ask_for_readable(&mut message.headers);
        }
        let takes_gzip = message.headers.contains_key(ACCEPT_ENCODING);
        let record = serving.record;
        let serving = Serving { record: &mut *record, ..serving };
        let response = self.forward(asked, forward, message, leave, serving).await?;
        if !response.body().is_relayed() {
            return Ok(response);
        }
        let mut response = transform.statuses.apply(response);
        let Some(edits) = &transform.response else { return Ok(response) };
        let is_head = *asked.method == Method::HEAD;
        if is_head && response.status().is_success()
            || response.status() == StatusCode::NOT_MODIFIED
        {
            // What it says is of the body that was.
            forget(response.headers_mut());
            return Ok(response);
        }
        if !response.status().is_success() {
            return Ok(response);
        }
        let changed = self.change_answer(response, edits, takes_gzip, &facts).await;
        changed.map_err(|unchanged| {
            let served = record.served.iter_mut().filter(|_| unchanged.is_of_answer());
            served.for_each(|served| served.is_error = Some(true));
            unchanged.of_answer()
        })
    }

    async fn change_request(
        &self,
        message: &mut Message,
        edits: &BodyEdits,
        forward: &Forward,
        facts: &Facts<'_>,
        serving: &mut Serving<'_, D::Snapshot>,
    ) -> Result<(), Failure> {
        let is_empty = serving.unread.as_ref().is_none_or(http_body::Body::is_end_stream);
        if is_empty || !is_json(&message.headers) && edits.passes_others {
            return Ok(());
        }
        if !is_json(&message.headers) {
            let message = "the route takes bodies of JSON";
            return Err(Failure::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "not_json", message));
        }
        let encoding = Encoding::of(&message.headers);
        let encoding = encoding.map_err(|wrong| Unchanged::Unread(wrong).of_request())?;
        let whole = self.read_request(serving, edits.bytes_max.min(forward.body_bytes_max)).await?;
        if whole.bytes.is_empty() {
            return Ok(());
        }
        let changed = decoded(whole, encoding, edits.bytes_max)
            .map_err(Unchanged::Unread)
            .and_then(|whole| edits.change(whole, facts));
        let changed = changed.map_err(Unchanged::of_request)?;
        forget(&mut message.headers);
        message.edited = Some(Upload::of(changed.into()));
        Ok(())
    }

    /// All of a request's body, `most` bytes at most.
    pub(crate) async fn read_request(
        &self,
        serving: &mut Serving<'_, D::Snapshot>,
        most: u64,
    ) -> Result<Whole, Failure> {
        let silence = serving.line.silence;
        let upload =
            serving.unread.take().map(|body| Upload::new(body, most, &self.clock, silence));
        let upload = &*serving.upload.insert(upload.unwrap_or_else(Upload::nothing));
        self.buffers.read(&mut upload.send(), most, READ_MAX).await.map_err(|unread| {
            match upload.failed() {
                Some(failed) => failed.into(),
                None if unread == Unread::Late => Refused::SLOW.into(),
                None => Unchanged::Unread(unread).of_request(),
            }
        })
    }

    async fn change_answer(
        &self,
        response: Response<Answer>,
        edits: &BodyEdits,
        takes_gzip: bool,
        facts: &Facts<'_>,
    ) -> Result<Response<Answer>, Unchanged> {
        let (mut head, mut body) = response.into_parts();
        if http_body::Body::is_end_stream(&body) || edits.passes_others && !is_json(&head.headers) {
            return Ok(Response::from_parts(head, body));
        }
        if !is_json(&head.headers) {
            return Err(Unchanged::Json);
        }
        let encoding = Encoding::of(&head.headers)?;
        let read = self.buffers.read(&mut body, edits.bytes_max, READ_MAX).await;
        if read.as_ref().is_err_and(|unread| *unread == Unread::Late) {
            body.give_up();
        }
        let whole = read?;
        if whole.bytes.is_empty() {
            return Ok(Answer::here(Response::from_parts(head, Bytes::new())));
        }
        let changed = edits.change(decoded(whole, encoding, edits.bytes_max)?, facts)?;
        let is_packed = encoding == Encoding::Gzip && takes_gzip;
        let changed = if is_packed { gzipped(changed)? } else { changed };
        forget(&mut head.headers);
        if is_packed {
            head.headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        Ok(Answer::here(Response::from_parts(head, changed.into())))
    }

    /// Answers a request on a route whose errors have a form of their own.
    pub(crate) async fn with_format(
        &self,
        format: &ErrorFormat,
        asked: &RoutedRequest<'_>,
        message: Message,
        serving: Serving<'_, D::Snapshot>,
    ) -> Result<Response<Answer>, Failure> {
        let is_grpc = is_grpc(&message.headers);
        let (answering, record) = (serving.answering, serving.record);
        let serving = Serving { record: &mut *record, ..serving };
        let answered = self.on_route(asked, message, serving).await;
        // Whoever speaks gRPC reads no body, and what is no HTTP has its answer already.
        if is_grpc || answering.is_some_and(|it| it.refused().is_some()) {
            return answered;
        }
        let response = record.refused(answered);
        let status = response.status();
        if !status.is_client_error() && !status.is_server_error() {
            return Ok(response);
        }
        let (mut head, mut body) = response.into_parts();
        let encoding = Encoding::of(&head.headers);
        let read = self.buffers.read(&mut body, BODY_MAX, BODY_WITHIN).await;
        let read = read.and_then(|whole| decoded(whole, encoding?, BODY_MAX));
        let error = error_facts(status, read.as_ref().map_or(b"", |whole| &whole.bytes));
        let facts = Facts { error: Some(&error), ..Facts::of(asked) };
        let text = format.body.text(&facts);
        forget(&mut head.headers);
        head.headers.insert(CONTENT_TYPE, format.content_type.clone());
        Ok(Answer::here(Response::from_parts(head, text.into())))
    }
}
