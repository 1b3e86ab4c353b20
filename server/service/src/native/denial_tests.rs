//! What a denial tells: what is left, and whether a wait helps.

use tollgate_api::role::PermissionSet;
use tollgate_proto::v1::CheckBatchRequest;
use tollgate_proto::v1::check_result::Outcome;
use tollgate_testing::done::Done as _;

use super::tests::{CALL, check, native, reserve, subject};
use super::*;
use crate::decide::double::{On, on_both};

fn a_denial_tells_what_is_left(on: On) {
    let (_, native) = native(on, PermissionSet::NONE);
    assert!(!reserve(&native, 30).reservation.is_empty());
    native.check(&check(20), CALL).done().unwrap();
    let peek = PeekRequest { subject: subject("u"), hits: Some(51) };
    let batch = CheckBatchRequest { checks: vec![check(51)] };
    let Some(Outcome::Response(of_batch)) =
        native.check_batch(&batch, CALL).done().unwrap().results.remove(0).outcome
    else {
        panic!("no answer")
    };
    for denied in [
        native.check(&check(51), CALL).done().unwrap(),
        native.peek(&peek, CALL).done().unwrap(),
        reserve(&native, 51).decision.unwrap(),
        of_batch,
    ] {
        assert_eq!((denied.verdict(), denied.statuses[0].remaining), (Verdict::Denied, 50));
        assert!(denied.retry_after.is_some() && !denied.exceeds_limit, "{denied:?}");
    }
}

fn a_check_beyond_the_limit_names_no_wait(on: On) {
    let (_, native) = native(on, PermissionSet::NONE);
    let denied = native.check(&check(101), CALL).done().unwrap();
    assert_eq!((denied.verdict(), denied.statuses[0].remaining), (Verdict::Denied, 100));
    assert!(denied.exceeds_limit && denied.retry_after.is_none(), "{denied:?}");
}

on_both! {
    a_denial_tells_what_is_left,
    a_check_beyond_the_limit_names_no_wait,
}
