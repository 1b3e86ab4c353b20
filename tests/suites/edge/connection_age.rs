//! An aged upstream connection takes no new requests, and cuts none.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::ensure;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tollgate_tests::http;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

/// More connections than two callers need.
const CONNECTIONS: usize = 4;

/// Responds with the connection's number, and to `/held` only once there have been enough.
async fn serve(listener: TcpListener) {
    let accepted = watch::Sender::new(0);
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        let number = connections.len() + 1;
        accepted.send_replace(number);
        let accepted = accepted.subscribe();
        let service = service_fn(move |request: ::http::Request<_>| {
            let needed = if request.uri().path() == "/held" { CONNECTIONS } else { 0 };
            let mut accepted = accepted.clone();
            async move {
                drop(accepted.wait_for(|count| *count >= needed).await);
                Ok::<_, Infallible>(::http::Response::new(number.to_string()))
            }
        });
        connections.spawn(async move {
            Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service).await
        });
    }
}

#[tokio::test]
async fn busy_connections_are_replaced_without_errors() -> anyhow::Result<()> {
    for protocol in ["http1", "http2"] {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let sections = format!(
            "upstreams: {{api: {{endpoints: ['{}'], protocol: {protocol}, max_connection_age: 200ms}}}}
routes: [{{id: api, auth: none, upstream: api}}]",
            listener.local_addr()?
        );
        let mut server = JoinSet::new();
        server.spawn(serve(listener));
        let node = Tollgate::builder().workers(1).edge("").sections(&sections).start().await?;
        let edge = node.edge_addr()?;
        let renewed = wait::until("new connections", Duration::from_secs(20), async || {
            match http::post(edge, "/", &[], "").await.map(|it| it.text().parse::<usize>()) {
                Ok(Ok(CONNECTIONS..)) => Probe::Ready(()),
                Ok(Ok(number)) => Probe::NotYet(number.to_string()),
                failed => Probe::Never(format!("{failed:?}")),
            }
        });
        let (held, ()) = tokio::try_join!(http::post(edge, "/held", &[], ""), renewed)?;
        ensure!(held.status == 200, "{protocol}: {held:?}");
    }
    Ok(())
}
