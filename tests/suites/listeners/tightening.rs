//! Reloads that take access to a listener away, while its callers stay connected.

use std::fs;
use std::net::Ipv4Addr;

use anyhow::{Context as _, ensure};
use prost::Message as _;
use tollgate_client::{Check, Decide as _, Transport};
use tollgate_tests::certificates::TestCa;
use tollgate_tests::http::{self, connect_from};
use tollgate_tests::raw_grpc::RawGrpc;
use tollgate_tests::rls;
use tollgate_tests::tollgate::Tollgate;
use tonic::Code;

use super::connection_limits::send_head;
use crate::client::lease_fixture::builder;

const LIMITS: &str = "limits: {plan: {limit: 100, window: 365d}}\n";
const CHECK: &str = r#"{"subject": {"limit": {"name": "plan"}}}"#;
const RATE_LIMIT: &str = "/envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit";

fn edit(node: &Tollgate, from: &str, to: &str) -> anyhow::Result<()> {
    let text = fs::read_to_string(node.config_file())?;
    ensure!(text.contains(from), "{text}");
    node.replace_config(&text.replace(from, to))
}

#[tokio::test]
async fn closing_reaches_open_streams() -> anyhow::Result<()> {
    let open = "anonymous: true";
    let node = Tollgate::builder().sections(LIMITS).decide(open).http(open).start().await?;
    let check = Check::limit("plan");
    let mut clients = Vec::new();
    for transport in [Transport::Calls, Transport::Stream] {
        let client = builder(&[node.decide_addr()]).transport(transport).build()?;
        ensure!(client.check(&check).await?.allowed());
        clients.push(client);
    }
    edit(&node, open, "anonymous: false")?;
    node.wait_events("config_loaded", 2).await?;
    for client in clients {
        let error = client.check(&check).await.err().context("the caller is still served")?;
        ensure!(error.word() == "unauthenticated", "{error:?}");
    }
    ensure!(http::post(node.http_addr(), "/v1/check", &[], CHECK).await?.status == 401);

    edit(&node, &node.http_addr().to_string(), "off")?;
    let rejected = node.wait_events("config_rejected", 1).await?;
    ensure!(rejected[0].to_string().contains("listeners.http.address"), "{rejected:?}");
    Ok(())
}

#[tokio::test]
async fn allow_from_ends_open_connections() -> anyhow::Result<()> {
    let both = "allow_from: [127.0.0.1, 127.0.0.2]";
    let node = Tollgate::builder().http(both).admin(both).edge(both).start().await?;
    let mut connections = Vec::new();
    for address in [node.http_addr(), node.admin_addr(), node.edge_addr()?] {
        for from in [Ipv4Addr::LOCALHOST, Ipv4Addr::new(127, 0, 0, 2)] {
            let mut stream = connect_from(from, address).await?;
            send_head(&mut stream, "/").await?;
            connections.push((from, address, stream));
        }
    }
    edit(&node, both, "allow_from: [127.0.0.1]")?;
    node.wait_events("config_loaded", 2).await?;
    for (from, address, mut stream) in connections {
        let is_allowed = from == Ipv4Addr::LOCALHOST;
        ensure!(send_head(&mut stream, "/").await.is_ok() == is_allowed, "{from} at {address}");
        let mut new = connect_from(from, address).await?;
        ensure!(send_head(&mut new, "/").await.is_ok() == is_allowed, "{from} at {address}");
    }
    Ok(())
}

#[tokio::test]
async fn certificate_rules_end_open_connections() -> anyhow::Result<()> {
    let ca = TestCa::new()?;
    let server = ca.issue("localhost")?;
    let node = Tollgate::builder()
        .decide("anonymous: true, tls: {cert: cert, key: key, client_ca: ca, client_sans: [a, b]}");
    let node = node.file("cert", &server.cert).file("key", &server.key).file("ca", &ca.pem());
    let node = node.start().await?;
    let message = rls::request("any", &[("a", "b")]).encode_to_vec();
    let mut connections = Vec::new();
    for name in [Some("a"), Some("b"), None] {
        let client = name.map(|name| ca.issue(name)).transpose()?;
        let at = node.decide_addr();
        let stream = ca.connect_as(at, "localhost", client.as_ref(), &[b"h2"]).await?;
        let mut grpc = RawGrpc::from_stream(stream, at).await?;
        ensure!(grpc.call(RATE_LIMIT, &message).await?.code == Code::Ok);
        connections.push((name, grpc));
    }
    edit(&node, "client_sans: [a, b]", "client_sans: [a], client_auth: require")?;
    node.wait_events("config_loaded", 2).await?;
    for (name, mut grpc) in connections {
        let is_served = grpc.call(RATE_LIMIT, &message).await.is_ok_and(|it| it.code == Code::Ok);
        ensure!(is_served == (name == Some("a")), "{name:?}");
    }
    Ok(())
}
