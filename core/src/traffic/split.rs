//! Stateless traffic splitting: every edge maps a key to the same version.

use std::hash::Hasher as _;

use siphasher::sip::SipHasher13;

/// The index of a key's target among `targets` (name, weight); `None` if all weights are zero.
///
/// Weighted rendezvous hashing (Wang and Ravishankar 1998; Schindelhauer and Schomaker 2005): the
/// smallest `-ln(u) / weight` wins, where `u` is the hash of salt, target and key. A target whose
/// weight grows beside the others' only gains keys, and none moves between two others. So a key
/// that has the new version at 5 % keeps it at 25 %. Another salt divides the keys anew.
pub fn choose<'a>(
    salt: &str,
    key: &[u8],
    targets: impl IntoIterator<Item = (&'a str, u32)>,
) -> Option<usize> {
    let scored = targets.into_iter().enumerate().filter(|(_, (_, weight))| *weight > 0);
    scored
        .map(|(at, (name, weight))| (at, -unit_hash(salt, name, key).ln() / f64::from(weight)))
        .min_by(|one, other| one.1.total_cmp(&other.1))
        .map(|(at, _)| at)
}

/// A number between zero and one, neither of them included: the hash's upper 53 bits, which a float
/// holds.
fn unit_hash(salt: &str, name: &str, key: &[u8]) -> f64 {
    let mut hasher = SipHasher13::new();
    for part in [salt.as_bytes(), &[0], name.as_bytes(), &[0], key] {
        hasher.write(part);
    }
    ((hasher.finish() >> 11) as f64 + 0.5) / (1_u64 << 53) as f64
}

#[cfg(test)]
#[path = "split_tests.rs"]
mod tests;
