//! Follows a request that holds slots, estimates or billed hits, and tells the decider how it ended.
//!
//! The request's log record, its upstream body and its WebSocket tunnel share one [`Meter`]. The
//! holds end when the last of them is dropped, so every way in which a request ends is covered.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, RANGE};
use http::{HeaderMap, HeaderValue, StatusCode};
use http_body::{Body, Frame};
use tokio_util::task::TaskTracker;
use tollgate_core::response::{Output, Prompt, ResponseSelection, ResponseSummary, UsageFormat};
use tollgate_usage::{BodyHead, Scanner};

use crate::client_body::UploadError;
use crate::grpc::{grpc_status, is_grpc};

type BodyError = Box<dyn std::error::Error + Send + Sync>;
type Polled = Option<Result<Frame<Bytes>, BodyError>>;
type BoxBody = Box<dyn Body<Data = Bytes, Error = BodyError> + Unpin>;

/// Lines that are kept of one header or trailer.
const LINES_MAX: usize = 8;

/// The longest wait for the usage after the client has left. Servers send it right after the text.
const READ_ON_MAX: Duration = Duration::from_secs(2);

/// The slots, estimates and billed hits of one request. Dropping it ends them.
pub trait Completion {
    /// Whether the request holds estimates, and not only slots.
    fn has_estimates(&self) -> bool;

    /// Whether a limit outside shadow mode needs the response's usage.
    fn enforces_usage(&self) -> bool;

    /// Sets the final costs, and describes them for the access log. Called at most once.
    fn settle(&mut self, response: &ResponseSummary) -> Option<Box<str>>;
}

/// A running request's holds, and what is known of its response.
pub struct Meter {
    selection: Option<Arc<ResponseSelection>>,
    /// Whether any attempt has had a connection.
    pub(crate) was_connected: Cell<bool>,
    state: RefCell<State>,
}

/// The client's side of a request's end.
#[derive(Clone, Copy)]
pub(crate) struct RequestEnd {
    /// The whole response was sent.
    pub(crate) is_sent: bool,
    /// The response is an error of the edge itself.
    pub(crate) is_edge_error: bool,
    pub(crate) duration: Duration,
}

#[derive(Default)]
struct State {
    completion: Option<Box<dyn Completion>>,
    response: ResponseSummary,
    scanner: Option<Box<Scanner>>,
    /// The body's end, while the bytes that the scanner held back go first.
    end: Option<Box<Polled>>,
    /// The edge has asked for an event with the usage, which the client does not expect.
    hides_usage_event: bool,
    /// The edge makes the response itself.
    is_local: bool,
    /// Dropping the request closes its upstream connection at once.
    owns_connection: bool,
    /// The upstream's stream may still be open.
    is_cut_short: bool,
    is_grpc: bool,
    /// The caller's own timeout.
    deadline: Option<Duration>,
    /// The edge's status for an upstream that did not respond.
    failure_status: Option<StatusCode>,
    /// A body that nobody else reads, and whose usage is still to come.
    rest: Option<BoxBody>,
}

impl Meter {
    #[inline]
    pub(crate) fn new(
        completion: Box<dyn Completion>,
        selection: Option<&Arc<ResponseSelection>>,
    ) -> Self {
        let selection = selection.filter(|_| completion.has_estimates()).cloned();
        Self {
            selection,
            was_connected: Cell::new(false),
            state: State { completion: Some(completion), ..State::default() }.into(),
        }
    }

    /// A meter for another proxy's request, which its owner settles by [`Self::summary`].
    pub fn detached(selection: Option<Arc<ResponseSelection>>) -> Self {
        Self { selection, was_connected: Cell::new(true), state: RefCell::default() }
    }

    /// The API whose usage a cost reads.
    pub fn usage_format(&self) -> Option<UsageFormat> {
        self.selection.as_ref()?.usage
    }

    pub(crate) fn has_estimates(&self) -> bool {
        self.state.borrow().completion.as_ref().is_some_and(|it| it.has_estimates())
    }

    pub(crate) fn set_prompt(&self, prompt: Prompt) {
        self.state.borrow_mut().response.prompt = Some(prompt);
    }

    pub(crate) fn enforces_usage(&self) -> bool {
        self.state.borrow().completion.as_ref().is_some_and(|it| it.enforces_usage())
    }

    pub(crate) fn hide_usage_event(&self) {
        self.state.borrow_mut().hides_usage_event = true;
    }

    pub(crate) fn reads_trailers(&self) -> bool {
        self.selection.as_ref().is_some_and(|it| !it.trailers.is_empty())
    }

