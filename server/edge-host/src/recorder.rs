//! Records metrics, spans and an access log entry for each finished request.

use std::cell::RefCell;
use std::sync::Arc;

use ::metrics::Counter;
use foldhash::HashMap;
use http::HeaderMap;
use tollgate_edge::{AccessRecord, MirrorResult, RequestObserver, RequestTrace};
use tollgate_service::decide::Decider;
use tollgate_telemetry::metrics;
use tollgate_telemetry::statistics::LatencyRecorder;
use tollgate_telemetry::trace::{ContextSource, Tracer};

use super::access_log::CoreBuffer;
use super::leg_metrics::LegMetrics;
use super::log_entry::EntryFormatter;

/// Observes the requests of one core.
pub(super) struct RequestRecorder {
    times: LatencyRecorder,
    /// Counters by route and status: looked up once.
    requests: RefCell<HashMap<(Arc<str>, u16), Counter>>,
    legs: LegMetrics,
    tracer: Arc<Tracer>,
    log: Option<CoreBuffer>,
    formatter: RefCell<EntryFormatter>,
}

impl RequestRecorder {
    pub(super) fn new(decider: &Decider, log: Option<CoreBuffer>) -> Self {
        let (statistics, tracer) = (decider.statistics(), Arc::clone(decider.tracer()));
        let (times, legs) = (statistics.edge.recorder(), LegMetrics::new(Arc::clone(statistics)));
        Self {
            times,
            requests: RefCell::default(),
            legs,
            tracer,
            log,
            formatter: RefCell::default(),
        }
    }

    #[inline]
    fn log(&self, record: &AccessRecord) {
        if let Some(log) = &self.log {
            log.add(|| record.caller_id(), |out| self.formatter.borrow_mut().write(record, out));
        }
    }
}

impl RequestObserver for RequestRecorder {
    fn start_trace(
        &self,
        headers: &mut HeaderMap,
        is_trusted_proxy: bool,
    ) -> Option<Arc<RequestTrace>> {
        let source = if is_trusted_proxy { ContextSource::Proxy } else { ContextSource::Client };
        self.tracer.start_request(headers, source)
    }

    fn on_mirror(&self, route: &str, result: MirrorResult) {
        let result = match &result {
            MirrorResult::Status(status) => status.as_str(),
            MirrorResult::Failed => "failed",
            MirrorResult::Overflow => "dropped_overflow",
            MirrorResult::Unhealthy => "dropped_unhealthy",
            MirrorResult::Body => "dropped_body",
        };
        metrics::count_mirrored(route, result);
    }

    fn on_complete(&self, record: &AccessRecord) {
        self.times.record(record.time_to_headers);
        let route = record.route.clone().unwrap_or_default();
        let mut requests = self.requests.borrow_mut();
        let status = record.status.as_u16();
        let counter = requests
            .entry((route, status))
            .or_insert_with_key(|(route, status)| metrics::edge_requests(route, *status));
        counter.increment(1);
        if let Some((rollout, is_canary)) = record.rollout() {
            let status = record.version_status().as_u16();
            metrics::rollout_requests(rollout, is_canary, status).increment(1);
        }
        if record.attempts > 1 {
            metrics::count_retries(record.service.as_deref().unwrap_or(""), record.attempts - 1);
        }
        if record.queued.is_some() {
            metrics::count_queued(record.route.as_deref().unwrap_or(""));
        }
        self.legs.count(record);
        if let Some(trace) = &record.trace {
            self.tracer.finish_request(record, trace);
        }
        self.log(record);
    }

    fn on_tunnel_cut_off(&self, record: &AccessRecord) {
        self.log(record);
    }
}
