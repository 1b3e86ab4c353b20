//! Runs the leader against each answer of Boulder and RFC 8555, in simulated time.
//!
//! A table's row has the place, status, error type, `Retry-After` and detail of an answer. Every run
//! also checks Let's Encrypt's rate limits, and that no host loses a valid certificate.

mod fake_ca;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::json;
use tollgate_config::Acme;
use tollgate_config::cluster::PeerSecret;
use tollgate_proto::records::AcmeState;

use self::fake_ca::{FakeCa, Fault};
use crate::ca::Ca;
use crate::leader::attempt;
use crate::schedule::{self, HOUR, MINUTE, is_due, next_step};
use crate::sealing::Sealer;
use crate::transport::{Reply, Transport};

const DAY: u64 = 24 * HOUR;
const BAD: &str = "x.bad.test";

/// Answers to every request that involves `BAD`.
const ABOUT_A_HOST: &str = r#"
new-order     400 rejectedIdentifier 0     Cannot issue for "x.bad.test": forbidden
new-order     400 rejectedIdentifier 0     forbidden by policy
new-order     400 rejectedIdentifier 0     x.bad.test is not below h0.test
new-order     400 compound           0     subproblem
new-order     400 malformed          0     the names are too long
new-order     403 unauthorized       0     a name is not approved, see https://h0.test/help
new-order     429 rateLimited        0     paused for x.bad.test and possibly others.
new-order     429 rateLimited        720   too many failed authorizations (5) for "x.bad.test"
new-order     429 rateLimited        86400 too many certificates (50) for "bad.test"
new-order     429 rateLimited        60    too many failed authorizations
new-order     500 serverInternal     60    error
finalize      500 serverInternal     60    error
offer         200 none               0     only DNS-01
challenge     400 malformed          0     this challenge type is disabled
validation    400 dns                0     NXDOMAIN
validation    500 serverInternal     0     remote validation failed
stall         200 none               0     stays pending
finalize      403 caa                0     CAA for x.bad.test: the record for bad.test forbids it
finalize      403 caa                0     subproblem
finalize      403 unauthorized       0     authorizations expired: x.bad.test
finalize      400 badCSR             0     a name is forbidden
issuance      403 caa                0     CAA for x.bad.test: SERVFAIL
issuance      403 caa                0     CAA forbids it
issuance      200 none               0     invalid without an error"#;

/// Answers that occur once.
const PASSING: &str = r#"
directory     503 serverInternal     600   maintenance
directory     502 none               0     <html>
nonce         503 none               120   busy
signed        400 badNonce           0     stale
signed        400 accountDoesNotExist 0    a replica lags
new-order     503 none               0     {"message": "a gateway's JSON"}
new-order     503 rateLimited        30    busy
new-order     500 serverInternal     60    error
new-order     429 rateLimited        900   too many new orders (300)
new-order     429 rateLimited        3600  too many certificates (5) for this exact set
new-order     408 malformed          0     timeout
order         404 malformed          0     no such order
authorization 404 malformed          0     expired authorization
authorization 500 serverInternal     60    error
challenge     400 malformed          0     the authorization is not pending
validation    400 connection         0     timeout
finalize      403 orderNotReady      0     the order is processing
finalize      404 malformed          0     the order has expired
finalize      400 badCSR             0     weak key
finalize      403 caa                0     CAA for x.bad.test: SERVFAIL
finalize      500 serverInternal     60    error
issuance      500 serverInternal     0     no SCTs
certificate   404 malformed          0     a replica lags"#;

/// Answers to every order with `replaces`.
const ABOUT_REPLACES: &str = "
replaces      409 alreadyReplaced    0     has a replacement
replaces      409 conflict           0     has a replacement
replaces      403 unauthorized       0     of another account
replaces      404 malformed          0     unknown serial
replaces      400 malformed          0     no name in common
replaces      500 serverInternal     60    cannot validate 'replaces'";

/// Answers to every request of an account.
const ABOUT_THE_ACCOUNT: &str = "
signed        400 accountDoesNotExist 0    unknown
signed        403 unauthorized       0     deactivated
signed        401 unauthorized       0     deactivated
signed        400 malformed          0     invalid account URL";

