//! Spans of sampled requests, on their way to the OTLP exporter.
//!
//! The choice to sample is made when a request starts, from its parent and a ratio. A request that
//! is not sampled allocates nothing here. A finished span goes to a bounded queue; while that is
//! full, nothing is sampled and the loss is counted.

mod decision;
mod edge;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use crossbeam_queue::ArrayQueue;
use crossbeam_utils::CachePadded;
use http::HeaderMap;
use opentelemetry::KeyValue;
use opentelemetry::trace::SpanKind;
use tokio::sync::Notify;
use tollgate_core::time::Wall;
use tollgate_core::trace::{TRACEPARENT, TraceContext};

pub use self::decision::decision_span;
pub use self::edge::edge_spans;

/// Which requests get spans: OpenTelemetry's samplers, as `OTEL_TRACES_SAMPLER` names them.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TraceSampler {
    /// Whether a parent's flag decides, where there is a parent.
    pub is_parent_based: bool,
    /// The part of the other traces that is sampled, from 0 to 1.
    pub ratio: f64,
}

/// How spans are sampled and queued.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TraceOptions {
    /// Which requests get spans.
    pub sampler: TraceSampler,
    /// Spans that may wait for the exporter; at least one.
    pub queue_max: usize,
    /// Waiting spans at which the exporter is woken, and the most that it takes at once.
    pub batch_max: usize,
}

/// A span that has been sampled and has not ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenSpan {
    /// Its trace and its own id.
    pub context: TraceContext,
    /// Its parent, unless it is the root.
    pub parent_id: Option<u64>,
}

/// A finished span.
#[derive(Clone, Debug, PartialEq)]
pub struct Span {
    /// Its place in its trace.
    pub ids: OpenSpan,
    /// Its name.
    pub name: Cow<'static, str>,
    /// Its kind.
    pub kind: SpanKind,
    /// When it started.
    pub start: Wall,
    /// When it ended.
    pub end: Wall,
    /// Whether its status is an error. A denial is none.
    pub is_error: bool,
    /// Its attributes. None holds a credential, an identity, a query or a descriptor's value.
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
                options,
                ids: AtomicU64::new(random()).into(),
                salt: random(),
                spans: ArrayQueue::new(options.queue_max.max(1)),
                is_batch_ready: Notify::new(),
                dropped: AtomicU64::new(0),
            })
        });
    }

    /// HOT PATH: the caller's context, if it sent one valid header and tracing is on.
    #[inline]
    pub fn parent(&self, headers: &HeaderMap) -> Option<TraceContext> {
        self.parent_from(|| headers.get_all(TRACEPARENT).iter().map(|value| value.as_bytes()))
    }

    /// The same from any list of `traceparent` values, which is read only if tracing is on.
    #[inline]
    pub fn parent_from<'a, I: Iterator<Item = &'a [u8]>>(
        &self,
        values: impl FnOnce() -> I,
    ) -> Option<TraceContext> {
        self.0.get()?;
        let mut all = values();
        TraceContext::parse(all.next()?).filter(|_| all.next().is_none())
    }

    /// HOT PATH: starts the span of a request, if it is sampled.
    #[inline]
    pub fn start(&self, parent: Option<TraceContext>) -> Option<OpenSpan> {
        self.0.get()?.start(parent)
    }

    /// Queues a finished span.
    pub fn finish(&self, span: Span) {
        let Some(enabled) = self.0.get() else { return };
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
    fn start(&self, parent: Option<TraceContext>) -> Option<OpenSpan> {
        let TraceSampler { is_parent_based, ratio } = self.options.sampler;
        let trace_id = parent.map_or_else(|| self.trace_id(), |parent| parent.trace_id);
        let is_sampled = match parent {
            Some(parent) if is_parent_based => parent.is_sampled,
            // As the SDKs' `TraceIdRatioBased` does, so that equal ratios pick equal traces.
            _ => (trace_id as u64 >> 1) < (ratio * (1_u64 << 63) as f64) as u64,
        };
        if !is_sampled {
            return None;
        }
        // A span that would be dropped is not worth building.
        if self.spans.is_full() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
            return None;
        }
        let context = TraceContext { trace_id, span_id: self.next_id(), is_sampled };
        Some(OpenSpan { context, parent_id: parent.map(|parent| parent.span_id) })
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

const fn mix(state: u64) -> u64 {
    let state = (state ^ state >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let state = (state ^ state >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    state ^ state >> 31
}
