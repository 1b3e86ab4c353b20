//! A denial reports the remaining hits and whether waiting helps.

use tollgate_admin_api::role::PermissionSet;
use tollgate_proto::v1::CheckBatchRequest;
use tollgate_proto::v1::check_result::Outcome;
use tollgate_testing::block_on::BlockOn as _;

use super::tests::{CALL, api, check, reserve, subject};
use super::*;
use crate::decide::testing::{LedgerKind, on_both};

fn denial_reports_remaining_hits(on: LedgerKind) {
    let (_, api) = api(on, PermissionSet::NONE);
    assert!(!reserve(&api, 30).reservation.is_empty());
    api.check(&check(20), CALL).block_on().unwrap();
    let peek = PeekRequest { subject: subject("u"), hits: Some(51) };
    let batch = CheckBatchRequest { checks: vec![check(51)] };
    let Some(Outcome::Response(of_batch)) =
        api.check_batch(&batch, CALL).block_on().unwrap().results.remove(0).outcome
    else {
        panic!("no answer")
    };
    for denied in [
        api.check(&check(51), CALL).block_on().unwrap(),
        api.peek(&peek, CALL).block_on().unwrap(),
        reserve(&api, 51).decision.unwrap(),
        of_batch,
    ] {
        assert_eq!((denied.verdict(), denied.statuses[0].remaining), (Verdict::Denied, 50));
        assert!(denied.retry_after.is_some() && !denied.exceeds_limit, "{denied:?}");
    }
}

fn oversized_check_has_no_retry_after(on: LedgerKind) {
    let (_, api) = api(on, PermissionSet::NONE);
    let denied = api.check(&check(101), CALL).block_on().unwrap();
    assert_eq!((denied.verdict(), denied.statuses[0].remaining), (Verdict::Denied, 100));
    assert!(denied.exceeds_limit && denied.retry_after.is_none(), "{denied:?}");
}

on_both! {
    denial_reports_remaining_hits,
    oversized_check_has_no_retry_after,
}
