//! Tests when orders are placed, against Let's Encrypt's limits.

use std::sync::Arc;

use tollgate_proto::records::{AcmeAccount, AcmeOrder};

use super::*;
use crate::failure::{Failure, FailureKind};
use crate::round::{after_failure, after_issue};

const DAY: u64 = 24 * HOUR;

fn hosts(names: &str) -> Vec<String> {
    names.chars().map(String::from).collect()
}

pub(crate) fn acme(names: &str) -> Acme {
    let tls = rustls::ClientConfig::builder_with_provider(tollgate_listen::tls::pem::provider());
    let tls = tls.with_safe_default_protocol_versions().unwrap();
    Acme {
        hosts: hosts(names),
        directory: "https://ca".into(),
        email: String::new(),
        profile: String::new(),
        challenges: vec![ChallengeKind::TlsAlpn],
        external_account: None,
        sealing_keys: Vec::new(),
        tls: Arc::new(
            tls.with_root_certificates(rustls::RootCertStore::empty()).with_no_client_auth(),
        ),
        tls_fingerprint: 0,
    }
}

/// A state with a certificate of 90 days from time zero.
fn issued(names: &str) -> AcmeState {
    let mut certificate = AcmeCertificate {
        issuer: issuer(&acme("")),
        hosts: hosts(names),
        not_after: 90 * DAY,
        ..AcmeCertificate::default()
    };
    set_renewal(&mut certificate, None, 0, 1_000 * DAY);
    let account = AcmeAccount { directory: "https://ca".into(), ..AcmeAccount::default() };
    AcmeState { account: Some(account), certificate: Some(certificate), ..AcmeState::default() }
}

fn refused(state: AcmeState, acme: &Acme, valid: &str, now: u64) -> AcmeState {
    let failure = Failure::new(FailureKind::Refused(hosts(valid)), "no");
    after_failure(state, acme, &Step::Order(acme.hosts.clone()), failure, 0, now)
}

#[test]
fn orders_when_due_or_hosts_grow() {
    let state = issued("ab");
    assert_eq!(next_step(&AcmeState::default(), &acme("ab"), 0), Some(Step::Register));
    assert_eq!(next_step(&state, &acme("ba"), 60 * DAY - 1), None);
    assert_eq!(next_step(&state, &acme("a"), 1), None);
    assert_eq!(next_step(&state, &acme("a"), 60 * DAY), Some(Step::Order(hosts("a"))));
    assert_eq!(next_step(&state, &acme("abc"), 1), Some(Step::Order(hosts("abc"))));
    let other_ca = Acme { directory: "https://other".into(), ..acme("ab") };
    assert_eq!(next_step(&state, &other_ca, 1), Some(Step::Register));
}

#[test]
fn refusals_stay_within_the_limits() {
    let (acme, mut state, mut now) = (acme("abc"), issued("ab"), 0);
    for failures in 1..1_152 {
        assert!(failures <= 5 + now / (12 * MINUTE), "{failures} at {now}");
        state = refused(state, &acme, "", now);
        now = state.failure.as_ref().unwrap().retry_at;
        assert_eq!(next_step(&state, &acme, now - 1).filter(|it| *it != Step::CheckRenewal), None);
    }
    assert!(now > 365 * DAY);
}

#[test]
fn retry_after_holds_until_settings_change() {
    let state =
        after_failure(issued("a"), &acme("ab"), &Step::Advance, Failure::local("limited"), DAY, 0);
    assert_eq!(next_step(&state, &acme("ab"), DAY - 1), None);
    assert_eq!(next_step(&state, &acme("ab"), DAY), Some(Step::Order(hosts("ab"))));
    assert_eq!(next_step(&state, &acme("ac"), 1), Some(Step::Order(hosts("ac"))));
    assert_eq!(next_step(&state, &acme("a"), 1), Some(Step::ClearFailure));
}

#[test]
fn bad_host_blocks_no_other() {
    let step = |served, now| {
        next_step(&refused(issued(served), &acme("abc"), "ab", now), &acme("abc"), now)
    };
    assert_eq!(step("a", 1), Some(Step::Order(hosts("ab"))));
    assert_eq!(step("ab", 1), None);
    assert_eq!(step("ab", 60 * DAY), Some(Step::Order(hosts("ab"))));
    assert_eq!(step("abc", 60 * DAY), None);
    assert_eq!(step("abc", 75 * DAY), Some(Step::Order(hosts("ab"))));
}

