//! Peer TLS: admission, certificate rotation under load, and diagnostics for mismatched settings.

use std::cell::Cell;
use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tollgate_client::Check;
use tollgate_listen::tls::SecretTls;
use tollgate_tests::certificates::{IssuedCert, TestCa};
use tollgate_tests::cluster::{Cluster, NAMES, Node, SECRET, TLS_KEY, issue};
use tollgate_tests::history::{History, Outcome};
use tollgate_tests::process::Process;
use tollgate_tests::raw_grpc::{RawGrpc, RawResponse, framed};
use tollgate_tests::raw_h2::PREFACE;
use tollgate_tests::startup;
use tollgate_tests::wait::{self, Probe};

use crate::cluster::callers::Callers;
use crate::cluster::{LIMITS, SECTIONS};

/// The timeout for a change that nodes are to notice.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The host in every node's certificate.
const HOST: &str = "127.0.0.1";

fn check() -> Check {
    Check::limit("shared").value("client", "everybody")
}

pub(crate) fn peer_address(node: &Node) -> anyhow::Result<SocketAddr> {
    let listening = startup::events(node.process(), "listening");
    let peer = listening.iter().find(|event| event["listener"] == "peer").context("no listener")?;
    Ok(peer["address"].as_str().context("no address")?.parse()?)
}

/// Waits until the process logs a failed handshake whose error has one of these values.
pub(super) async fn wait_handshake_error(process: &Process, any_of: &[&str]) -> anyhow::Result<()> {
    let logged = wait::until("a failed handshake", TIMEOUT, async || {
        let events = startup::events(process, "peer_handshake_failed");
        let is_why = |event: &serde_json::Value| {
            any_of.iter().any(|value| event["error"].to_string().contains(value))
        };
        if events.iter().any(is_why) {
            Probe::Ready(())
        } else {
            Probe::NotYet(format!("{events:?}"))
        }
    });
    logged.await.with_context(|| process.log_tail())
}

