//! The client's fake and an in-process decider refuse the same malformed and odd calls, with the
//! same messages.

use std::time::Duration;

use anyhow::ensure;
use tollgate_admin_api::role::PermissionSet;
use tollgate_client::testing::Fake;
use tollgate_client::{
    Algorithm, Check, Decide, Decision, Descriptor, Error, Inline, Reservation, Settled, Ticket,
};

use crate::client::in_process::in_process;

const YEAR: Duration = Duration::from_secs(365 * 86_400);

fn fake() -> Fake {
    let fake = Fake::new().limit("login", 5, YEAR).limit("tokens", 100, YEAR);
    fake.counts_by("login", &["user"]).counts_by("tokens", &["user"])
}

fn login() -> Check {
    Check::limit("login").value("user", "ann")
}

fn with_descriptors(descriptors: usize, entries: usize) -> Check {
    let entry = |at| (format!("key{at}"), "value");
    let descriptor = || Descriptor::new((0..entries).map(entry));
    Check::descriptors("domain", (0..descriptors).map(|_| descriptor()))
}

fn inline(name: &str) -> Inline {
    Inline::new(name, 3, YEAR)
}

/// None of them is ever decided.
fn malformed() -> Vec<Check> {
    let long = |bytes: usize| "x".repeat(bytes);
    let entry = |key: usize, value: usize| Descriptor::new([(long(key), long(value))]);
    let many = (0..33).fold(inline("many"), |inline, at| inline.value(format!("key{at}"), "value"));
    let mut checks = vec![
        Check::limit(""),
        Check::limit("nobody"),
        Check::limit("login"),
        Check::limit("login").value("path", "/"),
        login().value("path", "/"),
        login().value("user", long(8_193)),
        login().hits(1_000_000_001),
        Check::descriptors("", [entry(1, 1)]),
        Check::descriptors(long(257), [entry(1, 1)]),
        Check::descriptors("domain", [entry(257, 1)]),
        Check::descriptors("domain", [entry(1, 8_193)]),
        Check::descriptors("domain", [entry(1, 1).hits(1_000_000_001)]),
        with_descriptors(0, 0),
        with_descriptors(101, 1),
        with_descriptors(1, 33),
    ];
    let inlines = [
        inline(""),
        inline("Upper"),
        inline(&long(65)),
        inline("burst").burst(1),
        Inline::new("short", 3, Duration::ZERO),
        Inline::new("long", 3, YEAR + Duration::from_secs(1)),
        inline("key").value(long(257), "value"),
        inline("value").value("key", long(8_193)),
        many,
    ];
    checks.extend(inlines.map(Check::inline));
    checks
}

/// These are decided, or refused by some operations only.
fn odd() -> Vec<Check> {
    let bucket = inline("bucket").algorithm(Algorithm::TokenBucket).burst(7);
    vec![
        login().hits(0),
        login().hits(6),
        login().value("user", "x".repeat(8_192)),
        login().hold_for(Duration::ZERO),
        login().hold_for(Duration::from_secs(3_601)),
        login().idempotency_key("ä"),
        login().idempotency_key("x".repeat(129)),
        login().idempotency_key("one"),
        Check::limit("nobody").idempotency_key("one"),
        with_descriptors(100, 32),
        with_descriptors(1, 0),
        Check::inline(bucket),
        Check::inline(Inline::new("nothing", 0, YEAR)),
    ]
}

fn decision(response: Result<&Decision, &Error>) -> String {
    match response {
        Ok(decision) => format!("{} {:?}", decision.allowed(), decision.remaining()),
        Err(error) => refusal(error),
    }
}

fn settled(response: Result<&Settled, &Error>) -> String {
    match response {
        Ok(settled) => format!("{} {}", settled.charged, settled.uncharged),
        Err(error) => refusal(error),
    }
}

fn refusal(error: &Error) -> String {
    format!("{} {:?} {error}", error.word(), error.executed())
}

/// The answers to a check, a peek, a reservation and a refund.
async fn run_operations(decider: &impl Decide, check: &Check) -> [String; 4] {
    let checked = decider.check(check).await;
    let peeked = decider.peek(check).await;
    let reserved = decider.reserve(check).await;
    let refunded = decider.refund(check).await;
    [
        decision(checked.as_ref()),
        decision(peeked.as_ref()),
        decision(reserved.as_ref().map(Reservation::decision)),
        decision(refunded.as_ref()),
    ]
}

/// Responses to commits and cancellations of known and unknown tickets.
async fn settlements(decider: &impl Decide) -> anyhow::Result<Vec<String>> {
    let check = Check::limit("tokens").value("user", "ann").hits(10);
    let reservation = decider.reserve(&check).await?;
    let Some(ticket) = reservation.ticket() else { anyhow::bail!("nothing is held") };
    let Some(unknown) = Ticket::new("0".repeat(32), YEAR) else { anyhow::bail!("no ticket") };
    let mut responses = Vec::new();
    for (ticket, hits) in
        [(&unknown, 1), (ticket, 1_000_000_001), (ticket, 4), (ticket, 4), (ticket, 5)]
    {
        responses.push(settled(decider.commit(ticket, hits).await.as_ref()));
    }
    for ticket in [&unknown, ticket] {
        responses.push(settled(decider.cancel(ticket).await.as_ref()));
    }
    Ok(responses)
}

#[tokio::test]
async fn fake_refuses_like_a_node() -> anyhow::Result<()> {
    let (node, fake) = (in_process(PermissionSet::ALL)?, fake());
    for check in malformed() {
        let (from_node, from_fake) =
            (run_operations(&node, &check).await, run_operations(&fake, &check).await);
        ensure!(from_node == from_fake, "{check:?}\nnode {from_node:#?}\nfake {from_fake:#?}");
        let is_refused = |response: &String| !response.starts_with("true ");
        ensure!(from_node.iter().all(is_refused), "{check:?}\n{from_node:#?}");
    }
    Ok(())
}

#[tokio::test]
async fn the_fake_decides_odd_checks_alike() -> anyhow::Result<()> {
    let (node, fake) = (in_process(PermissionSet::ALL)?, fake());
    for check in odd() {
        let (from_node, from_fake) =
            (run_operations(&node, &check).await, run_operations(&fake, &check).await);
        ensure!(from_node == from_fake, "{check:?}\nnode {from_node:#?}\nfake {from_fake:#?}");
    }
    Ok(())
}

#[tokio::test]
async fn the_fake_settles_reservations_alike() -> anyhow::Result<()> {
    let from_node = settlements(&in_process(PermissionSet::ALL)?).await?;
    let from_fake = settlements(&fake()).await?;
    ensure!(from_node == from_fake, "node {from_node:#?}\nfake {from_fake:#?}");
    Ok(())
}
