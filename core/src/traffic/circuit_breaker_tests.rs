//! Tests of each breaker rule, and against a full-history model.

use proptest::prelude::*;

use super::super::breaker_config::ErrorRate;
use super::*;

const LEASE: Duration = Duration::from_secs(20);

fn config() -> BreakerConfig {
    BreakerConfig {
        statuses: None,
        failures: 5,
        rate: Some(ErrorRate { percent: 50.0, requests_min: 20, window: Duration::from_secs(10) }),
        open: Duration::from_secs(30),
        open_max: Duration::from_secs(300),
        half_open: HalfOpen::OneProbe { lease: LEASE },
    }
}

const fn at(seconds: u64) -> Monotonic {
    Monotonic::from_nanos(seconds * 1_000_000_000)
}

const FAILURE: Outcome = Outcome::Failure { retry_after: None };

fn record(breaker: &mut Breaker, outcome: Outcome, now: Monotonic) {
    let permit = breaker.admit(now, 0.0).unwrap();
    breaker.record(permit, outcome, now, 0.0);
}

/// The expected behaviour, computed from the full history without counters or a window.
struct Model {
    config: BreakerConfig,
    /// Since the last change, in this order.
    history: Vec<(Monotonic, Outcome)>,
    open: Option<(Monotonic, Duration, bool)>,
    is_probing: Option<Monotonic>,
    closed: Monotonic,
    opened: u32,
    last: Duration,
    abandoned: u32,
}

impl Model {
    fn admit(&mut self, now: Monotonic) -> Option<bool> {
        if self.is_probing.is_some_and(|since| now.since(since) >= LEASE) {
            let by_rate = self.open.is_some_and(|(.., by_rate)| by_rate);
            self.open(now, by_rate);
        }
        match self.open {
            None => Some(false),
            Some((since, length, _)) if self.is_probing.is_none() && now.since(since) >= length => {
                self.is_probing = Some(now);
                Some(true)
            }
            Some(_) => None,
        }
    }

    fn open(&mut self, now: Monotonic, by_rate: bool) {
        let length = (0..self.opened).fold(self.config.open, |length, _| length * 2);
        let length = length.min(self.config.open_max);
        (self.open, self.is_probing) = (Some((now, length, by_rate)), None);
        (self.opened, self.last, self.abandoned) = (self.opened + 1, length, 0);
        self.history.clear();
    }

    fn record(&mut self, is_probe: bool, outcome: Outcome, now: Monotonic) {
        let is_failure = matches!(outcome, Outcome::Failure { .. });
        if let (true, Some((.., by_rate))) = (is_probe, self.open) {
            if outcome == Outcome::Unknown {
                // It is as if it had opened so that a second is left, or two, or four.
                let left = Duration::from_secs(1 << self.abandoned);
                self.open = Some((now, left.min(self.last), by_rate));
                self.abandoned += 1;
                self.is_probing = None;
            } else if is_failure || by_rate && outcome == Outcome::Error {
                self.open(now, by_rate);
            } else {
                (self.open, self.is_probing, self.closed) = (None, None, now);
                self.abandoned = 0;
                self.history.clear();
            }
            return;
        }
        if outcome == Outcome::Unknown {
            return;
        }
        if !is_failure && now.since(self.closed) > self.last {
            self.opened = 0;
        }
        self.history.push((now, outcome));
        let row = self.history.iter().rev();
        let row = row.take_while(|(_, outcome)| matches!(outcome, Outcome::Failure { .. }));
        let part = |then: Monotonic| then.as_nanos() / 1_000_000_000;
        let in_window: Vec<_> =
            self.history.iter().filter(|(then, _)| part(*then) + 10 > part(now)).collect();
        let failed = in_window.iter().filter(|(_, outcome)| *outcome != Outcome::Success).count();
        if row.count() >= 5 {
            self.open(now, false);
        } else if outcome != Outcome::Success
            && in_window.len() >= 20
            && failed * 2 >= in_window.len()
        {
            self.open(now, true);
        }
    }
}

