//! The log events of this crate.

pub(crate) use tollgate_runtime::log;

tollgate_runtime::declare_events! {
    Telemetry {
        /// OTLP exports started to fail. Logged once per outage. Action: Check the collector and
        /// `OTEL_EXPORTER_OTLP_ENDPOINT`.
        pub(crate) OTLP_EXPORT_FAILED = WARN "otlp_export_failed" [signal, error],
        /// OTLP exports succeed again.
        pub(crate) OTLP_EXPORT_RECOVERED = INFO "otlp_export_recovered" [signal],
        /// OTLP export of traces or metrics has started.
        pub(crate) OTLP_EXPORTING = INFO "otlp_exporting" [signal, collector, grpc],
        /// The last OTLP export did not finish within 2 s at shutdown, so its data is lost. Action:
        /// None, unless it recurs: then check the collector.
        pub(crate) OTLP_NOT_FLUSHED = WARN "otlp_not_flushed" [],
        /// The OTLP exporter's thread had panicked; logged at shutdown. Action: Report a bug with
        /// the panic message.
        pub(crate) OTLP_PANICKED = ERROR "otlp_panicked" [],
        /// The collector rejected some spans or data points, or sent a warning. Repeats are logged
        /// once a minute. Action: Follow the collector's `reason`.
        pub(crate) OTLP_PARTIAL_SUCCESS = WARN "otlp_partial_success" [signal, rejected, reason],
        /// An `OTEL_*` variable is invalid or unsupported and has no effect. Action: Correct or
        /// unset the variable in the message.
        pub(crate) OTLP_VARIABLE_IGNORED = WARN "otlp_variable_ignored" [],
    }
}
