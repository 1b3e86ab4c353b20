//! Client certificates at the edge: their names, and their revocation.

use std::fs;
use std::net::SocketAddr;

use ::http::{HeaderMap, HeaderValue, Method};
use anyhow::ensure;
use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use tempfile::TempDir;
use tollgate_tests::certificates::{IssuedCert, SanType, TestCa};
use tollgate_tests::http;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;

use crate::edge::standalone::{StandaloneEdge, config_dir_with};

const SECTIONS: &str = r#"providers:
  mesh: {certificate: {trust: ["spiffe://prod/", "CN=device-*"]}}
  web: {certificate: {trust: [web.test]}}
requirements: {either: {any: [mesh, web]}}
routes:
  - {id: api, auth: either, allow: "identity.user in request.headers['x-expected']", direct_response: {body: ok}}
upstreams:
  unused: {endpoints: ['127.0.0.1:1']}
"#;

async fn start(ca: &TestCa) -> anyhow::Result<Tollgate> {
    start_with(ca, "client_crl: ca.crl").await
}

async fn start_with(ca: &TestCa, crl: &str) -> anyhow::Result<Tollgate> {
    start_node(ca, crl, SECTIONS).await
}

async fn start_node(ca: &TestCa, crl: &str, sections: &str) -> anyhow::Result<Tollgate> {
    let server = ca.issue("edge")?;
    let node = Tollgate::builder()
        .file("edge.crt", &server.cert)
        .file("edge.key", &server.key)
        .file("ca.crt", &ca.pem())
        .file("ca.crl", &ca.crl(&[])?)
        .edge(&format!("tls: {{cert: edge.crt, key: edge.key, client_ca: ca.crt, {crl}}}"));
    node.http("forward_auth: {proxies: [127.0.0.1], certificate_header: x-tls}")
        .sections(sections)
        .start()
        .await
}

async fn status(
    ca: &TestCa,
    edge: SocketAddr,
    client: &IssuedCert,
    user: &str,
) -> anyhow::Result<u16> {
    let stream = ca.connect_as(edge, "edge", Some(client), &[]).await?;
    let headers = [("x-expected", user)];
    let response = http::send_over(stream, edge, Method::GET, "/", &headers, Bytes::new()).await?;
    Ok(response.status.as_u16())
}

async fn start_edge(node: &Tollgate, sections: &str) -> anyhow::Result<(StandaloneEdge, TempDir)> {
    let dir = config_dir_with(node.decide_addr(), sections)?;
    let file = dir.path().join("edge.yaml");
    let tls = format!(
        "tls: {{cert: '{0}/edge.crt', key: '{0}/edge.key', client_ca: '{0}/ca.crt'}}, decision_service",
        node.dir().display()
    );
    fs::write(&file, fs::read_to_string(&file)?.replace("decision_service", &tls))?;
    Ok((StandaloneEdge::start(&dir, &[]).await?, dir))
}

const SOURCES: &str = "providers:
  direct: {certificate: {trust: [web.test], from: forward_auth}}
  proxied: {certificate: {trust: [web.test], from: xfcc, proxies: [192.0.2.1]}}
authorization:
  path_suffixes: false
  headers:
    x-whole: identity.certificate
    x-name: identity.certificate.name
    x-subject: identity.certificate.subject
    x-hash: identity.certificate.fingerprint
routes:
  - {id: direct, auth: direct, upstream: api}
  - {id: proxied, match: {path: /proxied}, auth: proxied}
  - {id: open, match: {path: /open}, auth: none, upstream: api}
upstreams:
";

#[tokio::test]
async fn upstreams_get_the_accepted_certificate() -> anyhow::Result<()> {
    let (ca, api) = (TestCa::new()?, Upstream::start().await?);
    let sections = format!("{SOURCES}  api: {{endpoints: ['{}']}}\n", api.address());
    let node = start_node(&ca, "", &sections).await?;
    let (standalone, _dir) = start_edge(&node, &sections).await?;
    let names = [SanType::DnsName("other".try_into()?), SanType::DnsName("web.test".try_into()?)];
    let client = ca.issue_as(&names, "device-1", false)?;
    let whole: String = client.cert.lines().filter(|line| !line.starts_with('-')).collect();
    let hash = digest(&SHA256, &STANDARD.decode(&whole)?);
    let hash = hash.as_ref().iter().map(|it| format!("{it:02x}")).collect::<Vec<_>>().concat();
    let expected = [&*whole, "web.test", "CN=device-1", &hash];
    let forged = ["x-whole", "x-name", "x-subject", "x-hash"].map(|name| (name, "forged"));
    let found = |all: &HeaderMap| {
        forged.map(|(name, _)| all.get(name).cloned().unwrap_or(HeaderValue::from_static("")))
    };
    for edge in [node.edge_addr()?, standalone.address] {
        for (path, expected) in [("/", expected), ("/open", [""; 4])] {
            let stream = ca.connect_as(edge, "edge", Some(&client), &[]).await?;
            http::send_over(stream, edge, Method::GET, path, &forged, Bytes::new()).await?;
            assert_eq!(found(&api.take_last()?.headers), expected, "{path}");
        }
    }
    // The client has written the first element.
    let other = ca.issue("web.test")?.cert.replace('\n', "%0A");
    let xfcc = |last: &str| format!("Cert=\"{other}\",{last}");
    for (path, value, expected) in [
        ("/", whole.clone(), expected),
        ("/proxied", xfcc(&format!("Cert=\"{whole}\"")), expected),
        ("/proxied", xfcc("DNS=web.test"), ["", "web.test", "", ""]),
    ] {
        let headers = [
            ("x-forwarded-method", "GET"),
            ("x-forwarded-host", "a"),
            ("x-forwarded-uri", path),
            ("x-forwarded-for", "192.0.2.1"),
            (if path == "/" { "x-tls" } else { "x-forwarded-client-cert" }, &value),
        ];
        let response = http::get(node.http_addr(), "/auth/forward", &headers).await?;
        assert_eq!(found(&response.headers), expected, "{response:?}");
    }
    Ok(())
}

