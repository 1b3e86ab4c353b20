//! Runs one request of an HTTP/2 connection, in a task of its own.

use std::cell::RefCell;
use std::error::Error;
use std::future::poll_fn;
use std::iter::successors;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use h2::server::SendResponse;
use h2::{Reason, RecvStream, SendStream};
use http::header::{CONTENT_LENGTH, DATE, EXPECT};
use http::request::Parts;
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_body::{Body as _, Frame};
use http_body_util::BodyExt as _;
use tokio::time::timeout;
use tokio_util::task::TaskTracker;
use tollgate_runtime::boxed::{out_of_line, pin_in_place};
use tollgate_runtime::share::{Permit, ShortageError};
use tollgate_runtime::time_slice::Owner;

use super::progress::{TrackedChunk, WriteProgress};
use crate::client_body::ClientBody;
use crate::connection_context::ConnectionContext;
use crate::decide::Decide;
use crate::exchange::Edge;
use crate::failure::EdgeError;
use crate::framing::{Http2Body, LINGER_BYTES, OpenBodies, poll_window};
use crate::grpc::is_grpc;
use crate::header_value::value;
use crate::response::ResponseBody;

/// How long the unused rest of a request's body is discarded, and how long it may pause.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(30);
const DISCARD_PAUSE_MAX: Duration = Duration::from_secs(2);

/// Bytes of a request's interim responses, after which further ones are dropped. No window bounds
/// them.
const INTERIM_BYTES_MAX: usize = 64 * 1024;

/// Memory of a stream beside its head: its task, its record, and the start of each body.
pub(super) const STREAM_BYTES: usize = 16 * 1024;

/// Memory of a header beside its text.
const FIELD_BYTES: usize = 100;

/// The state that the requests of one connection share.
pub(super) struct Streams<D> {
    pub(super) edge: Rc<Edge<D>>,
    pub(super) conn: Rc<ConnectionContext>,
    pub(super) owner: Owner,
    pub(super) tasks: TaskTracker,
    pub(super) bodies: Rc<OpenBodies>,
    pub(super) progress: Rc<WriteProgress>,
    /// The progress of responses that may pause for any time.
    pub(super) unwatched: Rc<WriteProgress>,
    /// The latest second of a response, and its `Date`.
    pub(super) date: RefCell<Option<(u64, HeaderValue)>>,
}

/// A stream whose memory is counted.
pub(super) struct Accepted {
    head: Parts,
    rest: Option<Http2Body>,
    respond: SendResponse<TrackedChunk>,
    memory: Permit,
}

impl Accepted {
    /// Its memory, which grows with its head.
    pub(super) const fn bytes(&self) -> usize {
        self.memory.amount()
    }
}

/// Writes a response's body as flow control allows.
struct BodyWriter {
    body: ResponseBody,
    stream: SendStream<TrackedChunk>,
    /// Data that waits for the window.
    data: Option<TrackedChunk>,
}

impl<D: Decide> Streams<D> {
    /// Counts a new stream, or refuses it.
    #[inline]
    pub(super) fn accept(
        &self,
        request: Request<RecvStream>,
        respond: SendResponse<TrackedChunk>,
    ) -> Option<Accepted> {
        let (head, body) = request.into_parts();
        let Ok(memory) = self.edge.pools.buffers.take(self.conn.peer, stream_bytes(&head)) else {
            self.refuse(&head, respond);
            return None;
        };
        let open = |body| self.bodies.open(body, &head.headers, Some(memory.sibling()));
        let rest = if body.is_end_stream() { None } else { Some(open(body)) };
        Some(Accepted { head, rest, respond, memory })
    }

