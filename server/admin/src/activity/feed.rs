//! Streams activity as server-sent events: each event is an answer of `GET /v1/activity`.
//!
//! An open dashboard must cost a node next to nothing. So all streams wake at the same ticks, equal
//! queries share one answer, and a stream gets a new one only every two seconds, unless it follows
//! decisions or a node reports a change. Nothing is queued for a slow reader: its next event counts
//! what it missed.

use std::collections::HashMap;
use std::convert::Infallible;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http::header::{ACCEPT, CACHE_CONTROL, CONTENT_TYPE};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Response};
use http_body::Frame;
use http_body_util::StreamBody;
use parking_lot::Mutex;
use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;
use tollgate_admin_api::op;
use tollgate_admin_api::view::Activity;
use tollgate_core::escape;
use tollgate_core::time::{Monotonic, saturating_nanos};
use tollgate_runtime::drain::DrainSignal;
use tonic::body::Body;

use super::cursor::Cursor;
use super::query::{ActivityQuery, Topic};
use crate::codes;
use crate::error::{ApiError, ApiResult};
use crate::status::LocalNode;

const EVENT_STREAM: &str = "text/event-stream";

/// With a member's timeout this stays below a second, within which a denial is to be seen.
const TICK: Duration = Duration::from_millis(500);

/// Ticks between two events when nothing changes.
const REFRESH_TICKS: u64 = 4;

/// A stream ends after this long, and its reader reconnects. That is less than the time for which
/// the listener lets an HTTP/2 call wait.
const STREAM_TIME: Duration = Duration::from_secs(35);

/// Streams that may be open at once.
const STREAMS_MAX: usize = 32;

/// Serves the cluster's activity to readers, once or as a stream.
pub(crate) struct Feed {
    node: Arc<LocalNode>,
    /// Set by the first reader, of a stream or not.
    pub(crate) was_read: CancellationToken,
    free: Arc<Semaphore>,
    answers: Mutex<TickAnswers>,
}

/// The answers of the newest tick.
#[derive(Default)]
struct TickAnswers {
    tick: u64,
    by_query: HashMap<String, Arc<OnceCell<Answer>>>,
}

#[derive(Clone)]
struct Answer {
    event: Bytes,
    cursor: Cursor,
    /// A hash of the nodes' and edges' states.
    state: u64,
    has_decisions: bool,
}

struct Subscriber {
    feed: Arc<Feed>,
    query: ActivityQuery,
    /// Whether the caller's credentials still count.
    is_authorized: Box<dyn Fn() -> bool + Send + Sync>,
    /// The state that it was sent last; `None` before the first event.
    state: Option<u64>,
    end: Monotonic,
    _permit: OwnedSemaphorePermit,
}

/// Whether a request wants the stream, and not one answer.
pub(crate) fn is_requested(headers: &HeaderMap) -> bool {
    headers.get(ACCEPT).is_some_and(|kinds| kinds.as_bytes().starts_with(EVENT_STREAM.as_bytes()))
}

impl Feed {
    pub(crate) fn new(node: Arc<LocalNode>) -> Self {
        let free = Arc::new(Semaphore::new(STREAMS_MAX));
        Self { node, was_read: CancellationToken::new(), free, answers: Mutex::default() }
    }

    pub(crate) async fn read(&self, op: op::Activity) -> ApiResult<Activity> {
        Ok(self.gather(&ActivityQuery::new(op)?).await)
    }

    async fn gather(&self, query: &ActivityQuery) -> Activity {
        self.was_read.cancel();
        super::gather(&self.node, query).await
    }

