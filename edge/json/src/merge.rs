//! Deep merging of JSON values.

use std::collections::HashMap;

use super::name::Name;
use super::node::{Node, NodeBudget, index};
use super::pointer::Token;
use super::{BudgetError, Json, Pointer};

impl<'a> Json<'a> {
    /// Merges `other` in at this position. Objects are merged, with `other` winning; anything else
    /// is replaced. False if an array or scalar blocks the path.
    ///
    /// # Errors
    /// [`BudgetError`].
    pub fn merge(&mut self, at: &Pointer, other: &Self) -> Result<bool, BudgetError> {
        self.put(at, other, |node, other, budget| merge(node, other, Precedence::Theirs, budget))
    }

    /// Like `merge`, but lists are concatenated, and `null` replaces nothing.
    ///
    /// # Errors
    /// [`BudgetError`].
    pub fn concatenate(&mut self, at: &Pointer, other: &Self) -> Result<bool, BudgetError> {
        self.put(at, other, |node, other, budget| merge(node, other, Precedence::Both, budget))
    }

    /// Like `merge`, but existing values win.
    ///
    /// # Errors
    /// [`BudgetError`].
    pub fn fill(&mut self, at: &Pointer, other: &Self) -> Result<bool, BudgetError> {
        self.put(at, other, |node, other, budget| merge(node, other, Precedence::Ours, budget))
    }

    /// Adds the elements of `other` to the list there, which is made if there is nothing. False, if
    /// something else is.
    ///
    /// # Errors
    /// [`BudgetError`].
    pub fn append(&mut self, at: &Pointer, other: &Self) -> Result<bool, BudgetError> {
        let mut is_list = false;
        let exists = self.put(at, other, |node, mut other, budget| {
            if node.is_null() {
                (*node, is_list) = (other, true);
            } else if let Some((all, more)) = node.elements(budget)?.zip(other.elements(budget)?) {
                all.append(more);
                is_list = true;
            }
            Ok(())
        })?;
        Ok(exists && is_list)
    }

    fn put(
        &mut self,
        at: &Pointer,
        other: &Self,
        mut combine: impl FnMut(&mut Node<'a>, Node<'a>, &mut NodeBudget) -> Result<(), BudgetError>,
    ) -> Result<bool, BudgetError> {
        self.budget.add(other.budget);
        let mut exists = false;
        self.root.upsert(at.tokens(), &mut self.budget, &mut |node, budget| {
            exists = true;
            combine(node, other.root.clone(), budget)
        })?;
        Ok(exists)
    }
}

impl<'a> Node<'a> {
    /// Calls `change` on the value at a path, creating it as `null` if absent. An array or scalar
    /// that blocks the path is left alone, and `change` is not called.
    pub(super) fn upsert(
        &mut self,
        tokens: &[Token],
        budget: &mut NodeBudget,
        change: &mut dyn FnMut(&mut Self, &mut NodeBudget) -> Result<(), BudgetError>,
    ) -> Result<(), BudgetError> {
        let Some((token, rest)) = tokens.split_first() else { return change(self, budget) };
        let (Token::Name(key) | Token::AnyCase(key)) = token else {
            return match (self.members(budget)?.is_some(), &mut *self) {
                (_, Self::Object(all)) => {
                    all.iter_mut().try_for_each(|(_, one)| one.upsert(rest, budget, change))
                }
                _ => match self.elements(budget)? {
                    Some(all) => {
                        all.iter_mut().try_for_each(|one| one.upsert(rest, budget, change))
                    }
                    None => Ok(()),
                },
            };
        };
        if let Some(all) = self.elements(budget)?
            && let Some(one) = index(key).and_then(|index| all.get_mut(index))
        {
            return one.upsert(rest, budget, change);
        }
        if self.is_null() {
            *self = Self::Object(Vec::new());
        }
        let Some(members) = self.members(budget)? else { return Ok(()) };
        let is_exact = |name: &Name<'_>| name.decode() == **key;
        if rest.is_empty() && matches!(token, Token::AnyCase(_)) {
            members.retain(|(name, _)| is_exact(name) || !token.matches(name));
        }
        if !members.iter().any(|(name, _)| is_exact(name)) {
            budget.take(1)?;
            // Before any other spelling, which has the sender's values: most parsers keep the last.
            let position = members.iter().position(|(name, _)| token.matches(name));
            members.insert(position.unwrap_or(members.len()), (Name::from_text(key), Self::null()));
        }
        let mut matching = members.iter_mut().filter(|(name, _)| token.matches(name));
        matching.try_for_each(|(_, one)| one.upsert(rest, budget, change))
    }
}

/// Which value wins when two cannot be merged.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Precedence {
    Theirs,
    /// Unless that is `null`.
    Ours,
    /// Both, if they are lists. Otherwise theirs, unless that is `null`.
    Both,
}

/// Recursion is bounded by the depth of the values.
fn merge<'a>(
    to: &mut Node<'a>,
    mut other: Node<'a>,
    precedence: Precedence,
    budget: &mut NodeBudget,
) -> Result<(), BudgetError> {
    if precedence == Precedence::Both && to.is_list() && other.is_list() {
        let lists = to.elements(budget)?.zip(other.elements(budget)?);
        lists.into_iter().for_each(|(all, more)| all.append(more));
        return Ok(());
    }
    // Where only one is an object, it need not be opened.
    if other.members(budget)?.is_some() {
        to.members(budget)?;
    }
    let (Node::Object(ours), Node::Object(theirs)) = (&mut *to, &mut other) else {
        let replaces = match precedence {
            Precedence::Theirs => true,
            Precedence::Ours => to.is_null(),
            Precedence::Both => !other.is_null(),
        };
        if replaces {
            *to = other;
        }
        return Ok(());
    };
    let positions: Vec<Option<usize>> = {
        let existing: HashMap<_, _> =
            ours.iter().enumerate().map(|(at, (name, _))| (name.decode(), at)).collect();
        theirs.iter().map(|(name, _)| existing.get(&name.decode()).copied()).collect()
    };
    for ((name, node), position) in std::mem::take(theirs).into_iter().zip(positions) {
        match position.and_then(|position| ours.get_mut(position)) {
            Some((_, existing)) => merge(existing, node, precedence, budget)?,
            None => ours.push((name, node)),
        }
    }
    Ok(())
}
