//! Allocations per decision on an existing bucket, which do not depend on the machine.

#[allow(dead_code, reason = "the bench uses the rest")]
#[path = "cases.rs"]
mod cases;
#[allow(dead_code, reason = "the bench uses the rest")]
#[path = "in_process.rs"]
mod in_process;

/// Entries, descriptors, items, operations, outcomes, statuses, statuses on the wire.
const BASE: u64 = 7;

/// Expected allocations per case: extra descriptors cost none, and a wildcard with a matching
/// prefix allocates its text.
const CASES: [(&str, u64); 7] = [
    ("one-key-ok", BASE),
    ("one-key-over", BASE),
    ("100k-keys-ok", BASE),
    ("4-descriptors-ok", BASE),
    ("wildcard-nested", BASE + 2),
    ("sliding-window", BASE),
    ("token-bucket", BASE),
];

#[test]
fn decision_allocations_match_the_baseline() {
    let service = in_process::service().unwrap();
    for (case, expected) in CASES {
        let (messages, _) = cases::requests(case).unwrap();
        let message = &messages[0];
        in_process::call(&service, message).unwrap();
        let counted = allocation_counter::measure(|| drop(in_process::call(&service, message)));
        assert_eq!(counted.count_total, expected, "{case}");
        assert_eq!(counted.count_current, 0, "{case} keeps nothing");
    }
}
