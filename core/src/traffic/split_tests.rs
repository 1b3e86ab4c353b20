//! Tests that splits are proportional and stable.

use super::*;

const KEYS: u64 = 100_000;

fn chosen(salt: &str, key: u64, targets: &[(&str, u32)]) -> Option<usize> {
    choose(salt, format!("user-{key}").as_bytes(), targets.iter().copied())
}

fn has_canary(key: u64, weight: u32) -> bool {
    chosen("r1", key, &[("stable", 10_000 - weight), ("canary", weight)]) == Some(1)
}

#[test]
fn key_share_matches_the_weight() {
    let canarys = (0..KEYS).filter(|key| has_canary(*key, 500)).count();
    // Four standard deviations.
    assert!((4_720..=5_280).contains(&canarys), "{canarys}");
}

#[test]
fn growing_weight_keeps_existing_keys() {
    let mut before = vec![false; KEYS as usize];
    for weight in [0, 1, 500, 2_500, 5_000, 9_999, 10_000] {
        for (key, was) in before.iter_mut().enumerate() {
            let is = has_canary(key as u64, weight);
            assert!(is || !*was, "user-{key} left at {weight}");
            *was = is;
        }
        let canarys = before.iter().filter(|is| **is).count() as f64;
        let expected = KEYS as f64 * f64::from(weight) / 10_000.0;
        assert!((canarys - expected).abs() <= 700.0, "{canarys} at {weight}");
    }
}

#[test]
fn no_key_moves_between_two_others() {
    let weights = |canary| [("v1", 3_000), ("v2", 6_000), ("v3", canary)];
    for key in 0..KEYS {
        let (before, after) =
            (chosen("r1", key, &weights(1_000)), chosen("r1", key, &weights(4_000)));
        assert!(before == after || after == Some(2), "user-{key}: {before:?} to {after:?}");
    }
}

#[test]
fn a_target_without_weight_gets_nobody() {
    let mut counts = [0; 3];
    for key in 0..500 {
        let at = chosen("r1", key, &[("v1", 7_000), ("v2", 3_000), ("v3", 0)]).unwrap();
        counts[at] += 1;
    }
    assert!((325..=375).contains(&counts[0]) && counts[2] == 0, "{counts:?}");
    assert_eq!(chosen("r1", 0, &[("v1", 0)]), None);
    assert_eq!(chosen("r1", 0, &[]), None);
}

#[test]
fn another_salt_divides_keys_anew() {
    let is_in =
        |salt, key: &u64| chosen(salt, *key, &[("stable", 9_000), ("canary", 1_000)]) == Some(1);
    let both = (0..KEYS).filter(|key| is_in("r1", key) && is_in("r2", key)).count();
    assert!((870..=1_130).contains(&both), "{both}");
}

/// Vectors from this function and a second implementation in Python. Changing them moves users
/// between versions mid-rollout.
#[test]
fn assignments_match_pinned_vectors() {
    let units = [("", "", ""), ("r1", "canary", "user-1"), ("r1", "stable", "user-1")];
    let units = units.map(|(salt, name, key)| unit_hash(salt, name, key.as_bytes()));
    assert_eq!(units, [0.334217061129417, 0.25717770306487736, 0.5719931226931576]);
    let targets = [("v1", 7_000), ("v2", 2_500), ("v3", 500)];
    let chosen: String =
        (0..64).map(|key| chosen("r1", key, &targets).unwrap().to_string()).collect();
    assert_eq!(chosen, "0000100110220000100010011010100000010010000000100100010110011001");
}
