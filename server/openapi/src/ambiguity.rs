//! Gives an operation the guards of the others that a server may run for its requests.
//!
//! This is for operations that no route can tell apart, such as `/a` and `/a/`. Each is made
//! stricter than the document says, and the import reports that. `crossing` serves the overlaps
//! that a route of their own can take.

use std::collections::{BTreeMap, BTreeSet};

use tollgate_config::Issue;

use crate::claim::{self, Claim};
use crate::document::Document;
use crate::note_once;
use crate::operation::Operation;
use crate::overlap::{self, Overlap, TooManyOverlaps};
use crate::parameters::{self, typed_target};
use crate::security::{Demand, Security};
use crate::segment::Values;

/// Rounds of sharing guards. What these leave makes the file invalid, and the import reports that.
const ROUNDS_MAX: usize = 8;

/// Returns the operations that get a route, each with the guards that the route needs.
pub(crate) fn resolve(
    operations: Vec<Operation>,
    document: &mut Document<'_>,
    notes: &mut Vec<String>,
) -> Result<Vec<Operation>, Issue> {
    let mut operations = merge_twins(operations, notes);
    for operation in &mut operations {
        operation.constraints = parameters::read(operation, document);
    }
    add_types(&mut operations)?;
    // A route that has become stricter can in turn lose requests to a laxer one.
    for _ in 0..ROUNDS_MAX {
        if !share_guards(&mut operations)? {
            break;
        }
    }
    Ok(operations)
}

/// Gives each route the guards of its rivals, and returns whether that has changed one.
fn share_guards(operations: &mut [Operation]) -> Result<bool, Issue> {
    let (claims, overlaps) = find_by_demand(operations)?;
    let before = operations.to_vec();
    for overlap in &overlaps {
        let shape = overlap.target.shape();
        let rivals: Vec<_> = overlap.rivals.iter().map(|index| &claims[*index]).collect();
        let has_path: Vec<_> = rivals.iter().map(|it| it.target.path_shape() == shape).collect();
        for (at, own) in rivals.iter().enumerate() {
            if !own.has_route() || !has_path[at] {
                continue;
            }
            for (other, has_path) in rivals.iter().zip(&has_path) {
                if !has_path || !other.has_route() || own.target.may_have_query(&other.target) {
                    add_guards(&mut operations[own.operation], &before[other.operation]);
                }
            }
            for other in overlap.wider.iter().map(|index| &claims[*index]) {
                if constraints_differ(own, other, &before) {
                    add_guards(&mut operations[own.operation], &before[other.operation]);
                }
            }
        }
    }
    Ok(operations.iter().zip(&before).any(|(new, old)| new.demand != old.demand))
}

/// Whether a server may choose between the two by a constraint that no route can check.
fn constraints_differ(narrower: &Claim, wider: &Claim, operations: &[Operation]) -> bool {
    for (at, segment) in narrower.segments.iter().enumerate() {
        if matches!(segment.values, Values::Literal(_)) {
            continue;
        }
        let own = parameters::unchecked(&operations[narrower.operation], segment);
        let others = match wider.segments.get(at) {
            Some(segment) => parameters::unchecked(&operations[wider.operation], segment),
            None => Vec::new(),
        };
        if own != others {
            return true;
        }
    }
    false
}

/// The paths of the operations, and their overlaps. `are_alike` compares two operations by index.
pub(crate) fn find_overlaps(
    operations: &[Operation],
    are_alike: &dyn Fn(usize, usize) -> bool,
) -> Result<(Vec<Claim>, Vec<Overlap>), Issue> {
    let claims = claim::of_all(operations);
    let overlaps = overlap::find(&claims, are_alike).map_err(|TooManyOverlaps| {
        let message = "too many paths with different security match the same requests";
        operations[0].node.error(message, "start fewer paths with a parameter")
    })?;
    Ok((claims, overlaps))
}

fn find_by_demand(operations: &[Operation]) -> Result<(Vec<Claim>, Vec<Overlap>), Issue> {
    find_overlaps(operations, &|one, other| operations[one].demand == operations[other].demand)
}

