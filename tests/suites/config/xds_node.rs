//! Fixture: a node configured by environment variables with limits from xDS, and resource builders.

use std::ffi::OsStr;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use prost::Message as _;
use tempfile::TempDir;
use tollgate_proto::message;
use tollgate_proto::xds::{RateLimitConfig, RateLimitDescriptor, RateLimitPolicy, RateLimitUnit};
use tollgate_tests::ads::{Any, FakeAds, RATE_LIMIT_CONFIG, RecordedRequest};
use tollgate_tests::binary;
use tollgate_tests::http;
use tollgate_tests::process::{Process, Signal};
use tollgate_tests::rls::{
    RateLimitRequest, RateLimitResponse, RateLimitServiceClient, admitted, hits, request,
};
use tollgate_tests::startup::{self, Addresses, loopback};
use tollgate_tests::tollgate::{ADMIN_SOCKET_VARIABLE, STOP_TIMEOUT};
use tollgate_tests::wait::{self, Probe};
use tonic::transport::Endpoint;

pub(crate) const TIMEOUT: Duration = Duration::from_secs(20);

/// A limit of this many in a year, on the last of `keys`; a key is `key` or `key=value`.
pub(crate) fn chain(keys: &[&str], number: u32) -> RateLimitDescriptor {
    let mut keys = keys.iter().rev();
    let leaf = keys.next().map(|key| node(key)).unwrap_or_default();
    let limit = RateLimitPolicy {
        unit: RateLimitUnit::Year as i32,
        requests_per_unit: number,
        ..Default::default()
    };
    let leaf = RateLimitDescriptor { rate_limit: Some(limit), ..leaf };
    keys.fold(leaf, |inner, key| RateLimitDescriptor { descriptors: vec![inner], ..node(key) })
}

fn node(text: &str) -> RateLimitDescriptor {
    let (key, value) = text.split_once('=').unwrap_or((text, ""));
    RateLimitDescriptor { key: key.into(), value: value.into(), ..Default::default() }
}

pub(crate) fn resource(domain: &str, descriptors: Vec<RateLimitDescriptor>) -> Any {
    let config = RateLimitConfig { name: domain.into(), domain: domain.into(), descriptors };
    message!(Any { type_url: RATE_LIMIT_CONFIG.into(), value: config.encode_to_vec() })
}

/// Domain with the one rule `k`, good or not.
pub(crate) fn domain(name: &str, number: u32, is_valid: bool) -> Any {
    let mut descriptors = vec![chain(&["k"], number)];
    if !is_valid {
        descriptors.push(chain(&[""], number));
    }
    resource(name, descriptors)
}

/// A running node.
pub(crate) struct XdsNode {
    pub(crate) process: Process,
    pub(crate) decide: SocketAddr,
    pub(crate) http: SocketAddr,
    pub(crate) admin: SocketAddr,
    _dir: TempDir,
}

impl XdsNode {
    /// Starts a node that follows `ads`, with additional variables.
    pub(crate) async fn start(ads: &FakeAds, variables: &[(&str, &str)]) -> anyhow::Result<Self> {
        let url = ads.address().to_string();
        let mut all = vec![("CONFIG_GRPC_XDS_SERVER_URL", &*url)];
        all.extend(variables);
        Self::start_with_env(&all).await
    }

    /// Starts one that follows whatever the variables say.
    pub(crate) async fn start_with_env(variables: &[(&str, &str)]) -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        let mut command = binary::command()?;
        command.arg("serve").env("CONFIG_TYPE", "GRPC_XDS_SOTW").env("LOG_FORMAT", "json");
        command.env(ADMIN_SOCKET_VARIABLE, dir.path().join("admin.sock"));
        loopback(&mut command);
        command.env("TOLLGATE_DATA_DIR", "off");
        // The suite `drain` tests the notice; here it would only delay every stop.
        command.env("TOLLGATE_DRAIN_NOTICE", "0s");
        command.envs(variables.iter().copied());
        Self::ready(command, dir).await
    }

    /// Runs `command` until the node is ready.
    pub(crate) async fn ready(mut command: Command, dir: TempDir) -> anyhow::Result<Self> {
        let mut process = Process::start("tollgate", &mut command)?;
        let Addresses { decide, http, admin } = startup::ready(&mut process).await?;
        Ok(Self { process, decide, http, admin, _dir: dir })
    }

    pub(crate) async fn check(
        &self,
        domain: &str,
        entries: &[(&str, &str)],
    ) -> anyhow::Result<Result<RateLimitResponse, tonic::Status>> {
        self.call(request(domain, entries)).await
    }

    async fn call(
        &self,
        request: RateLimitRequest,
    ) -> anyhow::Result<Result<RateLimitResponse, tonic::Status>> {
        let endpoint = Endpoint::from_shared(format!("http://{}", self.decide))?;
        let mut client = RateLimitServiceClient::new(endpoint.connect().await?);
        Ok(client.should_rate_limit(request).await.map(tonic::Response::into_inner))
    }

    /// The limit that `k` currently matches in this domain, if any. It peeks, so that polling
    /// spends nothing.
    pub(crate) async fn limit(&self, domain: &str) -> anyhow::Result<Option<u32>> {
        let mut peek = request(domain, &[("k", "v")]);
        peek.descriptors.first_mut().context("no descriptor")?.hits_addend = Some(hits(0));
        let response = self.call(peek).await??;
        ensure!(admitted(&response)?, "{response:?}");
        limit_in(&response)
    }

    /// Waits until `k` matches a limit of this number, and spends nothing of it.
    pub(crate) async fn expect(&self, domain: &str, number: u32) -> anyhow::Result<()> {
        let what = format!("limit {number} in {domain}");
        let received = wait::until(&what, TIMEOUT, async || match self.limit(domain).await {
            Ok(limit) if limit == Some(number) => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        });
        received.await.with_context(|| self.process.log_tail())
    }

    /// Waits for a line of the metrics.
    pub(crate) async fn expect_metric(&self, line: &str) -> anyhow::Result<()> {
        http::wait_metric(self.admin, line, TIMEOUT).await
    }

    pub(crate) async fn stop(mut self) -> anyhow::Result<()> {
        self.process.signal(Signal::Terminate)?;
        let exit = self.process.wait_exit(STOP_TIMEOUT).await?;
        ensure!(exit.success(), "{exit}");
        Ok(())
    }
}

/// The matched limit's requests per unit.
fn limit_in(response: &RateLimitResponse) -> anyhow::Result<Option<u32>> {
    let first = response.statuses.first().context("no status")?;
    Ok(first.current_limit.as_ref().map(|limit| limit.requests_per_unit))
}

/// Waits until the server has seen this many requests, and gives them.
pub(crate) async fn wait_requests(
    ads: &FakeAds,
    count: usize,
) -> anyhow::Result<Vec<RecordedRequest>> {
    wait::until("requests", TIMEOUT, async || {
        let received = ads.recorded();
        if received.len() >= count {
            Probe::Ready(received)
        } else {
            Probe::NotYet(format!("{received:?}"))
        }
    })
    .await
}

/// A path as a variable's value.
pub(crate) fn text(path: &Path) -> &str {
    let path: &OsStr = path.as_os_str();
    path.to_str().unwrap_or_default()
}