    pub(super) fn start(self: &Rc<Self>, stream: Accepted) {
        let Accepted { head, rest, mut respond, memory } = stream;
        let body = rest.clone().map_or(ClientBody::Empty, ClientBody::Http2);
        let is_waiting = |it: &HeaderValue| it.as_bytes().eq_ignore_ascii_case(b"100-continue");
        let expects_continue = rest.is_some() && head.headers.get(EXPECT).is_some_and(is_waiting);
        let in_use = self.conn.client.handle.start_request();
        let watch = self.conn.watches.acquire(&self.edge.watches, &self.conn.client.handle);
        let this = Rc::clone(self);
        // Boxed, because tokio would copy the whole future several times. A long response need not
        // keep it.
        let mut handling = pin_in_place(|| async move {
            this.edge.handle(head, body, &this.conn, None, watch, Some(memory)).await
        });
        let this = Rc::clone(self);
        let task = self.tasks.spawn_local(async move {
            let withheld = rest.as_ref().filter(|_| expects_continue);
            let Some(response) = this.await_head(handling.as_mut(), withheld, &mut respond).await
            else {
                return;
            };
            drop(handling);
            // A gRPC client slows its server down by not reading.
            let progress =
                if is_grpc(response.headers()) { &this.unwatched } else { &this.progress };
            if let Some(mut writer) = this.send_head(response, &mut respond) {
                poll_fn(|cx| writer.poll_write(cx, progress)).await;
            }
            drop(in_use);
            if let Some(rest) = rest.filter(|rest| !rest.is_end_stream()) {
                out_of_line(|| discard(rest)).await;
            }
        });
        self.conn.watches.move_latest_to(task.abort_handle());
    }

    /// Responds at once and keeps nothing of the request, because its client may never read.
    #[cold]
    fn refuse(&self, head: &Parts, mut respond: SendResponse<TrackedChunk>) {
        let failure = EdgeError::from(ShortageError);
        let mut response = self.edge.refuse(&failure, &self.conn);
        if is_grpc(&head.headers) {
            response = failure.to_grpc_response();
        }
        let (parts, body) = response.into_parts();
        let has_body = !body.is_empty() && head.method != Method::HEAD;
        let sent = respond.send_response(Response::from_parts(parts, ()), !has_body);
        if has_body && let Ok(mut stream) = sent {
            // The client may be gone.
            let _ = stream.send_data(self.progress.track(body), true);
        }
    }

    /// Sends the interim responses, and returns the final one; `None` if the client has left. The
    /// client sends a `withheld` body after `100 Continue`.
    async fn await_head(
        &self,
        mut handling: Pin<&mut impl Future<Output = Response<ResponseBody>>>,
        mut withheld: Option<&Http2Body>,
        respond: &mut SendResponse<TrackedChunk>,
    ) -> Option<Response<ResponseBody>> {
        let mut interim_bytes = 0;
        poll_fn(|cx| {
            self.owner.set_current();
            let polled = handling.as_mut().poll(cx);
            if withheld.take_if(|body| body.is_wanted()).is_some() {
                let mut interim = Response::new(());
                *interim.status_mut() = StatusCode::CONTINUE;
                let _ = respond.send_informational(interim);
            }
            for interim in self.conn.interim.take_http2() {
                if interim_bytes <= INTERIM_BYTES_MAX {
                    for (name, value) in interim.headers() {
                        interim_bytes += name.as_str().len() + value.len();
                    }
                    let _ = respond.send_informational(interim);
                }
            }
            match polled {
                Poll::Ready(response) => Poll::Ready(Some(response)),
                Poll::Pending => respond.poll_reset(cx).map(|_| None),
            }
        })
        .await
    }

    /// Returns the writer of the body, if there is one to write.
    fn send_head(
        &self,
        response: Response<ResponseBody>,
        respond: &mut SendResponse<TrackedChunk>,
    ) -> Option<BodyWriter> {
        let (mut head, body) = response.into_parts();
        head.headers.entry(DATE).or_insert_with(|| self.date());
        let has_body = !body.is_end_stream();
        if let Some(length) = body.size_hint().exact().filter(|_| has_body) {
            head.headers.entry(CONTENT_LENGTH).or_insert_with(|| length.into());
        }
        let Ok(stream) = respond.send_response(Response::from_parts(head, ()), !has_body) else {
            respond.send_reset(Reason::INTERNAL_ERROR);
            return None;
        };
        has_body.then_some(BodyWriter { body, stream, data: None })
    }

    fn date(&self) -> HeaderValue {
        let now = Duration::from_nanos(self.edge.clock.wall().as_nanos());
        let mut date = self.date.borrow_mut();
        date.take_if(|(second, _)| *second != now.as_secs());
        let format = || value(httpdate::fmt_http_date(SystemTime::UNIX_EPOCH + now));
        date.get_or_insert_with(|| (now.as_secs(), format())).1.clone()
    }
}