/// Answers that last until somebody acts.
const LASTING: &str = "
new-account   429 rateLimited        1080  too many registrations
new-account   400 externalAccountRequired 0 bind an account
signed        403 unauthorized       0     every account is refused
signed        400 badNonce           0     stale
signed        403 userActionRequired 0     new terms
new-order     403 unauthorized       0     the account is blocked
new-order     400 invalidProfile     0     unknown profile
new-order     429 rateLimited        36    too many new orders (300)
order         500 serverInternal     60    error
validation    400 connection         0     timeout
finalize      400 badCSR             0     unsupported key
certificate   404 malformed          0     not found
certificate   200 none               0     unusable";

fn faults(table: &'static str) -> impl Iterator<Item = Fault> {
    table.trim().lines().map(|line| {
        let words: Vec<_> = line.split_whitespace().collect();
        let detail = words[4..].join(" ");
        let kind = format!("urn:ietf:params:acme:error:{}", words[2]);
        let subproblem = json!({"identifier": {"type": "dns", "value": BAD}});
        let body = match (words[0], words[2], &*detail) {
            ("issuance", "none", _) => json!(null),
            (_, "none", _) => json!(detail),
            (_, _, "subproblem") => json!({"type": kind, "subproblems": [subproblem]}),
            _ => json!({"type": kind, "detail": detail, "instance": "https://ca/terms"}),
        };
        Fault {
            place: words[0],
            status: words[1].parse().unwrap(),
            retry_after: words[3].parse().unwrap(),
            body,
            times: usize::MAX,
            ..Fault::default()
        }
    })
}

fn fault_of(row: &'static str, hosts: &[&str]) -> Fault {
    Fault { hosts: hosts.iter().map(|&it| it.into()).collect(), ..faults(row).next().unwrap() }
}

/// A leader and its CA.
struct World {
    acme: Acme,
    state: AcmeState,
    ca: Arc<Mutex<FakeCa>>,
    now: u64,
}

impl World {
    /// Has `BAD` among this many other hosts.
    fn new(others: usize) -> Self {
        let mut acme = schedule::tests::acme("");
        acme.directory = "https://ca/directory".into();
        acme.hosts = (0..others).map(|it| format!("h{it}.test")).collect();
        acme.hosts.insert(others / 2, BAD.into());
        Self { acme, state: AcmeState::default(), ca: Arc::default(), now: DAY }
    }

    /// Has a certificate of this age.
    async fn aged(days: u64) -> Self {
        let mut world = Self::new(3);
        world.run(&[], MINUTE).await;
        world.now += days * DAY;
        world.ca.lock().expire_authorizations();
        world
    }

    async fn run(&mut self, faults: &[&Fault], seconds: u64) {
        self.ca.lock().faults = faults.iter().copied().cloned().collect();
        let sealer = Sealer::new([&PeerSecret::new(b"key")].into_iter());
        let end = self.now + seconds;
        while self.now < end {
            let Some(step) = next_step(&self.state, &self.acme, self.now) else {
                self.now += 10;
                continue;
            };
            self.ca.lock().now = self.now;
            let fake = Arc::clone(&self.ca);
            let send = move |request| -> Reply<_> {
                Box::pin(std::future::ready(Ok(fake.lock().respond(&request))))
            };
            let transport = Transport::over(Arc::new(send), self.now);
            let ca = Ca { acme: &self.acme, sealer: &sealer, transport, now: self.now };
            let served = self.served();
            self.state = attempt(&ca, &step, &self.state, || ca.now).await;
            assert!(schedule::covers(&self.served(), &served), "{faults:?}");
            self.now += 1;
        }
        self.check_limits();
    }

    fn check_limits(&self) {
        let ca = self.ca.lock();
        let mut refilled = BTreeMap::new();
        for (event, at) in &ca.events {
            let (burst, period) = match event.split(' ').next().unwrap() {
                "account" => (10, 3 * HOUR),
                "order" => (300, 3 * HOUR),
                "failed" => (5, HOUR),
                "issued" => (5, 7 * DAY),
                "certificate" => (50, 7 * DAY),
                _ => continue,
            };
            let full_at = refilled.entry(event).or_insert(0);
            *full_at = (*at).max(*full_at) + period / burst;
            assert!(*full_at <= at + period, "{event} at {:?}: {:?}", ca.times(event), ca.faults);
        }
    }

    fn served(&self) -> Vec<String> {
        let all = self.state.certificate.iter().chain(&self.state.previous);
        all.filter(|it| self.now < it.not_after).flat_map(|it| it.hosts.clone()).collect()
    }

    /// The hosts without a recent certificate.
    fn due(&self) -> Vec<&String> {
        self.acme.hosts.iter().filter(|it| is_due(&self.state, &self.acme, it, self.now)).collect()
    }

