//! A node, an Envoy that calls it, and an upstream that the Envoy protects.

use std::path::Path;

use anyhow::ensure;
use tollgate_tests::envoy::Envoy;
use tollgate_tests::envoy_bootstrap::Bootstrap;
use tollgate_tests::http::HttpResponse;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;

/// Envoy's default rate-limit domain.
pub(crate) const DOMAIN: &str = "edge";

pub(crate) struct EnvoyFixture {
    pub(crate) envoy: Envoy,
    pub(crate) tollgate: Tollgate,
    pub(crate) upstream: Upstream,
}

impl EnvoyFixture {
    /// Starts all three; `arrange` adds to the bootstrap what the test needs.
    pub(crate) async fn start(
        envoy: &Path,
        limits: &str,
        arrange: impl FnOnce(Bootstrap) -> Bootstrap,
    ) -> anyhow::Result<Self> {
        // A restart refills the limits, which shows that the new process decides.
        let builder = Tollgate::builder().node("data_dir: off");
        let tollgate = builder.limits("edge.yaml", limits).start().await?;
        let upstream = Upstream::start().await?;
        let bootstrap = Bootstrap::new(tollgate.decide_addr(), upstream.address(), DOMAIN);
        let envoy = Envoy::start(envoy, &arrange(bootstrap)).await?;
        Ok(Self { envoy, tollgate, upstream })
    }

    /// Sends a request, expects this status and returns the response.
    pub(crate) async fn expect(
        &self,
        path: &str,
        headers: &[(&str, &str)],
        status: u16,
    ) -> anyhow::Result<HttpResponse> {
        let response = self.envoy.get(path, headers).await?;
        ensure!(response.status == status, "{path} {headers:?}: not {status} but {response:?}");
        Ok(response)
    }

    /// Expects that this many requests have reached the upstream since it started.
    pub(crate) fn expect_received(&self, count: u64) -> anyhow::Result<()> {
        let received = self.upstream.received();
        ensure!(received == count, "{received} requests reached the upstream instead of {count}");
        Ok(())
    }
}
