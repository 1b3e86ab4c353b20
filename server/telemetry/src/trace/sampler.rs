//! Decides which requests get spans.
//!
//! OpenTelemetry's samplers decide by a parent's flag or trace ID. A client chooses both, and could
//! thus have all or none of its requests traced (W3C Trace Context, "Denial of Service").

use tollgate_core::trace::TraceContext;

/// Which requests get spans: OpenTelemetry's samplers, as `OTEL_TRACES_SAMPLER` names them.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct TraceSampler {
    /// Whether a trusted parent's flag decides.
    pub is_parent_based: bool,
    /// The part of the other requests that is sampled, from 0 to 1.
    pub ratio: f64,
}

/// The sender of a trace context, which determines how much of it the sampler uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ContextSource {
    /// A caller of a decision API, such as Envoy. Its flag and its trace ID count.
    Caller,
    /// A trusted proxy. Its flag counts, but its trace ID may come from its client.
    Proxy,
    /// Anyone else. Neither counts.
    Client,
}

impl TraceSampler {
    /// Whether a child of `parent` is sampled.
    #[inline]
    pub(super) fn samples_child(
        self,
        parent: TraceContext,
        source: ContextSource,
        random: impl FnOnce() -> u64,
    ) -> bool {
        match source {
            ContextSource::Caller | ContextSource::Proxy if self.is_parent_based => {
                parent.is_sampled
            }
            ContextSource::Caller => self.is_within_ratio(parent.trace_id as u64),
            ContextSource::Proxy | ContextSource::Client => self.is_within_ratio(random()),
        }
    }

    /// Compares as the SDKs' `TraceIdRatioBased` does, so that equal ratios pick equal traces.
    #[inline]
    pub(super) fn is_within_ratio(self, number: u64) -> bool {
        (number >> 1) < (self.ratio * (1_u64 << 63) as f64) as u64
    }
}
