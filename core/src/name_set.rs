//! A small set of names, optimized for lookups that miss.

/// A set of lower-case header names. Most misses are detected from the length and two bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NameSet {
    all: Box<[Box<str>]>,
    /// The union of the names' filter bits.
    filter: [u64; FILTER_WORDS],
}

/// The size of the Bloom filter: large enough to stay sparse with every spelling of the reserved
/// headers.
const FILTER_WORDS: usize = 4;

impl NameSet {
    /// Whether the set contains `name` (case-sensitive).
    #[inline]
    pub fn contains(&self, name: &str) -> bool {
        let (word, bit) = filter_bit(name);
        self.filter[word] & bit != 0 && self.search(name)
    }

    fn search(&self, name: &str) -> bool {
        // The last byte tells most names of one length apart, without a call to `memcmp`.
        let last = name.as_bytes().last();
        let is_similar = |one: &str| one.len() == name.len() && one.as_bytes().last() == last;
        self.all.iter().any(|one| is_similar(one) && **one == *name)
    }

    /// Creates a set from lower-case names.
    pub fn new<const COUNT: usize>(names: [&str; COUNT]) -> Self {
        names.into_iter().map(Into::into).collect()
    }

    /// Iterates over the names.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.all.iter().map(|name| &**name)
    }
}

impl FromIterator<Box<str>> for NameSet {
    fn from_iter<T: IntoIterator<Item = Box<str>>>(names: T) -> Self {
        let all: Box<[_]> = names.into_iter().collect();
        let mut filter = [0; FILTER_WORDS];
        for (word, bit) in all.iter().map(|name| filter_bit(name)) {
            filter[word] |= bit;
        }
        Self { all, filter }
    }
}

/// Hashes a name to a word of the filter and a bit in it.
#[inline]
fn filter_bit(name: &str) -> (usize, u64) {
    let ends = match name.as_bytes() {
        [] => 0,
        [first, .., last] => first ^ last.rotate_left(3),
        [only] => *only,
    };
    let hash = usize::from(ends).wrapping_add(name.len().wrapping_mul(37));
    (hash / 64 % FILTER_WORDS, 1 << (hash % 64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookup_matches_exact_names_only() {
        let members = ["x-user-id", "x_user_id", "te", "a", ""];
        let names = NameSet::new(members);
        assert!(members.iter().all(|name| names.contains(name)));
        assert!(names.iter().eq(members));
        // Some of these share a filter bit with a member.
        let others = (0..1_000).map(|number| format!("x-user-i{number}"));
        assert!(!others.into_iter().any(|name| names.contains(&name)));
        assert!(!names.contains("X-User-Id") && !NameSet::default().contains(""));
    }
}
