//! Allocations per authorization decision, which do not depend on the machine.

use prost::Message as _;
use tollgate_tests::issuer::Issuer;

use super::cases::{CASES, LIMITED_CASES};
use super::in_process::AuthzFixture;

#[test]
fn decision_allocations_match_the_baseline() {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let issuer = Issuer::rsa("bench").unwrap();
    let service = AuthzFixture::new(&issuer, runtime.handle().clone()).unwrap();
    let cases: Vec<_> = CASES.iter().chain(&LIMITED_CASES).collect();
    let counted = cases.iter().map(|case| {
        let message = case.request(&issuer, service.key()).unwrap().encode_to_vec();
        // Two calls warm all caches.
        (0..2).for_each(|_| drop(service.check(&message).unwrap()));
        let counted = allocation_counter::measure(|| drop(service.check(&message)));
        assert_eq!(counted.count_current, 0, "{} keeps nothing", case.name);
        (case.name, counted.count_total)
    });
    let expected = cases.iter().map(|case| (case.name, case.allocations));
    assert_eq!(counted.collect::<Vec<_>>(), expected.collect::<Vec<_>>());
}
