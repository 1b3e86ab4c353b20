//! A request that its address or credential condemns is refused before its body is read.

use std::net::{Ipv4Addr, SocketAddr};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tollgate_tests::http::connect_from;
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};

use super::{Gateways, TIMEOUT};
use crate::edge::standalone::{StandaloneEdge, config_dir_with};
use crate::holds::ext_proc::Recipe;

const SECTIONS: &str = "limits:
  arrivals: {by: [ip], limit: 4, window: 365d}
  models: {by: [client, 'body:/model'], limit: 1000, window: 365d}
authorization: {limits: [arrivals]}
routes: [{id: chat, auth: keys, limits: [models], upstream: shop}]";

const BODY: &str = r#"{"model": "small"}"#;

const BLOCKED: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 9);

/// Sends the head of a request for [`BODY`].
async fn begin(from: Ipv4Addr, front: SocketAddr, headers: &str) -> anyhow::Result<TcpStream> {
    let mut stream = connect_from(from, front).await?;
    let head = format!(
        "POST / HTTP/1.1\r\nhost: a\r\ncontent-type: application/json\r\n{headers}\
         content-length: {}\r\n\r\n",
        BODY.len()
    );
    stream.write_all(head.as_bytes()).await?;
    Ok(stream)
}

/// The status after sending `body`.
async fn finish(mut stream: TcpStream, body: &str) -> anyhow::Result<u16> {
    let mut line = [0; 12];
    stream.write_all(body.as_bytes()).await?;
    timeout(TIMEOUT, stream.read_exact(&mut line)).await??;
    Ok(str::from_utf8(&line[9..])?.parse()?)
}

#[tokio::test]
async fn refusals_need_no_body_and_count_once() -> anyhow::Result<()> {
    let name = "auth::bodies::screening::refusals_need_no_body_and_count_once";
    let upstream = Upstream::start().await?;
    let Some(all) = Gateways::start(name, upstream.address(), SECTIONS).await? else {
        return Ok(());
    };
    let key = format!("x-api-key: {}\r\n", all.key("acme", &[])?);
    all.node.run_json(&["blocks", "create", "--ip", &BLOCKED.to_string(), "--reason", "flood"])?;
    let file = std::fs::read_to_string(all.node.config_file())?;
    let sections = &file[file.find("providers:").unwrap_or_default()..];
    let shop = format!("upstreams:\n  shop: {{endpoints: ['{}']}}\n", upstream.address());
    let dir = config_dir_with(all.node.decide_addr(), &format!("{sections}{shop}"))?;
    std::fs::copy(all.node.dir().join("keys.json"), dir.path().join("keys.json"))?;
    let standalone = StandaloneEdge::start(&dir, &[]).await?;
    let ext_proc = Recipe::new(&[all.node.decide_addr()], upstream.address())?.start().await?;
    // Before ext_authz, Envoy itself waits for the body.
    let fronts = [
        (all.node.edge_addr()?, ""),
        (standalone.address, ""),
        (ext_proc.address(), ""),
        (all.envoy.address(), BODY),
    ];
    for (number, (front, needed)) in (10..).zip(fronts) {
        let own = Ipv4Addr::new(127, 0, 0, number);
        let steps = [
            (BLOCKED, &*key, needed),
            (own, "", needed),
            (own, &key, BODY),
            (own, &key, BODY),
            (own, &key, BODY),
            (own, &key, needed),
        ];
        let mut statuses = Vec::new();
        for (from, headers, body) in steps {
            statuses.push(finish(begin(from, front, headers).await?, body).await?);
        }
        assert_eq!(statuses, [403, 401, 200, 200, 200, 429], "front {number}");
    }
    assert_eq!(upstream.received(), 12);
    Ok(())
}

#[tokio::test]
async fn block_during_the_upload_applies() -> anyhow::Result<()> {
    let name = "auth::bodies::screening::block_during_the_upload_applies";
    let upstream = Upstream::start().await?;
    let Some(all) = Gateways::start(name, upstream.address(), SECTIONS).await? else {
        return Ok(());
    };
    let headers = format!("x-api-key: {}\r\nexpect: 100-continue\r\n", all.key("acme", &[])?);
    let mut stream = begin(BLOCKED, all.node.edge_addr()?, &headers).await?;
    let mut interim = *b"HTTP/1.1 000 Continue\r\n\r\n";
    timeout(TIMEOUT, stream.read_exact(&mut interim)).await??;
    assert_eq!(&interim[9..12], b"100");
    all.node.run_json(&["blocks", "create", "--ip", &BLOCKED.to_string(), "--reason", "flood"])?;
    assert_eq!(finish(stream, BODY).await?, 403);
    assert_eq!(upstream.received(), 0);
    Ok(())
}

#[tokio::test]
async fn closed_route_gets_no_slow_upload() -> anyhow::Result<()> {
    let name = "auth::bodies::screening::closed_route_gets_no_slow_upload";
    let upstream = Upstream::start().await?;
    let routes = "routes:
  - {id: plain, match: {hosts: [plain]}, auth: none, upstream: shop}
  - {id: chat, match: {hosts: [a]}, auth: none, upstream: shop, allow: \"request.body['/model'] == 'small'\"}";
    let Some(all) = Gateways::start(name, upstream.address(), routes).await? else { return Ok(()) };
    let edge = all.node.edge_addr()?;
    let ext_proc = Recipe::new(&[all.node.decide_addr()], upstream.address())?.start().await?;
    let mut uploads = Vec::new();
    for front in [edge, ext_proc.address()] {
        uploads.push(begin(Ipv4Addr::LOCALHOST, front, "").await?);
        // The upload has been screened once a later request has passed.
        assert_eq!(finish(begin(Ipv4Addr::LOCALHOST, front, "").await?, BODY).await?, 200);
    }
    let mut streamed = TcpStream::connect(edge).await?;
    streamed.write_all(b"POST / HTTP/1.1\r\nhost: plain\r\ncontent-length: 2\r\n\r\n{").await?;
    wait::until("the streamed upload", TIMEOUT, async || match upstream.received() {
        3 => Probe::Ready(()),
        received => Probe::NotYet(received.to_string()),
    })
    .await?;
    let file = std::fs::read_to_string(all.node.config_file())?;
    all.node.replace_config(&file.replace(routes, "routes: [{id: closed, auth: deny}]"))?;
    // A recheck ends this one, so the others are older than its interval.
    assert!(timeout(TIMEOUT, streamed.read_u8()).await?.is_err());
    for upload in uploads {
        assert_eq!(finish(upload, BODY).await?, 403);
    }
    assert_eq!(upstream.received(), 3);
    Ok(())
}
