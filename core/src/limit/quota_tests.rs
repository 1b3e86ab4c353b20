//! Tests of quotas.

use super::*;

#[test]
fn share_rounds_down_but_stays_positive() {
    let share = |limit| Quota::per_unit(limit, Unit::Minute).shared_by(3).limit;
    assert_eq!([0, 1, 2, 3, 5, 6, 100].map(share), [0, 1, 1, 1, 1, 2, 33]);
    let algorithm = Algorithm::TokenBucket { burst: 10 };
    let bucket = Quota { algorithm, ..Quota::per_unit(100, Unit::Minute) };
    assert_eq!((bucket.shared_by(3).limit, bucket.shared_by(3).burst()), (33, 3));
    assert_eq!(bucket.shared_by(1), bucket.shared_by(0));
    let spent = Quota { cold_start: ColdStartMode::Spent, ..bucket };
    assert_eq!(spent.shared_by(3), bucket.shared_by(3));
}

#[test]
fn shape_includes_window_but_not_limit() {
    let ten = Quota::per_unit(10, Unit::Minute);
    assert_eq!(ten.shape(0), Quota::per_unit(20, Unit::Minute).shape(0));
    assert_ne!(ten.shape(0), Quota::per_unit(10, Unit::Hour).shape(0));
}
