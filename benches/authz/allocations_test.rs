//! How often a decision about a request allocates: a number that no machine changes.

#[allow(dead_code, reason = "the bench uses the rest")]
mod cases;
#[allow(dead_code, reason = "the bench uses the rest")]
mod in_process;

use tollgate_tests::issuer::Issuer;

use self::cases::{CASES, COUNTED};
use self::in_process::Judge;

#[test]
fn a_decision_allocates_as_often_as_is_known() {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let issuer = Issuer::rsa("bench").unwrap();
    let judge = Judge::new(&issuer, runtime.handle().clone()).unwrap();
    let cases: Vec<_> = CASES.iter().chain(&COUNTED).collect();
    let counted = cases.iter().map(|case| {
        let message = case.request(&issuer, judge.key()).unwrap();
        // What can be remembered is, after the second one.
        (0..2).for_each(|_| drop(judge.answer(&message).unwrap()));
        let counted = allocation_counter::measure(|| drop(judge.answer(&message)));
        assert_eq!(counted.count_current, 0, "{} keeps nothing", case.name);
        (case.name, counted.count_total)
    });
    let due = cases.iter().map(|case| (case.name, case.allocations));
    assert_eq!(counted.collect::<Vec<_>>(), due.collect::<Vec<_>>());
}
