//! A lazily expanded JSON value.

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt;

use tollgate_core::lenient_name::fold_case;

use super::BudgetError;
use super::name::{Name, unquote};
use super::parse::{elements, members};
use super::pointer::Token;

/// A value. An open object has each name once.
#[derive(Clone, Debug)]
pub(super) enum Node<'a> {
    /// Unparsed text.
    Text(Cow<'a, str>),
    Object(Vec<Member<'a>>),
    List(Vec<Self>),
}

pub(super) type Member<'a> = (Name<'a>, Node<'a>);

/// How many members and elements may be opened: a list of digits would take many times the memory
/// of its text.
#[derive(Clone, Copy, Debug)]
pub(super) struct NodeBudget(usize);

/// Members that any text may have, however short they are.
const BUDGET_MIN: usize = 10_000;

/// Bytes of text that add one node to the budget.
const BYTES_PER_NODE: usize = 8;

/// With so few members, looking at each is quicker than an index.
const LINEAR_SCAN_MAX: usize = 16;

impl NodeBudget {
    pub(super) const fn for_text(text: &str) -> Self {
        Self(BUDGET_MIN + text.len() / BYTES_PER_NODE)
    }

    pub(super) const fn left(self) -> usize {
        self.0
    }

    pub(super) const fn add(&mut self, other: Self) {
        self.0 = self.0.saturating_add(other.0);
    }

    /// Charges the budget for expanded or created nodes.
    pub(super) fn take(&mut self, count: usize) -> Result<(), BudgetError> {
        self.0 = self.0.checked_sub(count).ok_or(BudgetError)?;
        Ok(())
    }
}

impl<'a> Node<'a> {
    pub(super) const fn null() -> Self {
        Self::Text(Cow::Borrowed("null"))
    }

    pub(super) fn is_null(&self) -> bool {
        matches!(self, Self::Text(text) if text == "null")
    }

    pub(super) fn is_object(&self) -> bool {
        matches!(self, Self::Object(_)) || self.starts_with('{')
    }

    pub(super) fn is_list(&self) -> bool {
        matches!(self, Self::List(_)) || self.starts_with('[')
    }

    fn starts_with(&self, with: char) -> bool {
        matches!(self, Self::Text(text) if text.starts_with(with))
    }

    /// The members, if the node is an object.
    pub(super) fn members(
        &mut self,
        budget: &mut NodeBudget,
    ) -> Result<Option<&mut Vec<Member<'a>>>, BudgetError> {
        if self.starts_with('{') {
            let opened = match self {
                Self::Text(Cow::Borrowed(text)) => members(text, budget.0).ok_or(BudgetError)?,
                Self::Text(text) => {
                    let read = members(text, budget.0).ok_or(BudgetError)?;
                    read.into_iter()
                        .map(|(name, node)| (name.into_owned(), node.into_owned()))
                        .collect()
                }
                _ => Vec::new(),
            };
            budget.take(opened.len())?;
            *self = Self::Object(dedup_members(opened));
        }
        Ok(if let Self::Object(members) = self { Some(members) } else { None })
    }

    /// The elements, if the node is a list.
    pub(super) fn elements(
        &mut self,
        budget: &mut NodeBudget,
    ) -> Result<Option<&mut Vec<Self>>, BudgetError> {
        if self.starts_with('[') {
            let opened: Vec<_> = match self {
                Self::Text(Cow::Borrowed(text)) => elements(text, budget.0).ok_or(BudgetError)?,
                Self::Text(text) => elements(text, budget.0)
                    .ok_or(BudgetError)?
                    .into_iter()
                    .map(Node::into_owned)
                    .collect(),
                _ => Vec::new(),
            };
            budget.take(opened.len())?;
            *self = Self::List(opened);
        }
        Ok(if let Self::List(elements) = self { Some(elements) } else { None })
    }

    /// An owned copy.
    fn into_owned<'b>(self) -> Node<'b> {
        match self {
            Self::Text(text) => Node::Text(text.into_owned().into()),
            Self::Object(all) => Node::Object(
                all.into_iter()
                    .map(|(name, node)| (name.into_owned(), node.into_owned()))
                    .collect(),
            ),
            Self::List(all) => Node::List(all.into_iter().map(Self::into_owned).collect()),
        }
    }

    /// The budget cost of a copy.
    pub(super) const fn cost(&self) -> usize {
        match self {
            Self::Text(Cow::Owned(text)) => 1 + text.len() / BYTES_PER_NODE,
            _ => 1,
        }
    }

    /// The text of a string, a number or a boolean.
    pub(super) fn scalar(&self) -> Option<Cow<'_, str>> {
        match self {
            Self::Text(text) if text.starts_with('"') => Some(unquote(text)),
            Self::Text(text) if text != "null" && !text.starts_with(['{', '[']) => {
                Some(Cow::Borrowed(text))
            }
            _ => None,
        }
    }

    /// Whether a pointer leads through all elements of a list that has none.
    pub(super) fn crosses_empty_list(
        &mut self,
        tokens: &[Token],
        budget: &mut NodeBudget,
    ) -> Result<bool, BudgetError> {
        let first = tokens.iter().position(|token| *token == Token::Wildcard);
        let mut is_empty = false;
        let before = tokens.get(..first.unwrap_or_default()).unwrap_or_default();
        self.for_each(before, budget, &mut |node, budget| {
            is_empty = node.elements(budget)?.is_some_and(|elements| elements.is_empty());
            Ok(())
        })?;
        Ok(first.is_some() && is_empty)
    }

    /// Calls `visit` on every value that a pointer matches.
    pub(super) fn for_each(
        &mut self,
        tokens: &[Token],
        budget: &mut NodeBudget,
        visit: &mut dyn FnMut(&mut Self, &mut NodeBudget) -> Result<(), BudgetError>,
    ) -> Result<(), BudgetError> {
        let Some((token, rest)) = tokens.split_first() else { return visit(self, budget) };
        if let Some(members) = self.members(budget)? {
            for (name, node) in members {
                if token.matches(name) {
                    node.for_each(rest, budget, visit)?;
                }
            }
        } else if let Some(elements) = self.elements(budget)? {
            match token {
                Token::Wildcard => {
                    elements.iter_mut().try_for_each(|one| one.for_each(rest, budget, visit))?;
                }
                Token::Name(name) | Token::AnyCase(name) => {
                    let found = index(name).and_then(|index| elements.get_mut(index));
                    found.map_or(Ok(()), |one| one.for_each(rest, budget, visit))?;
                }
            }
        }
        Ok(())
    }
}

