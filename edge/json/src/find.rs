//! Finds the values that any common parser finds at some pointers, and notes where they differ.
//!
//! Nothing is merged or dropped, so a repeated member is found each time. One pass over an object
//! serves all pointers.

use tollgate_core::lenient_name::fold_case;

use super::name::unquote;
use super::node::{Node, NodeBudget, index};
use super::parse::{elements, members};
use super::pointer::Token;
use super::{BudgetError, Json, Pointer};

/// The values at one pointer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Found<'a> {
    /// Each value as it is written, under its name in any letter case. There are no more than one
    /// beyond [`Self::VALUES_MAX`]. An empty text stands for an element of `*` that lacks the member.
    pub values: Vec<&'a str>,
    /// Whether some parser finds other values than one that compares names exactly.
    pub is_ambiguous: bool,
    /// Whether the whole document is not what the pointer expects, as with a JSON-RPC batch.
    pub is_misshapen: bool,
}

/// The rest of the pointer at this position.
#[derive(Clone, Copy)]
struct Cursor<'p> {
    position: usize,
    tokens: &'p [Token],
}

struct Search<'a> {
    found: Vec<Found<'a>>,
    budget: NodeBudget,
}

impl<'a> Found<'a> {
    /// The values of one pointer that are complete.
    pub const VALUES_MAX: usize = 1_024;

    /// Searches a text that [`Json::parse`] accepts. `None` for any other, and for one with too
    /// many members.
    pub fn search<'p>(
        text: &'a str,
        pointers: impl Iterator<Item = &'p Pointer>,
    ) -> Option<Vec<Self>> {
        let Json { root, budget } = Json::parse(text).ok()?;
        let text = as_written(&root);
        let cursor =
            |(position, pointer): (_, &'p Pointer)| Cursor { position, tokens: pointer.tokens() };
        let cursors: Vec<_> = pointers.enumerate().map(cursor).collect();
        let mut search = Search { found: vec![Found::default(); cursors.len()], budget };
        for (found, cursor) in search.found.iter_mut().zip(&cursors) {
            let expects_list = cursor.tokens.first().is_some_and(selects_elements);
            found.is_misshapen =
                !(root.is_object() || root.is_null() || root.is_list() && expects_list);
        }
        search.visit(text, &cursors).ok()?;
        Some(search.found)
    }

    /// Each value as text, with `null` as the empty one; `None` if one is an object or a list.
    pub fn texts(&self) -> Option<Vec<String>> {
        let text = |value: &&str| {
            let node = Node::Text((*value).into());
            node.scalar().map(Into::into).or_else(|| node.is_null().then(String::new))
        };
        self.values.iter().filter(|value| !value.is_empty()).map(text).collect()
    }
}