fn outcome() -> impl Strategy<Value = Outcome> {
    prop_oneof![
        4 => Just(Outcome::Success),
        3 => Just(Outcome::Error),
        5 => Just(FAILURE),
        1 => Just(Outcome::Unknown),
    ]
}

proptest! {
    /// Requests come at random times, several at once, and end in any order, also after the breaker
    /// has changed.
    #[test]
    fn breaker_agrees_with_history_model(
        steps in prop::collection::vec((0_u64..8_000, outcome(), 0_usize..4), 1..300),
    ) {
        let mut breaker = Breaker::new(config());
        let mut model = Model {
            config: config(), history: Vec::new(), open: None, is_probing: None,
            closed: at(0), opened: 0, last: Duration::ZERO, abandoned: 0,
        };
        let (mut now, mut in_flight) = (1_000, Vec::new());
        for (step, outcome, lag) in steps {
            // Mostly close together, rarely far apart.
            now += if step < 7_000 { step / 20 } else { (step - 7_000) * 100 };
            let time = Monotonic::from_nanos(now * 1_000_000);
            let admitted = breaker.admit(time, 0.0);
            let expected = model.admit(time);
            prop_assert_eq!(admitted.map(|permit| permit.is_probe).ok(), expected);
            in_flight.extend(admitted.ok().map(|permit| (permit, permit.epoch == breaker.epoch)));
            if in_flight.len() > lag {
                let (permit, _) = in_flight.remove(0);
                let is_late = permit.is_probe && breaker.late_probe == Some(permit.epoch);
                if is_late && outcome == Outcome::Success {
                    (model.open, model.is_probing, model.closed) = (None, None, time);
                    model.abandoned = 0;
                    model.history.clear();
                } else if permit.epoch == breaker.epoch {
                    model.record(permit.is_probe, outcome, time);
                }
                breaker.record(permit, outcome, time, 0.0);
            }
        }
    }

    #[test]
    fn only_one_probe_is_admitted(clients in 2_usize..600, jitter in 0.0..1.0) {
        let mut breaker = Breaker::new(config());
        (0..5).for_each(|_| record(&mut breaker, FAILURE, at(1)));
        let mut now = at(1);
        for _ in 0..4 {
            now = breaker.open_until().unwrap();
            let admitted: Vec<_> =
                (0..clients).filter_map(|_| breaker.admit(now, jitter).ok()).collect();
            prop_assert_eq!(admitted.len(), 1);
            breaker.record(admitted[0], FAILURE, now, jitter);
        }
        prop_assert!(breaker.open_until().unwrap().since(now) >= Duration::from_secs(300));
    }
}

#[test]
fn open_time_doubles_until_cap() {
    let mut breaker = Breaker::new(config());
    let mut now = at(1);
    (0..4).for_each(|_| record(&mut breaker, FAILURE, now));
    for seconds in [30, 60, 120, 240, 300, 300] {
        record(&mut breaker, FAILURE, now);
        let before = now.plus(Duration::from_secs(seconds - 1));
        assert_eq!(
            breaker.admit(before, 0.0),
            Err(OpenError { retry_after: Duration::from_secs(1) })
        );
        now = now.plus(Duration::from_secs(seconds));
    }
    record(&mut breaker, Outcome::Success, now);
    assert_eq!(breaker.state(now), State::Closed);
    // After staying closed as long as it was open, the back-off resets.
    now = now.plus(Duration::from_secs(301));
    record(&mut breaker, Outcome::Success, now);
    (0..5).for_each(|_| record(&mut breaker, FAILURE, now));
    assert_eq!(breaker.open_until(), Some(now.plus(Duration::from_secs(30))));
}

