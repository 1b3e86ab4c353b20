//! Tests of the log clock under clock steps and leader changes.

use proptest::prelude::*;

use super::*;

const START: Wall = Wall(1_700_000_003 * NANOS_PER_SECOND);

fn clocks() -> (ManualClock, LogClock) {
    let clock = ManualClock::starting_at(START);
    let log = LogClock::new(clock.monotonic(), clock.wall());
    (clock, log)
}

#[test]
fn starts_at_wall_clock_time() {
    let (clock, log) = clocks();
    assert_eq!(log.now(clock.monotonic()).epoch, START);
}

#[test]
fn epoch_time_never_moves_backward() {
    let (clock, log) = clocks();
    let mut last = log.now(clock.monotonic()).epoch;
    clock.step_wall_to(Wall(0));
    for pause in [1_000, 1, 250, 3_600_000, 1].into_iter().cycle().take(500) {
        clock.advance(Duration::from_millis(pause));
        let before = log.now(clock.monotonic()).epoch;
        log.discipline(clock.monotonic(), clock.wall());
        let after = log.now(clock.monotonic()).epoch;
        assert!(before >= last && after >= before, "{last:?} {before:?} {after:?}");
        last = after;
    }
}

#[test]
fn forward_step_slews_at_500_ppm() {
    let (clock, log) = clocks();
    clock.step_wall_to(START.plus(Duration::from_secs(3600)));
    for _ in 0..100 {
        clock.advance(Duration::from_secs(1));
        log.discipline(clock.monotonic(), clock.wall());
    }
    let gained = log.now(clock.monotonic()).epoch.since(START);
    assert_eq!(gained, Duration::from_secs(100) + Duration::from_millis(50));
}

#[test]
fn correction_after_suspend_is_capped() {
    let (clock, log) = clocks();
    clock.step_wall_to(START.plus(Duration::from_secs(3_600)));
    clock.advance(Duration::from_secs(3_600));
    let before = log.now(clock.monotonic()).epoch;
    log.discipline(clock.monotonic(), clock.wall());
    assert_eq!(log.now(clock.monotonic()).epoch.since(before), Duration::from_millis(1));
}

#[test]
fn small_error_is_fully_corrected() {
    let (clock, log) = clocks();
    clock.step_wall_to(START.plus(Duration::from_micros(300)));
    clock.advance(Duration::from_secs(1));
    log.discipline(clock.monotonic(), clock.wall());
    assert_eq!(log.now(clock.monotonic()).epoch, clock.wall());
}

fn now(log: u64, epoch: u64) -> Now {
    Now { log: LogTime(log), epoch: Wall(epoch) }
}

#[test]
fn resume_discounts_elapsed_time_for_drift() {
    let last = now(5_000, 9_000);
    let clock = LogClock::resume(last, Duration::from_nanos(2_000), Monotonic(70));
    assert_eq!(clock.now(Monotonic(70)), now(6_998, 10_998));
    assert_eq!(clock.now(Monotonic(80)), now(7_008, 11_008));
    // The discount rounds up.
    let clock = LogClock::resume(last, Duration::from_nanos(1), Monotonic(70));
    assert_eq!(clock.now(Monotonic(70)), last);
    assert_eq!(LogClock::resume(last, Duration::ZERO, Monotonic(0)).now(Monotonic(0)), last);
}

#[test]
fn resumed_clock_slews_at_500_ppm() {
    let last = now(START.0, START.0);
    let clock = LogClock::resume(last, Duration::ZERO, Monotonic(0));
    let ahead = START.plus(Duration::from_secs(3_600));
    for second in 1..=100 {
        let elapsed = Duration::from_secs(second);
        clock.discipline(Monotonic(0).plus(elapsed), ahead.plus(elapsed));
    }
    let then = clock.now(Monotonic(100 * NANOS_PER_SECOND));
    assert_eq!(then.log.since(last.log), Duration::from_secs(100));
    assert_eq!(then.epoch.since(last.epoch), Duration::from_secs(100) + Duration::from_millis(50));
}

proptest! {
    /// Compares timestamps with real time across leaders with arbitrary wall clocks and up to 0.1 %
    /// drift.
    #[test]
    fn failover_never_rewinds_or_accelerates_time(
        start in (0..1_u64 << 63, 0..1_u64 << 63),
        leaders in proptest::collection::vec(
            (0..5_000_000_000_u64, any::<bool>(), 0..1_u64 << 63, any::<u64>(),
                proptest::collection::vec((0..2_000_000_000_u64, any::<bool>()), 0..20)),
            1..8),
    ) {
        let first = now(start.0, start.1);
        let (mut last, mut real) = (first, 0_u64);
        for (between, is_fast, origin, wall, steps) in leaders {
            real += between;
            let origin = Monotonic(origin);
            let measured = between + if is_fast { between / 1_000 } else { 0 };
            let clock = LogClock::resume(last, Duration::from_nanos(measured), origin);
            let mut elapsed = 0;
            for (pause, disciplines) in steps {
                (elapsed, real) = (elapsed + pause, real + pause);
                let monotonic = origin.plus(Duration::from_nanos(elapsed));
                if disciplines {
                    clock.discipline(monotonic, Wall(wall));
                }
                let then = clock.now(monotonic);
                prop_assert!(then.log >= last.log && then.epoch >= last.epoch, "{then:?} {last:?}");
                prop_assert!(then.log.since(first.log) <= Duration::from_nanos(real));
                let slewed = real.saturating_add(real / 1_000_000 * SLEW_PPM_MAX + SLEW_PPM_MAX);
                prop_assert!(then.epoch.since(first.epoch) <= Duration::from_nanos(slewed));
                last = then;
            }
        }
    }
}

#[test]
fn one_clock_decides_no_majority_time() {
    let hour = |hours: u64| Wall::from_nanos(hours * 3_600 * NANOS_PER_SECOND);
    let of = |hours: &[u64], members| {
        MajorityTime::new(hours.iter().copied().map(hour).collect(), members)
    };
    assert_eq!(of(&[5, 5], 4), None);
    for wrong in [0, 9] {
        assert_eq!(of(&[5, wrong, 5], 3).unwrap().agreed(), Some(hour(5)));
        assert_eq!(of(&[5, wrong, 5, 5], 4).unwrap().agreed(), Some(hour(5)));
        let split = of(&[5, wrong], 3).unwrap();
        assert_eq!((split.agreed(), split.nearest(hour(5))), (None, hour(5)));
    }
}
