//! Tests of the ping schedule, in paused time.

use std::future::pending;

use super::*;

const MINUTE: Duration = Duration::from_secs(60);

/// Runs `test` beside the pings of a server that acknowledges them; `test` gets their count.
async fn with_pings(keepalive: &Keepalive, streams: &Cell<u32>, test: impl AsyncFn(&Cell<u32>)) {
    let pings = Cell::new(0);
    let ping = async || {
        pings.set(pings.get() + 1);
        true
    };
    tokio::select! {
        () = keepalive.run(streams, ping) => panic!("the connection was closed"),
        () = test(&pings) => {}
    }
}

async fn pass(time: Duration) {
    assert!(timeout(time, pending::<()>()).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn quiet_streams_get_rare_pings() {
    let (keepalive, streams) = (Keepalive::default(), Cell::new(1));
    with_pings(&keepalive, &streams, async |pings| {
        pass(MINUTE * 5).await;
        assert_eq!(pings.get(), 0);
        pass(MINUTE * 55).await;
        assert_eq!(pings.get(), 10);
        streams.set(0);
        pass(MINUTE * 60).await;
        assert_eq!(pings.get(), 10);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn abandoned_requests_ping_once_per_response() {
    let (keepalive, streams) = (Keepalive::default(), Cell::new(2));
    with_pings(&keepalive, &streams, async |pings| {
        for expected in [1, 2] {
            for _ in 0..5 {
                drop(keepalive.await_response(&streams));
                pass(MINUTE / 60).await;
            }
            assert_eq!(pings.get(), expected);
            // Another response shows that the connection is alive.
            let abandoned = keepalive.await_response(&streams);
            keepalive.await_response(&streams).finish(true);
            drop(abandoned);
            pass(MINUTE / 60).await;
            assert_eq!(pings.get(), expected);
        }
        assert!(!keepalive.is_retired());
    })
    .await;
}

#[test]
fn silent_idle_connection_is_retired() {
    let (keepalive, streams) = (Keepalive::default(), Cell::new(1));
    drop(keepalive.await_response(&streams));
    assert!(!keepalive.is_retired());
    drop(keepalive.await_response(&streams));
    assert!(keepalive.is_retired());
}

#[tokio::test(start_paused = true)]
async fn dead_connection_is_avoided_then_closed() {
    let (keepalive, streams) = (Keepalive::default(), Cell::new(1));
    let mut closed = pin!(keepalive.run(&streams, async || pending().await));
    drop(keepalive.await_response(&streams));
    assert!(timeout(SUSPECT_AFTER * 2, &mut closed).await.is_err());
    assert!(keepalive.is_suspect());
    assert!(timeout(PING_TIMEOUT, closed).await.is_ok());
}
