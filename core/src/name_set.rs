//! A small set of names, optimized for lookups that miss.

/// A set of lower-case header names. Most misses are detected from the length and two bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NameSet {
    all: Box<[Box<str>]>,
    /// The union of the names' filter bits.
    filter: u64,
}

impl NameSet {
    /// Whether the set contains `name` (case-sensitive).
    pub fn contains(&self, name: &str) -> bool {
        self.filter & filter_bit(name) != 0 && self.all.iter().any(|one| **one == *name)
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
        let filter = all.iter().fold(0, |filter, name| filter | filter_bit(name));
        Self { all, filter }
    }
}

/// Hashes a name to one of 64 bits.
fn filter_bit(name: &str) -> u64 {
    match name.as_bytes() {
        [] => 1,
        [first, .., last] => 1 << ((usize::from(first ^ last.rotate_left(3)) ^ name.len()) % 64),
        [only] => 1 << (*only % 64),
    }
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
