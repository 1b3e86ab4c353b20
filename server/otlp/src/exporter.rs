//! The exporter's thread: it sends spans in batches and metrics at intervals, and both once more at
//! shutdown.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use opentelemetry_proto::transform::common::tonic::ResourceAttributesWithSchema;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tollgate_core::time::Clock;
use tollgate_telemetry::metrics::count_exports;
use tollgate_telemetry::trace::Tracer;

use crate::client::{Client, ExportError};
use crate::metrics::{self, Period};
use crate::settings::{MetricSettings, Settings, TraceSettings};
use crate::target::Target;
use crate::{resource, traces};

/// The pauses before a batch of spans is sent again. Meanwhile new ones wait in their queue.
const RETRY_DELAYS: [Duration; 3] =
    [Duration::from_millis(250), Duration::from_secs(1), Duration::from_secs(4)];

/// How long a shutdown waits for the collector.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// What is exported.
pub struct Sources {
    /// Has the spans. The exporter enables it.
    pub tracer: Arc<Tracer>,
    /// Renders `/metrics`.
    pub render_metrics: Box<dyn Fn() -> String + Send>,
    /// The time of metrics.
    pub clock: Arc<dyn Clock>,
    /// The default of `service.instance.id`.
    pub instance: String,
}

/// The running exporter.
#[derive(Debug)]
pub struct Exporter {
    shutdown: CancellationToken,
    thread: JoinHandle<()>,
}

impl Exporter {
    /// Logs the settings' warnings and starts exporting; `None` if they ask for nothing.
    ///
    /// # Errors
    /// If the system refuses the thread or its runtime.
    pub fn start(settings: Settings, sources: Sources) -> io::Result<Option<Self>> {
        let Settings { traces, metrics, service, warnings } = settings;
        for warning in warnings {
            // Event: An `OTEL_*` variable is invalid or unsupported and has no effect.
            // Action: Correct or unset the variable in the message.
            tracing::warn!(event = "otlp_variable_ignored", "{warning}");
        }
        if traces.is_none() && metrics.is_none() {
            return Ok(None);
        }
        traces.iter().for_each(|traces| sources.tracer.enable(traces.options));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let shutdown = CancellationToken::new();
        let resource = (&resource::resource(&sources.instance, &service)).into();
        let worker = Worker { sources, resource, shutdown: shutdown.clone() };
        let thread = std::thread::Builder::new().name("otlp".to_owned()).spawn(move || {
            runtime.block_on(worker.run(traces, metrics));
            // A name lookup that hangs must not keep the process.
            runtime.shutdown_background();
        })?;
        Ok(Some(Self { shutdown, thread }))
    }

    /// Sends what is left, for two seconds at most. Call it when no request is served any more.
    pub fn shutdown(self) {
        self.shutdown.cancel();
        if self.thread.join().is_err() {
            // Event: The OTLP exporter's thread had panicked; logged at shutdown.
            // Action: Report a bug with the panic message.
            tracing::error!(event = "otlp_panicked");
        }
    }
}

struct Worker {
    sources: Sources,
    resource: ResourceAttributesWithSchema,
    shutdown: CancellationToken,
}

impl Worker {
    async fn run(&self, traces: Option<TraceSettings>, metrics: Option<MetricSettings>) {
        let both = async { tokio::join!(self.export_traces(traces), self.export_metrics(metrics)) };
        let timeout = async {
            self.shutdown.cancelled().await;
            sleep(FLUSH_TIMEOUT).await;
        };
        tokio::select! {
            _ = both => {}
            // Event: The last OTLP export did not finish within 2 s at shutdown, so its data is
            // lost. Action: None, unless it recurs: then check the collector.
            () = timeout => tracing::warn!(event = "otlp_not_flushed", "the collector is too slow"),
        }
    }

    async fn export_traces(&self, settings: Option<TraceSettings>) {
        let Some(TraceSettings { target, delay, .. }) = settings else { return };
        let (tracer, mut channel) = (&self.sources.tracer, Channel::new(target));
        loop {
            tokio::select! {
                () = tracer.batch_ready() => {}
                () = sleep(delay) => {}
                () = self.shutdown.cancelled() => {}
            }
            let spans = tracer.take_batch();
            let count = spans.len() as u64;
            if count == 0 && self.shutdown.is_cancelled() {
                return;
            }
            if count > 0
                && !self.send_spans(&mut channel, &traces::encode(spans, &self.resource)).await
            {
                tracer.count_dropped(count);
            }
        }
    }

    /// Whether the collector took them.
    async fn send_spans(&self, channel: &mut Channel, message: &[u8]) -> bool {
        let mut delays = RETRY_DELAYS.into_iter();
        loop {
            let Err(error) = channel.send(message).await else { return true };
            match delays.next() {
                Some(delay) if error.is_retryable() && !self.shutdown.is_cancelled() => {
                    self.shutdown.run_until_cancelled(sleep(delay)).await;
                }
                _ => return false,
            }
        }
    }

    async fn export_metrics(&self, settings: Option<MetricSettings>) {
        let Some(MetricSettings { target, interval }) = settings else { return };
        let Sources { render_metrics, clock, .. } = &self.sources;
        let (start, mut channel) = (clock.wall(), Channel::new(target));
        loop {
            let is_last = self.shutdown.run_until_cancelled(sleep(interval)).await.is_none();
            let period = Period { start, now: clock.wall() };
            // They are cumulative, so the next export makes up for one that fails.
            for message in metrics::encode(&render_metrics(), period, &self.resource) {
                if channel.send(&message).await.is_err() {
                    break;
                }
            }
            if is_last {
                return;
            }
        }
    }
}

/// A client that counts its exports, and logs an outage once at its start and once at its end.
struct Channel {
    client: Client,
    is_failing: bool,
}

impl Channel {
    fn new(target: Target) -> Self {
        let signal = target.signal.name();
        [true, false].into_iter().for_each(|is_ok| count_exports(signal, is_ok, 0));
        let collector = target.uri.authority().map(ToString::to_string);
        // Event: OTLP export of traces or metrics has started.
        tracing::info!(event = "otlp_exporting", signal, collector, grpc = target.is_grpc);
        Self { client: Client::new(target), is_failing: false }
    }

    async fn send(&mut self, message: &[u8]) -> Result<(), ExportError> {
        let (result, signal) =
            (self.client.export(message).await, self.client.target.signal.name());
        count_exports(signal, result.is_ok(), 1);
        match (&result, std::mem::replace(&mut self.is_failing, result.is_err())) {
            // Event: OTLP exports started to fail. Logged once per outage.
            // Action: Check the collector and `OTEL_EXPORTER_OTLP_ENDPOINT`.
            (Err(error), false) => tracing::warn!(event = "otlp_export_failed", signal, %error),
            // Event: OTLP exports succeed again.
            (Ok(()), true) => tracing::info!(event = "otlp_export_recovered", signal),
            _ => {}
        }
        result
    }
}