    /// Notes that the route's own action begins, whose response counts as the upstream's.
    pub(crate) fn start_local(&self) {
        let mut state = self.state.borrow_mut();
        (state.is_local, state.response.reached_upstream) = (true, true);
    }

    #[inline]
    pub(crate) fn is_local(&self) -> bool {
        self.state.borrow().is_local
    }

    /// Notes that the request leaves for its upstream, and asks for a body that can be scanned.
    #[inline]
    pub fn start(
        &self,
        headers: &mut HeaderMap,
        owns_connection: bool,
        deadline: Option<Duration>,
    ) {
        let state = &mut *self.state.borrow_mut();
        state.deadline = deadline;
        state.is_grpc = !owns_connection && is_grpc(headers);
        (state.response.reached_upstream, state.owns_connection) = (true, owns_connection);
        if self.selection.as_ref().is_some_and(|it| it.reads_body()) {
            headers.insert(ACCEPT_ENCODING, HeaderValue::from_static("identity"));
            headers.remove(RANGE);
        }
    }

    pub(crate) fn is_grpc(&self) -> bool {
        self.state.borrow().is_grpc
    }

    /// Notes that no upstream has responded. `status` is the edge's, unless the caller is at fault.
    pub fn fail(&self, reached_upstream: bool, status: Option<StatusCode>) {
        let mut state = self.state.borrow_mut();
        state.response.reached_upstream = reached_upstream;
        state.failure_status = status;
    }

    /// Notes that the upstream's body timed out.
    pub(crate) fn time_out(&self) {
        self.state.borrow_mut().response.has_failed = true;
    }

    /// Reads the response's head, and returns whether its body must pass through this meter.
    pub fn read_head(&self, status: StatusCode, headers: &mut HeaderMap, is_end: bool) -> bool {
        let state = &mut *self.state.borrow_mut();
        (state.response.status, state.response.is_complete) = (Some(status.as_u16()), is_end);
        let Some(selection) = &self.selection else { return false };
        state.response.headers = lines(headers, &selection.headers);
        // A gRPC response without a message has its trailers in the head.
        if let Some(code) = grpc_status(headers) {
            state.response.has_failed = code != 0;
            state.response.trailers = lines(headers, &selection.trailers);
        }
        if selection.reads_body() && !is_end {
            let [content_type, content_encoding] = [CONTENT_TYPE, CONTENT_ENCODING]
                .map(|name| headers.get(name).map_or(&[][..], HeaderValue::as_bytes));
            let head = BodyHead {
                content_type,
                content_encoding,
                hides_usage_event: state.hides_usage_event,
            };
            let scanner = state.scanner.insert(Box::new(Scanner::new(selection, &head)));
            scanner.read_headers(|name| headers.get(name).map(HeaderValue::as_bytes));
            if scanner.may_edit() {
                headers.remove(CONTENT_LENGTH);
            }
        }
        !is_end
    }

    /// Whether the body's length and end may differ from the upstream's.
    pub fn edits_body(&self) -> bool {
        self.state.borrow().scanner.as_ref().is_some_and(|scanner| scanner.may_edit())
    }

