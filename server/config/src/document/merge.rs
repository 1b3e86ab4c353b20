//! Duplicate key detection and `<<` merge keys.

use std::collections::{BTreeMap, BTreeSet};

use super::{Kind, Node, Position};

/// The key whose value is merged.
const MERGE: &str = "<<";

/// Duplicate keys, each with the position of its first occurrence. Non-scalar keys are not
/// compared: no configuration has any. `<<` may repeat, as in the reference.
pub(super) fn duplicates(entries: &[(Node, Node)]) -> Vec<(&Node, Position)> {
    let mut first_by_text = BTreeMap::new();
    let mut twice = Vec::new();
    for (key, _) in entries.iter().filter(|(key, _)| !is_merge(key)) {
        let Some(text) = key.as_text() else { continue };
        match first_by_text.get(text) {
            Some(first) => twice.push((key, *first)),
            None => {
                first_by_text.insert(text, key.position);
            }
        }
    }
    twice
}

/// The entries with those of `<<` behind them: a key of the mapping itself wins over a merged one,
/// an earlier mapping of a list over a later one, and a later `<<` over an earlier one.
///
/// # Errors
/// The place of a `<<` that is neither a mapping nor a list of mappings.
pub(super) fn resolve(entries: Vec<(Node, Node)>) -> Result<Vec<(Node, Node)>, Position> {
    if !entries.iter().any(|(key, _)| is_merge(key)) {
        return Ok(entries);
    }
    let mut own = Vec::new();
    let mut merges = Vec::new();
    for (key, value) in entries {
        if is_merge(&key) {
            merges.push(mappings(value).ok_or(key.position)?);
        } else {
            own.push((key, value));
        }
    }
    let mut merged: Vec<_> = merges.into_iter().rev().flatten().collect();
    let mut seen: BTreeSet<String> =
        own.iter().filter_map(|(key, _)| key.as_text().map(str::to_owned)).collect();
    merged.retain(|(key, _)| key.as_text().is_none_or(|text| seen.insert(text.to_owned())));
    own.append(&mut merged);
    Ok(own)
}

fn is_merge(key: &Node) -> bool {
    match &key.kind {
        Kind::Scalar(scalar) => scalar.plain && scalar.tag.is_none() && &*scalar.text == MERGE,
        Kind::Sequence(_) | Kind::Mapping(_) => false,
    }
}

/// The entries of a mapping, or of every mapping in a list.
fn mappings(value: Node) -> Option<Vec<(Node, Node)>> {
    match value.kind {
        Kind::Mapping(entries) => Some(entries),
        Kind::Sequence(elements) => {
            let mut all = Vec::new();
            for element in elements {
                let Kind::Mapping(entries) = element.kind else {
                    return None;
                };
                all.extend(entries);
            }
            Some(all)
        }
        Kind::Scalar(_) => None,
    }
}