    fn count(&self, event: &str) -> usize {
        self.ca.lock().times(event).len()
    }

    fn error(&self) -> &str {
        self.state.failure.as_ref().map_or("", |it| &it.error)
    }

    fn is_healthy(&self) -> bool {
        self.due().is_empty() && self.error().is_empty() && self.state.previous.is_empty()
    }
}

#[tokio::test(start_paused = true)]
async fn bad_host_costs_the_others_nothing() {
    for row in ABOUT_A_HOST.trim().lines() {
        let fault = fault_of(row, &[BAD]);
        let mut grown = World::aged(40).await;
        grown.acme.hosts.push("new.test".into());
        grown.run(&[&fault], 4 * HOUR).await;
        assert!(grown.due().is_empty(), "{row}");
        for mut world in [World::new(3), World::aged(60).await, World::aged(89).await] {
            world.run(&[&fault], 4 * HOUR).await;
            assert_eq!(world.due(), [BAD], "{row}");
            assert_eq!(world.count("account"), 1, "{row}");
            assert!(world.count("certificate") <= 3 && !world.error().is_empty(), "{row}");
            world.now += 60 * DAY;
            world.run(&[&fault], HOUR).await;
            assert_eq!(world.due(), [BAD], "{row}");
            world.now += DAY;
            world.run(&[], MINUTE).await;
            assert!(world.is_healthy(), "{row}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn passing_failure_issues_one_certificate() {
    let passing = faults(PASSING).map(|fault| Fault { times: 1, ..fault });
    for fault in passing.chain(faults(ABOUT_REPLACES)) {
        let mut world = World::aged(60).await;
        let due_at = world.now + if fault.place == "replaces" { 0 } else { fault.retry_after };
        world.run(&[&fault], fault.retry_after + MINUTE).await;
        assert!(world.is_healthy(), "{fault:?}: {}", world.error());
        let counts = ["fault", "account", "certificate"].map(|it| world.count(it));
        assert_eq!(counts, [1, 1, 2], "{fault:?}");
        assert!(world.ca.lock().times("certificate")[1] >= due_at, "{fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn others_recover_while_a_host_waits() {
    let limit = fault_of("new-order 429 rateLimited 604800 for x.bad.test", &[BAD]);
    for fault in faults(PASSING) {
        let mut world = World::new(3);
        world.run(&[&limit, &Fault { times: 1, ..fault.clone() }], 2 * HOUR).await;
        assert_eq!(world.due(), [BAD], "{fault:?}");
        let repeats = usize::from(fault.place == "validation");
        assert_eq!(world.count("fault"), 2 + repeats, "{fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn lost_account_is_replaced() {
    for fault in faults(ABOUT_THE_ACCOUNT) {
        // Before the order, and at each of its steps.
        for steps in 0..4 {
            let mut world = World::aged(60).await;
            world.run(&[], steps).await;
            world.run(&[&Fault { is_of_account: true, ..fault.clone() }], MINUTE).await;
            assert!(world.is_healthy() && world.count("account") == 2, "{steps} {fault:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn lasting_failure_stays_within_the_limits() {
    for fault in faults(LASTING) {
        let mut world = World::new(12);
        world.run(&[&fault], 12 * HOUR).await;
        assert!(
            world
                .error()
                .contains(fault.body.get("detail").unwrap_or(&fault.body).as_str().unwrap()),
            "{}",
            world.error()
        );
        assert_eq!(world.error().contains("/terms"), world.error().contains("userAction"));
        world.run(&[], 2 * HOUR).await;
        assert!(world.is_healthy(), "{fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn search_finds_unnamed_hosts_among_many() {
    let row = "new-order 400 rejectedIdentifier 0 forbidden";
    for (bad, seconds) in
        [(&[BAD][..], 2 * MINUTE), (&["h0.test", "h9.test", BAD, "h98.test"], HOUR)]
    {
        let mut world = World::new(99);
        world.run(&[&fault_of(row, bad)], seconds).await;
        assert_eq!(world.due(), bad);
    }
}

#[tokio::test(start_paused = true)]
async fn refused_email_delays_no_certificate() {
    let mut world = World::new(1);
    world.acme.email = "ops@example.com".into();
    world.run(&[&fault_of("contact 400 invalidContact 0 forbidden domain", &[])], MINUTE).await;
    assert!(world.due().is_empty() && world.error().contains("invalidContact"));
    assert_eq!(world.count("account"), 1);
}
