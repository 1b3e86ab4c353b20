//! Unit and property tests of the protocol rules.

use proptest::prelude::*;

use super::*;

fn at(millis: u64) -> Monotonic {
    Monotonic::from_nanos(millis * 1_000_000)
}

fn head(version: &str, nonce: &str, content: u64) -> ResponseMeta {
    ResponseMeta { version: version.into(), nonce: nonce.into(), content }
}

fn ack(version: &str, nonce: &str) -> Request {
    Request { version: version.into(), nonce: nonce.into(), error_detail: None }
}

fn nack(version: &str, nonce: &str) -> Request {
    Request { error_detail: Some("bad".into()), ..ack(version, nonce) }
}

fn refused() -> BuildResult {
    BuildResult::Refused { detail: "bad".into() }
}

fn machine() -> Subscription {
    Subscription::new(Backoff::default())
}

/// A machine on whose stream `content` was accepted as version "7".
fn serving(content: u64) -> Subscription {
    let mut machine = machine();
    machine.on_open(at(0));
    assert_eq!(machine.on_response(head("7", "n1", content), at(1)), Step::Build);
    assert_eq!(machine.on_built(BuildResult::Accepted, at(2)), Some(ack("7", "n1")));
    machine
}

#[test]
fn new_stream_omits_version_and_nonce() {
    let mut machine = serving(1);
    machine.on_close(at(20_000), 0.5);
    assert_eq!(machine.on_open(at(20_100)), ack("", ""));
}

#[test]
fn response_flood_is_throttled() {
    let mut machine = machine();
    machine.on_open(at(5_000));
    for _ in 0..BURST {
        assert_eq!(machine.read_delay(at(5_000)), Duration::ZERO);
        machine.record_read(at(5_000));
    }
    assert_eq!(machine.read_delay(at(5_000)), RESPONSE_INTERVAL);
    // A server that ends the stream each time gains nothing.
    machine.on_close(at(5_001), 0.5);
    machine.on_open(at(5_002));
    assert_eq!(machine.read_delay(at(5_060)), Duration::from_millis(40));
    let mut now = 5_100;
    for _ in 0..100 {
        assert_eq!(machine.read_delay(at(now)), Duration::ZERO);
        machine.record_read(at(now));
        assert_eq!(machine.read_delay(at(now)), RESPONSE_INTERVAL);
        now += 100;
    }
    assert_eq!(machine.read_delay(at(now + 60_000)), Duration::ZERO);
}

#[test]
fn ack_is_sent_after_build() {
    let mut machine = machine();
    machine.on_open(at(0));
    assert_eq!(machine.on_response(head("1", "a", 5), at(1)), Step::Build);
    assert_eq!((machine.take_due(at(9_000)), machine.wait(at(9_000))), (None, None));
    assert_eq!(machine.on_built(BuildResult::Accepted, at(9_001)), Some(ack("1", "a")));
}

#[test]
fn unchanged_content_is_acked_without_build() {
    let mut machine = serving(1);
    let step = machine.on_response(head("8", "n2", 1), at(10));
    assert_eq!(step, Step::Unchanged(ack("8", "n2")));
    // The version of this stream moved on.
    assert_eq!(machine.on_response(head("9", "n3", 2), at(11)), Step::Build);
    assert_eq!(machine.on_built(refused(), at(12)), Some(nack("8", "n3")));
}

#[test]
fn same_version_new_content_is_built() {
    let mut machine = serving(1);
    machine.on_close(at(20_000), 0.5);
    machine.on_open(at(20_100));
    assert_eq!(machine.on_response(head("7", "n1", 2), at(20_101)), Step::Build);
    assert_eq!(machine.on_built(BuildResult::Accepted, at(20_102)), Some(ack("7", "n1")));
    // And one with the same content costs nothing.
    machine.on_close(at(40_000), 0.5);
    machine.on_open(at(40_100));
    let step = machine.on_response(head("1", "n1", 2), at(40_101));
    assert_eq!(step, Step::Unchanged(ack("1", "n1")));
}

#[test]
fn first_nack_carries_accepted_version() {
    let mut machine = serving(1);
    assert_eq!(machine.on_response(head("8", "n2", 2), at(10)), Step::Build);
    assert_eq!(machine.on_built(refused(), at(11)), Some(nack("7", "n2")));
    machine.on_close(at(20_000), 0.0);
    machine.on_open(at(20_000));
    assert_eq!(machine.on_response(head("9", "m1", 3), at(20_001)), Step::Build);
    assert_eq!(machine.on_built(refused(), at(20_002)), Some(nack("", "m1")));
}

