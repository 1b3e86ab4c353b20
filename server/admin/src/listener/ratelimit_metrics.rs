//! Serves the reference service's Prometheus metrics, followed by all of `/metrics`.

use std::sync::Arc;

use http::request::Parts;
use http::{Method, StatusCode};
use metrics_exporter_prometheus::PrometheusHandle;
use tollgate_reload::ConfigStatus;
use tollgate_service::decide::Decider;
use tollgate_service::http::connection::{Body, Handler};
use tollgate_service::http::web_page;
use tollgate_service::respond::{self, FullResponse};
use tollgate_telemetry::catch_panic::catch_panic;
use tollgate_telemetry::statistics::TimeUnit;

use crate::codes;

/// Answers scrapers.
#[derive(Clone)]
pub struct RatelimitPage {
    /// The source of the stats.
    pub decider: Arc<Decider>,
    /// Renders what the recorder counts.
    pub metrics: PrometheusHandle,
    /// The configuration's load status.
    pub status: ConfigStatus,
    /// The page's path.
    pub path: Arc<str>,
    /// The unit of times.
    pub unit: TimeUnit,
}

impl Handler for RatelimitPage {
    async fn handle(&self, head: Parts, _: Body) -> FullResponse {
        if head.uri.path() != &*self.path {
            return respond::not_found(&self.path);
        }
        if !matches!(head.method, Method::GET | Method::HEAD) {
            return respond::method_not_allowed("GET, HEAD");
        }
        if web_page::is_rebound(&head, head.extensions.get().copied(), &[]) {
            let message = "host name not allowed for browsers; use an IP address or `localhost`";
            return respond::error(codes::PERMISSION_DENIED, message);
        }
        catch_panic(|| respond::text(StatusCode::OK, self.page()), respond::internal)
    }
}

impl RatelimitPage {
    fn page(&self) -> String {
        let loads = self.status.snapshot().loads();
        let mut page = self.decider.statistics().ratelimit_metrics(loads, self.unit);
        page.push_str(&self.decider.render_metrics(&self.metrics));
        page
    }
}