    /// Opens a stream, which ends with the drain or with the caller's credentials.
    pub(crate) fn stream(
        self: &Arc<Self>,
        head: &Parts,
        is_authorized: Box<dyn Fn() -> bool + Send + Sync>,
        draining: &DrainSignal,
    ) -> ApiResult<Response<Body>> {
        let mut query = ActivityQuery::parse(head.uri.query().unwrap_or_default())?;
        if let Some(id) = head.headers.get("last-event-id") {
            query.after = Cursor::parse(id.to_str().unwrap_or("?"))?;
        }
        let permit = Arc::clone(&self.free).try_acquire_owned().map_err(|_| {
            let message = format!(
                "too many activity streams (at most {STREAMS_MAX} per node); close a dashboard \
                 tab"
            );
            ApiError::new(codes::TOO_MANY_STREAMS, message)
        })?;
        let (feed, end) =
            (Arc::clone(self), self.node.decider.clock().monotonic().plus(STREAM_TIME));
        let subscriber =
            Subscriber { feed, query, is_authorized, state: None, end, _permit: permit };
        let events = stream::unfold(subscriber, |mut subscriber| async move {
            let event = Frame::data(subscriber.next().await?);
            Some((Ok::<_, Infallible>(event), subscriber))
        });
        let events = events.take_until(draining.started()).boxed();
        let mut response = Response::new(Body::new(StreamBody::new(events)));
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(EVENT_STREAM));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        // nginx in front of the listener would otherwise hold the events back.
        headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
        Ok(response)
    }

    /// The answer to `query` in this tick, which other streams may have gathered already.
    async fn shared_answer(&self, query: &ActivityQuery, tick: u64) -> Answer {
        let cell = {
            let mut answers = self.answers.lock();
            if answers.tick != tick {
                answers.tick = tick;
                answers.by_query.clear();
            }
            Arc::clone(answers.by_query.entry(query.to_text()).or_default())
        };
        cell.get_or_init(async || Answer::new(&self.gather(query).await)).await.clone()
    }
}

impl Subscriber {
    /// The next event; `None` ends the stream.
    async fn next(&mut self) -> Option<Bytes> {
        let answer = match self.state {
            None => Answer::new(&self.feed.gather(&self.query).await),
            Some(state) => self.wait_for_news(state).await?,
        };
        // Without a list that has a cursor, all streams of one page keep the same query.
        if self.query.shows(Topic::Decisions) || self.query.shows(Topic::Events) {
            self.query.after = answer.cursor;
        }
        self.state = Some(answer.state);
        (self.is_authorized)().then_some(answer.event)
    }

    async fn wait_for_news(&self, state: u64) -> Option<Answer> {
        let (feed, is_live) = (&self.feed, self.query.shows(Topic::Decisions));
        loop {
            let (now, period) = (feed.node.decider.clock().monotonic(), saturating_nanos(TICK));
            if now >= self.end {
                return None;
            }
            let tick = now.as_nanos() / period + 1;
            tokio::time::sleep(Monotonic::from_nanos(tick * period).since(now)).await;
            let is_due = tick % REFRESH_TICKS == 0;
            if !is_due && !is_live {
                let (topics, rows, keys) = (vec![Topic::Nodes], 1, 1);
                let nodes = ActivityQuery { topics, rows, keys, ..ActivityQuery::default() };
                if feed.shared_answer(&nodes, tick).await.state == state {
                    continue;
                }
            }
            let answer = feed.shared_answer(&self.query, tick).await;
            if is_due || answer.has_decisions || answer.state != state {
                return Some(answer);
            }
        }
    }
}

impl Answer {
    fn new(activity: &Activity) -> Self {
        let mut state = DefaultHasher::new();
        for node in &activity.nodes {
            (&node.name, node.error.is_some(), &node.problems, node.changes).hash(&mut state);
        }
        activity.edges.iter().for_each(|edge| (&edge.id, &edge.error).hash(&mut state));
        // JSON has no raw line ends, so it is one line of data.
        let mut event = Vec::with_capacity(4_096);
        event.extend_from_slice(format!("id: {}\ndata: ", activity.cursor).as_bytes());
        drop(serde_json::to_writer(&mut event, activity));
        event.extend_from_slice(b"\n\n");
        Self {
            event: escape::serialized(&event).into_owned().into(),
            cursor: Cursor::parse(&activity.cursor).unwrap_or_default(),
            state: state.finish(),
            has_decisions: !activity.decisions.is_empty(),
        }
    }
}
