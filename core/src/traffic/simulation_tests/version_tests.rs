//! Simulated rollouts of versions that are worse in some way, and of equal ones with odd clients.

use super::request_simulator::{Clients, ON_CANARY, ON_STABLE, Request, Response, run};
use crate::traffic::{Phase, RequestResult, Weight};

const SEEDS: u64 = 4;

const GOOD: Response = Response { result: RequestResult::Success, head: 20, end: 25 };
const ERROR: Response = Response { result: RequestResult::Error, ..GOOD };
const REFUSED: Response = Response { result: RequestResult::Refused, ..GOOD };
const RETRIED: Response = Response { result: RequestResult::Retried, ..GOOD };
const SLOW_HEAD: Response = Response { head: 200, end: 205, ..GOOD };
const SLOW_BODY: Response = Response { end: 200, ..GOOD };
const STALLED: Response = Response { end: 3_600_000, ..GOOD };
/// The client gives up no later than the stable version responds, so only the result differs.
const HUNG: Response = Response { result: RequestResult::Abandoned, ..GOOD };
/// A stream that its client ends.
const STREAM: Response = Response { result: RequestResult::Abandoned, end: 3_000, ..GOOD };

/// Asserts the phase at which each seed ends; a held rollout is still progressing.
#[track_caller]
fn assert_ends(name: &str, phase: Phase, clients: Clients, respond: impl Fn(&Request) -> Response) {
    for seed in 0..SEEDS {
        assert_eq!(run(seed, clients, &respond).phase, phase, "{name}, seed {seed}");
    }
}

/// A version that gives this response to a share of its requests.
fn canary_with(share: f64, bad: Response) -> impl Fn(&Request) -> Response {
    move |request| if request.is_canary && request.chance < share { bad } else { GOOD }
}

#[test]
fn worse_versions_are_rolled_back() {
    let versions = [
        ("errors", ERROR),
        ("slow head", SLOW_HEAD),
        ("slow body", SLOW_BODY),
        ("stalled body", STALLED),
        ("hung", HUNG),
    ];
    for (name, bad) in versions {
        for share in [0.3, 1.0] {
            for clients in [Clients::Many, Clients::LoadTest, Clients::WithHeavy(ON_CANARY, 0.3)] {
                assert_ends(name, Phase::RolledBack, clients, canary_with(share, bad));
            }
        }
    }
}

#[test]
fn refusing_or_retried_versions_are_held() {
    for (name, bad) in [("refusals", REFUSED), ("retries", RETRIED)] {
        assert_ends(name, Phase::Progressing, Clients::Many, canary_with(0.3, bad));
    }
}

#[test]
fn failure_under_full_load_is_held() {
    for (name, bad) in [("refusals", REFUSED), ("slow body", SLOW_BODY)] {
        let respond = |request: &Request| if request.weight == Weight::ALL { bad } else { GOOD };
        assert_ends(name, Phase::Progressing, Clients::Many, respond);
    }
}

#[test]
fn traits_of_both_versions_hold_nothing() {
    for (name, share, odd) in [
        ("some streams", 0.3, STREAM),
        ("only streams", 1.0, STREAM),
        ("endless streams", 0.05, STALLED),
        ("impatient clients", 0.3, HUNG),
        ("refusals", 0.3, REFUSED),
    ] {
        let respond = |request: &Request| if request.chance < share { odd } else { GOOD };
        assert_ends(name, Phase::Promoted, Clients::Many, respond);
    }
}

#[test]
fn streams_hide_no_slow_bodies() {
    let respond = |request: &Request| match request.is_canary {
        _ if request.chance < 0.3 => STREAM,
        true => SLOW_BODY,
        false => GOOD,
    };
    assert_ends("slow body", Phase::RolledBack, Clients::Many, respond);
}

#[test]
fn one_client_holds_at_most() {
    let odd = [("errors", ERROR), ("slow", SLOW_HEAD), ("streams", STALLED), ("impatient", HUNG)];
    for (name, bad) in odd {
        // The second one sends most of the canary's requests, as the brake requires.
        for share in [0.05, 0.6] {
            let respond = |request: &Request| if request.client == ON_CANARY { bad } else { GOOD };
            assert_ends(name, Phase::Progressing, Clients::WithHeavy(ON_CANARY, share), respond);
        }
    }
}

#[test]
fn one_client_hides_no_defect() {
    let respond = |request: &Request| match request.client {
        ON_STABLE => ERROR,
        _ => canary_with(0.15, ERROR)(request),
    };
    for seed in 0..SEEDS {
        let rollout = run(seed, Clients::WithHeavy(ON_STABLE, 0.15), &respond);
        assert!(rollout.phase != Phase::Promoted && rollout.step < 2, "seed {seed}");
    }
}

#[test]
fn one_clients_successes_cause_no_rollback() {
    let respond = |request: &Request| match request.client {
        client if client != ON_STABLE && request.chance < 0.15 => ERROR,
        _ => GOOD,
    };
    for seed in 0..SEEDS {
        let rollout = run(seed, Clients::WithHeavy(ON_STABLE, 0.6), &respond);
        assert_ne!(rollout.phase, Phase::RolledBack, "seed {seed}");
    }
}