/// Leaves each request to one operation, which gets the guards of all that have it.
fn merge_twins(all: Vec<Operation>, notes: &mut Vec<String>) -> Vec<Operation> {
    let mut operations = Vec::<Operation>::new();
    let mut by_shape = BTreeMap::new();
    for operation in all {
        let index = *by_shape.entry(operation.target.shape()).or_insert(operations.len());
        match operations.get_mut(index) {
            Some(first) => {
                add_twin(first, &operation, notes);
                first.left_out.extend(operation.left_out);
                first.spanning_segments = first.spanning_segments.max(operation.spanning_segments);
            }
            None => operations.push(operation),
        }
    }
    for index in 0..operations.len() {
        let mut other_paths = Vec::new();
        for target in operations[index].target.clone().each().skip(1) {
            let first = *by_shape.entry(target.shape()).or_insert(index);
            if first == index {
                other_paths.push(target.path);
            } else {
                let twin = operations[index].clone();
                add_twin(&mut operations[first], &twin, notes);
            }
        }
        operations[index].target.other_paths = other_paths;
    }
    operations
}

fn add_twin(first: &mut Operation, twin: &Operation, notes: &mut Vec<String>) {
    note_once(notes, format!("several operations share the route of {}", first.target));
    let both = format!("{} and {} have the same requests", first.shown_path, twin.shown_path);
    if first.origin != twin.origin {
        first.is_denied = true;
        first.shortfall = Some(format!(
            "{both}, but different servers, so the route denies them; to forward both to one, pass \
             `--upstream`"
        ));
    } else if !first.demand.implies(&twin.demand) || !twin.demand.implies(&first.demand) {
        add_guards(first, twin);
        first.shortfall = Some(format!(
            "{both}, but different security, so the route needs that of both; merge the two \
             operations, or change a path by more than its slashes and the names of its parameters"
        ));
    } else {
        add_guards(first, twin);
    }
}

fn add_guards(own: &mut Operation, other: &Operation) {
    let securities = [own.demand.security(), other.demand.security()];
    // Only the user may open an operation without security to anonymous callers.
    if securities.contains(&Security::Absent) && securities.contains(&Security::Optional) {
        own.demand = Demand::default();
    }
    if own.demand.implies(&other.demand) {
        return;
    }
    match own.demand.and(&other.demand) {
        Some(both) => own.demand = both,
        None => own.is_denied = true,
    }
    own.shortfall.get_or_insert(format!(
        "a server may run {} for some of its requests, so the route needs the security of both; \
         if yours does not, edit the route's `auth` and `scopes`",
        other.target
    ));
}

/// Adds the reading of a server that routes by the types of parameters, where a narrower path would
/// otherwise take requests from a wider one without its guards.
///
/// Such a server runs `/{user}/{repo}` for `/issues/new`, although `/issues/{number}` is narrower.
/// It may also run `/{year}/{title}` for `/2024/edit`, although `/{page}/edit` is narrower.
fn add_types(operations: &mut [Operation]) -> Result<(), Issue> {
    let (claims, overlaps) = find_by_demand(operations)?;
    let mut narrower = BTreeSet::new();
    let mut wider = BTreeSet::new();
    for overlap in &overlaps {
        for own in overlap.rivals.iter().map(|index| claims[*index].operation) {
            for other in overlap.wider.iter().map(|index| claims[*index].operation) {
                if !operations[own].demand.implies(&operations[other].demand) {
                    narrower.insert(own);
                    wider.insert(other);
                }
            }
        }
    }
    for index in narrower.union(&wider) {
        let operation = &mut operations[*index];
        let Some(mut reading) = typed_target(operation) else { continue };
        // The route of the narrower path leaves the values of other types to a stricter one.
        if narrower.contains(index) {
            std::mem::swap(&mut operation.target, &mut reading);
        }
        operation.other_reading = Some(reading);
    }
    Ok(())
}
