//! Connection eviction when one address fills a listener, and `allow_from`. The foreign address is
//! 127.0.0.2.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use http::Method;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tollgate_proto::v1::CheckStreamRequest;
use tollgate_proto::v1::decisions_client::DecisionsClient;
use tollgate_tests::binary;
use tollgate_tests::http::{connect_from, send_over};
use tollgate_tests::process::Process;
use tollgate_tests::rls::{RateLimitServiceClient, request};
use tollgate_tests::startup::events;
use tollgate_tests::tollgate::{ADMIN_SOCKET_VARIABLE, Builder, Tollgate};
use tollgate_tests::wait::{self, Probe};
use tonic::codegen::tokio_stream;
use tonic::transport::Endpoint;

const OTHER_IP: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// A file descriptor limit that leaves each listener fewer than fifty connections.
const FILES: usize = 290;

/// More than any listener has then.
const ATTEMPTS: usize = 60;

const TIMEOUT: Duration = Duration::from_secs(30);

const ROUTES: &str =
    "routes: [{id: all, match: {path: /*}, auth: none, direct_response: {body: here}}]";

/// Sends a request on a kept-alive connection; fails without a response.
pub(super) async fn send_head(stream: &mut TcpStream, path: &str) -> anyhow::Result<()> {
    let exchange = async {
        stream.write_all(format!("HEAD {path} HTTP/1.1\r\nhost: x\r\n\r\n").as_bytes()).await?;
        let mut response = Vec::new();
        while !response.ends_with(b"\r\n\r\n") {
            response.push(stream.read_u8().await?);
        }
        ensure!(response.starts_with(b"HTTP/1.1 "), "{response:?}");
        Ok(())
    };
    tokio::time::timeout(TIMEOUT, exchange).await.context("no answer")?
}

async fn node() -> anyhow::Result<Tollgate> {
    Tollgate::builder().workers(1).open_files(FILES).edge("").sections(ROUTES).start().await
}

/// Takes the connections that a greedy address has to leave, so that a newcomer must evict one.
async fn take_the_rest(address: SocketAddr) -> anyhow::Result<Vec<TcpStream>> {
    let mut held = Vec::new();
    for last in 10..20 {
        held.push(connect_from(Ipv4Addr::new(127, 0, 0, last), address).await?);
    }
    Ok(held)
}

/// One address fills an HTTP listener and uses one connection. It gets no more, another address
/// gets in, and the active connection survives.
async fn expect_fair_eviction(address: SocketAddr, path: &str) -> anyhow::Result<()> {
    let mut used = connect_from(OTHER_IP, address).await?;
    send_head(&mut used, path).await?;
    let mut held = Vec::new();
    for _ in 0..ATTEMPTS {
        held.push(connect_from(OTHER_IP, address).await?);
    }
    let mut further = connect_from(OTHER_IP, address).await?;
    ensure!(send_head(&mut further, path).await.is_err(), "{address} is not full");
    held.extend(take_the_rest(address).await?);
    wait::until("a newcomer", TIMEOUT, async || {
        if let Err(error) = send_head(&mut used, path).await {
            return Probe::Never(format!("what is used was closed: {error:#}"));
        }
        let newcomer = async {
            let stream = connect_from(Ipv4Addr::LOCALHOST, address).await?;
            send_over(stream, address, Method::GET, path, &[], bytes::Bytes::new()).await
        };
        match newcomer.await {
            Ok(_) => Probe::Ready(()),
            Err(error) => Probe::NotYet(format!("{error:#}")),
        }
    })
    .await?;
    send_head(&mut used, path).await
}

#[tokio::test]
async fn one_address_cannot_monopolize_http() -> anyhow::Result<()> {
    let node = node().await?;
    for (address, path) in [
        (node.http_addr(), "/healthcheck"),
        (node.admin_addr(), "/livez"),
        (node.edge_addr()?, "/"),
    ] {
        expect_fair_eviction(address, path)
            .await
            .with_context(|| format!("{path} of {address}"))?;
    }
    node.wait_events("connection_evicted", 3).await?;
    Ok(())
}

#[tokio::test]
async fn one_address_cannot_monopolize_decide() -> anyhow::Result<()> {
    let node = node().await?;
    let address = node.decide_addr();
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
    let used = endpoint.local_address(Some(OTHER_IP.into())).connect().await?;
    let mut used = RateLimitServiceClient::new(used);
    let call = || request("d", &[("a", "b")]);
    used.should_rate_limit(call()).await?;
    let mut held = Vec::new();
    for _ in 0..ATTEMPTS {
        held.push(connect_from(OTHER_IP, address).await?);
    }
    held.extend(take_the_rest(address).await?);
    wait::until("a newcomer", TIMEOUT, async || {
        if let Err(status) = used.should_rate_limit(call()).await {
            return Probe::Never(format!("what is used was closed: {status}"));
        }
        let mut newcomer = match node.rls().await {
            Ok(newcomer) => newcomer,
            Err(error) => return Probe::NotYet(format!("{error:#}")),
        };
        match newcomer.should_rate_limit(call()).await {
            Ok(_) => Probe::Ready(()),
            Err(status) => Probe::NotYet(status.to_string()),
        }
    })
    .await?;
    used.should_rate_limit(call()).await?;
    node.wait_events("connection_evicted", 1).await?;
    Ok(())
}

