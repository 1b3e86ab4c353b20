//! Generated calls of the Rust client, to which every ledger responds like an in-process decider,
//! with the same error messages. The fake runs them here, and each deployment in the matrix.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tollgate_admin_api::role::PermissionSet;
use tollgate_client::testing::Fake;
use tollgate_client::{
    Algorithm, Check, Decide, Decision, Descriptor, Error, Inline, Reservation, Settled, Slots,
    Ticket, Transport,
};
use tollgate_proto::v1::decisions_client::DecisionsClient;
use tollgate_proto::v1::{NamedLimit, ResetRequest, Subject, subject};

use crate::client::in_process::{YEAR, ensure_same, in_process, run_script};
use crate::client::lease_fixture::builder;

const BILLION: u64 = 1_000_000_000;

fn fake() -> Fake {
    let fake = Fake::new().limit("login", 5, YEAR).limit("tokens", 100, YEAR);
    let fake = fake.limit("money", 50 * BILLION, YEAR).concurrent("jobs", 2);
    fake.counts_by("login", &["user"]).counts_by("tokens", &["user"])
}

fn login() -> Check {
    Check::limit("login").value("user", "ida")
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
        login().hits((1_u64 << 53) + 1),
        Check::descriptors("", [entry(1, 1)]),
        Check::descriptors(long(257), [entry(1, 1)]),
        Check::descriptors("domain", [entry(257, 1)]),
        Check::descriptors("domain", [entry(1, 8_193)]),
        Check::descriptors("domain", [entry(1, 1).hits((1_u64 << 53) + 1)]),
        with_descriptors(0, 0),
        with_descriptors(101, 1),
        with_descriptors(1, 33),
    ];
    let inlines = [
        inline(""),
        inline("Upper"),
        inline(&long(65)),
        inline("burst").burst(1),
        Inline::new("huge", u64::MAX, YEAR),
        Inline::concurrent("slots", 1).burst(1),
        Inline::new("short", 3, Duration::ZERO),
        Inline::new("long", 3, YEAR + Duration::from_secs(1)),
        inline("key").value(long(257), "value"),
        inline("value").value("key", long(8_193)),
        many,
    ];
    checks.extend(inlines.map(Check::inline));
    checks
}

/// Checks that are decided, or refused by some operations only.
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
        login().idempotency_key("odd"),
        with_descriptors(100, 32),
        with_descriptors(1, 0),
        Check::inline(bucket),
        Check::inline(Inline::concurrent("odd", 3)),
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
    let check = Check::limit("tokens").value("user", "ida").hits(10);
    let reservation = decider.reserve(&check).await?;
    let Some(ticket) = reservation.ticket() else { anyhow::bail!("nothing is held") };
    let Some(unknown) = Ticket::new("0".repeat(32), YEAR) else { anyhow::bail!("no ticket") };
    let mut responses = Vec::new();
    for (ticket, hits) in
        [(&unknown, 1), (ticket, (1_u64 << 53) + 1), (ticket, 4), (ticket, 4), (ticket, 5)]
    {
        responses.push(settled(decider.commit(ticket, hits).await.as_ref()));
    }
    for ticket in [&unknown, ticket] {
        responses.push(settled(decider.cancel(ticket).await.as_ref()));
    }
    Ok(responses)
}

/// Takes, extends and frees the two slots of a limit. Returns the errors.
async fn slots(decider: &impl Decide, check: &Check) -> anyhow::Result<Vec<String>> {
    let (slots, minute) = (Slots::new(decider.clone()), Duration::from_secs(60));
    let (reservation, guard) = (decider.reserve(check).await?, slots.acquire(check).await?);
    let ticket = reservation.ticket().context("no slot")?.clone();
    ensure!(ticket.ends_after() == Duration::from_secs(25));
    let limit = guard.decision().statuses()[0].limit.as_ref().context("no limit")?;
    ensure!(limit.algorithm == Some(Algorithm::Concurrent), "{limit:?}");
    ensure!(limit.is_hidden && limit.window.is_zero(), "{limit:?}");
    ensure!(reservation.extend(minute).await? == minute);
    ensure!(guard.allowed() && !slots.acquire(check).await?.allowed());
    reservation.commit(1).await?;
    guard.release().await?;
    ensure!(decider.reserve(&check.clone().hits(2)).await?.allowed(), "slots are never spent");
    let mut lines = Vec::new();
    for (error, word) in [
        (decider.extend(&ticket, minute).await.err(), "unknown_reservation"),
        (decider.extend(&ticket, Duration::ZERO).await.err(), "bad_request"),
        (decider.check(check).await.err(), "needs_reservation"),
        (decider.refund(check).await.err(), "needs_reservation"),
    ] {
        let error = error.context(word)?;
        ensure!(error.word() == word && !error.is_unavailable(), "{error}");
        lines.push(refusal(&error));
    }
    Ok(lines)
}

