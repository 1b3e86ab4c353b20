//! Tests that the fake matches a node, and its clock, injected failures and call log.

use super::*;
use crate::{Descriptor, Executed, Inline};

const MINUTE: Duration = Duration::from_secs(60);

fn login() -> Check {
    Check::limit("login").value("client", "alice")
}

fn error_code<T: std::fmt::Debug>(result: Result<T, Error>) -> String {
    result.unwrap_err().word().to_owned()
}

#[tokio::test]
async fn denies_until_the_window_resets() {
    let fake = Fake::new().limit("login", 2, MINUTE);
    fake.advance(Duration::from_secs(20));
    for left in [1, 0] {
        assert_eq!(fake.check(&login()).await.unwrap().remaining(), Some(left));
    }
    let denied = fake.check(&login()).await.unwrap();
    assert!(!denied.allowed() && !denied.is_local());
    assert_eq!(denied.retry_after(), Some(Duration::from_secs(40)));
    assert!(fake.check(&Check::limit("login").value("client", "bob")).await.unwrap().allowed());
    fake.advance(Duration::from_secs(40));
    assert!(fake.check(&login()).await.unwrap().allowed());
}

#[tokio::test]
async fn peek_previews_without_spending() {
    let fake = Fake::new().limit("login", 5, MINUTE);
    for _ in 0..3 {
        assert_eq!(fake.peek(&login().hits(2)).await.unwrap().remaining(), Some(3));
        assert!(!fake.peek(&login().hits(6)).await.unwrap().allowed());
    }
    assert_eq!(fake.check(&login()).await.unwrap().remaining(), Some(4));
}

#[tokio::test]
async fn commit_spends_only_used_hits() {
    let fake = Fake::new().limit("tokens", 100, MINUTE);
    let all = Check::limit("tokens").hits(100);
    let one = Check::limit("tokens");
    let reservation = fake.reserve(&all).await.unwrap();
    assert!(reservation.allowed() && !fake.check(&one).await.unwrap().allowed());
    let ticket = reservation.ticket().unwrap().clone();
    let settled = reservation.commit(37).await.unwrap();
    assert_eq!((settled.charged, settled.uncharged), (37, 0));
    assert_eq!(fake.check(&one).await.unwrap().remaining(), Some(62));
    assert_eq!(fake.commit(&ticket, 37).await.unwrap(), settled);
    assert_eq!(error_code(fake.commit(&ticket, 1).await), "idempotency_conflict");
    assert_eq!(error_code(fake.cancel(&ticket).await), "unknown_reservation");

    let cancelled = fake.reserve(&Check::limit("tokens").hits(62)).await.unwrap();
    cancelled.cancel().await.unwrap();
    assert_eq!(fake.check(&one).await.unwrap().remaining(), Some(61));
}

#[tokio::test]
async fn unsettled_reservation_expires_by_itself() {
    let fake = Fake::new().limit("tokens", 10, Duration::from_secs(3600));
    let check = Check::limit("tokens").hits(10).hold_for(Duration::from_secs(5));
    let ticket = fake.reserve(&check).await.unwrap().ticket().unwrap().clone();
    let denied = fake.reserve(&check).await.unwrap();
    assert!(!denied.allowed() && denied.ticket().is_none());
    assert_eq!(denied.commit(3).await.unwrap().uncharged, 3);
    fake.advance(Duration::from_secs(5));
    assert_eq!(fake.check(&Check::limit("tokens")).await.unwrap().remaining(), Some(9));
    assert_eq!(fake.commit(&ticket, 4).await.unwrap().charged, 4);
    assert_eq!(fake.check(&Check::limit("tokens")).await.unwrap().remaining(), Some(4));
}

#[tokio::test]
async fn idempotency_key_lasts_ten_seconds() {
    let fake = Fake::new().limit("login", 5, MINUTE);
    let keyed = login().idempotency_key("one");
    let first = fake.check(&keyed).await.unwrap();
    assert_eq!(fake.check(&keyed).await.unwrap(), first);
    assert_eq!(fake.peek(&login().hits(0)).await.unwrap().remaining(), Some(4));
    assert_eq!(error_code(fake.check(&keyed.clone().hits(2)).await), "idempotency_conflict");
    fake.advance(Duration::from_secs(10));
    assert_eq!(fake.check(&keyed).await.unwrap().remaining(), Some(3));
}