#[test]
fn second_nack_carries_refused_version() {
    let mut machine = serving(1);
    machine.on_response(head("8", "n2", 2), at(10));
    assert_eq!(machine.on_built(refused(), at(11)), Some(nack("7", "n2")));
    assert_eq!(machine.on_response(head("8", "n3", 2), at(12)), Step::Refused);
    assert_eq!(machine.take_due(at(12)), Some(nack("8", "n3")));
    assert_eq!(machine.wait(at(12)), None, "nothing to say until something changes");
    // Another snapshot with the same content is held as well.
    assert_eq!(machine.on_response(head("9", "n4", 2), at(13)), Step::Refused);
    assert_eq!(machine.take_due(at(13)), Some(nack("9", "n4")));
    assert_eq!(machine.on_response(head("10", "n5", 3), at(14)), Step::Build);
    assert_eq!(machine.on_built(BuildResult::Accepted, at(15)), Some(ack("10", "n5")));
}

#[test]
fn repeated_nacks_back_off() {
    let mut machine = machine();
    let mut requests = vec![(0, machine.on_open(at(0)))];
    assert_eq!(machine.on_response(head("1", "0", 2), at(0)), Step::Build);
    requests.push((0, machine.on_built(refused(), at(0)).unwrap()));
    for now in 0..60_000 {
        if let Some(request) = machine.take_due(at(now)) {
            requests.push((now, request));
        }
        if machine.wait(at(now)).is_none() {
            let nonce = requests.len().to_string();
            assert_eq!(machine.on_response(head("1", &nonce, 2), at(now)), Step::Refused);
        }
    }
    let times: Vec<_> = requests.iter().map(|(time, _)| *time).collect();
    let (quick, slow) = times.split_at(3);
    assert_eq!(quick, [0, 0, 1]);
    assert_eq!(slow, [1_001, 3_001, 7_001, 15_001, 25_001, 35_001, 45_001, 55_001]);
    assert_eq!(requests[5].1, nack("1", "5"), "the newest nonce");
}

#[test]
fn fixed_content_cancels_pending_nack() {
    let mut machine = serving(1);
    machine.on_response(head("8", "n2", 2), at(10));
    machine.on_built(refused(), at(11));
    assert_eq!(machine.on_response(head("8", "n3", 2), at(12)), Step::Refused);
    assert_eq!(machine.on_response(head("9", "n4", 3), at(13)), Step::Build);
    assert_eq!(machine.on_built(BuildResult::Accepted, at(14)), Some(ack("9", "n4")));
    assert_eq!((machine.take_due(at(60_000)), machine.wait(at(60_000))), (None, None));
    // Refused content that returns later is NACKed at once again.
    assert_eq!(machine.on_response(head("10", "n5", 2), at(70_000)), Step::Build);
    assert_eq!(machine.on_built(refused(), at(70_001)), Some(nack("9", "n5")));
}

#[test]
fn newer_responses_do_not_hasten_refusals() {
    let mut machine = serving(1);
    machine.on_response(head("8", "n2", 2), at(0));
    machine.on_built(refused(), at(0));
    machine.on_response(head("8", "n3", 2), at(0));
    assert_eq!(machine.take_due(at(0)), Some(nack("8", "n3")));
    machine.on_response(head("8", "n4", 2), at(100));
    machine.on_response(head("9", "n5", 2), at(900));
    assert_eq!(machine.wait(at(900)), Some(Duration::from_millis(200)));
    assert_eq!(machine.take_due(at(1_100)), Some(nack("9", "n5")));
}

#[test]
fn changing_invalid_content_throttles_nacks() {
    let mut machine = machine();
    machine.on_open(at(0));
    let mut nacks = Vec::new();
    for now in 0..5_000 {
        if machine.wait(at(now)).is_none() {
            assert_eq!(machine.on_response(head("1", "n", now + 1), at(now)), Step::Build);
            nacks.extend(machine.on_built(refused(), at(now)).map(|_| now));
        }
        nacks.extend(machine.take_due(at(now)).map(|_| now));
    }
    let (quick, slow) = nacks.split_at(BURST as usize);
    assert!(quick.iter().copied().eq(0..u64::from(BURST)), "{quick:?}");
    assert_eq!(slow, [1_000, 2_000, 3_000, 4_000]);
}

#[test]
fn previous_content_is_rebuilt_after_nack() {
    let mut machine = serving(1);
    machine.on_response(head("8", "n2", 2), at(10));
    machine.on_built(refused(), at(11));
    assert_eq!(machine.on_response(head("9", "n3", 1), at(12)), Step::Build);
}

