//! The declaration of a metric. It is the one source of its `HELP` line and of its row in
//! `docs/reference/metrics.md`.

use metrics::{describe_counter, describe_gauge, describe_histogram};

tollgate_core::named_enum! {
    /// A Prometheus metric type. The names appear in a `TYPE` line.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Kind {
        /// A value that only increases.
        Counter = "counter",
        /// A value that goes up and down.
        Gauge = "gauge",
        /// Observations in buckets.
        Histogram = "histogram",
    }
}

/// One declared metric.
#[derive(Clone, Copy, Debug)]
pub struct Metric {
    /// The exported name.
    pub name: &'static str,
    /// The type.
    pub kind: Kind,
    /// The description, from the declaration's doc comment.
    pub help: &'static str,
    /// Each label's name and, in Markdown, its values. Those are empty if the name is clear enough.
    pub labels: &'static [(&'static str, &'static str)],
}

/// Declares a constant with the name of each metric, and lists them all in `METRICS`.
#[macro_export]
macro_rules! declare_metrics {
    ($(
        $(#[doc = $help:literal])+
        $visibility:vis $constant:ident: $kind:ident = $name:literal
        $({ $($label:ident: $values:literal),+ $(,)? })?;
    )+) => {
        $($(#[doc = $help])+ $visibility const $constant: &str = $name;)+

        pub(crate) const METRICS: &[$crate::metrics::catalog::Metric] = &[$(
            $crate::metrics::catalog::Metric {
                name: $constant,
                kind: $crate::metrics::catalog::Kind::$kind,
                help: concat!($($help),+).trim_ascii_start(),
                labels: &[$($((stringify!($label), $values)),+)?],
            }
        ),+];
    };
}

/// Registers the descriptions with the process's recorder.
pub fn describe(metrics: &[Metric]) {
    for &Metric { name, kind, help, .. } in metrics {
        match kind {
            Kind::Counter => describe_counter!(name, help),
            Kind::Gauge => describe_gauge!(name, help),
            Kind::Histogram => describe_histogram!(name, help),
        }
    }
}
