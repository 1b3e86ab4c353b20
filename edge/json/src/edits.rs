//! JSON edits, always in this order: unwrap, keep, remove, rename, set, wrap.

use super::name::Name;
use super::node::{Node, NodeBudget};
use super::pointer::Token;
use super::shape::{self, Access, below};
use super::{BudgetError, EditError, Json, Pointer};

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

    /// Makes `remove`, `rename` and `set` also cover members whose names differ only in letter
    /// case. `unwrap` and `keep` need no such rule: they drop whatever they do not name exactly.
    pub fn ignore_case(&mut self) {
        self.remove.iter_mut().for_each(Pointer::ignore_case);
        self.rename.iter_mut().for_each(|(pointer, _)| pointer.ignore_case());
        self.set.iter_mut().for_each(|(pointer, _)| pointer.ignore_case());
    }

    /// Changes a value; `value` makes those that are set, in their order.
    ///
    /// # Errors
    /// [`BudgetError`].
    pub fn apply<'a>(
        &self,
        json: Json<'a>,
        value: impl FnMut(&V) -> Json<'a>,
    ) -> Result<Json<'a>, BudgetError> {
        self.run(json, value, |_, _, _, _| Ok(()))
    }

    /// Like [`Edits::apply`], for a sender who may try to evade the edits by the value's shape.
    ///
    /// # Errors
    /// [`EditError`].
    pub fn enforce<'a>(
        &self,
        json: Json<'a>,
        value: impl FnMut(&V) -> Json<'a>,
    ) -> Result<Json<'a>, EditError> {
        self.run(json, value, shape::check)
    }

    /// `check` sees the value before `remove`, `rename` and `set`, with the paths of that step.
    fn run<'a, E: From<BudgetError>>(
        &self,
        json: Json<'a>,
        mut value: impl FnMut(&V) -> Json<'a>,
        check: impl Fn(&mut Node<'a>, &[&[Token]], Access, &mut NodeBudget) -> Result<(), E>,
    ) -> Result<Json<'a>, E> {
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
        if !self.remove.is_empty() {
            let removed: Vec<_> = self.remove.iter().map(Pointer::tokens).collect();
            check(&mut root, &removed, Access::Existing, &mut budget)?;
            if !remove(&mut root, &removed, &mut budget)? {
                root = Node::null();
            }
        }
        let renamed: Vec<_> = self.rename.iter().map(|(pointer, _)| pointer.tokens()).collect();
        check(&mut root, &renamed, Access::Existing, &mut budget)?;
        for (pointer, name) in &self.rename {
            rename(&mut root, pointer, name, &mut budget)?;
        }
        let created: Vec<_> = self.set.iter().map(|(pointer, _)| pointer.tokens()).collect();
        check(&mut root, &created, Access::Create, &mut budget)?;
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

/// Retains only the given paths; false if nothing remains.
fn keep(
    node: &mut Node<'_>,
    retained: &[&[Token]],
    budget: &mut NodeBudget,
) -> Result<bool, BudgetError> {
    if retained.is_empty() {
        return Ok(false);
    }
    if retained.iter().any(|tokens| tokens.is_empty()) {
        return Ok(true);
    }
    retain_children(node, retained, budget, keep)
}

/// Removes the given paths; false if the node itself is among them. All paths are followed in one
/// pass, so that every index refers to the list as it was.
fn remove(
    node: &mut Node<'_>,
    removed: &[&[Token]],
    budget: &mut NodeBudget,
) -> Result<bool, BudgetError> {
    if removed.iter().any(|tokens| tokens.is_empty()) {
        return Ok(false);
    }
    if !removed.is_empty() {
        retain_children(node, removed, budget, remove)?;
    }
    Ok(true)
}

/// Edits a child by the paths that continue below it, and says whether it remains.
type ChildFilter = fn(&mut Node<'_>, &[&[Token]], &mut NodeBudget) -> Result<bool, BudgetError>;

/// Applies `filter` to each member or element; false if the node is a scalar.
fn retain_children(
    node: &mut Node<'_>,
    paths: &[&[Token]],
    budget: &mut NodeBudget,
    filter: ChildFilter,
) -> Result<bool, BudgetError> {
    // On failure the partly edited value is discarded.
    let mut failed = None;
    let mut stays = |node: &mut Node<'_>, is: &dyn Fn(&Token) -> bool, budget: &mut NodeBudget| {
        failed.is_none()
            && filter(node, &below(paths, is), budget).unwrap_or_else(|error| {
                failed = Some(error);
                false
            })
    };
    let has_children = if let Some(members) = node.members(budget)? {
        members.retain_mut(|(name, node)| stays(node, &|token| token.matches(name), budget));
        true
    } else if let Some(elements) = node.elements(budget)? {
        let mut at = 0;
        elements.retain_mut(|node| {
            let is_retained = stays(node, &|token| token.matches_index(at), budget);
            at += 1;
            is_retained
        });
        true
    } else {
        false
    };
    failed.map_or(Ok(has_children), Err)
}

fn rename(
    root: &mut Node<'_>,
    pointer: &Pointer,
    to: &str,
    budget: &mut NodeBudget,
) -> Result<(), BudgetError> {
    let (source, from, target, parents) = match pointer.tokens().split_last() {
        Some((last @ Token::Name(from), parents)) => (last, from, Token::Name(to.into()), parents),
        Some((last @ Token::AnyCase(from), parents)) => {
            (last, from, Token::AnyCase(to.into()), parents)
        }
        Some((Token::Wildcard, _)) | None => return Ok(()),
    };
    if **from == *to {
        return Ok(());
    }
    root.for_each(parents, budget, &mut |node, budget| {
        let Some(members) = node.members(budget)? else { return Ok(()) };
        let exact = members.iter().position(|(name, _)| name.decode() == **from);
        let found = exact.or_else(|| members.iter().rposition(|(name, _)| source.matches(name)));
        let Some(found) = found else { return Ok(()) };
        let mut positions = 0..;
        members.retain_mut(|(name, _)| {
            if positions.next() == Some(found) {
                *name = Name::from_text(to);
                return true;
            }
            !source.matches(name) && !target.matches(name)
        });
        Ok(())
    })
}