#[test]
fn reconnect_backoff_doubles_up_to_cap() {
    let mut machine = machine();
    let waits: Vec<_> = (0..9).map(|_| machine.on_close(at(0), 1.0).as_millis()).collect();
    assert_eq!(waits, [100, 200, 400, 800, 1_600, 3_200, 6_400, 10_000, 10_000]);
    assert_eq!(machine.on_close(at(0), 0.25).as_millis(), 2_500, "any part of it");
}

#[test]
fn only_stable_stream_resets_backoff() {
    let mut machine = machine();
    for (index, wait) in [100, 200, 400].into_iter().enumerate() {
        machine.on_open(at(index as u64 * 1_000));
        machine.on_response(head("1", "n", 1), at(index as u64 * 1_000));
        machine.on_built(BuildResult::Accepted, at(index as u64 * 1_000));
        let ended = machine.on_close(at(index as u64 * 1_000 + 500), 1.0);
        assert_eq!(ended.as_millis(), wait);
    }
    machine.on_open(at(50_000));
    assert_eq!(machine.on_close(at(60_000), 1.0).as_millis(), 100);
}

#[test]
fn custom_backoff_without_jitter_applies() {
    let seconds = Duration::from_secs;
    let backoff = Backoff { first: seconds(2), longest: seconds(5), jitter: false };
    let mut machine = Subscription::new(backoff);
    let waits: Vec<_> = (0..4).map(|_| machine.on_close(at(0), 0.1).as_secs()).collect();
    assert_eq!(waits, [2, 4, 5, 5]);
}

#[test]
fn nack_detail_truncates_at_char_boundary() {
    let mut machine = machine();
    machine.on_open(at(0));
    machine.on_response(head("1", "n", 1), at(0));
    let detail = format!("x{}", "ä".repeat(5_000));
    let request = machine.on_built(BuildResult::Refused { detail }, at(0)).unwrap();
    assert_eq!(request.error_detail.unwrap().len(), 1_023);
}

#[derive(Clone, Debug)]
enum Event {
    Response { content: u64, good: bool },
    Time(u64),
    Ended,
}

fn any_event() -> impl Strategy<Value = Event> {
    prop_oneof![
        4 => (0..4_u64, any::<bool>()).prop_map(|(content, good)| {
            Event::Response { content, good }
        }),
        4 => (0..3_000_u64).prop_map(Event::Time),
        1 => Just(Event::Ended),
    ]
}

proptest! {
    /// For any events: the version sent was last accepted on this stream or is the one that is
    /// refused, a response is answered at most once and with its own nonce, and refusals make no
    /// loop.
    #[test]
    fn requests_always_follow_the_protocol(
        events in proptest::collection::vec(any_event(), 1..200),
    ) {
        let mut machine = machine();
        let (mut now, mut nonce) = (0, 0_u32);
        let mut accepted_here = vec![String::new()];
        let mut unanswered: Option<String> = None;
        let mut refusals = Vec::new();
        machine.on_open(at(now));
        for event in events {
            let mut sent = None;
            match event {
                Event::Response { content, good } => {
                    nonce += 1;
                    unanswered = Some(nonce.to_string());
                    let head = head(&format!("v{nonce}"), &nonce.to_string(), content);
                    sent = match machine.on_response(head, at(now)) {
                        Step::Unchanged(request) => Some(request),
                        Step::Build => {
                            let result = if good { BuildResult::Accepted } else { refused() };
                            machine.on_built(result, at(now))
                        }
                        Step::Refused => None,
                    };
                }
                Event::Time(millis) => {
                    now += millis;
                    sent = machine.take_due(at(now));
                }
                Event::Ended => {
                    machine.on_close(at(now), 0.5);
                    prop_assert_eq!(machine.on_open(at(now)), ack("", ""));
                    (accepted_here, unanswered) = (vec![String::new()], None);
                }
            }
            let Some(sent) = sent else { continue };
            prop_assert_eq!(Some(sent.nonce.clone()), unanswered.take());
            if sent.error_detail.is_some() {
                let is_known = accepted_here.last() == Some(&sent.version);
                prop_assert!(is_known || sent.version == format!("v{}", sent.nonce), "{sent:?}");
                refusals.push(now);
            } else {
                accepted_here.push(sent.version);
            }
        }
        let burst = BURST as usize;
        let is_spaced = refusals.windows(burst + 1).all(|some| some[burst] - some[0] >= 1_000);
        prop_assert!(is_spaced, "{refusals:?}");
    }
}
