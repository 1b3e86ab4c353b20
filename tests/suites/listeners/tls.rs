//! TLS and Unix sockets between a real Envoy and Tollgate: mutual TLS, certificate renewal under
//! load, and maximum connection age.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tollgate_tests::certificates::{IssuedCert, TestCa};
use tollgate_tests::envoy::{self, Envoy};
use tollgate_tests::envoy_bootstrap::{Bootstrap, ClientTls};
use tollgate_tests::envoy_route::{Route, generic_key};
use tollgate_tests::printed::has_values;
use tollgate_tests::tollgate::{Builder, Tollgate};
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};

use crate::listeners::envoy_load::{DECISION_TIMEOUT, Load};

const LIMITS: &str = "
domain: edge
descriptors:
  - {key: generic_key, value: many, rate_limit: {unit: year, requests_per_unit: 1000000}}
  - {key: generic_key, value: one, rate_limit: {unit: year, requests_per_unit: 1}}
";

/// The name in the node's certificate.
const NODE: &str = "node.test";

/// Timeout for the node or Envoy to notice a change.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Responses to await before and after each event under load.
const STEADY: usize = 60;

/// A CA, a directory for certificates, and the Envoy binary.
struct Fixture {
    authority: TestCa,
    dir: tempfile::TempDir,
    binary: PathBuf,
}

impl Fixture {
    /// None where there is no Envoy.
    fn new(name: &str) -> anyhow::Result<Option<Self>> {
        let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(None) };
        let fixture = Self { authority: TestCa::new()?, dir: tempfile::tempdir()?, binary };
        fs::write(fixture.path("ca.pem"), fixture.authority.pem())?;
        Ok(Some(fixture))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// A certificate that is mounted as `node`, version by version.
    fn mount(&self, version: &str) -> anyhow::Result<IssuedCert> {
        let issued = self.authority.issue(NODE)?;
        issued.mount(self.dir.path(), "node", version)?;
        Ok(issued)
    }

    /// Writes a certificate for Envoy.
    fn pair(&self, authority: &TestCa, name: &str) -> anyhow::Result<[PathBuf; 2]> {
        let issued = authority.issue(name)?;
        let [cert, key] = ["crt", "key"].map(|kind| self.path(&format!("{name}.{kind}")));
        fs::write(&cert, issued.cert)?;
        fs::write(&key, issued.key)?;
        Ok([cert, key])
    }

    /// A node with the mounted certificate, and more keys in its section `tls`.
    fn node(&self, more: &str) -> Builder {
        let [cert, key] = ["node.crt", "node.key"].map(|name| self.path(name));
        let (cert, key) = (cert.display(), key.display());
        let tls = format!("tls: {{cert: {cert}, key: {key}{more}}}");
        Tollgate::builder().limits("edge.yaml", LIMITS).decide(&tls)
    }

    fn client(&self, pair: Option<[PathBuf; 2]>, alpn: bool) -> ClientTls {
        ClientTls { ca: self.path("ca.pem"), pair, alpn }
    }

    async fn envoy(&self, bootstrap: Bootstrap) -> anyhow::Result<Envoy> {
        let route = |path: &str, value| Route::new(path).descriptor(&[generic_key(value)]);
        let bootstrap = bootstrap.route(route("/many", "many")).route(route("/one", "one"));
        Envoy::start(&self.binary, &bootstrap.failure_mode_deny().with_timeout(DECISION_TIMEOUT))
            .await
    }
}

/// Expects decisions: one passes, the next is over.
async fn expect_decisions(envoy: &Envoy) -> anyhow::Result<()> {
    for status in [200, 429, 429] {
        let response = envoy.get("/one", &[]).await?;
        ensure!(response.status == status, "not {status} but {response:?}");
    }
    Ok(())
}

/// Waits for a line of the node's metrics.
async fn wait_metric(node: &Tollgate, line: &str) -> anyhow::Result<()> {
    tollgate_tests::http::wait_metric(node.admin_addr(), line, TIMEOUT).await
}

