//! Spans of sampled requests, on their way to the OTLP exporter.
//!
//! The choice to sample is made when a request starts, from its parent and a ratio. A request that
//! is not sampled allocates nothing here. A finished span goes to a bounded queue; while that is
//! full, nothing is sampled and the loss is counted.

mod decision;
mod edge;
mod grpc;
mod sampler;
#[cfg(test)]
mod tests;
mod url;

use std::borrow::Cow;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use crossbeam_queue::ArrayQueue;
use crossbeam_utils::CachePadded;
use http::{HeaderMap, HeaderValue};
use opentelemetry::KeyValue;
use opentelemetry::trace::SpanKind;
use tokio::sync::Notify;
use tollgate_core::time::Wall;
use tollgate_core::trace::{TRACEPARENT, TRACESTATE, TraceContext, parse_state, truncate_state};
use tollgate_edge::{AccessRecord, RequestTrace};

pub use self::decision::decision_span;
pub use self::sampler::{ContextSource, TraceSampler};

/// How spans are sampled and queued.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TraceOptions {
    /// Which requests get spans.
    pub sampler: TraceSampler,
    /// Whether every context is treated as a [caller's](ContextSource::Caller).
    pub trusts_clients: bool,
    /// The HTTP methods that spans name, in place of the standard ones.
    pub known_methods: Option<Vec<String>>,
    /// Spans that may wait for the exporter; at least one.
    pub queue_max: usize,
    /// Waiting spans at which the exporter is woken, and the most that it takes at once.
    pub batch_max: usize,
}

/// A caller's span, after the sampler has decided about its children. It is empty if they are not
/// sampled.
#[derive(Clone, Debug)]
pub struct ParentSpan(Option<Arc<SampledParent>>);

#[derive(Debug)]
struct SampledParent {
    context: TraceContext,
    state: Option<Arc<str>>,
}

impl ParentSpan {
    /// A parent whose children are sampled.
    pub fn sampled(context: TraceContext, state: Option<Arc<str>>) -> Self {
        Self(Some(Arc::new(SampledParent { context, state })))
    }
}

/// A span that has been sampled and has not ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenSpan {
    /// The trace id and the span's own id.
    pub context: TraceContext,
    /// The parent span's id; `None` for a root span.
    pub parent_id: Option<u64>,
    /// The inherited trace state.
    pub state: Option<Arc<str>>,
}

/// A finished span.
#[derive(Clone, Debug, PartialEq)]
pub struct Span {
    /// The span's place in its trace.
    pub ids: OpenSpan,
    /// The span's name.
    pub name: Cow<'static, str>,
    /// The span's kind.
    pub kind: SpanKind,
    /// The start time.
    pub start: Wall,
    /// The end time.
    pub end: Wall,
    /// Whether its status is an error. A denial is none.
    pub is_error: bool,
    /// The span's attributes. None holds a credential, an identity, or a query or descriptor value.
    pub attributes: Vec<KeyValue>,
}

/// Samples requests and queues their spans. It samples nothing until it is enabled.
#[derive(Debug, Default)]
pub struct Tracer(OnceLock<Box<Enabled>>);

#[derive(Debug)]
struct Enabled {
    options: TraceOptions,
    /// The state of the generator of ids.
    ids: CachePadded<AtomicU64>,
    /// Distinguishes the trace ids of processes whose generators meet.
    salt: u64,
    spans: ArrayQueue<Span>,
    is_batch_ready: Notify,
    dropped: AtomicU64,
}

impl Tracer {
    /// Starts sampling. A second call changes nothing.
    pub fn enable(&self, options: TraceOptions) {
        // Ids are names and no secrets, so a system without randomness may repeat them.
        let random = || getrandom::u64().unwrap_or_default();
        self.0.get_or_init(|| {
            Box::new(Enabled {
                ids: AtomicU64::new(random()).into(),
                salt: random(),
                spans: ArrayQueue::new(options.queue_max.max(1)),
                is_batch_ready: Notify::new(),
                dropped: AtomicU64::new(0),
                options,
            })
        });
    }

    /// HOT PATH: the caller's span, if it sent one valid header and tracing is on.
    #[inline]
    pub fn parent(&self, headers: &HeaderMap, source: ContextSource) -> Option<ParentSpan> {
        self.parent_from(|name| fields(headers, name), source)
    }