#[test]
fn errors_of_one_url_open_nothing() {
    let mut breaker = Breaker::new(BreakerConfig { rate: None, ..config() });
    (0..1_000).for_each(|_| record(&mut breaker, Outcome::Error, at(1)));
    assert_eq!(breaker.state(at(1)), State::Closed);
    // With a rate they do, and a probe has to do better than them.
    let mut breaker = Breaker::new(config());
    (0..20).for_each(|_| record(&mut breaker, Outcome::Error, at(1)));
    assert_eq!(breaker.state(at(1)), State::Open);
    record(&mut breaker, Outcome::Error, at(31));
    assert_eq!(breaker.state(at(32)), State::Open);
}

#[test]
fn a_probe_without_result_has_failed() {
    let mut breaker = Breaker::new(config());
    (0..5).for_each(|_| record(&mut breaker, FAILURE, at(1)));
    let probe = breaker.admit(at(31), 0.0).unwrap();
    assert!(breaker.admit(at(50), 0.0).is_err());
    assert!(breaker.admit(at(51), 0.0).is_err(), "its lease is over: open for longer");
    breaker.record(probe, FAILURE, at(52), 0.0);
    assert_eq!(breaker.open_until(), Some(at(111)), "that is counted already");
    // A late success still closes it.
    breaker.record(probe, Outcome::Success, at(53), 0.0);
    assert_eq!(breaker.state(at(53)), State::Closed);
}

#[test]
fn another_window_begins_empty() {
    let mut breaker = Breaker::new(config());
    (0..19).for_each(|_| record(&mut breaker, Outcome::Error, at(1_000)));
    let mut longer = config();
    longer.rate.as_mut().unwrap().window = Duration::from_secs(600);
    breaker.set_config(longer);
    record(&mut breaker, Outcome::Error, at(1_000));
    assert_eq!(breaker.state(at(1_000)), State::Closed);
}

#[test]
fn abandoned_probe_is_retried() {
    let mut breaker = Breaker::new(config());
    (0..5).for_each(|_| record(&mut breaker, FAILURE, at(1)));
    let probe = breaker.admit(at(31), 0.0).unwrap();
    breaker.record(probe, Outcome::Unknown, at(40), 0.0);
    assert!(breaker.admit(at(40), 0.0).is_err());
    let probe = breaker.admit(at(41), 0.0).unwrap();
    assert!(probe.is_probe);
    breaker.record(probe, Outcome::Unknown, at(42), 0.0);
    assert_eq!(breaker.open_until(), Some(at(44)), "impatient clients do not come one by one");
}

#[test]
fn slow_upload_yields_the_probe() {
    let mut breaker = Breaker::new(config());
    (0..5).for_each(|_| record(&mut breaker, FAILURE, at(1)));
    let upload = breaker.admit(at(31), 0.0).unwrap();
    breaker.yield_probe(upload, at(32));
    let next = breaker.admit(at(32), 0.0).unwrap();
    assert!(next.is_probe && breaker.admit(at(32), 0.0).is_err());
    breaker.record(next, Outcome::Success, at(32), 0.0);
    breaker.record(upload, FAILURE, at(40), 0.0);
    assert_eq!(breaker.state(at(40)), State::Closed);
}

#[test]
fn truncated_probe_response_reopens() {
    let mut breaker = Breaker::new(config());
    (0..5).for_each(|_| record(&mut breaker, FAILURE, at(1)));
    let probe = breaker.admit(at(31), 0.0).unwrap();
    breaker.record(probe, Outcome::Started, at(31), 0.0);
    assert_eq!(breaker.state(at(31)), State::Closed);
    breaker.record_late_failure(probe, FAILURE, at(32), 0.0);
    assert_eq!(breaker.open_until(), Some(at(92)));
}

