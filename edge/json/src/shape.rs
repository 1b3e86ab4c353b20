//! Detects values whose shape lets a sender evade an edit.
//!
//! A pointer that meets an unexpected type leads nowhere, so its edit does nothing. Many servers
//! still find the member: they take a list for a batch, an object for a list of one, decode a
//! string a second time, or copy `__proto__` into an object. Only values on a path are checked.

use super::name::Name;
use super::node::{Member, Node, NodeBudget, index};
use super::pointer::Token;
use super::{BudgetError, EditError};

/// The way an edit accesses the member at the end of its paths.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    /// The edit changes a member that exists, so a number in the way hides nothing.
    Existing,
    /// The edit creates the member, so nothing may be in the way.
    Create,
}

/// Checks that the edits with these paths can take effect on a whole body.
pub(super) fn check(
    root: &mut Node<'_>,
    paths: &[&[Token]],
    access: Access,
    budget: &mut NodeBudget,
) -> Result<(), EditError> {
    if descends(paths) && root.scalar().is_some() {
        return Err(EditError::Shape);
    }
    check_value(root, paths, access, budget)
}

/// Whether the paths lead into a value, and none replaces it as a whole.
fn descends(paths: &[&[Token]]) -> bool {
    !paths.is_empty() && paths.iter().all(|tokens| !tokens.is_empty())
}

/// Recursion is bounded by the length of the paths.
fn check_value(
    node: &mut Node<'_>,
    paths: &[&[Token]],
    access: Access,
    budget: &mut NodeBudget,
) -> Result<(), EditError> {
    if !descends(paths) {
        return Ok(());
    }
    if let Some(members) = node.members(budget)? {
        return check_members(members, paths, access, budget);
    }
    if let Some(elements) = node.elements(budget)? {
        if paths.iter().all(|tokens| names_member(tokens)) {
            return Err(EditError::Shape);
        }
        return elements.iter_mut().enumerate().try_for_each(|(at, element)| {
            check_value(element, &below(paths, |token| token.matches_index(at)), access, budget)
        });
    }
    let is_evasive = node
        .scalar()
        .is_some_and(|text| access == Access::Create || text.trim_start().starts_with(['{', '[']));
    if is_evasive { Err(EditError::Shape) } else { Ok(()) }
}

fn check_members(
    members: &mut [Member<'_>],
    paths: &[&[Token]],
    access: Access,
    budget: &mut NodeBudget,
) -> Result<(), EditError> {
    let expects_object = paths.iter().any(|tokens| names_member(tokens));
    let element_paths = below(paths, |token| token.matches_index(0));
    for (name, value) in members {
        let mut rest = below(paths, |token| token.matches(name));
        if rest.iter().any(|tokens| tokens.is_empty()) {
            continue;
        }
        if name.has_lone_surrogate() || sets_prototype(name, value, budget)? {
            return Err(EditError::Shape);
        }
        let is_object = value.is_object();
        // `{"secret": 1}` where `/*/secret` expects `[{"secret": 1}]`.
        let is_element_member = |tokens: &&[Token]| {
            names_member(tokens) && tokens.first().is_some_and(|token| token.matches(name))
        };
        if !expects_object && element_paths.iter().any(is_element_member) {
            return Err(EditError::Shape);
        }
        // The members that `*` covers may have any type, unless each must get a value.
        if !is_object && (expects_object || access == Access::Existing) {
            rest = below(paths, |token| *token != Token::Wildcard && token.matches(name));
        }
        check_value(value, &rest, access, budget)?;
    }
    Ok(())
}

/// Whether JavaScript that copies or merges this member makes the target inherit other members.
fn sets_prototype(
    name: &Name<'_>,
    value: &mut Node<'_>,
    budget: &mut NodeBudget,
) -> Result<bool, BudgetError> {
    Ok(match &*name.decode() {
        "__proto__" => true,
        "constructor" => value
            .members(budget)?
            .is_some_and(|members| members.iter().any(|(name, _)| name.decode() == "prototype")),
        _ => false,
    })
}

/// Whether a path's first step fits only an object.
fn names_member(tokens: &[Token]) -> bool {
    matches!(tokens, [Token::Name(name) | Token::AnyCase(name), ..] if index(name).is_none())
}

/// The rest of each path whose first step matches.
pub(super) fn below<'p>(
    paths: &[&'p [Token]],
    is_match: impl Fn(&Token) -> bool,
) -> Vec<&'p [Token]> {
    let split = paths.iter().filter_map(|tokens| tokens.split_first());
    split.filter(|(first, _)| is_match(first)).map(|(_, rest)| rest).collect()
}
