//! Members prove the cluster's secret without sending it, and nobody can ask them for it.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use prost::Message as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tollgate_listen::tls::TLS_HANDSHAKE;
use tollgate_tests::agent::Agent;
use tollgate_tests::cluster::{Cluster, NAMES, Node, SECRET};
use tollgate_tests::raw_grpc::{RawGrpc, framed};
use tollgate_tests::rls::{self, SHOULD_RATE_LIMIT};
use tollgate_tests::wait::{self, Probe};
use tonic::Code;
use tonic::metadata::BinaryMetadataValue;

use super::feature_levels::{NEW, wait_level};
use super::tls::peer_address;
use super::{LIMITS, SECTIONS};
use crate::client::lease_fixture::open_cluster;

const TIMEOUT: Duration = Duration::from_secs(20);

/// The line with which the manual begins an upgrade from 0.1.4.
const PIN: &str = "  max_feature_level: 23\n";

/// The empty SETTINGS frame with which a member of 0.1.4 would greet (RFC 9113 §3.4).
const OLD_GREETING: [u8; 9] = [0, 0, 0, 4, 0, 0, 0, 0, 0];

/// Calls as a member of 0.1.4 does.
async fn old_hello(node: &Node, secret: &str) -> anyhow::Result<Code> {
    let secret = BinaryMetadataValue::from_bytes(secret.as_bytes());
    let header = ("tollgate-peer-secret-bin", std::str::from_utf8(secret.as_encoded_bytes())?);
    let mut connection = RawGrpc::connect(peer_address(node)?).await?;
    let mut call = connection.open_with("/tollgate.peer.v1.Peer/Hello", &[header])?;
    call.send(framed(&[])).await?;
    Ok(call.finish().await?.code)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stranger_cannot_provoke_the_old_handshake() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_with(PIN, LIMITS, SECTIONS).await?;
    for name in NAMES {
        cluster.kill(name)?;
    }
    let stranger = TcpListener::bind("127.0.0.1:0").await?;
    let file = fs::read_to_string(cluster.config_file("a"))?;
    let (_, rest) = file.split_once(" c: {address: \"").context("no member c")?;
    let (address, _) = rest.split_once('"').context("no address")?;
    cluster.edit_config("a", address, &stranger.local_addr()?.to_string())?;
    let _member = cluster.launch("a")?;

    // A fallback would follow the first failed handshake at once.
    for _ in 0..4 {
        let (mut connection, _) = tokio::time::timeout(TIMEOUT, stranger.accept()).await??;
        connection.write_all(&OLD_GREETING).await?;
        let first = connection.read_u8().await?;
        ensure!(first == TLS_HANDSHAKE, "the member has called in plaintext: {first}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_handshake_ends_with_the_upgrade() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_with(PIN, LIMITS, SECTIONS).await?;
    let node = cluster.node("a")?;
    ensure!(old_hello(node, "a guess at the secret").await? == Code::Unauthenticated);
    ensure!(old_hello(node, SECRET).await? == Code::Ok);

    for name in NAMES {
        cluster.edit_config(name, PIN, "")?;
        cluster.stop(name).await?;
        cluster.start_again(name).await?;
    }
    wait_level(&cluster, NEW).await?;
    for node in cluster.nodes() {
        wait::until("a refusal", TIMEOUT, async || match old_hello(node, SECRET).await {
            Ok(Code::Unauthenticated) => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        })
        .await?;
    }
    Ok(())
}

#[tokio::test]
async fn agent_with_a_wrong_secret_denies() -> anyhow::Result<()> {
    let (cluster, nodes) = open_cluster("").await?;
    fs::write(cluster.dir().join("wrong-secret"), "w".repeat(32))?;
    let sections = "limits: {open: {by: [user], rate: 9/s, on_unavailable: allow}}
cluster:
  secret: '${file:wrong-secret}'
  data_dir: unused
  members: {a: {address: '127.0.0.1:1'}, b: {address: '127.0.0.1:2'}, c: {address: '127.0.0.1:3'}}
";
    let agent = Agent::start(cluster.dir(), "agent", &nodes, "", sections).await?;
    let mut grpc = RawGrpc::connect(agent.address("decide")?).await?;
    let message = rls::request("tollgate", &[("limit", "open"), ("user", "ann")]).encode_to_vec();
    let response = grpc.call(SHOULD_RATE_LIMIT, &message).await?;
    ensure!(response.is_undecided_denial(), "{response:?}");
    Ok(())
}
