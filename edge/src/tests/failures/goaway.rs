//! Tests GOAWAY on a connection that has not responded yet, as from a server that reloads.

use std::net::{SocketAddr, TcpListener};
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Barrier};

use futures_util::future::join_all;

use super::frames::FrameServer;
use super::run;
use super::servers::{BodyEnd, edge, fetch, request};
use crate::tests::h2::wire::{INTERNAL_ERROR, NO_ERROR};
use crate::{Balance, Protocol};

/// Runs `script` on each connection, with the connection's index. Also returns the connection
/// count.
fn serve(
    script: impl Fn(usize, &mut FrameServer<'_>) -> Option<()> + Send + Sync + 'static,
) -> (Arc<str>, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string().into();
    let (script, connections) = (Arc::new(script), Arc::<AtomicUsize>::default());
    let count = Arc::clone(&connections);
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let (script, index) = (Arc::clone(&script), count.fetch_add(1, SeqCst));
            std::thread::spawn(move || {
                let mut server = FrameServer::accept(&stream)?;
                script(index, &mut server)?;
                // The edge closes: a close with unread data would reset the connection.
                while server.next_request().is_some() {}
                Some(())
            });
        }
    });
    (address, connections)
}

fn respond_to_all(server: &mut FrameServer<'_>) -> Option<()> {
    loop {
        let (id, _) = server.next_request()?;
        server.respond(id)?;
    }
}

/// Waits for the first request, and marks it as unprocessed.
fn early_goaway(server: &mut FrameServer<'_>, code: u32) -> Option<()> {
    server.next_request()?;
    server.go_away(0, code)
}

async fn post(edge: SocketAddr) -> u16 {
    let request = request("/", BodyEnd::End, &[10]);
    assert_eq!(request.method(), "POST");
    fetch(edge, Protocol::Http1, request).await.unwrap().0.as_u16()
}

#[test]
fn goaway_before_first_response_resends() {
    const REQUESTS: usize = 8;
    let resent = Barrier::new(2);
    let (address, _) = serve(move |index, server| {
        if index == 0 {
            (0..REQUESTS).try_for_each(|_| server.next_request().map(drop))?;
            server.go_away(1, NO_ERROR)?;
            // The first request stays in flight until another one was resent.
            resent.wait();
            return server.respond(1);
        }
        if index == 1 {
            resent.wait();
        }
        respond_to_all(server)
    });
    run(async {
        let (edge, _drain) = edge(vec![address], Protocol::Http1, Protocol::Http2, |_| ());
        assert_eq!(join_all((0..REQUESTS).map(|_| post(edge))).await, [200; REQUESTS]);
    });
}

#[test]
fn only_endpoint_gets_another_connection() {
    let (address, connections) = serve(|index, server| match index {
        0..3 => early_goaway(server, NO_ERROR),
        _ => respond_to_all(server),
    });
    run(async {
        let (edge, _drain) = edge(vec![address], Protocol::Http1, Protocol::Http2, |_| ());
        assert_eq!(post(edge).await, 200);
    });
    assert_eq!(connections.load(SeqCst), 4);
}

#[test]
fn endless_goaways_end_in_502() {
    for (code, expected) in [(NO_ERROR, 11), (INTERNAL_ERROR, 1)] {
        let (address, connections) = serve(move |_, server| early_goaway(server, code));
        run(async {
            let (edge, _drain) = edge(vec![address], Protocol::Http1, Protocol::Http2, |_| ());
            assert_eq!(post(edge).await, 502);
        });
        assert_eq!(connections.load(SeqCst), expected, "error code {code}");
    }
}

#[test]
fn endpoint_accepting_nothing_is_ejected() {
    for code in [NO_ERROR, INTERNAL_ERROR] {
        let (closing, connections) = serve(move |_, server| early_goaway(server, code));
        let (healthy, _) = serve(|_, server| respond_to_all(server));
        run(async {
            let endpoints = vec![closing, healthy];
            let (edge, _drain) = edge(endpoints, Protocol::Http1, Protocol::Http2, |service| {
                service.balance = Balance::RoundRobin;
            });
            for _ in 0..30 {
                assert_eq!(post(edge).await, 200);
            }
        });
        assert_eq!(connections.load(SeqCst), 5, "error code {code}");
    }
}