/// A stream without requests counts as idle.
#[tokio::test]
async fn idle_streams_cannot_monopolize_decide() -> anyhow::Result<()> {
    let node = node().await?;
    let endpoint = Endpoint::from_shared(format!("http://{}", node.decide_addr()))?;
    let endpoint = endpoint.local_address(Some(OTHER_IP.into()));
    let mut held = Vec::new();
    for _ in 0..ATTEMPTS {
        let opened = async {
            let mut client = DecisionsClient::new(endpoint.connect().await?);
            let silence = tokio_stream::pending::<CheckStreamRequest>();
            anyhow::Ok((client.check_stream(silence).await?, client))
        };
        held.extend(tokio::time::timeout(TIMEOUT, opened).await?.ok());
    }
    ensure!((1..ATTEMPTS).contains(&held.len()), "{} streams", held.len());
    wait::until("a newcomer", TIMEOUT, async || {
        let call = request("d", &[("a", "b")]);
        let answered = async { anyhow::Ok(node.rls().await?.should_rate_limit(call).await?) };
        match answered.await {
            Ok(_) => Probe::Ready(()),
            Err(error) => Probe::NotYet(format!("{error:#}")),
        }
    })
    .await
}

fn with_allow_from(node: Builder) -> Builder {
    let allow_from = "allow_from: [127.0.0.1]";
    let behind_a_proxy = "{address: \"127.0.0.1:0\", proxy_protocol: true, \
                          trusted_proxies: [127.0.0.1], allow_from: [192.0.2.0/24]}";
    let edge = format!(
        "{allow_from}, additional_addresses: [{behind_a_proxy}], \
         client_address_from: x_forwarded_for"
    );
    node.decide(allow_from).http(allow_from).admin(allow_from).edge(&edge)
}

#[tokio::test]
async fn only_allowed_networks_reach_a_listener() -> anyhow::Result<()> {
    let node = with_allow_from(Tollgate::builder()).sections(ROUTES).start().await?;
    node.rls().await?.should_rate_limit(request("d", &[("a", "b")])).await?;
    for (address, path) in [
        (node.http_addr(), "/healthcheck"),
        (node.admin_addr(), "/livez"),
        (node.edge_addr()?, "/"),
    ] {
        send_head(&mut connect_from(Ipv4Addr::LOCALHOST, address).await?, path).await?;
    }
    for address in [node.decide_addr(), node.http_addr(), node.admin_addr(), node.edge_addr()?] {
        let mut stranger = connect_from(OTHER_IP, address).await?;
        let read = tokio::time::timeout(TIMEOUT, stranger.read_u8()).await;
        ensure!(read.context("the connection stays open")?.is_err(), "{address}");
    }
    // Behind a proxy it is the client that counts.
    let proxied = node.address_of("edge_2")?;
    for (client, is_allowed) in [("192.0.2.7", true), ("198.51.100.1", false)] {
        let mut stream = connect_from(Ipv4Addr::LOCALHOST, proxied).await?;
        stream.write_all(format!("PROXY TCP4 {client} 127.0.0.1 9 80\r\n").as_bytes()).await?;
        ensure!(send_head(&mut stream, "/").await.is_ok() == is_allowed, "{client}");
    }
    ensure!(node.wait_events("peer_not_allowed", 5).await?.len() == 5, "one for each listener");
    let metrics = node.admin_get("/metrics").await?;
    let line = "tollgate_connections_not_allowed_total{listener=\"http\"} 1";
    ensure!(metrics.text().contains(line), "{}", metrics.text());
    Ok(())
}

#[tokio::test]
async fn edge_opens_no_decision_listener() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("tollgate.yaml");
    let listeners = "listeners: {edge: {address: \"127.0.0.1:0\"}, \
                     admin: {address: \"127.0.0.1:0\"}}\n\
                     node: {workers: 1}\ntelemetry: {log_format: json}\n";
    fs::write(&file, format!("{listeners}{ROUTES}\n"))?;
    let mut command = binary::command()?;
    command.env(ADMIN_SOCKET_VARIABLE, dir.path().join("admin.sock"));
    command.args(["serve", "--config"]).arg(&file);
    let process = Process::start("tollgate", &mut command)?;
    wait::until("a ready node", TIMEOUT, async || match events(&process, "ready").len() {
        0 => Probe::NotYet(process.log_tail()),
        _ => Probe::Ready(()),
    })
    .await?;
    let listening = events(&process, "listening");
    let names: Vec<_> = listening.iter().filter_map(|event| event["listener"].as_str()).collect();
    ensure!(names == ["admin_socket", "admin", "edge"], "{names:?}");
    let edge = listening.last().and_then(|event| event["address"].as_str()).context("no edge")?;
    send_head(&mut connect_from(Ipv4Addr::LOCALHOST, edge.parse()?).await?, "/").await?;
    ensure!(events(&process, "listener_open_to_all").is_empty(), "{}", process.log_tail());
    Ok(())
}