/// The load balancer that ends TLS names its client's address too, and is still the sender.
#[tokio::test]
async fn trusted_proxy_sends_the_certificate() -> anyhow::Result<()> {
    let sections = "providers:
  proxied: {certificate: {trust: [web.test], from: xfcc, proxies: [127.0.0.2]}}
routes: [{id: api, auth: proxied, direct_response: {body: ok}}]
upstreams:
  unused: {endpoints: ['127.0.0.1:1']}
";
    let trusting = "trusted_proxies: [127.0.0.0/8], client_address_from: x_forwarded_for";
    let node = Tollgate::builder().edge(trusting).sections(sections).start().await?;
    let dir = config_dir_with(node.decide_addr(), sections)?;
    let file = dir.path().join("edge.yaml");
    let keys = format!("{trusting}, decision_service");
    fs::write(&file, fs::read_to_string(&file)?.replace("decision_service", &keys))?;
    let standalone = StandaloneEdge::start(&dir, &[]).await?;
    let headers = [("x-forwarded-for", "203.0.113.1"), ("x-forwarded-client-cert", "DNS=web.test")];
    for edge in [node.edge_addr()?, standalone.address] {
        for (sender, status) in [([127, 0, 0, 2], 200), ([127, 0, 0, 3], 401)] {
            let stream = http::connect_from(sender.into(), edge).await?;
            let response =
                http::send_over(stream, edge, Method::GET, "/", &headers, Bytes::new()).await?;
            ensure!(response.status == status, "{sender:?}: {response:?}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn edges_find_the_trusted_name() -> anyhow::Result<()> {
    let ca = TestCa::new()?;
    let node = start(&ca).await?;
    let (standalone, _dir) = start_edge(&node, SECTIONS).await?;
    let uri = SanType::URI("spiffe://prod/a".try_into()?);
    for (names, user) in [
        (vec![SanType::DnsName("other".try_into()?), uri.clone()], "spiffe://prod/a"),
        (vec![SanType::DnsName("web.test".try_into()?), uri], "web.test"),
        (vec![], "CN=device-1"),
    ] {
        let client = ca.issue_as(&names, "device-1", false)?;
        for edge in [node.edge_addr()?, standalone.address] {
            ensure!(status(&ca, edge, &client, user).await? == 200, "{user}");
        }
        let file = node.dir().join("client.pem").display().to_string();
        fs::write(&file, &client.cert)?;
        let explained =
            node.run_json(&["explain", "--url", "https://a/", "--certificate", &file])?;
        ensure!(explained["identity"]["user"] == user, "{explained}");
    }
    Ok(())
}

#[tokio::test]
async fn crl_ends_new_and_open_connections() -> anyhow::Result<()> {
    let ca = TestCa::new()?;
    let node = start(&ca).await?;
    let edge = node.edge_addr()?;
    let (revoked, other) = (ca.issue("web.test")?, ca.issue("web.test")?);
    let mut open = Vec::new();
    for (client, is_served) in [(&revoked, false), (&other, true)] {
        ensure!(status(&ca, edge, client, "web.test").await? == 200);
        open.push((ca.connect_as(edge, "edge", Some(client), &[]).await?, is_served));
    }
    let file = node.dir().join("ca.crl");
    fs::write(&file, ca.crl(&[])? + &ca.crl(&[&revoked])?)?;
    node.wait_events("tls_loaded", 2).await?;
    for (stream, is_served) in open {
        let response = http::send_over(stream, edge, Method::GET, "/", &[], Bytes::new()).await;
        ensure!(response.is_ok() == is_served, "{response:?}");
    }
    // Another CA of the same name cannot take the revocation back.
    fs::write(&file, TestCa::new()?.crl(&[])?)?;
    node.wait_events("tls_rejected", 1).await?;
    node.wait_events("tls_crl_overdue", 1).await?;
    ensure!(status(&ca, edge, &revoked, "web.test").await.is_err());
    ensure!(status(&ca, edge, &other, "web.test").await? == 200);
    Ok(())
}

#[tokio::test]
async fn removed_ca_ends_open_connections() -> anyhow::Result<()> {
    let ca = TestCa::new()?;
    let node = start_with(&ca, "").await?;
    let edge = node.edge_addr()?;
    let stream = ca.connect_as(edge, "edge", Some(&ca.issue("web.test")?), &[]).await?;
    let next = TestCa::new()?;
    fs::write(node.dir().join("ca.crt"), next.pem())?;
    node.wait_events("tls_loaded", 2).await?;
    let response = http::send_over(stream, edge, Method::GET, "/", &[], Bytes::new()).await;
    ensure!(response.is_err(), "{response:?}");
    ensure!(status(&ca, edge, &next.issue("web.test")?, "web.test").await? == 200);
    Ok(())
}
