//! Admin connections with a client certificate last only while it and its role are valid.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use http::{Request, StatusCode, header};
use http_body_util::{BodyExt as _, Empty};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::task::JoinSet;
use tollgate_tests::certificates::{IssuedCert, TestCa};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

const NODE: &str = "node.test";

/// The timeout for the node to notice a change, on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Long enough to connect and to ask, also on a busy machine.
const CERT_LIFETIME: Duration = Duration::from_secs(15);

const OPERATORS: &str = "{san: ops.test, role: operator}";

/// One connection, however many requests it takes.
struct AdminConnection {
    sender: Sender,
    /// Ends when the node has closed the connection.
    driver: JoinSet<()>,
}

enum Sender {
    Http1(http1::SendRequest<Empty<Bytes>>),
    Http2(http2::SendRequest<Empty<Bytes>>),
}

impl AdminConnection {
    async fn new(
        ca: &TestCa,
        node: &Tollgate,
        cert: &IssuedCert,
        is_http2: bool,
    ) -> anyhow::Result<Self> {
        let protocol: &[u8] = if is_http2 { b"h2" } else { b"http/1.1" };
        let offered = [protocol];
        let stream = ca.connect_as(node.admin_addr(), NODE, Some(cert), &offered);
        let (stream, mut driver) = (TokioIo::new(stream.await?), JoinSet::new());
        let sender = if is_http2 {
            let (sender, connection) = http2::handshake(TokioExecutor::new(), stream).await?;
            driver.spawn(async { drop(connection.await) });
            Sender::Http2(sender)
        } else {
            let (sender, connection) = http1::handshake(stream).await?;
            driver.spawn(async { drop(connection.await) });
            Sender::Http1(sender)
        };
        Ok(Self { sender, driver })
    }

    /// Calls `/v1/whoami`.
    async fn whoami(&mut self) -> anyhow::Result<(StatusCode, String)> {
        let exchange = async {
            let response = match &mut self.sender {
                Sender::Http1(sender) => {
                    sender.ready().await?;
                    let request = Request::get("/v1/whoami").header(header::HOST, NODE);
                    sender.send_request(request.body(Empty::new())?).await?
                }
                Sender::Http2(sender) => {
                    sender.ready().await?;
                    let request = Request::get(format!("https://{NODE}/v1/whoami"));
                    sender.send_request(request.body(Empty::new())?).await?
                }
            };
            let status = response.status();
            let body = response.into_body().collect().await?.to_bytes();
            anyhow::Ok((status, String::from_utf8_lossy(&body).into_owned()))
        };
        tokio::time::timeout(TIMEOUT, exchange).await.context("no answer")?
    }

    async fn expect_status(&mut self, expected: u16) -> anyhow::Result<()> {
        let (status, body) = self.whoami().await?;
        ensure!(status == expected, "{status}, not {expected}: {body}");
        Ok(())
    }

    /// Waits until the node has closed the connection.
    async fn wait_closed(&mut self) -> anyhow::Result<()> {
        let wait_closed = tokio::time::timeout(TIMEOUT, self.driver.join_next()).await;
        wait_closed.context("the connection lives on")?.context("it had ended before")??;
        Ok(())
    }
}

/// A node that verifies operators against `ca`.
async fn start(authority: &TestCa, ca: &str) -> anyhow::Result<Tollgate> {
    let issued = authority.issue(NODE)?;
    let keys = format!(
        "tls: {{cert: a.crt, key: a.key, client_ca: ca.pem}}, \
         roles: [{{san: view.test, role: viewer}}, {OPERATORS}]"
    );
    let node = Tollgate::builder().file("a.crt", &issued.cert).file("a.key", &issued.key);
    node.file("ca.pem", ca).admin(&keys).start().await
}