/// Expects that every call was decided.
fn all_decided(history: &History) -> anyhow::Result<()> {
    let decided = history.count(Outcome::Allowed) + history.count(Outcome::Denied);
    ensure!(decided == history.calls.len(), "{decided} of {} were decided", history.calls.len());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tls_members_share_one_limit() -> anyhow::Result<()> {
    let ca = TestCa::new()?;
    let cluster = Cluster::start_over_tls(LIMITS, SECTIONS, &ca).await?;
    let history = Callers::new(&cluster, 4)?.run(check, 50).await?;
    history.expect_shared(300)?;
    ensure!(history.count(Outcome::Allowed) == 300, "{}", history.count(Outcome::Allowed));
    ensure!(history.count(Outcome::Denied) == 300, "{}", history.count(Outcome::Denied));
    let status = cluster.run_json("a", &["status"])?;
    ensure!(status["peer_certificate"]["is_expired"] == false, "{status}");
    Ok(())
}

/// Sends a peer Hello, with a proof of the cluster's secret but without a certificate.
pub(super) async fn hello(node: &Node) -> anyhow::Result<RawResponse> {
    let address = peer_address(node)?;
    let stream = TcpStream::connect(address).await?;
    let stream = SecretTls::new(SECRET.as_bytes(), None)?.connect(stream).await?;
    let mut stranger = RawGrpc::from_stream(stream, address).await?;
    let mut call = stranger.open_with("/tollgate.peer.v1.Peer/Hello", &[])?;
    call.send(framed(&[])).await?;
    call.finish().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn secret_without_certificate_is_refused() -> anyhow::Result<()> {
    let clear = Cluster::start(LIMITS, SECTIONS).await?;
    let response = hello(&clear.nodes()[0]).await?;
    ensure!(response.code == tonic::Code::Ok && response.body.len() > 5, "{response:?}");
    drop(clear);

    let ca = TestCa::new()?;
    let cluster = Cluster::start_over_tls(LIMITS, SECTIONS, &ca).await?;
    let node = &cluster.nodes()[0];
    let response = hello(node).await;
    ensure!(response.is_err(), "{response:?}");
    // A TLS client without a certificate is refused too.
    let address = peer_address(node)?;
    let mut stranger = ca.connect_as(address, HOST, None, &[b"h2"]).await?;
    let mut received = Vec::new();
    let read = async {
        stranger.write_all(PREFACE).await?;
        stranger.read_to_end(&mut received).await
    };
    let read = tokio::time::timeout(TIMEOUT, read).await.context("the connection stays")?;
    ensure!(read.is_err() && received.is_empty(), "{read:?}: {received:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn untrusted_member_joins_after_new_certificate() -> anyhow::Result<()> {
    let (ca, untrusted) = (TestCa::new()?, TestCa::new()?);
    let mut cluster = Cluster::start_over_tls(LIMITS, SECTIONS, &ca).await?;
    cluster.kill("c")?;
    // It trusts the others, who do not trust it.
    let both = [ca.pem(), untrusted.pem()].join("\n");
    cluster.install_cert("c", &issue(&untrusted)?, &both)?;
    let stranger = cluster.launch("c")?;
    wait_handshake_error(&stranger, &["UnknownCA", "DecryptError"]).await?;
    cluster.wait_healthy().await?;
    let history = Callers::new(&cluster, 2)?.run(check, 50).await?;
    ensure!(history.count(Outcome::Allowed) == 200, "{}", history.count(Outcome::Allowed));
    ensure!(startup::events(&stranger, "ready").is_empty(), "{}", stranger.log_tail());
    for node in cluster.nodes() {
        let failed = startup::events(node.process(), "tls_handshake_failed");
        ensure!(failed.iter().any(|event| event["listener"] == "peer"), "{failed:?}");
    }
    // It need not be started again.
    cluster.install_cert("c", &issue(&ca)?, &ca.pem())?;
    cluster.rejoin("c", stranger).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tls_mismatch_is_logged() -> anyhow::Result<()> {
    let ca = TestCa::new()?;
    let mut cluster = Cluster::start_over_tls(LIMITS, SECTIONS, &ca).await?;
    cluster.kill("c")?;
    let file = cluster.config_file("c");
    let config = fs::read_to_string(&file)?;
    let clear = config.lines().filter(|line| !line.starts_with(TLS_KEY));
    fs::write(&file, clear.collect::<Vec<_>>().join("\n"))?;
    let odd = cluster.launch("c")?;
    wait_handshake_error(&odd, &["cluster.tls"]).await?;
    ensure!(startup::events(&odd, "ready").is_empty(), "{}", odd.log_tail());
    // One of the others leads and looks for it.
    let [a, b] = cluster.nodes() else { anyhow::bail!("not two nodes") };
    let why = &["TLS"];
    tokio::select! {
        logged = wait_handshake_error(a.process(), why) => logged,
        logged = wait_handshake_error(b.process(), why) => logged,
    }
}

/// Gives every node a certificate of `issuer`, and waits until new connections get it.
async fn renew(cluster: &Cluster, issuer: &TestCa, trusted: &str) -> anyhow::Result<()> {
    let mut all = Vec::new();
    for name in NAMES {
        let issued = issue(issuer)?;
        cluster.install_cert(name, &issued, trusted)?;
        all.push(issued);
    }
    for (node, issued) in cluster.nodes().iter().zip(&all) {
        wait_serves_cert(node, issuer, issued).await?;
    }
    Ok(())
}

async fn wait_serves_cert(node: &Node, issuer: &TestCa, issued: &IssuedCert) -> anyhow::Result<()> {
    let address = peer_address(node)?;
    wait::until("the new certificate", TIMEOUT, async || {
        match issuer.server_cert(address, HOST).await {
            Ok(presented) if issued.matches_der(&presented) => Probe::Ready(()),
            Ok(_) => Probe::NotYet("another one".into()),
            Err(error) => Probe::NotYet(format!("{error:#}")),
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ca_rotation_fails_no_calls() -> anyhow::Result<()> {
    let (old, new) = (TestCa::new()?, TestCa::new()?);
    let mut cluster = Cluster::start_over_tls(LIMITS, SECTIONS, &old).await?;
    let is_done = Cell::new(false);
    let renewing = async {
        let both = [old.pem(), new.pem()].join("\n");
        renew(&cluster, &old, &both).await?;
        renew(&cluster, &new, &both).await?;
        renew(&cluster, &new, &new.pem()).await?;
        is_done.set(true);
        anyhow::Ok(())
    };
    let loading = async {
        while !is_done.get() {
            all_decided(&Callers::new(&cluster, 2)?.run(check, 20).await?)?;
        }
        anyhow::Ok(())
    };
    tokio::try_join!(renewing, loading)?;
    // A certificate that the others would refuse is not taken.
    let node = &cluster.nodes()[0];
    let good = new.server_cert(peer_address(node)?, HOST).await?;
    cluster.install_cert(node.name(), &issue(&old)?, &new.pem())?;
    let rejected = wait::until("a refusal", TIMEOUT, async || {
        match startup::events(node.process(), "tls_rejected").first() {
            Some(event) => Probe::Ready(event.clone()),
            None => Probe::NotYet("none".to_owned()),
        }
    });
    let rejected = rejected.await?;
    ensure!(rejected["listener"] == "peer", "{rejected}");
    ensure!(new.server_cert(peer_address(node)?, HOST).await? == good, "another one is shown");
    // Existing connections stayed open; restarts force new handshakes.
    for name in ["b", "c"] {
        cluster.stop(name).await?;
        cluster.start_again(name).await?;
    }
    all_decided(&Callers::new(&cluster, 2)?.run(check, 20).await?)
}