#[tokio::test]
async fn counts_refunds_inline_limits_and_descriptors() {
    let fake = Fake::new().limit("login", 2, MINUTE).rule("api", &["user"], 1, MINUTE);
    let _ = fake.check(&login().hits(2)).await.unwrap();
    let _ = fake.refund(&login()).await.unwrap();
    assert_eq!(fake.check(&login()).await.unwrap().remaining(), Some(0));

    let inline = Inline::new("burst", 2, MINUTE).algorithm(Algorithm::TokenBucket).burst(3);
    assert_eq!(fake.check(&Check::inline(inline)).await.unwrap().remaining(), Some(2));

    let descriptors = [("user", "alice"), ("nobody", "counts")];
    let descriptors = descriptors.map(|pair| Descriptor::new([pair]));
    let check = Check::descriptors("api", descriptors);
    let passed = fake.check(&check).await.unwrap();
    assert_eq!((passed.allowed(), passed.statuses().len()), (true, 2));
    assert!(passed.statuses()[1].limit.is_none());
    assert!(!fake.check(&check).await.unwrap().allowed());
}

#[tokio::test]
async fn denial_reports_remaining_hits() {
    let fake = Fake::new().limit("login", 5, MINUTE);
    assert!(fake.check(&login().hits(3)).await.unwrap().allowed());
    let denied = fake.check(&login().hits(3)).await.unwrap();
    assert_eq!((denied.allowed(), denied.remaining()), (false, Some(2)));
}

#[tokio::test]
async fn declared_limit_keys_are_required() {
    let fake = Fake::new().limit("login", 2, MINUTE);
    let others = [Check::limit("login"), login().value("path", "/"), login()];
    for check in &others {
        assert!(fake.check(check).await.unwrap().allowed());
    }
    let fake = fake.counts_by("login", &["client"]);
    for check in &others[..2] {
        assert_eq!(error_code(fake.check(check).await), "bad_request", "{check:?}");
    }
    assert_eq!(fake.check(&login()).await.unwrap().remaining(), Some(0));
}

#[tokio::test]
async fn oversized_commit_is_refused() {
    let fake = Fake::new().limit("tokens", 100, MINUTE);
    let reservation = fake.reserve(&Check::limit("tokens")).await.unwrap();
    let ticket = reservation.ticket().unwrap().clone();
    assert_eq!(error_code(reservation.commit((1_u64 << 53) + 1).await), "bad_request");
    assert_eq!(fake.commit(&ticket, 1).await.unwrap().charged, 1);
}

#[tokio::test]
async fn invalid_checks_are_refused() {
    let fake = Fake::new().limit("login", 2, MINUTE);
    assert_eq!(error_code(fake.check(&Check::limit("none")).await), "unknown_limit");
    assert_eq!(error_code(fake.check(&login().hits((1_u64 << 53) + 1)).await), "bad_request");
    assert_eq!(error_code(fake.check(&login().idempotency_key("ä")).await), "bad_request");
    assert_eq!(error_code(fake.reserve(&login().hold_for(Duration::ZERO)).await), "bad_request");
    assert_eq!(
        error_code(fake.check(&Check::inline(Inline::new("i", 1, Duration::ZERO))).await),
        "bad_request"
    );
}

#[tokio::test]
async fn injects_failures_and_records_calls() {
    let fake = Fake::new().limit("login", 2, MINUTE);
    fake.fail_next(Error::Overloaded { in_flight_max: 1 });
    let error = fake.check(&login()).await.unwrap_err();
    assert_eq!((error.word(), error.executed()), ("overloaded", Executed::No));
    let batch = fake.check_batch(&[login(), Check::limit("none")]).await.unwrap();
    assert_eq!(batch[0].as_ref().unwrap().remaining(), Some(1));
    assert!(batch[1].is_err());
    let expected = [login(), login(), Check::limit("none")].map(RecordedCall::Check);
    assert_eq!(fake.calls(), expected);
}