    /// Reads the next frame of the upstream's body.
    pub(crate) fn poll<B>(&self, body: &mut B, cx: &mut Context<'_>) -> Poll<Polled>
    where
        B: Body<Data = Bytes, Error = BodyError> + Unpin,
    {
        if let Some(end) = self.state.borrow_mut().end.take() {
            return Poll::Ready(*end);
        }
        let mut polled = ready!(Pin::new(&mut *body).poll_frame(cx));
        if let Some(Ok(frame)) = &mut polled
            && let Some(data) = frame.data_mut()
        {
            // A reader that knows the length does not wait for the end.
            let is_last = body.is_end_stream() || body.size_hint().exact() == Some(0);
            *data = self.read_data(std::mem::take(data), is_last);
            return Poll::Ready(polled);
        }
        let rest = self.read_end(polled.iter().flatten().find_map(Frame::trailers_ref));
        let State { response, end, .. } = &mut *self.state.borrow_mut();
        if let Some(Err(error)) = &polled {
            response.is_complete = false;
            // A client whose own body fails has left.
            response.has_failed |= !error.is::<UploadError>();
        }
        if rest.is_empty() {
            return Poll::Ready(polled);
        }
        *end = Some(Box::new(polled));
        Poll::Ready(Some(Ok(Frame::data(rest))))
    }

    /// Reads a piece of the upstream's body, and returns the bytes to forward.
    #[inline]
    pub fn read_data(&self, data: Bytes, is_last: bool) -> Bytes {
        let State { response, scanner, .. } = &mut *self.state.borrow_mut();
        response.is_complete = is_last;
        if !data.is_empty() {
            response.output = Output::Opaque;
        }
        match scanner {
            Some(scanner) => scanner.scan(data),
            None => data,
        }
    }

    /// Reads the body's end, and returns the bytes that the scanner has held back.
    pub fn read_end(&self, trailers: Option<&HeaderMap>) -> Bytes {
        let State { response, scanner, .. } = &mut *self.state.borrow_mut();
        response.is_complete = true;
        response.has_failed |= trailers.and_then(grpc_status) > Some(0);
        if let Some((trailers, selection)) = trailers.zip(self.selection.as_ref()) {
            response.trailers = lines(trailers, &selection.trailers);
        }
        scanner.as_mut().map(|it| it.flush()).unwrap_or_default()
    }

    /// Whether the answer seems to be over, and its usage is still to come.
    pub(crate) fn awaits_usage(&self) -> bool {
        let State { response, scanner, .. } = &*self.state.borrow();
        !response.is_complete
            && !response.has_failed
            && scanner.as_ref().is_some_and(|it| it.awaits_usage())
    }

    /// Keeps an abandoned body for [`Self::read_on`].
    pub(crate) fn keep(&self, body: BoxBody) {
        self.state.borrow_mut().rest = Some(body);
    }

    pub(crate) fn must_read_on(&self) -> bool {
        self.state.borrow().rest.is_some()
    }

    /// Reads the kept body until its usage arrives, or more text shows that the answer goes on.
    pub(crate) async fn read_on(&self) {
        let Some(mut body) = self.state.borrow_mut().rest.take() else { return };
        let read = async {
            while self.awaits_usage() && poll_fn(|cx| self.poll(&mut body, cx)).await.is_some() {}
        };
        let _ = tokio::time::timeout(READ_ON_MAX, read).await;
    }

    /// Sets the final costs, and describes them.
    pub(crate) fn settle(&self, end: RequestEnd) -> Option<Box<str>> {
        let state = &mut *self.state.borrow_mut();
        let response = &mut state.response;
        let has_ended = response.is_complete || end.is_sent && response.status.is_some();
        state.is_cut_short = response.reached_upstream && !has_ended && !state.owns_connection;
        let is_served = response.status.is_some() && !(state.is_local && end.is_edge_error);
        response.reached_upstream &= is_served || self.was_connected.get();
        if let Some(scanner) = state.scanner.take() {
            scanner.finish(response);
        }
        add_failure(response, state.failure_status, state.deadline, end.duration);
        state.completion.as_mut()?.settle(response)
    }

    /// The response of a request that ends now, after this time. With `is_broken`, its upstream has
    /// broken off.
    pub fn summary(&self, duration: Duration, is_broken: bool) -> ResponseSummary {
        let state = self.state.borrow();
        let mut response = state.response.clone();
        response.has_failed |= is_broken;
        if let Some(scanner) = &state.scanner {
            scanner.peek(&mut response);
        }
        add_failure(&mut response, state.failure_status, state.deadline, duration);
        response
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        let State { completion, is_cut_short, .. } = self.state.get_mut();
        // Another task of this core resets an HTTP/2 stream, and the slot must outlast that.
        if let Some(completion) = completion.take_if(|_| *is_cut_short) {
            TaskTracker::new().spawn_local(async move {
                tokio::task::yield_now().await;
                drop(completion);
            });
        }
    }
}

tollgate_core::partial_debug!(Meter { .. });

/// Adds the `status` for an upstream that did not respond.
#[inline]
fn add_failure(
    response: &mut ResponseSummary,
    status: Option<StatusCode>,
    deadline: Option<Duration>,
    duration: Duration,
) {
    // A deadline counts as leaving. An upstream that knows it gives up a little earlier.
    if deadline.is_some_and(|deadline| duration >= deadline * 9 / 10) {
        response.is_complete &= !std::mem::take(&mut response.has_failed);
    } else if let Some(status) = status {
        response.status = Some(status.as_u16());
        response.has_failed = true;
    }
}

fn lines(headers: &HeaderMap, names: &[Box<str>]) -> Vec<(Box<str>, String)> {
    let mut lines = Vec::new();
    for name in names {
        let values = headers.get_all(&**name).iter().take(LINES_MAX);
        lines
            .extend(values.map(|it| (name.clone(), String::from_utf8_lossy(it.as_bytes()).into())));
    }
    lines
}