impl<'a> Search<'a> {
    /// Recurses as deep as the pointers are long.
    fn visit(&mut self, text: &'a str, cursors: &[Cursor<'_>]) -> Result<(), BudgetError> {
        let mut steps = Vec::new();
        for &Cursor { position, tokens } in cursors {
            let values = &mut self.found[position].values;
            match tokens.split_first() {
                Some((token, tokens)) => steps.push((token, Cursor { position, tokens })),
                None if values.len() <= Found::VALUES_MAX => values.push(text),
                None => {}
            }
        }
        match text.as_bytes().first() {
            _ if steps.is_empty() => {}
            Some(b'{') => self.visit_object(text, &steps)?,
            Some(b'[') => self.visit_list(text, &steps)?,
            Some(b'"') => {
                // Some servers parse a string where they expect an object, or index its letters.
                let is_json = unquote(text).trim_start().starts_with(['{', '[']);
                for (token, cursor) in steps {
                    let is_index = *token != Token::Wildcard && selects_elements(token);
                    self.found[cursor.position].is_ambiguous |= is_json || is_index;
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn visit_object(
        &mut self,
        text: &'a str,
        steps: &[(&Token, Cursor<'_>)],
    ) -> Result<(), BudgetError> {
        let members = members(text, self.budget.left()).ok_or(BudgetError)?;
        self.budget.take(members.len())?;
        let mut is_seen = vec![false; steps.len()];
        for (name, value) in &members {
            let (sent, is_broken) = (name.decode(), name.has_lone_surrogate());
            let mut next = Vec::new();
            for (&(token, cursor), is_seen) in steps.iter().zip(&mut is_seen) {
                let is_ambiguous = &mut self.found[cursor.position].is_ambiguous;
                let (Token::Name(own) | Token::AnyCase(own)) = token else {
                    *is_ambiguous = true;
                    continue;
                };
                *is_ambiguous |= is_broken;
                if fold_words(&sent).eq(fold_words(own)) {
                    *is_ambiguous |= std::mem::replace(is_seen, true) || *sent != **own;
                    next.extend(fold_case(&sent).eq(fold_case(own)).then_some(cursor));
                }
            }
            self.visit(as_written(value), &next)?;
        }
        Ok(())
    }

    fn visit_list(
        &mut self,
        text: &'a str,
        steps: &[(&Token, Cursor<'_>)],
    ) -> Result<(), BudgetError> {
        let elements = elements(text, self.budget.left()).ok_or(BudgetError)?;
        self.budget.take(elements.len())?;
        for (token, cursor) in steps {
            // JSON-RPC's parameters can come by position. PHP writes an empty object as a list.
            self.found[cursor.position].is_ambiguous |=
                !selects_elements(token) && !elements.is_empty();
        }
        let last_wildcards = steps.iter().filter(|(token, cursor)| {
            **token == Token::Wildcard && !cursor.tokens.contains(&Token::Wildcard)
        });
        let last_wildcards = Vec::from_iter(last_wildcards.map(|(_, cursor)| cursor.position));
        for (at, element) in elements.iter().enumerate() {
            let selected = steps.iter().filter(|(token, _)| token.matches_index(at));
            let cursors = Vec::from_iter(selected.map(|(_, it)| *it));
            let counts =
                Vec::from_iter(last_wildcards.iter().map(|it| self.found[*it].values.len()));
            self.visit(as_written(element), &cursors)?;
            for (position, before) in last_wildcards.iter().zip(counts) {
                let values = &mut self.found[*position].values;
                if values.len() == before && before <= Found::VALUES_MAX {
                    values.push("");
                }
            }
        }
        Ok(())
    }
}

/// The text of a node that was parsed from a borrowed text, and not opened.
fn as_written<'a>(node: &Node<'a>) -> &'a str {
    if let Node::Text(std::borrow::Cow::Borrowed(text)) = node { text } else { "" }
}

fn selects_elements(token: &Token) -> bool {
    match token {
        Token::Wildcard => true,
        Token::Name(name) | Token::AnyCase(name) => index(name).is_some(),
    }
}

/// Protobuf's JSON reads `maxTokens` as `max_tokens`. No parser reads `_id` as `id`.
fn fold_words(name: &str) -> impl Iterator<Item = char> {
    let letters = fold_case(name).enumerate();
    letters.filter(|(at, letter)| *at == 0 || !matches!(letter, '_' | '-')).map(|(_, it)| it)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn differences_between_parsers_are_noted() {
        for (pointer, text, values, is_ambiguous) in [
            ("/a/b", r#"{"a":{"b":1,"c":2,"c":3},"b":4}"#, "1", false),
            ("/a", r#"{"\u0061":1,"_a":2}"#, "1", false),
            ("/a", r#"{"a":1,"a":2}"#, "1 2", true),
            ("/a/b", r#"{"a":{"b":1},"a":{}}"#, "1", true),
            ("/sk", "{\"\u{17f}\u{212a}\":1}", "1", true),
            ("/a", r#"{"a\u0000b":1}"#, "1", true),
            ("/a", r#"{"a\ud800":1}"#, "", true),
            ("/a_b", r#"{"aB":1}"#, "", true),
            ("/a/b", r#"{"a":[1]}"#, "", true),
            ("/a/b", r#"{"a":[]}"#, "", false),
            ("/a/b", r#"{"a":" {\"b\":1}"}"#, "", true),
            ("/a/b", r#"{"a":"auto"}"#, "", false),
            ("/a/0", r#"{"a":"auto"}"#, "", true),
            ("/a/*/b", r#"{"a":[{"b":1},{},{"b":null}]}"#, "1  null", false),
            ("/a/*", r#"{"a":{"0":1}}"#, "", true),
        ] {
            let pointer = Pointer::parse(pointer).unwrap();
            let found = Found::search(text, [&pointer].into_iter()).unwrap().remove(0);
            assert_eq!(
                (&*found.values.join(" "), found.is_ambiguous),
                (values, is_ambiguous),
                "{text}"
            );
        }
    }
}
