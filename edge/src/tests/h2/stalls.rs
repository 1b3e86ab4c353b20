//! Clients that keep the edge waiting, and answer its pings.

use std::time::Duration;

use tollgate_runtime::io_timeout;

use super::peer::{Event, Peer};
use super::wire::*;
use crate::Settings;
use crate::tests::fixture::Fixture;

const LONG: Duration = Duration::from_secs(60);
const SHORT: Duration = Duration::from_millis(200);

fn fixture(read: Duration, write: Duration) -> Fixture {
    Fixture::http2(Settings {
        http2: io_timeout::IoTimeouts { read, write },
        ..Settings::default()
    })
}

#[test]
fn missing_preface_times_out() {
    let fixture = fixture(SHORT, LONG);
    assert_eq!(Peer::connect(&fixture).goaway_code(), None);
}

#[test]
fn zero_window_client_is_disconnected() {
    let fixture = fixture(LONG, SHORT);
    let mut one = Peer::with_settings(&fixture, &[(INITIAL_WINDOW, 0)]);
    one.send(&get(1));
    assert_eq!(one.goaway_code(), None);
}

/// A byte now and then keeps no answer in memory.
#[test]
fn trickled_window_client_is_disconnected() {
    let fixture = fixture(LONG, SHORT);
    let mut one = Peer::with_settings(&fixture, &[(INITIAL_WINDOW, 1)]);
    one.set_timeout(SHORT / 4);
    one.send(&get(1));
    let mut taken = 0;
    loop {
        match one.next() {
            Event::Frame(frame) => taken += frame.payload.len() * usize::from(frame.kind == DATA),
            Event::Timeout => one.send(&window(1, 1)),
            Event::Closed => break,
        }
        assert!(taken < 100, "it goes on");
    }
}

#[test]
fn idle_client_stays_connected() {
    let fixture = fixture(LONG, SHORT);
    let mut one = Peer::handshake(&fixture);
    for stream in [1, 3] {
        one.send(&get(stream));
        assert!(one.response_body(stream).starts_with("GET / HTTP/1.1"));
        one.set_timeout(SHORT * 3);
        assert!(matches!(one.next(), Event::Timeout));
        one.set_timeout(LONG);
    }
}
