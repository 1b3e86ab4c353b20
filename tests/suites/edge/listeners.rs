//! One edge with several listeners and protocols: curl and gRPC against real processes.

use std::fs;
use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tollgate_tests::certificates::{SanType, TestCa};
use tollgate_tests::process::Signal;
use tollgate_tests::skip::skip;
use tollgate_tests::tollgate::{Builder, Tollgate};
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};

/// Wait timeout, sized for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The listeners of [`Fixture`], in their order.
const ADDRESSES: [&str; 5] = ["edge", "edge_2", "edge_3", "edge_4", "edge_5"];

/// A node with one listener of each kind: TLS, plaintext, `https` redirect, PROXY protocol, and
/// mutual TLS for partners.
struct Fixture {
    node: Tollgate,
    upstream: Upstream,
}

impl Fixture {
    async fn start() -> anyhow::Result<Self> {
        let (upstream, authority) = (Upstream::start().await?, TestCa::new()?);
        let others = "{address: \"127.0.0.1:0\"}, \
            {address: \"127.0.0.1:0\", redirect_to_https: true}, \
            {address: \"127.0.0.1:0\", proxy_protocol: true, trusted_proxies: [127.0.0.1]}, \
            {address: \"127.0.0.1:0\", tls: {cert: partners.crt, key: partners.key, client_ca: ca.crt, \
             client_auth: require}}";
        let keys = format!(
            "tls: {{cert: edge.crt, key: edge.key}}, additional_addresses: [{others}], \
             client_address_from: x_forwarded_for"
        );
        let node = Tollgate::builder().edge(&keys).sections(&format!(
            "upstreams: {{there: {{endpoints: [\"{}\"]}}}}
routes:
  - id: all
    match: {{path: /*}}
    auth: none
    upstream: {{service: there}}
    request_headers: {{set: {{x-scheme: \"{{scheme}}\"}}}}
",
            upstream.address()
        ));
        let node = with_certificates(node, &authority)?.start().await?;
        Ok(Self { node, upstream })
    }

    fn addresses(&self) -> anyhow::Result<[SocketAddr; 5]> {
        let all = ADDRESSES.iter().map(|name| self.node.address_of(name));
        let all: Vec<_> = all.collect::<anyhow::Result<_>>()?;
        all.try_into().ok().context("five addresses")
    }

    /// curl's output for `url`: HTTP version, status, redirect target and error.
    fn curl(&self, url: &str, arguments: &[&str]) -> anyhow::Result<String> {
        let mut curl = Command::new("curl");
        curl.args(["-q", "-s", "-S", "--max-time", "20", "-o", "/dev/null", "--noproxy", "*"]);
        curl.args(["-w", "%{http_version} %{http_code} %{redirect_url}"]).args(arguments).arg(url);
        let output = curl.current_dir(self.node.dir()).output()?;
        let error = String::from_utf8_lossy(&output.stderr).into_owned();
        Ok(format!("{}{error}", String::from_utf8_lossy(&output.stdout)).trim().to_owned())
    }
}

fn with_certificates(mut node: Builder, authority: &TestCa) -> anyhow::Result<Builder> {
    let address = SanType::IpAddress([127, 0, 0, 1].into());
    for name in ["edge", "partners", "client"] {
        let issued = authority.issue_as(std::slice::from_ref(&address), name, false)?;
        node = node.file(&format!("{name}.crt"), &issued.cert);
        node = node.file(&format!("{name}.key"), &issued.key);
    }
    Ok(node.file("ca.crt", &authority.pem()))
}

fn has_curl(name: &str) -> bool {
    let version = Command::new("curl").arg("--version").output();
    let version = version.map(|it| String::from_utf8_lossy(&it.stdout).into_owned());
    let has_it = version.is_ok_and(|version| version.contains("HTTP2"));
    if !has_it {
        skip(name, "there is no curl that speaks HTTP/2");
    }
    has_it
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_listener_serves_every_http_version() -> anyhow::Result<()> {
    if !has_curl("edge::listeners::every_listener_serves_every_http_version") {
        return Ok(());
    }
    let fixture = Fixture::start().await?;
    let [secure, clear, moved, proxied, partners] = fixture.addresses()?;
    let ca = ["--cacert", "ca.crt"];
    let client_cert = ["--cacert", "ca.crt", "--cert", "client.crt", "--key", "client.key"];
    // Including clients without ALPN.
    let versions = [
        (&["--http1.0"][..], "1"),
        (&["--http1.1"], "1.1"),
        (&["--http2"], "2"),
        (&["--http2-prior-knowledge"], "2"),
        (&["--http1.1", "--no-alpn"], "1.1"),
        (&["--http2-prior-knowledge", "--no-alpn"], "2"),
    ];
    for (scheme, address, more, is_served) in [
        ("https", secure, &ca[..], true),
        ("http", clear, &[], true),
        ("http", moved, &[], false),
        ("http", proxied, &["--haproxy-protocol"], true),
        ("https", partners, &client_cert, true),
    ] {
        for (version, negotiated) in versions {
            // Plaintext has no negotiation, and an `h2c` upgrade is ignored.
            let is_upgrade = scheme == "http" && version == ["--http2"];
            let negotiated = if is_upgrade { "1.1" } else { negotiated };
            let url = format!("{scheme}://{address}/a?b=c");
            let printed = fixture.curl(&url, &[more, version].concat())?;
            if !is_served {
                let expected = format!("{negotiated} 308 https://{secure}/a?b=c");
                ensure!(
                    printed == expected,
                    "{url} {version:?}: {printed:?} instead of {expected:?}"
                );
                continue;
            }
            ensure!(printed == format!("{negotiated} 200"), "{url} {version:?}: {printed:?}");
            let received = fixture.upstream.take_last()?.headers;
            for (name, expected) in [
                ("x-forwarded-port", &*address.port().to_string()),
                ("x-forwarded-proto", scheme),
                ("x-scheme", scheme),
            ] {
                ensure!(received[name] == expected, "{url} {version:?}: {name} in {received:?}");
            }
        }
    }
    // Each listener enforces its own requirements.
    let printed = fixture.curl(&format!("https://{partners}/"), &ca)?;
    ensure!(printed.contains(" 000"), "without a certificate: {printed}");
    let printed = fixture.curl(&format!("http://{proxied}/"), &[])?;
    ensure!(printed.contains(" 000"), "without the PROXY protocol: {printed}");
    Ok(())
}

#[tokio::test]
async fn status_and_metrics_cover_every_listener() -> anyhow::Result<()> {
    let fixture = Fixture::start().await?;
    let addresses = fixture.addresses()?;
    let _open = [TcpStream::connect(addresses[1]).await?, TcpStream::connect(addresses[1]).await?];
    wait::until("two connections of one address", TIMEOUT, async || {
        let mut status = match fixture.node.command_line() {
            Ok(status) => status,
            Err(error) => return Probe::Never(error.to_string()),
        };
        let output = status.args(["status", "-o", "json"]).output();
        let printed = output.map(|it| String::from_utf8_lossy(&it.stdout).into_owned());
        let printed = printed.unwrap_or_default();
        let status: Value = serde_json::from_str(&printed).unwrap_or_default();
        let all = status["listeners"].as_array().cloned().unwrap_or_default();
        let of_edge =
            all.iter().filter(|one| one["name"].as_str().is_some_and(|it| it.starts_with("edge")));
        let seen: Vec<_> = of_edge
            .map(|one| {
                let (name, address) = (one["name"].as_str(), one["address"].as_str());
                let has_tls = !one["tls"].is_null();
                (
                    name.unwrap_or_default(),
                    address.unwrap_or_default(),
                    one["connections"].as_u64(),
                    has_tls,
                )
            })
            .collect();
        let expected: Vec<_> = ADDRESSES
            .iter()
            .zip(&addresses)
            .zip([(0, true), (2, false), (0, false), (0, false), (0, true)])
            .map(|((name, address), (connections, has_tls))| {
                (*name, address.to_string(), Some(connections), has_tls)
            })
            .collect();
        let is_expected =
            seen.iter().map(|(a, b, c, d)| (*a, (*b).to_owned(), *c, *d)).eq(expected);
        if is_expected { Probe::Ready(()) } else { Probe::NotYet(printed) }
    })
    .await?;
    let response = fixture.node.admin_get("/metrics").await?;
    let metrics = response.text();
    for line in [
        "tollgate_connections{listener=\"edge_2\"} 2",
        "tollgate_tls_last_reload_success{listener=\"edge_5\"} 1",
    ] {
        ensure!(metrics.contains(line), "{line} is not in\n{metrics}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn listener_certificates_reload_independently() -> anyhow::Result<()> {
    let name = "edge::listeners::listener_certificates_reload_independently";
    if !has_curl(name) {
        return Ok(());
    }
    let fixture = Fixture::start().await?;
    let [secure, .., partners] = fixture.addresses()?;
    let newer = TestCa::new()?;
    let address = SanType::IpAddress([127, 0, 0, 1].into());
    let issued = newer.issue_as(&[address], "partners", false)?;
    for (file, text) in
        [("partners.crt", &issued.cert), ("partners.key", &issued.key), ("newer.crt", &newer.pem())]
    {
        fs::write(fixture.node.dir().join(file), text)?;
    }
    wait::until("the new certificate", TIMEOUT, async || {
        let client_cert = ["--cacert", "newer.crt", "--cert", "client.crt", "--key", "client.key"];
        match fixture.curl(&format!("https://{partners}/"), &client_cert) {
            Ok(printed) if printed.ends_with(" 200") => Probe::Ready(()),
            printed => Probe::NotYet(format!("{printed:?}")),
        }
    })
    .await?;
    let printed = fixture.curl(&format!("https://{secure}/"), &["--cacert", "ca.crt"])?;
    ensure!(printed == "2 200", "the other address keeps its own: {printed}");
    Ok(())
}

/// Requests in flight on any listener are answered.
#[tokio::test]
async fn shutdown_drains_every_listener() -> anyhow::Result<()> {
    let mut fixture = Fixture::start().await?;
    let [_, clear, moved, ..] = fixture.addresses()?;
    let mut open = Vec::new();
    for address in [clear, moved] {
        let mut stream = TcpStream::connect(address).await?;
        stream.write_all(b"GET / HTTP/1.1\r\nhost: a\r\n\r\n").await?;
        open.push(stream);
    }
    fixture.node.process().signal(Signal::Terminate)?;
    for (mut stream, status) in open.into_iter().zip([200, 308]) {
        let mut response = String::new();
        stream.read_to_string(&mut response).await?;
        ensure!(response.starts_with(&format!("HTTP/1.1 {status}")), "{response:?}");
    }
    fixture.node.wait_clean_exit().await
}
