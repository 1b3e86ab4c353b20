//! JSON edits, always in this order: unwrap, keep, remove, rename, set, wrap.

use std::cmp::Ordering;

use super::name::Name;
use super::node::{Node, NodeBudget, index};
use super::pointer::Token;
use super::{BudgetError, Json, Pointer};

/// Changes to a value. `V` is what a new value is made of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Edits<V> {
    /// The part that replaces the whole; `null` if absent.
    pub unwrap: Option<Pointer>,
    /// The parts to keep; empty keeps everything.
    pub keep: Vec<Pointer>,
    /// The parts to remove.
    pub remove: Vec<Pointer>,
    /// Members to rename, overwriting any of the new name.
    pub rename: Vec<(Pointer, Box<str>)>,
    /// Values to set or create.
    pub set: Vec<(Pointer, V)>,
    /// The place of the whole in a new object.
    pub wrap: Option<Pointer>,
}

impl<V> Default for Edits<V> {
    fn default() -> Self {
        let (keep, remove, rename, set) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        Self { unwrap: None, keep, remove, rename, set, wrap: None }
    }
}

impl<V> Edits<V> {
    /// Whether nothing is changed.
    pub fn is_empty(&self) -> bool {
        let Self { unwrap, keep, remove, rename, set, wrap } = self;
        let lists = [keep.is_empty(), remove.is_empty(), rename.is_empty(), set.is_empty()];
        unwrap.is_none() && wrap.is_none() && lists.iter().all(|is_empty| *is_empty)
    }

    /// Changes a value; `value` makes those that are set.
    ///
    /// # Errors
    /// [`BudgetError`].
    pub fn apply<'a>(
        &self,
        json: Json<'a>,
        value: impl Fn(&V) -> Json<'a>,
    ) -> Result<Json<'a>, BudgetError> {
        let Json { mut root, mut budget } = json;
        if let Some(part) = &self.unwrap {
            let mut found = Node::null();
            root.for_each(part.tokens(), &mut budget, &mut |node, _| {
                found = std::mem::replace(node, Node::null());
                Ok(())
            })?;
            root = found;
        }
        if !self.keep.is_empty() {
            let retained: Vec<_> = self.keep.iter().map(Pointer::tokens).collect();
            if !keep(&mut root, &retained, &mut budget)? {
                root = Node::null();
            }
        }
        for pointer in removal_order(&self.remove) {
            remove(&mut root, pointer, &mut budget)?;
        }
        for (pointer, name) in &self.rename {
            rename(&mut root, pointer, name, &mut budget)?;
        }
        for (pointer, template) in &self.set {
            let value = value(template);
            budget.add(value.budget);
            root.upsert(pointer.tokens(), &mut budget, &mut |node, budget| {
                budget.take(value.root.cost())?;
                *node = value.root.clone();
                Ok(())
            })?;
        }
        if let Some(position) = &self.wrap {
            let mut inner = Some(root);
            root = Node::Object(Vec::new());
            root.upsert(position.tokens(), &mut budget, &mut |node, _| {
                inner.take().into_iter().for_each(|inner| *node = inner);
                Ok(())
            })?;
        }
        Ok(Json { root, budget })
    }
}

/// Orders removals so that later array elements go first and indexes stay valid.
pub(super) fn removal_order(all: &[Pointer]) -> Vec<&Pointer> {
    let number = |token: &Token| match token {
        Token::Wildcard => None,
        Token::Name(name) => index(name),
    };
    let mut all: Vec<_> = all.iter().collect();
    all.sort_by(|one, other| {
        let tokens = one.tokens().iter().zip(other.tokens());
        let first = tokens.map(|(one, other)| number(other).cmp(&number(one)));
        first.fold(Ordering::Equal, Ordering::then)
    });
    all
}

/// Retains only the given paths; false if nothing remains.
fn keep(
    node: &mut Node<'_>,
    retained: &[&[Token]],
    budget: &mut NodeBudget,
) -> Result<bool, BudgetError> {
    if retained.iter().any(|tokens| tokens.is_empty()) {
        return Ok(true);
    }
    let below = |is: &dyn Fn(&Token) -> bool| -> Vec<&[Token]> {
        let split = retained.iter().filter_map(|tokens| tokens.split_first());
        split.filter(|(first, _)| is(first)).map(|(_, rest)| rest).collect()
    };
    // On failure the partly edited value is discarded.
    let mut failed = None;
    let mut stays = |node: &mut Node<'_>, below: &[&[Token]], budget: &mut NodeBudget| {
        let is_retained = !below.is_empty() && failed.is_none();
        is_retained
            && keep(node, below, budget).unwrap_or_else(|error| {
                failed = Some(error);
                false
            })
    };
    let exists = if let Some(members) = node.members(budget)? {
        members.retain_mut(|(name, node)| {
            let below = below(&|token| token.matches(name));
            stays(node, &below, budget)
        });
        true
    } else if let Some(elements) = node.elements(budget)? {
        let mut at = 0;
        elements.retain_mut(|node| {
            let below = below(&|token| match token {
                Token::Wildcard => true,
                Token::Name(name) => index(name) == Some(at),
            });
            at += 1;
            stays(node, &below, budget)
        });
        true
    } else {
        false
    };
    failed.map_or(Ok(exists), Err)
}

fn remove(
    root: &mut Node<'_>,
    pointer: &Pointer,
    budget: &mut NodeBudget,
) -> Result<(), BudgetError> {
    let Some((last, parents)) = pointer.tokens().split_last() else {
        *root = Node::null();
        return Ok(());
    };
    root.for_each(parents, budget, &mut |node, budget| {
        if let Some(members) = node.members(budget)? {
            members.retain(|(name, _)| !last.matches(name));
        } else if let Some(elements) = node.elements(budget)? {
            match last {
                Token::Wildcard => elements.clear(),
                Token::Name(name) => {
                    let found = index(name).filter(|index| *index < elements.len());
                    found.into_iter().for_each(|index| drop(elements.remove(index)));
                }
            }
        }
        Ok(())
    })
}

fn rename(
    root: &mut Node<'_>,
    pointer: &Pointer,
    to: &str,
    budget: &mut NodeBudget,
) -> Result<(), BudgetError> {
    let Some((last @ Token::Name(from), parents)) = pointer.tokens().split_last() else {
        return Ok(());
    };
    if **from == *to {
        return Ok(());
    }
    root.for_each(parents, budget, &mut |node, budget| {
        let Some(members) = node.members(budget)? else { return Ok(()) };
        if members.iter().any(|(name, _)| last.matches(name)) {
            members.retain(|(name, _)| name.decode() != to);
            let renamed = members.iter_mut().find(|(name, _)| last.matches(name));
            renamed.into_iter().for_each(|(name, _)| *name = Name::from_text(to));
        }
        Ok(())
    })
}