#[tokio::test]
async fn tls_needs_neither_sni_nor_alpn() -> anyhow::Result<()> {
    let name = "listeners::tls::tls_needs_neither_sni_nor_alpn";
    let Some(fixture) = Fixture::new(name)? else { return Ok(()) };
    fixture.mount("1")?;
    for alpn in [false, true] {
        let node = fixture.node("").start().await?;
        let upstream = Upstream::start().await?;
        let bootstrap = Bootstrap::new(node.decide_addr(), upstream.address(), "edge");
        let envoy = fixture.envoy(bootstrap.tls(fixture.client(None, alpn))).await?;
        expect_decisions(&envoy).await?;
        // A plaintext client gets no response.
        let mut plaintext = TcpStream::connect(node.decide_addr()).await?;
        plaintext.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await?;
        let mut received = Vec::new();
        let ended = tokio::time::timeout(TIMEOUT, plaintext.read_to_end(&mut received)).await;
        // An alert of TLS (RFC 8446 §6), or nothing: no frame of HTTP/2.
        ensure!(ended.is_ok() && received.first().is_none_or(|kind| *kind == 21), "{received:?}");
        wait_metric(&node, r#"tollgate_tls_handshake_failures_total{listener="decide"} 1"#).await?;
    }
    Ok(())
}

#[tokio::test]
async fn client_certificate_san_is_enforced() -> anyhow::Result<()> {
    let name = "listeners::tls::client_certificate_san_is_enforced";
    let Some(fixture) = Fixture::new(name)? else { return Ok(()) };
    fixture.mount("1")?;
    let ca = fixture.path("ca.pem");
    let keys =
        format!(", client_ca: {}, client_auth: require, client_sans: [envoy.infra]", ca.display());
    let node = fixture.node(&keys).start().await?;
    let upstream = Upstream::start().await?;
    let bootstrap = || Bootstrap::new(node.decide_addr(), upstream.address(), "edge");
    let foreign_ca = TestCa::new()?;
    for pair in [
        None,
        Some(fixture.pair(&fixture.authority, "other.infra")?),
        Some(fixture.pair(&foreign_ca, "envoy.infra")?),
    ] {
        let envoy = fixture.envoy(bootstrap().tls(fixture.client(pair.clone(), true))).await?;
        let response = envoy.get("/one", &[]).await?;
        ensure!(response.status == 500, "{pair:?} was let in: {response:?}");
    }
    ensure!(upstream.received() == 0);
    let own = fixture.pair(&fixture.authority, "envoy.infra")?;
    expect_decisions(&fixture.envoy(bootstrap().tls(fixture.client(Some(own), true))).await?).await
}

#[tokio::test]
async fn missing_optional_certificate_is_counted() -> anyhow::Result<()> {
    let name = "listeners::tls::missing_optional_certificate_is_counted";
    let Some(fixture) = Fixture::new(name)? else { return Ok(()) };
    fixture.mount("1")?;
    let keys = format!(", client_ca: {}", fixture.path("ca.pem").display());
    let node = fixture.node(&keys).decide("anonymous: true").start().await?;
    let upstream = Upstream::start().await?;
    let bootstrap = || Bootstrap::new(node.decide_addr(), upstream.address(), "edge");
    let own = fixture.pair(&fixture.authority, "envoy.infra")?;
    let authenticated = fixture.envoy(bootstrap().tls(fixture.client(Some(own), false))).await?;
    ensure!(authenticated.get("/many", &[]).await?.status == 200);
    wait_metric(&node, r#"tollgate_unauthenticated_peers_total{listener="decide"} 0"#).await?;
    let anonymous = fixture.envoy(bootstrap().tls(fixture.client(None, false))).await?;
    ensure!(anonymous.get("/many", &[]).await?.status == 200);
    wait_metric(&node, r#"tollgate_unauthenticated_peers_total{listener="decide"} 1"#).await
}

#[tokio::test]
async fn renewal_under_load_rejects_broken_certificate() -> anyhow::Result<()> {
    let name = "listeners::tls::renewal_under_load_rejects_broken_certificate";
    let Some(fixture) = Fixture::new(name)? else { return Ok(()) };
    let first = fixture.mount("1")?;
    // Connections end often, so that many handshakes fall into the renewal.
    let node = fixture.node("").decide("max_connection_age: 300ms").start().await?;
    let upstream = Upstream::start().await?;
    let bootstrap = Bootstrap::new(node.decide_addr(), upstream.address(), "edge");
    let envoy = fixture.envoy(bootstrap.tls(fixture.client(None, true))).await?;
    let load = Load::new(&envoy, "/many");
    load.expect_no_failures(async {
        load.wait_responses(STEADY).await?;
        ensure!(first.matches_der(&fixture.authority.server_cert(node.decide_addr(), NODE).await?));
        let second = fixture.mount("2")?;
        wait_certificate(&fixture, &node, &second).await?;
        load.wait_responses(STEADY).await?;
        // A new key without its certificate, as in a half-finished update.
        let broken = fixture.authority.issue(NODE)?;
        fs::write(fixture.path("..2/node.key"), &broken.key)?;
        wait_metric(&node, r#"tollgate_tls_last_reload_success{listener="decide"} 0"#).await?;
        node.wait_events("tls_rejected", 1).await?;
        ensure!(
            second.matches_der(&fixture.authority.server_cert(node.decide_addr(), NODE).await?)
        );
        load.wait_responses(STEADY).await?;
        fs::write(fixture.path("..2/node.crt"), &broken.cert)?;
        wait_certificate(&fixture, &node, &broken).await?;
        wait_metric(&node, r#"tollgate_tls_last_reload_success{listener="decide"} 1"#).await?;
        load.wait_responses(STEADY).await
    })
    .await?;
    let connections = envoy.counter("cluster.tollgate.upstream_cx_total").await?;
    ensure!(connections > 2, "Envoy has connected only {connections} times: ages do nothing");
    Ok(())
}

/// Waits until the node presents this certificate to new connections.
async fn wait_certificate(
    fixture: &Fixture,
    node: &Tollgate,
    issued: &IssuedCert,
) -> anyhow::Result<()> {
    wait::until("the new certificate", TIMEOUT, async || {
        match fixture.authority.server_cert(node.decide_addr(), NODE).await {
            Ok(presented) if issued.matches_der(&presented) => Probe::Ready(()),
            Ok(_) => Probe::NotYet("another one".into()),
            Err(error) => Probe::Never(format!("{error:#}")),
        }
    })
    .await
}

#[tokio::test]
async fn connection_age_limit_fails_no_calls() -> anyhow::Result<()> {
    let name = "listeners::tls::connection_age_limit_fails_no_calls";
    let Some(fixture) = Fixture::new(name)? else { return Ok(()) };
    let node = Tollgate::builder().limits("edge.yaml", LIMITS);
    let node = node.decide("max_connection_age: 100ms").start().await?;
    let upstream = Upstream::start().await?;
    let bootstrap = Bootstrap::new(node.decide_addr(), upstream.address(), "edge");
    let envoy = fixture.envoy(bootstrap).await?;
    let load = Load::new(&envoy, "/many");
    load.expect_no_failures(async {
        wait::until("ten connections", TIMEOUT, async || {
            let connections = envoy.counter("cluster.tollgate.upstream_cx_total").await;
            match connections {
                Ok(connections) if connections >= 10 => Probe::Ready(()),
                connections => Probe::NotYet(format!("{connections:?}")),
            }
        })
        .await
    })
    .await
}

#[tokio::test]
async fn unix_socket_serves_and_is_removed() -> anyhow::Result<()> {
    let name = "listeners::tls::unix_socket_serves_and_is_removed";
    let Some(fixture) = Fixture::new(name)? else { return Ok(()) };
    let socket = fixture.path("rls.sock");
    // A socket that a killed process left.
    drop(std::os::unix::net::UnixListener::bind(&socket)?);
    let builder = |socket: &Path| {
        let keys = format!("socket: {}", socket.display());
        Tollgate::builder().limits("edge.yaml", LIMITS).decide(&keys)
    };
    let mut node = builder(&socket).start().await?;
    let second = builder(&socket).start().await.err().context("two nodes share a socket")?;
    ensure!(
        has_values(&format!("{second:#}"), &["error:", &socket.to_string_lossy()]),
        "{second:#}"
    );
    let upstream = Upstream::start().await?;
    let bootstrap = Bootstrap::new(node.decide_addr(), upstream.address(), "edge");
    let envoy = fixture.envoy(bootstrap.pipe(&socket)).await?;
    expect_decisions(&envoy).await?;
    node.stop().await?;
    ensure!(!socket.exists());
    Ok(())
}

#[tokio::test]
async fn the_http_listener_speaks_tls_too() -> anyhow::Result<()> {
    let authority = TestCa::new()?;
    let issued = authority.issue(NODE)?;
    let node = Tollgate::builder().file("a.crt", &issued.cert).file("a.key", &issued.key);
    let mut node = node.http("tls: {cert: a.crt, key: a.key}").start().await?;
    ensure!(issued.matches_der(&authority.server_cert(node.http_addr(), NODE).await?));
    ensure!(node.http_get("/healthcheck").await.is_err());
    // A stalled handshake blocks neither other clients nor shutdown.
    let silent = TcpStream::connect(node.http_addr()).await?;
    ensure!(issued.matches_der(&authority.server_cert(node.http_addr(), NODE).await?));
    node.stop().await?;
    drop(silent);
    let cut_off = |event: &serde_json::Value| event["event"] == "drain_cut_off";
    ensure!(!node.log().iter().any(cut_off), "{:?}", node.log());
    Ok(())
}
