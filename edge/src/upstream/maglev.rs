//! Maglev consistent hashing: few keys move when an endpoint is added or removed (NSDI 2016, §3.4).

use std::hash::Hasher as _;

use siphasher::sip::SipHasher13;

/// The table size: a prime much larger than the number of endpoints.
const TABLE_SIZE: usize = 65_537;

/// A key's hash, the same on every node.
pub(super) fn hash(key: &[u8]) -> u64 {
    let mut hasher = SipHasher13::new();
    hasher.write(key);
    hasher.finish()
}

/// Builds the lookup table of indexes into `names`.
pub(super) fn build_table(names: &[&str]) -> Box<[u16]> {
    const FREE: u16 = u16::MAX;
    if names.is_empty() || names.len() >= usize::from(FREE) {
        return Box::default();
    }
    let mut permutations: Vec<_> = names
        .iter()
        .map(|name| {
            let hash = hash(name.as_bytes());
            let (first, step) =
                (hash % TABLE_SIZE as u64, (hash >> 32) % (TABLE_SIZE as u64 - 1) + 1);
            (first as usize, step as usize)
        })
        .collect();
    let (mut table, mut left) = (vec![FREE; TABLE_SIZE], TABLE_SIZE);
    for endpoint in (0..names.len()).cycle() {
        let (at, step) = &mut permutations[endpoint];
        while table[*at] != FREE {
            *at = (*at + *step) % TABLE_SIZE;
        }
        table[*at] = endpoint as u16;
        left -= 1;
        if left == 0 {
            break;
        }
    }
    table.into()
}

/// A key's endpoint, followed by its fallbacks.
pub(super) fn lookup(table: &[u16], key: u64) -> impl Iterator<Item = usize> {
    let first = (key % table.len().max(1) as u64) as usize;
    table.iter().cycle().skip(first).take(table.len()).map(|entry| usize::from(*entry))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_is_balanced_and_stable() {
        let names = ["a:1", "b:1", "c:1", "d:1", "e:1"];
        let (all, fewer) = (build_table(&names), build_table(&names[..4]));
        for endpoint in 0..5 {
            let part = all.iter().filter(|entry| **entry == endpoint).count();
            assert!((TABLE_SIZE / 5 - 10..TABLE_SIZE / 5 + 10).contains(&part), "{part}");
        }
        let stayed = |(previous, after): &(&u16, &u16)| **previous == 4 || previous == after;
        let stayed = all.iter().zip(&fewer).filter(stayed).count();
        assert!(stayed * 100 > TABLE_SIZE * 90, "{stayed}");
    }

    #[test]
    fn key_has_primary_and_fallbacks() {
        let table = build_table(&["a:1", "b:1", "c:1"]);
        let first = |key: &[u8]| lookup(&table, hash(key)).next();
        assert_eq!(first(b"ann"), first(b"ann"));
        let all: std::collections::BTreeSet<_> = lookup(&table, hash(b"ann")).take(100).collect();
        assert_eq!(all.len(), 3);
        assert_eq!(lookup(&[], 7).next(), None);
    }
}