impl BodyWriter {
    /// Completes when the body is written, or no more of it can be.
    fn poll_write(&mut self, cx: &mut Context<'_>, progress: &Rc<WriteProgress>) -> Poll<()> {
        let Self { body, stream, data } = self;
        while stream.poll_reset(cx).is_pending() {
            if data.is_none() {
                let polled = ready!(Pin::new(&mut *body).poll_frame(cx));
                match polled.map(|frame| frame.map(Frame::into_data)) {
                    // A filter may hold a whole chunk back. Peers take empty frames for a flood.
                    Some(Ok(Ok(bytes))) if bytes.is_empty() => continue,
                    Some(Ok(Ok(bytes))) => *data = Some(progress.track(bytes)),
                    Some(Ok(Err(trailers))) => {
                        let _ = stream.send_trailers(trailers.into_trailers().unwrap_or_default());
                        break;
                    }
                    Some(Err(error)) => {
                        stream.send_reset(reset_reason(&*error));
                        break;
                    }
                    None => {
                        let _ = stream.send_data(progress.track(Bytes::new()), true);
                        break;
                    }
                }
            }
            if !ready!(poll_window(stream, cx)) {
                break;
            }
            let is_last = body.is_end_stream();
            if data.take().is_none_or(|data| stream.send_data(data, is_last).is_err()) || is_last {
                break;
            }
        }
        Poll::Ready(())
    }
}

/// The memory of a stream with this head, which is copied once for its upstream.
fn stream_bytes(head: &Parts) -> usize {
    let target = head.uri.path_and_query().map_or(0, |target| target.as_str().len());
    let headers = head.headers.iter().map(|(name, value)| name.as_str().len() + value.len());
    STREAM_BYTES + 2 * (target + headers.sum::<usize>()) + FIELD_BYTES * head.headers.len()
}

/// The upstream's own code, if it has reset its stream.
fn reset_reason(error: &(dyn Error + 'static)) -> Reason {
    let mut chain = successors(Some(error), |error| (*error).source());
    let reason = chain.find_map(|error| error.downcast_ref::<h2::Error>()?.reason());
    reason.unwrap_or(Reason::INTERNAL_ERROR)
}

/// Reads on once nobody else does: some clients lose the response if their stream is reset
/// while they send.
async fn discard(mut body: Http2Body) {
    poll_fn(|cx| body.poll_unshared(cx)).await;
    let mut bytes = 0;
    let reading = async {
        while bytes < LINGER_BYTES
            && let Ok(Some(Ok(frame))) = timeout(DISCARD_PAUSE_MAX, body.frame()).await
        {
            bytes += frame.data_ref().map_or(0, Bytes::len);
        }
    };
    let _ = timeout(DISCARD_TIMEOUT, reading).await;
}

#[cfg(test)]
mod tests {
    use http_body_util::StreamBody;

    use super::*;

    /// `h2` closes a connection after 100 empty frames, and Envoy after two.
    #[tokio::test]
    async fn empty_chunks_are_not_sent() {
        let (near, far) = tokio::io::duplex(4_096);
        let server = h2::server::Builder::new().handshake(near);
        let (server, client) = tokio::join!(server, h2::client::handshake(far));
        let (mut sender, client) = client.unwrap();
        let request = Request::get("http://a/").body(()).unwrap();
        let (response, _) = sender.send_request(request, true).unwrap();
        let serving = async {
            let mut server = server.unwrap();
            let (_, mut respond) = server.accept().await.unwrap().unwrap();
            let chunks = [""; 200].into_iter().chain(["text"]).map(|it| Ok(Frame::data(it.into())));
            let body =
                ResponseBody::compressed(StreamBody::new(futures_util::stream::iter(chunks)));
            let stream = respond.send_response(Response::new(()), false).unwrap();
            let mut writer = BodyWriter { body, stream, data: None };
            tokio::join!(poll_fn(|cx| writer.poll_write(cx, &Rc::default())), server.accept());
        };
        tokio::select! {
            data = async { response.await.unwrap().body_mut().data().await } => {
                assert_eq!(data.unwrap().unwrap(), "text");
            }
            closed = client => panic!("{closed:?}"),
            () = serving => panic!("the connection has closed"),
        }
    }
}