#[tokio::test]
async fn an_expired_certificate_ends_its_connections() -> anyhow::Result<()> {
    let ca = TestCa::new()?;
    let node = start(&ca, &ca.pem()).await?;
    let lasting = ca.issue("ops.test")?;
    let mut others = Vec::new();
    for is_http2 in [false, true] {
        others.push(AdminConnection::new(&ca, &node, &lasting, is_http2).await?);
    }
    let short = ca.issue_for("ops.test", CERT_LIFETIME)?;
    let mut all = Vec::new();
    for is_http2 in [false, true] {
        let mut open = AdminConnection::new(&ca, &node, &short, is_http2).await?;
        open.expect_status(200).await?;
        all.push(open);
    }
    for open in &mut all {
        open.wait_closed().await?;
    }
    // In TLS 1.3 a client sees the refusal only when it reads.
    let again = async { AdminConnection::new(&ca, &node, &short, false).await?.whoami().await };
    ensure!(again.await.is_err(), "it was let in again");
    for other in &mut others {
        other.expect_status(200).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_lost_role_ends_open_connections() -> anyhow::Result<()> {
    let ca = TestCa::new()?;
    let node = start(&ca, &ca.pem()).await?;
    let before = fs::read_to_string(node.config_file())?;
    let [operator, viewer, late] =
        ["ops.test", "view.test", "late.test"].map(|name| ca.issue(name));
    let (operator, viewer, late) = (operator?, viewer?, late?);
    for is_http2 in [false, true] {
        let mut lost = AdminConnection::new(&ca, &node, &operator, is_http2).await?;
        let mut retained = AdminConnection::new(&ca, &node, &viewer, is_http2).await?;
        let mut granted = AdminConnection::new(&ca, &node, &late, is_http2).await?;
        lost.expect_status(200).await?;
        retained.expect_status(200).await?;
        granted.expect_status(401).await?;
        // An invalid configuration changes nothing.
        node.replace_config(&before.replace(OPERATORS, "{san: ops.test, role: emperor}"))?;
        node.wait_events("config_rejected", 1 + usize::from(is_http2)).await?;
        lost.expect_status(200).await?;
        node.replace_config(&before.replace(OPERATORS, "{san: late.test, role: admin}"))?;
        lost.wait_closed().await?;
        retained.expect_status(200).await?;
        granted.expect_status(200).await?;
        // For the next round, in which the late one has none again.
        node.replace_config(&before)?;
        granted.wait_closed().await?;
    }
    let needed = node.log().into_iter().filter(|event| event["event"] == "reload_needs_restart");
    ensure!(needed.count() == 0, "roles need no restart");
    Ok(())
}

#[tokio::test]
async fn a_lost_role_refuses_unfinished_calls() -> anyhow::Result<()> {
    let ca = TestCa::new()?;
    let node = start(&ca, &ca.pem()).await?;
    let before = fs::read_to_string(node.config_file())?;
    let operator = ca.issue("ops.test")?;
    let connected = ca.connect_as(node.admin_addr(), NODE, Some(&operator), &[b"http/1.1"]);
    let mut stream = connected.await?;
    let body = "{\"client\": \"acme\"}";
    let (begin, rest) = body.split_at(body.len() / 2);
    let length = body.len();
    let call = format!(
        "POST /v1/keys HTTP/1.1\r\nhost: {NODE}\r\ncontent-length: {length}\r\n\r\n{begin}"
    );
    stream.write_all(call.as_bytes()).await?;
    node.replace_config(&before.replace(OPERATORS, "{san: late.test, role: admin}"))?;
    node.wait_events("operator_disconnected", 1).await?;
    stream.write_all(rest.as_bytes()).await?;
    let mut response = [0; 12];
    tokio::time::timeout(TIMEOUT, stream.read_exact(&mut response))
        .await
        .context("no answer")??;
    ensure!(&response == b"HTTP/1.1 401", "{}", String::from_utf8_lossy(&response));
    Ok(())
}

#[tokio::test]
async fn removed_ca_closes_open_connections() -> anyhow::Result<()> {
    let (ca, other) = (TestCa::new()?, TestCa::new()?);
    let both = format!("{}{}", ca.pem(), other.pem());
    let node = start(&ca, &both).await?;
    let (retained, gone) = (ca.issue("ops.test")?, other.issue("ops.test")?);
    for is_http2 in [false, true] {
        let mut retained = AdminConnection::new(&ca, &node, &retained, is_http2).await?;
        let mut lost = AdminConnection::new(&ca, &node, &gone, is_http2).await?;
        retained.expect_status(200).await?;
        lost.expect_status(200).await?;
        fs::write(node.dir().join("ca.pem"), ca.pem())?;
        lost.wait_closed().await?;
        retained.expect_status(200).await?;
        fs::write(node.dir().join("ca.pem"), &both)?;
        wait::until("the authority is trusted again", TIMEOUT, async || {
            let again = async {
                AdminConnection::new(&ca, &node, &gone, is_http2).await?.expect_status(200).await
            };
            match again.await {
                Ok(()) => Probe::Ready(()),
                Err(error) => Probe::NotYet(format!("{error:#}")),
            }
        })
        .await?;
    }
    Ok(())
}