    /// The caller's span, from a function that lists a header's values and runs only if tracing is
    /// on.
    #[inline]
    pub fn parent_from<'a, I: Iterator<Item = &'a [u8]>>(
        &self,
        fields: impl Fn(&'static str) -> I,
        source: ContextSource,
    ) -> Option<ParentSpan> {
        let enabled = self.0.get()?;
        Some(enabled.sample(context(fields(TRACEPARENT))?, source, || fields(TRACESTATE)))
    }

    /// HOT PATH: starts the span of a call, if it is sampled.
    #[inline]
    pub fn start(&self, parent: Option<&ParentSpan>) -> Option<OpenSpan> {
        self.0.get()?.start(parent)
    }

    /// HOT PATH: starts the trace of a request at the edge, if it is sampled. If the sampler
    /// overrules the request's sampled flag, the flag is cleared, or upstreams would still obey it.
    #[inline]
    pub fn start_request(
        &self,
        headers: &mut HeaderMap,
        source: ContextSource,
    ) -> Option<Arc<RequestTrace>> {
        self.0.get()?.start_request(headers, source)
    }

    /// The gRPC metadata in which a standalone edge passes its sampling decision to a node, from
    /// the headers of a started request. Empty if tracing is off, since the edge then made none.
    pub fn call_metadata(&self, headers: &HeaderMap) -> HeaderMap {
        let mut metadata = HeaderMap::new();
        if let Some(context) = self.0.get().and_then(|_| context(fields(headers, TRACEPARENT))) {
            set(&mut metadata, TRACEPARENT, context.to_header());
            if context.is_sampled
                && let Some(state) = parse_state(fields(headers, TRACESTATE))
            {
                set(&mut metadata, TRACESTATE, truncate_state(&state).unwrap_or(state));
            }
        }
        metadata
    }

    /// Queues the spans of a finished request.
    pub fn finish_request(&self, record: &AccessRecord, trace: &RequestTrace) {
        let Some(enabled) = self.0.get() else { return };
        let spans = edge::spans(record, trace, enabled.options.known_methods.as_deref());
        spans.into_iter().for_each(|span| self.finish(span));
    }

    /// Queues a finished span.
    pub fn finish(&self, mut span: Span) {
        let Some(enabled) = self.0.get() else { return };
        // Clients choose the state, and must not make an export too large for the collector.
        if let Some(truncated) = span.ids.state.as_deref().and_then(truncate_state) {
            span.ids.state = Some(truncated.into());
        }
        if enabled.spans.push(span).is_err() {
            self.count_dropped(1);
        } else if enabled.spans.len() >= enabled.options.batch_max {
            enabled.is_batch_ready.notify_one();
        }
    }

    /// Waits until a whole batch is queued.
    pub async fn batch_ready(&self) {
        let Some(enabled) = self.0.get() else { return std::future::pending().await };
        while enabled.spans.len() < enabled.options.batch_max {
            enabled.is_batch_ready.notified().await;
        }
    }

    /// Takes up to one batch of the queued spans.
    pub fn take_batch(&self) -> Vec<Span> {
        let Some(enabled) = self.0.get() else { return Vec::new() };
        std::iter::from_fn(|| enabled.spans.pop()).take(enabled.options.batch_max).collect()
    }

    /// Counts spans that did not reach the collector.
    pub fn count_dropped(&self, spans: u64) {
        if let Some(enabled) = self.0.get() {
            enabled.dropped.fetch_add(spans, Ordering::Relaxed);
        }
    }

    /// Spans that were lost since the start.
    pub fn dropped(&self) -> u64 {
        self.0.get().map_or(0, |enabled| enabled.dropped.load(Ordering::Relaxed))
    }
}

impl Enabled {
    fn sample<'a, I: Iterator<Item = &'a [u8]>>(
        &self,
        context: TraceContext,
        source: ContextSource,
        state: impl FnOnce() -> I,
    ) -> ParentSpan {
        let source = if self.options.trusts_clients { ContextSource::Caller } else { source };
        if !self.options.sampler.samples_child(context, source, || self.next_id()) {
            return ParentSpan(None);
        }
        ParentSpan::sampled(context, parse_state(state()).map(Arc::from))
    }

    fn start(&self, parent: Option<&ParentSpan>) -> Option<OpenSpan> {
        let parent = match parent {
            Some(ParentSpan(sampled)) => Some(sampled.as_deref()?),
            None => None,
        };
        let trace_id = parent.map_or_else(|| self.trace_id(), |parent| parent.context.trace_id);
        if parent.is_none() && !self.options.sampler.is_within_ratio(trace_id as u64) {
            return None;
        }
        // A span that would be dropped is not worth building.
        if self.spans.is_full() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
            return None;
        }
        // A new trace could set the flag, but older Go SDKs discard a `traceparent` with flags 03.
        let is_random = parent.is_some_and(|parent| parent.context.is_random);
        Some(OpenSpan {
            context: TraceContext {
                trace_id,
                span_id: self.next_id(),
                is_sampled: true,
                is_random,
            },
            parent_id: parent.map(|parent| parent.context.span_id),
            state: parent.and_then(|parent| parent.state.clone()),
        })
    }

    fn start_request(
        &self,
        headers: &mut HeaderMap,
        source: ContextSource,
    ) -> Option<Arc<RequestTrace>> {
        let sent = context(fields(headers, TRACEPARENT));
        let parent = sent.map(|sent| self.sample(sent, source, || fields(headers, TRACESTATE)));
        if let (Some(sent), Some(ParentSpan(None))) = (sent, &parent)
            && sent.is_sampled
            && !self.options.trusts_clients
        {
            // The flag may change only with the parent ID ("Mutating the traceparent Field").
            let unsampled = TraceContext { span_id: self.next_id(), is_sampled: false, ..sent };
            set(headers, TRACEPARENT, unsampled.to_header());
        }
        let OpenSpan { context, parent_id, state } = self.start(parent.as_ref())?;
        Some(Arc::new(RequestTrace::new(context, parent_id, state)))
    }

    fn trace_id(&self) -> u128 {
        let low = self.next_id();
        u128::from(mix(low ^ self.salt)) << 64 | u128::from(low)
    }

    /// SplitMix64 (Steele, Lea and Flood, 2014); never zero, which is no valid id.
    fn next_id(&self) -> u64 {
        mix(self.ids.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed)).max(1)
    }
}

/// The context in the `traceparent` fields of a request, if there is exactly one.
fn context<'a>(mut fields: impl Iterator<Item = &'a [u8]>) -> Option<TraceContext> {
    TraceContext::parse(fields.next()?).filter(|_| fields.next().is_none())
}

fn fields<'a>(headers: &'a HeaderMap, name: &'static str) -> impl Iterator<Item = &'a [u8]> {
    headers.get_all(name).into_iter().map(HeaderValue::as_bytes)
}

fn set(headers: &mut HeaderMap, name: &'static str, value: String) {
    if let Ok(value) = HeaderValue::try_from(value.into_bytes()) {
        headers.insert(name, value);
    }
}

const fn mix(state: u64) -> u64 {
    let state = (state ^ state >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let state = (state ^ state >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    state ^ state >> 31
}
