//! Runs seeds, with and without injected bugs.

use super::bugs::InjectedBug;
use super::moves::STEPS;
use super::run::{MOVES_EVERY, Report, has_moves, run};

/// The default number of seeds.
const SEEDS_DEFAULT: u64 = 4;

/// Seeds within which an injected bug must be caught.
const SEEDS_PER_BUG: u64 = 80;

/// Maximum events printed for a failed run, unless all are requested.
const PRINTED_MAX: usize = 200;

fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().expect("a number"))
}

fn print_report(report: &Report) {
    let all = report.events.len();
    let skipped = if env_number("TOLLGATE_SIM_EVENTS").is_some() {
        0
    } else {
        all.saturating_sub(PRINTED_MAX)
    };
    for (at, event) in report.events.iter().skip(skipped) {
        println!("{:>10.6} {event}", at.as_secs_f64());
    }
    for violation in report.violations.iter().take(10) {
        println!("seed {}: broken: {violation}", report.seed);
    }
    println!("to run it again: cargo xtask sim --seed {}", report.seed);
}

#[test]
fn seeds_break_nothing() {
    let first = env_number("TOLLGATE_SIM_FROM").unwrap_or(1);
    let count = env_number("TOLLGATE_SIM_SEEDS").unwrap_or(SEEDS_DEFAULT);
    let mut failed = Vec::new();
    let mut stats = [0; 3];
    let only_moves = env_number("TOLLGATE_SIM_MOVES").is_some();
    for seed in (first..first + count).map(|it| if only_moves { it * MOVES_EVERY } else { it }) {
        // Printed first, so the seed is known if the process dies.
        println!("seed {seed}");
        let report = run(seed, None);
        if !report.violations.is_empty() {
            print_report(&report);
            failed.push(seed);
        }
        stats.iter_mut().zip(report.stats).for_each(|(sum, more)| *sum += more);
    }
    let [calls, succeeded, entries] = stats;
    println!("{count} seeds: {calls} calls, {succeeded} answered, {entries} entries");
    assert!(failed.is_empty(), "seeds {failed:?}");
    // Runs with few responses pass trivially, though a single one may be unlucky. Without a leader,
    // calls fail fast and are soon repeated.
    assert!(count < SEEDS_DEFAULT || succeeded * 3 > calls, "{succeeded} of {calls}");
}

/// In these runs, most voters of group 0 return from an outage, but most members must join again.
#[test]
fn voters_resume_without_most_members() {
    for seed in [424, 1336] {
        assert!(run(seed, None).violations.is_empty(), "seed {seed}");
    }
}

/// In this run, the groups get their leaders while a hello to a dead member is pending.
#[test]
fn dead_member_does_not_delay_serving() {
    assert_eq!(run(4269, None).violations, []);
}

#[test]
fn same_seed_gives_same_run() {
    let [one, other] = [1, 2].map(|seed| {
        // Side by side, the runs get unrelated task ids.
        let second = std::thread::spawn(move || run(seed, None));
        let (first, second) = (run(seed, None), second.join().unwrap());
        for (one, other) in first.events.iter().zip(&second.events) {
            assert_eq!(one, other);
        }
        assert_eq!(first.trace, second.trace);
        first.trace
    });
    assert_ne!(one, other);
}

fn assert_caught(bug: InjectedBug, by: &[&str]) {
    let finds = |seed: &u64| {
        let report = run(*seed, Some(bug));
        report.violations.iter().any(|violation| by.contains(&violation.invariant))
    };
    // The seeds that have found the rare bugs go first, which only saves time.
    let first = match bug {
        InjectedBug::ForgottenVotes => 14,
        InjectedBug::IgnoredIdentity => 63,
        _ => 1,
    };
    let is_in_moves = matches!(bug, InjectedBug::EarlyDeletion | InjectedBug::ForgottenTombstones);
    let seeds = (first..=SEEDS_PER_BUG).chain(1..first);
    let found = seeds.filter(|seed| has_moves(*seed) == is_in_moves).find(finds);
    println!("{bug:?} is found by seed {found:?}");
    assert!(found.is_some(), "{bug:?} is not found by {by:?}");
}

#[test]
fn local_time_bug_is_caught() {
    assert_caught(InjectedBug::LocalTime, &["equal replicas"]);
}

#[test]
fn a_forgotten_session_is_found() {
    assert_caught(InjectedBug::ForgottenSessions, &["once"]);
}

#[test]
fn reused_id_bug_is_caught() {
    assert_caught(InjectedBug::OldId, &["forgotten logs"]);
}

#[test]
fn map_order_bug_is_caught() {
    assert_caught(InjectedBug::MapOrder, &["equal replicas"]);
}

#[test]
fn stale_denial_bug_is_caught() {
    assert_caught(InjectedBug::StaleDenials, &["denials end"]);
}

#[test]
fn leader_wall_clock_bug_is_caught() {
    assert_caught(InjectedBug::LeadersWallClock, &["limits", "order"]);
}

#[test]
fn unpersisted_vote_bug_is_caught() {
    assert_caught(InjectedBug::ForgottenVotes, &["one vote", "one log"]);
}

#[test]
fn ignored_identity_bug_is_caught() {
    assert_caught(InjectedBug::IgnoredIdentity, &["one log", "answers"]);
}

#[test]
fn double_bootstrap_bug_is_caught() {
    assert_caught(InjectedBug::DoubleBootstrap, &["one cluster", "one log"]);
}

#[test]
fn leaked_hold_bug_is_caught() {
    assert_caught(InjectedBug::LeakedHolds, &["holds end"]);
}

#[test]
fn skipped_group_bug_is_caught() {
    assert_caught(InjectedBug::SkippedGroups, &["holders"]);
}

#[test]
fn double_settlement_bug_is_caught() {
    assert_caught(InjectedBug::DoubleSettlement, &["budgets"]);
}

#[test]
fn skipped_undo_bug_is_caught() {
    assert_caught(InjectedBug::SkippedUndo, &["denials spend nothing"]);
}

#[test]
fn early_deletion_bug_is_caught() {
    assert_caught(InjectedBug::EarlyDeletion, &["replicas"]);
}

#[test]
fn forgotten_tombstone_bug_is_caught() {
    assert_caught(InjectedBug::ForgottenTombstones, &["forgotten logs", "one vote"]);
}

#[test]
fn faults_interrupt_every_step_of_a_move() {
    let mut missing = Vec::from(STEPS.map(|step| format!("is {step:?}, and")));
    for seed in (1..=SEEDS_PER_BUG).filter(|seed| has_moves(*seed)) {
        let report = run(seed, None);
        assert_eq!(report.violations, [], "seed {seed}");
        missing.retain(|step| !report.events.iter().any(|(_, event)| event.contains(step)));
        if missing.is_empty() {
            return;
        }
    }
    panic!("no fault at {missing:?}");
}
