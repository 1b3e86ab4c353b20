//! gRPC health: the standard service, for the whole server and for `ratelimit`.

use tonic_health::ServingStatus;
use tonic_health::pb::health_server::HealthServer;
use tonic_health::server::{HealthReporter, HealthService};

/// The name under which Envoy's rate-limit service is known to health checkers.
pub const SERVICE_NAME: &str = "ratelimit";

/// The status reported to health checkers.
#[derive(Clone, Debug)]
pub struct Health {
    reporter: HealthReporter,
}

impl Health {
    /// Serving, under the empty name and under [`SERVICE_NAME`].
    pub async fn serving() -> Self {
        let health = Self::not_ready().await;
        health.resume().await;
        health
    }

    /// Serving under the empty name only: the process lives, but wants no traffic yet.
    pub async fn not_ready() -> Self {
        let reporter = HealthReporter::new();
        reporter.set_service_status("", ServingStatus::Serving).await;
        reporter.set_service_status(SERVICE_NAME, ServingStatus::NotServing).await;
        Self { reporter }
    }

    /// Reports SERVING under both names.
    pub async fn resume(&self) {
        for name in [SERVICE_NAME, ""] {
            self.reporter.set_service_status(name, ServingStatus::Serving).await;
        }
    }

    /// Reports NOT_SERVING under both names, so checkers that name no service see it too.
    pub async fn stop(&self) {
        for name in [SERVICE_NAME, ""] {
            self.reporter.set_service_status(name, ServingStatus::NotServing).await;
        }
    }

    /// The service that answers.
    pub fn service(&self) -> HealthServer<HealthService> {
        HealthServer::new(HealthService::from_health_reporter(self.reporter.clone()))
    }
}
