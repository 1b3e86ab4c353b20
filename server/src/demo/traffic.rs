//! The demo's own clients, so that the dashboard has something to show: some are limited, some come
//! close, and some do not.
//!
//! They have their own names and limits, so the commands of the banner answer as it says. At the
//! edge they are never denied, since each denial would be a line on the terminal.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use http::{Request, request};
use tokio::net::TcpStream;
use tollgate_http::{Connection, read_body};

const STEP: Duration = Duration::from_millis(100);

/// How long a request may take.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Far more than any response of the demo.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// Each client of the limit `search` (60 a minute): its name, the hits that it begins with, and
/// the steps between its further ones.
const SEARCHERS: [(&str, u64, u64); 5] = [
    ("crawler", 60, 3),
    ("mobile-app", 50, 11),
    ("web-shop", 20, 17),
    ("billing", 5, 40),
    ("intranet", 1, 90),
];

/// The steps between two orders, whose key allows 50 a minute.
const ORDER_STEPS: u64 = 14;

/// Where the clients call, and with which API key.
pub(super) struct Targets {
    pub(super) edge: SocketAddr,
    pub(super) http: SocketAddr,
    pub(super) key: String,
}

/// Never ends.
pub(super) async fn run(Targets { edge, http, key }: Targets) {
    let search = |client: &str, hits: u64| {
        format!(
            r#"{{"hits":{hits},"subject":{{"limit":{{"name":"search","values":{{"client":"{client}"}}}}}}}}"#
        )
    };
    for step in 0..=u64::MAX {
        for (client, first, steps) in SEARCHERS {
            if step % steps == 0 {
                let body = search(client, if step == 0 { first } else { 1 });
                send(http, Request::post("/v1/check"), body).await;
            }
        }
        if step % ORDER_STEPS == 0 {
            let order = Request::get("/api/v2/users/7/orders").header("x-api-key", &key);
            send(edge, order, String::new()).await;
        }
        // A wave, so that the charts have a shape.
        for _ in 0..1 + (step / 30 % 8).abs_diff(4) / 2 {
            send(edge, Request::get("/shop"), String::new()).await;
        }
        tokio::time::sleep(STEP).await;
    }
}

/// One request, whose response and failure do not matter.
async fn send(mut address: SocketAddr, head: request::Builder, body: String) {
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    let exchange = async {
        let request = head.header("host", address.to_string()).body(body.into())?;
        let stream = Box::new(TcpStream::connect(address).await?);
        let response = Connection::open(stream, false).await?.send(request).await?;
        anyhow::Ok(read_body(response.into_body(), RESPONSE_BYTES_MAX).await?)
    };
    drop(tokio::time::timeout(TIMEOUT, exchange).await);
}