#[test]
fn transient_failure_keeps_the_order() {
    let order = AcmeOrder { issuer: issuer(&acme("")), hosts: hosts("ab"), ..AcmeOrder::default() };
    let state = AcmeState { order: Some(order), ..issued("a") };
    let state = after_failure(state, &acme("ab"), &Step::Advance, Failure::local("down"), 0, 0);
    assert_eq!(next_step(&state, &acme("ab"), 4), None);
    assert_eq!(next_step(&state, &acme("ab"), 5), Some(Step::Advance));
    assert_eq!(next_step(&state, &acme("ab"), 2 * DAY), Some(Step::Abandon));
}

#[test]
fn window_is_kept_within_the_lifetime() {
    let renewal = |window| {
        let mut certificate = issued("a").certificate.unwrap();
        set_renewal(&mut certificate, Some(window), 0, 0);
        certificate.renew_at
    };
    assert!((10 * DAY..12 * DAY).contains(&renewal([10 * DAY, 12 * DAY])));
    assert_eq!(renewal([0, 1]), 6 * HOUR);
    assert_eq!(renewal([400 * DAY, 401 * DAY]), 75 * DAY);
}

#[test]
fn missing_or_invalid_window_changes_nothing() {
    let mut certificate = issued("a").certificate.unwrap();
    set_renewal(&mut certificate, Some([20 * DAY, 21 * DAY]), 0, 0);
    let advised = certificate.renew_at;
    for window in [None, Some([0, 0]), Some([2 * DAY, DAY])] {
        set_renewal(&mut certificate, window, 0, 0);
        assert_eq!(certificate.renew_at, advised, "{window:?}");
    }
}

/// Runs a day against a CA. It forbids the hosts `x` and `y`, cannot reach `u` and `v`, and reaches
/// the others by `open` only. Returns the state, and the times of the orders that `u` has failed.
fn run_day(
    mut state: AcmeState,
    acme: &Acme,
    open: ChallengeKind,
    start: u64,
) -> (AcmeState, Vec<u64>) {
    let mut failed = Vec::new();
    for now in (start..start + DAY).step_by(5) {
        let Some(ref step @ Step::Order(ref ordered)) = next_step(&state, acme, now) else {
            continue;
        };
        let without = |bad| ordered.iter().filter(|it| !hosts(bad).contains(it)).cloned().collect();
        let mut valid: Vec<_> = without("xy");
        if valid == *ordered {
            failed.extend(ordered.iter().filter(|it| *it == "u").map(|_| now - start));
            let is_open = challenges(&state, acme, ordered).next() == Some(open);
            valid = if is_open { without("uv") } else { Vec::new() };
        }
        state = if valid == *ordered {
            let mut certificate = issued("").certificate.unwrap();
            (certificate.hosts, certificate.renew_at) = (valid, u64::MAX);
            after_issue(state, acme, certificate)
        } else {
            after_failure(state, acme, step, Failure::new(FailureKind::Refused(valid), ""), 0, now)
        };
    }
    (state, failed)
}

#[test]
fn good_hosts_get_a_certificate_beside_any_bad_ones() {
    let kinds = [ChallengeKind::Http, ChallengeKind::TlsAlpn];
    for names in ["ab", "abu", "abx", "abux", "xaubyv"] {
        let acme = Acme { challenges: kinds.into(), ..acme(names) };
        let renewal = (issued(names), 75 * DAY - HOUR);
        for (state, start) in [(AcmeState { certificate: None, ..issued("") }, 0), renewal] {
            for open in kinds {
                let (state, failed) = run_day(state.clone(), &acme, open, start);
                let certificate = state.certificate.unwrap();
                assert_eq!(
                    (certificate.hosts, certificate.renew_at),
                    (hosts("ab"), u64::MAX),
                    "{names}"
                );
                assert!(
                    (1..).zip(failed).all(|(count, at)| count <= 5 + at / (12 * MINUTE)),
                    "{names}"
                );
            }
        }
    }
}
