//! `envoy.service.ext_proc.v3.ExternalProcessor`: decides a request, and follows it to its end.
//!
//! Envoy opens one stream for each request. `admission.rs` gets the decision, with the body if a
//! rule reads it, and `relay.rs` passes the rest through the edge's meter.
//!
//! Envoy forwards a request whose stream ends with OK, or fails under `failure_mode_allow`. So only
//! an admitted request's stream ends without a response, and every fault here becomes a denial.
//! Envoy may ignore a change of its modes, so no request depends on one that could pass unnoticed.

mod admission;
mod allowed;
mod channel;
mod charges;
mod head;
mod relay;
mod stop;
mod upload;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use h2::SendStream;
use http::HeaderMap;
use tollgate_auth::{Denial, reasons};
use tollgate_core::bill::BillId;
use tollgate_listen::budget::BudgetPermit;
use tollgate_registry::Registry;
use tollgate_runtime::boxed::out_of_line;
use tollgate_runtime::drain::DrainSignal;
use tollgate_runtime::log_throttle::LogThrottle;
use tollgate_telemetry::activity::Api;
use tollgate_telemetry::catch_panic::catch_panic_async;

use self::admission::Admission;
use self::channel::Channel;
use self::charges::Charges;
use self::head::CallMetadata;
use self::stop::Stop;
pub(super) use self::stop::denial_frame;
use super::recv_body::StreamedBody;
use crate::authorize::AuthzService;
use crate::decide::Decider;
use crate::events::{self, log};
use crate::holds::Holder;

const DECIDED_TWICE: &str = "Envoy asks Tollgate about this request with both ext_authz and \
    ext_proc; turn off one of the filters for its route";

/// Answers Envoy's ext_proc filter.
#[derive(Clone)]
pub struct ExtProc {
    authorize: AuthzService,
    decider: Arc<Decider>,
    holder: Arc<Holder>,
    drain_timeout: Duration,
    /// The hash of the latest request's bill ID.
    latest_bill: Arc<AtomicU64>,
}

/// One core's processor.
pub(super) struct Processor {
    service: ExtProc,
    draining: DrainSignal,
    misconfigured: LogThrottle,
}

impl ExtProc {
    /// The time beyond `drain_timeout` that a core needs to cut its last requests.
    pub const CUT_TIME: Duration = Duration::from_secs(3);

    /// A processor that lets requests run for `drain_timeout` after the drain has begun.
    pub fn new(
        decider: &Arc<Decider>,
        registry: Arc<Registry>,
        holder: Arc<Holder>,
        drain_timeout: Duration,
    ) -> Self {
        let authorize = AuthzService::new(Arc::clone(decider), Api::ExtProc);
        let authorize = authorize.with_registry(registry).with_full_delay();
        let latest_bill = Arc::default();
        Self { authorize, decider: Arc::clone(decider), holder, drain_timeout, latest_bill }
    }

    /// Notes a request's bill, and returns whether the previous request had it too. The refund of
    /// one would then refund both.
    fn repeats_bill(&self, bill: BillId) -> bool {
        let hash = bill.sender ^ bill.sequence;
        self.latest_bill.swap(hash, Ordering::Relaxed) == hash
    }
}

impl Processor {
    pub(super) fn new(service: ExtProc, draining: DrainSignal) -> Self {
        Self { service, draining, misconfigured: LogThrottle::default() }
    }

    /// Serves one stream, whose own memory `permit` counts.
    pub(super) fn serve(
        self: Arc<Self>,
        metadata: &HeaderMap,
        body: StreamedBody,
        sender: SendStream<bytes::Bytes>,
        permit: BudgetPermit,
    ) -> impl Future<Output = ()> + use<> {
        let call = CallMetadata::new(metadata, self.service.authorize.tracer());
        async move {
            let mut channel = Channel::new(&self, body, sender, permit);
            let mut charges = None;
            let panicked = || Stop::deny(&Denial::new(reasons::PANIC));
            let stop =
                catch_panic_async(self.run(call, &mut channel, &mut charges), panicked).await;
            if matches!(stop, Stop::Unreadable) {
                let error = "a message of the stream is malformed, oversized, late or out of order";
                self.service.decider.log_refusal(Api::ExtProc, reasons::UNREADABLE_REQUEST, &error);
            }
            out_of_line(|| channel.finish(stop, charges)).await;
        }
    }

    /// The caller keeps `charges`, so that no slot is free before Envoy has ended its request.
    async fn run(
        &self,
        call: CallMetadata,
        channel: &mut Channel,
        charges: &mut Option<Box<Charges>>,
    ) -> Stop {
        match out_of_line(|| Admission::run(self, call, channel, charges)).await {
            Ok(relay) => relay.run(self, channel, charges).await,
            Err(stop) => stop,
        }
    }

    /// The denial of a request for which Envoy's filter is misconfigured.
    #[cold]
    fn misconfigured(&self, error: &str) -> Stop {
        self.log_misconfigured(error);
        self.refuse(&Denial::with_message(reasons::EXT_PROC_SETTINGS, error))
    }

    fn log_misconfigured(&self, error: &str) {
        if let Some(number) = self.misconfigured.count() {
            log!(
                events::EXT_PROC_SETTINGS,
                error,
                number,
                "Envoy's ext_proc filter is misconfigured"
            );
        }
    }

    /// Counts and denies a request that gets no verdict.
    fn refuse(&self, denial: &Denial) -> Stop {
        self.service.authorize.count_refused(denial.kind);
        Stop::deny(denial)
    }
}
