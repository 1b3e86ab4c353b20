//! Changes that are refused before any leader is asked.

use super::*;
use crate::meta::tests::three_members;

#[test]
fn invalid_changes_explain_the_reason() {
    let spec = three_members(1);
    let lead = |group, name: &str| ClusterChange::Lead { group, name: name.into() };
    for (change, expected) in [
        (ClusterChange::Invite("b".into()), "`b`"),
        (ClusterChange::Invite("two words".into()), "`two words`"),
        (ClusterChange::Remove("d".into()), "a, b, c"),
        (lead(4, "a"), "4"),
        (lead(1, "d"), "a, b, c"),
    ] {
        let refused = change.validate(&spec).unwrap_err();
        assert!(refused.contains(expected), "{refused}");
    }
    for change in
        [ClusterChange::Invite("d".into()), ClusterChange::Remove("a".into()), lead(0, "c")]
    {
        assert_eq!(change.validate(&spec), Ok(()));
        let Some(kind) = change.to_message(ClusterId(1), 1).kind else { panic!("no kind") };
        assert_eq!(ClusterChange::from_message(kind), change);
    }
}