/// Spends 11 billion hits of a limit of 50 billion.
async fn spend_large_numbers(decider: &impl Decide, check: &Check) -> anyhow::Result<()> {
    let checked = decider.check(&check.clone().hits(5 * BILLION)).await?;
    ensure!(checked.remaining() == Some(45 * BILLION), "{checked:?}");
    let limit = checked.statuses()[0].limit.as_ref().context("no limit")?;
    ensure!([limit.limit, limit.burst] == [50 * BILLION; 2]);
    let reservation = decider.reserve(&check.clone().hits(20 * BILLION)).await?;
    ensure!(reservation.decision().remaining() == Some(25 * BILLION));
    let settled = reservation.commit(6 * BILLION).await?;
    ensure!(settled.charged == 6 * BILLION && settled.statuses[0].remaining == 39 * BILLION);
    let peeked = decider.peek(&check.clone().hits(7 * BILLION)).await?;
    ensure!(peeked.remaining() == Some(32 * BILLION), "{peeked:?}");
    let batch = decider.check_batch(&[check.clone().hits(8 * BILLION)]).await?;
    ensure!(batch[0].clone()?.remaining() == Some(31 * BILLION), "{batch:?}");
    let refunded = decider.refund(&check.clone().hits(8 * BILLION)).await?;
    ensure!(refunded.remaining() == Some(39 * BILLION), "{refunded:?}");
    Ok(())
}

/// A burst and a number of slots that do not fit 32 bits.
async fn use_large_inline_limits(decider: &impl Decide) -> anyhow::Result<()> {
    let bucket = Inline::new("large", 5 * BILLION, YEAR).algorithm(Algorithm::TokenBucket);
    let check = Check::inline(bucket.burst(20 * BILLION)).hits(6 * BILLION);
    let checked = decider.check(&check).await?;
    let limit = checked.statuses()[0].limit.as_ref().context("no limit")?;
    ensure!([limit.limit, limit.burst] == [5 * BILLION, 20 * BILLION], "{limit:?}");
    ensure!(checked.remaining() == Some(14 * BILLION), "{checked:?}");
    let check = Check::inline(Inline::concurrent("large", 20 * BILLION)).hits(6 * BILLION);
    let reservation = decider.reserve(&check).await?;
    ensure!(
        reservation.decision().remaining() == Some(14 * BILLION),
        "{:?}",
        reservation.decision()
    );
    let cancelled = reservation.cancel().await?;
    ensure!(cancelled.statuses[0].remaining == 20 * BILLION, "{cancelled:?}");
    Ok(())
}

/// One line for each response to ordinary, malformed and odd calls.
async fn transcript(decider: &impl Decide) -> anyhow::Result<Vec<String>> {
    let mut lines = run_script(decider, false).await;
    ensure!(lines.len() > 35, "the script ended early: {lines:#?}");
    for (at, check) in malformed().iter().enumerate() {
        let responses = run_operations(decider, check).await;
        ensure!(!responses.iter().any(|line| line.starts_with("true ")), "{check:?}");
        lines.extend(responses.map(|line| format!("malformed {at}: {line}")));
    }
    for (at, check) in odd().iter().enumerate() {
        lines.extend(run_operations(decider, check).await.map(|line| format!("odd {at}: {line}")));
    }
    lines.extend(settlements(decider).await?);
    for check in [Check::limit("jobs"), Check::inline(Inline::concurrent("jobs", 2))] {
        lines.extend(slots(decider, &check).await?);
    }
    for check in [Check::limit("money"), Check::inline(Inline::new("money", 50 * BILLION, YEAR))] {
        spend_large_numbers(decider, &check).await?;
    }
    use_large_inline_limits(decider).await?;
    Ok(lines)
}

async fn run_suite(decider: &impl Decide) -> anyhow::Result<()> {
    ensure_same(&transcript(&in_process(PermissionSet::ALL)?).await?, &transcript(decider).await?)
}

/// Runs the suite at a listener, and then a reset, which the client and its fake do not offer.
pub(crate) async fn run_suite_at(address: SocketAddr) -> anyhow::Result<()> {
    let client = builder(&[address]).build()?;
    run_suite(&client).await?;
    // Streams have their own encoder.
    let stream = builder(&[address]).transport(Transport::Stream).build()?;
    let money = Check::limit("money");
    let (first, second) = (client.check(&money).await?, stream.check(&money).await?);
    ensure!(first.statuses()[0].limit == second.statuses()[0].limit);
    ensure!(second.remaining() == Some(39 * BILLION - 2), "{second:?}");
    let check = Check::limit("login").value("user", "reset").hits(2);
    ensure!(client.check(&check).await?.allowed());
    let _held = client.reserve(&check).await?;
    let limit = NamedLimit {
        name: "login".into(),
        values: [("user".into(), "reset".into())].into(),
        tier: String::new(),
    };
    let reset = ResetRequest { subject: Some(Subject { kind: Some(subject::Kind::Limit(limit)) }) };
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{address}"))?;
    let mut decisions = DecisionsClient::new(endpoint.connect().await?);
    for counters in [1, 0] {
        ensure!(decisions.reset(reset.clone()).await?.get_ref().counters == counters);
    }
    ensure!(client.check(&check).await?.remaining() == Some(1), "a reset keeps holds");
    Ok(())
}

#[tokio::test]
async fn fake_passes_the_suite() -> anyhow::Result<()> {
    run_suite(&fake()).await
}

/// Not in the suite, because a cluster reports the unknown limit: only its log knows the keys.
#[tokio::test]
async fn fake_reports_key_conflicts_first() -> anyhow::Result<()> {
    let (node, fake) = (in_process(PermissionSet::ALL)?, fake());
    for check in [login(), Check::limit("nobody")].map(|check| check.idempotency_key("one")) {
        ensure_same(&run_operations(&node, &check).await, &run_operations(&fake, &check).await)?;
    }
    Ok(())
}
