//! Finds the operation of each route in the previous file, so that edits follow their operation.

use std::collections::{BTreeMap, BTreeSet};

use crate::node::Node;
use crate::route::Route;
use crate::route_file::OldRoute;
use crate::target::Target;

/// The index of each old route's operation: by its ID if that is unique, or else by its requests.
pub(crate) fn pair(old: &[OldRoute], new: &[Route]) -> Vec<Option<usize>> {
    let by_shape: BTreeMap<_, _> = new.iter().map(|it| it.target.shape()).zip(0..).collect();
    let find = |old: &OldRoute| by_shape.get(&last_import(old)?.target.shape()).copied();
    let mut found: Vec<_> = old.iter().map(find).collect();
    follow_ids(old, new, &mut found);
    let taken: BTreeSet<_> = found.iter().flatten().copied().collect();
    let mut by_id = BTreeMap::new();
    for (index, route) in new.iter().enumerate().filter(|(index, _)| !taken.contains(index)) {
        let Some(id) = &route.operation_id else { continue };
        by_id.entry(id).and_modify(|repeated| *repeated = None).or_insert(Some(index));
    }
    // Copies of a route move together, but two operations with one ID must not become one.
    let mut moved = BTreeMap::new();
    for (old, found) in old.iter().zip(&mut found).filter(|(_, found)| found.is_none()) {
        let Some((_, last)) = &old.record else { continue };
        let index = last.operation_id.as_ref().and_then(|id| *by_id.get(id)?);
        *found = index.filter(|index| *moved.entry(*index).or_insert(&last.target) == &last.target);
    }
    found
}

/// A route's record. A hand-written route for exactly one operation counts as imported.
pub(crate) fn last_import(old: &OldRoute) -> Option<Route> {
    if let Some((_, record)) = &old.record {
        return Some(record.clone());
    }
    let matches = old.node.get("match")?;
    let is_plain = |(key, _): &(Node, Node)| ["path", "methods", "query"].contains(&key.as_str());
    let target = Target::from_match(matches)?;
    if !matches.entries().iter().all(is_plain) || !target.other_paths.is_empty() {
        return None;
    }
    Some(Route { target, ..Route::default() })
}

/// Moves each route to the operation with its ID, even if another operation has taken its path.
/// It stays if the route of the new path does, because the two would be duplicates.
fn follow_ids(old: &[OldRoute], new: &[Route], found: &mut [Option<usize>]) {
    let records = || old.iter().map(|it| it.record.as_ref().map(|(_, record)| record));
    let (before, after) = (unique_ids(records().flatten()), unique_ids(new.iter()));
    let (mut arrivals, mut held) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
    for (at, record) in records().enumerate() {
        let id = record.and_then(|it| it.operation_id.as_deref());
        match id.and_then(|id| before.get(id).and(after.get(id))) {
            Some(index) => arrivals.entry(*index).or_default().push(at),
            None => held.extend(found[at]),
        }
    }
    while let Some(index) = held.pop() {
        held.extend(arrivals.remove(&index).into_iter().flatten().filter_map(|at| found[at]));
    }
    for (index, routes) in arrivals {
        for at in routes {
            found[at] = Some(index);
        }
    }
}

/// The first index of each operation ID that has only one target.
fn unique_ids<'a>(routes: impl Iterator<Item = &'a Route>) -> BTreeMap<&'a str, usize> {
    let mut by_id = BTreeMap::new();
    for (index, route) in routes.enumerate() {
        let Some(id) = route.operation_id.as_deref() else { continue };
        let first = by_id.entry(id).or_insert(Some((index, &route.target)));
        first.take_if(|(_, target)| **target != route.target);
    }
    by_id.into_iter().filter_map(|(id, first)| Some((id, first?.0))).collect()
}