#[test]
fn retry_after_extends_open_time() {
    let mut breaker = Breaker::new(config());
    let failure = |seconds| Outcome::Failure { retry_after: Some(Duration::from_secs(seconds)) };
    (0..5).for_each(|_| record(&mut breaker, failure(100), at(1)));
    assert_eq!(breaker.open_until(), Some(at(101)));
    record(&mut breaker, failure(100_000), at(101));
    assert_eq!(breaker.open_until(), Some(at(401)), "within the bound");
}

#[test]
fn broken_bodies_count_as_failures() {
    let mut breaker = Breaker::new(config());
    let respond = |breaker: &mut Breaker, is_whole: bool| {
        let permit = breaker.admit(at(1), 0.0).unwrap();
        breaker.record(permit, Outcome::Started, at(1), 0.0);
        match is_whole {
            true => breaker.record_complete(permit, at(1)),
            false => breaker.record_late_failure(permit, FAILURE, at(1), 0.0),
        }
    };
    for _ in 0..3 {
        (0..4).for_each(|_| respond(&mut breaker, false));
        respond(&mut breaker, true);
    }
    assert_eq!(breaker.state(at(1)), State::Closed, "no five of them follow each other");
    (0..5).for_each(|_| respond(&mut breaker, false));
    assert_eq!(breaker.state(at(1)), State::Open);
}

#[test]
fn shorter_open_time_applies_immediately() {
    let mut breaker = Breaker::new(config());
    (0..5).for_each(|_| record(&mut breaker, FAILURE, at(1)));
    breaker.set_config(BreakerConfig { open: Duration::from_secs(2), ..config() });
    assert_eq!(breaker.open_until(), Some(at(3)));
    breaker.set_config(config());
    assert_eq!(breaker.open_until(), Some(at(3)));
}

#[test]
fn mode_change_closes_the_breaker() {
    let mut breaker = Breaker::new(config());
    (0..5).for_each(|_| record(&mut breaker, FAILURE, at(1)));
    breaker.set_config(BreakerConfig { open: Duration::from_secs(1), ..config() });
    assert_eq!(breaker.state(at(1)), State::Open);
    breaker.set_config(BreakerConfig { half_open: HalfOpen::AllRequests, ..config() });
    assert_eq!(breaker.state(at(1)), State::Closed);
}

#[test]
fn all_traffic_returns_without_probing() {
    let config = BreakerConfig { rate: None, half_open: HalfOpen::AllRequests, ..config() };
    let mut breaker = Breaker::new(config);
    (0..5).for_each(|_| record(&mut breaker, FAILURE, at(1)));
    assert!(breaker.admit(at(30), 1.0).is_err());
    assert!((0..100).all(|_| breaker.admit(at(31), 1.0).is_ok_and(|permit| !permit.is_probe)));
    // An ejected endpoint that gets a request because most are ejected, and succeeds, returns.
    (0..5).for_each(|_| record(&mut breaker, FAILURE, at(31)));
    breaker.record(Permit::for_epoch(breaker.epoch()), Outcome::Success, at(32), 1.0);
    assert_eq!(breaker.state(at(32)), State::Closed);
}

#[test]
fn repeated_ejection_has_no_effect() {
    let mut breaker = Breaker::new(config());
    breaker.eject(at(1), 0.0);
    breaker.eject(at(20), 0.0);
    assert_eq!(breaker.open_until(), Some(at(31)));
    record(&mut breaker, Outcome::Success, at(31));
    assert_eq!(breaker.state(at(31)), State::Closed);
}

#[test]
fn recovered_endpoint_is_probed_immediately() {
    let mut breaker = Breaker::new(config());
    breaker.allow_probe(at(0));
    assert_eq!(breaker.state(at(0)), State::Closed);
    (0..5).for_each(|_| record(&mut breaker, FAILURE, at(1)));
    assert!(breaker.admit(at(5), 0.0).is_err());
    breaker.allow_probe(at(5));
    assert!(breaker.admit(at(5), 0.0).is_ok_and(|permit| permit.is_probe));
    assert!(breaker.admit(at(5), 0.0).is_err(), "by one request");
}
