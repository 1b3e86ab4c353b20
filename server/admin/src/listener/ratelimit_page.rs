//! The page of the reference service's Prometheus names, and behind them all of `/metrics`.

use std::sync::Arc;

use http::request::Parts;
use http::{Method, StatusCode};
use metrics_exporter_prometheus::PrometheusHandle;
use tollgate_reload::ConfigStatus;
use tollgate_service::decide::Decider;
use tollgate_service::http::answer::{self, Answer};
use tollgate_service::http::connection::{Body, Handle};
use tollgate_telemetry::guard::guarded;
use tollgate_telemetry::metrics;
use tollgate_telemetry::statistics::TimeUnit;

/// Answers scrapers.
#[derive(Clone)]
pub struct RatelimitPage {
    /// Whose figures are shown.
    pub decider: Arc<Decider>,
    /// Renders what the recorder counts.
    pub metrics: PrometheusHandle,
    /// How the configuration fares.
    pub status: ConfigStatus,
    /// Where the page stands.
    pub path: Arc<str>,
    /// The unit of times.
    pub unit: TimeUnit,
}

impl Handle for RatelimitPage {
    async fn handle(&self, head: Parts, _: Body) -> Answer {
        if head.uri.path() != &*self.path {
            return answer::not_found(&self.path);
        }
        if !matches!(head.method, Method::GET | Method::HEAD) {
            return answer::method_not_allowed("GET, HEAD");
        }
        guarded(|| answer::text(StatusCode::OK, self.page()), answer::internal)
    }
}

impl RatelimitPage {
    fn page(&self) -> String {
        let loads = self.status.snapshot().loads();
        let mut page = self.decider.statistics().ratelimit_metrics(loads, self.unit);
        page.push_str(&metrics::process());
        page.push_str(&metrics::rendered(
            &self.metrics,
            &self.decider.totals(),
            self.decider.statistics(),
        ));
        page
    }
}