impl fmt::Display for Node<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(text),
            Self::Object(members) => {
                for (at, (name, node)) in members.iter().enumerate() {
                    f.write_str(if at == 0 { "{" } else { "," })?;
                    f.write_str(name.as_written())?;
                    f.write_str(":")?;
                    node.fmt(f)?;
                }
                f.write_str(if members.is_empty() { "{}" } else { "}" })
            }
            Self::List(elements) => {
                for (at, node) in elements.iter().enumerate() {
                    f.write_str(if at == 0 { "[" } else { "," })?;
                    node.fmt(f)?;
                }
                f.write_str(if elements.is_empty() { "[]" } else { "]" })
            }
        }
    }
}

impl Token {
    pub(super) fn matches(&self, name: &Name<'_>) -> bool {
        match self {
            Self::Wildcard => true,
            Self::Name(key) => name.decode() == **key,
            Self::AnyCase(key) => fold_case(&name.decode()).eq(fold_case(key)),
        }
    }

    pub(super) fn matches_index(&self, at: usize) -> bool {
        match self {
            Self::Wildcard => true,
            Self::Name(key) | Self::AnyCase(key) => index(key) == Some(at),
        }
    }
}

/// Parses an array index: digits without leading zeros.
pub(super) fn index(name: &str) -> Option<usize> {
    let is_number =
        name == "0" || !name.starts_with('0') && name.bytes().all(|b| b.is_ascii_digit());
    name.parse().ok().filter(|_| is_number)
}

/// Deduplicates members. As in most parsers the last value wins, at the position of the first.
fn dedup_members(all: Vec<Member<'_>>) -> Vec<Member<'_>> {
    let is_duplicate = |at: usize| {
        let name = all[at].0.decode();
        all[..at].iter().any(|(other, _)| other.decode() == name)
    };
    if all.len() <= LINEAR_SCAN_MAX && !(1..all.len()).any(is_duplicate) {
        return all;
    }
    let mut positions = HashMap::with_capacity(all.len());
    let position = |(at, (name, _)): (usize, &Member<'_>)| {
        *positions.entry(name.decode().into_owned()).or_insert(at)
    };
    let positions: Vec<_> = all.iter().enumerate().map(position).collect();
    let mut retained: Vec<Option<Member<'_>>> = Vec::with_capacity(all.len());
    for ((name, node), position) in all.into_iter().zip(positions) {
        match retained.get_mut(position).and_then(Option::as_mut) {
            Some(existing) => {
                existing.1 = node;
                retained.push(None);
            }
            None => retained.push(Some((name, node))),
        }
    }
    retained.into_iter().flatten().collect()
}
