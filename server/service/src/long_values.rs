//! Shortens the values of a rate-limit call that exceed `bounds.max_value_size`.
//!
//! Clients choose such values, so a long one must count like any other. Its middle is replaced by a
//! digest of the whole: leases, statistics and an agent's nodes then never see more than the bound,
//! and wildcards still find its start and end.

use std::borrow::Cow;
use std::fmt::Write as _;

use aws_lc_rs::digest::{SHA256, digest};
use tollgate_core::descriptor::Entry;
use tollgate_core::limit::{Domain, LimitSet, Node};
use tollgate_proto::RequestBounds;
use tollgate_proto::rls::{RateLimitDescriptor, RateLimitRequest};

/// Bytes of the digest, as many as a counter's key has.
const DIGEST_BYTES: usize = 16;

/// The message with shortened values. A descriptor that would then match another rule stays as it
/// is, and so gets the call denied as oversized.
pub fn shorten_values<'m>(
    message: &'m RateLimitRequest,
    bounds: &RequestBounds,
    limits: &LimitSet,
) -> Cow<'m, RateLimitRequest> {
    let bytes_max = bounds.value_bytes_max;
    let mut result = Cow::Borrowed(message);
    for (index, descriptor) in message.descriptors.iter().enumerate() {
        if descriptor.entries.iter().all(|entry| entry.value.len() <= bytes_max) {
            continue;
        }
        let mut shortened = descriptor.clone();
        for entry in &mut shortened.entries {
            if entry.value.len() > bytes_max {
                entry.value = shorten(&entry.value, bytes_max);
            }
        }
        let domain = limits.domain(&message.domain);
        if rule_of(domain, &shortened) == rule_of(domain, descriptor) {
            result.to_mut().descriptors[index] = shortened;
        }
    }
    result
}

/// The result exceeds a bound that has no room for the digest.
fn shorten(value: &str, bytes_max: usize) -> String {
    let mut middle = "[sha256:".to_owned();
    for byte in digest(&SHA256, value.as_bytes()).as_ref().iter().take(DIGEST_BYTES) {
        // Writing to memory does not fail.
        let _ = write!(middle, "{byte:02x}");
    }
    middle.push(']');
    let kept = bytes_max.saturating_sub(middle.len()) / 2;
    let start = &value[..value.floor_char_boundary(kept)];
    let end = &value[value.ceil_char_boundary(value.len() - kept)..];
    [start, &middle, end].concat()
}

/// Identifies the rule that a descriptor matches.
fn rule_of(domain: Option<&Domain>, descriptor: &RateLimitDescriptor) -> Option<*const Node> {
    let entries = descriptor.entries.iter().map(|it| Entry { key: &it.key, value: &it.value });
    let matched = domain?.rules.find(&entries.collect::<Vec<_>>(), |_| ())?;
    Some(std::ptr::from_ref(matched.node))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortened_values_keep_ends_and_differ() {
        let padding = "\u{e4}".repeat(500);
        let one = shorten(&format!("/login{padding}1{padding}.json"), 101);
        let other = shorten(&format!("/login{padding}2{padding}.json"), 101);
        assert!(one.starts_with("/login") && one.ends_with(".json"), "{one}");
        assert!(one.len() <= 101);
        assert_ne!(one, other);
    }
}
