//! Joins two lists by a key, as a left join does.

use std::collections::HashMap;

use super::node::{Node, NodeBudget};
use super::pointer::Token;
use super::{BudgetError, Json, Pointer};

/// Bytes that one join may add. Many elements can refer to one large match.
const ADDED_BYTES_MAX: usize = 16 << 20;

/// The keys by which the elements of two lists belong together. `7` equals `"7"`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Join {
    /// The key in an element that receives a match. A list of keys receives a list.
    pub local: Pointer,
    /// The key in an element of the other list.
    pub foreign: Pointer,
    /// Whether one key receives the list of all its matches, and not the first.
    pub is_many: bool,
}

/// The elements of the other list as text, by key.
struct Index {
    elements: HashMap<String, Vec<String>>,
    bytes_left: usize,
}

impl<'a> Json<'a> {
    /// Gives each element before the last `*` of `at` its match in the list `other`, at the rest of
    /// `at`. One without a match gets `default`.
    ///
    /// # Errors
    /// [`BudgetError`].
    pub fn join(
        &mut self,
        at: &Pointer,
        join: &Join,
        mut other: Json<'_>,
        default: &str,
    ) -> Result<(), BudgetError> {
        let mut index = Index { elements: HashMap::new(), bytes_left: ADDED_BYTES_MAX };
        index.fill(&mut other, &join.foreign)?;
        let last = at.tokens().iter().rposition(|token| *token == Token::Wildcard);
        let (elements, member) = at.tokens().split_at(last.map_or(0, |last| last + 1));
        self.root.for_each(elements, &mut self.budget, &mut |element, budget| {
            if !element.is_object() {
                return Ok(());
            }
            let value = index.lookup(element, join, default, budget)?;
            element.upsert(member, budget, &mut |node, _| {
                *node = Node::Text(value.clone().into());
                Ok(())
            })
        })
    }
}

impl Index {
    /// Adds the elements of a list.
    fn fill(&mut self, list: &mut Json<'_>, key: &Pointer) -> Result<(), BudgetError> {
        let Json { root, budget } = list;
        let Some(elements) = root.elements(budget)? else { return Ok(()) };
        for element in elements {
            let text = element.to_string();
            element.for_each(key.tokens(), budget, &mut |key, _| {
                if let Some(key) = key.scalar() {
                    self.elements.entry(key.into()).or_default().push(text.clone());
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    /// The JSON that an element receives.
    fn lookup(
        &mut self,
        element: &mut Node<'_>,
        join: &Join,
        default: &str,
        budget: &mut NodeBudget,
    ) -> Result<String, BudgetError> {
        let (mut keys, mut is_list) = (Vec::new(), join.is_many);
        element.for_each(join.local.tokens(), budget, &mut |key, budget| {
            let text = |key: &Node<'_>| key.scalar().map(String::from);
            match key.elements(budget)? {
                Some(all) => (keys, is_list) = (all.iter().filter_map(text).collect(), true),
                None => keys.extend(text(key)),
            }
            Ok(())
        })?;
        let count = if join.is_many { usize::MAX } else { 1 };
        let matches = keys.iter().filter_map(|key| self.elements.get(key));
        let mut texts = Vec::new();
        for text in matches.flat_map(|all| all.iter().take(count)) {
            self.bytes_left = self.bytes_left.checked_sub(text.len()).ok_or(BudgetError)?;
            texts.push(text.as_str());
        }
        if is_list {
            return Ok(format!("[{}]", texts.join(",")));
        }
        if texts.is_empty() {
            self.bytes_left = self.bytes_left.checked_sub(default.len()).ok_or(BudgetError)?;
        }
        Ok(texts.first().copied().unwrap_or(default).to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn joined(page: &str, other: &str, is_many: bool) -> Result<String, BudgetError> {
        let pointer = |text| Pointer::parse(text).unwrap();
        let join = Join { local: pointer("/by"), foreign: pointer("/id"), is_many };
        let mut page = Json::parse(page).unwrap();
        page.join(&pointer("/*/user"), &join, Json::parse(other).unwrap(), "null")?;
        Ok(page.to_string())
    }

    #[test]
    fn each_element_gets_its_match() {
        let users = r#"[{"id": "7", "n": 1.50}, {"id":8}, {"id":8,"x":1}, {"id":null}, 3]"#;
        assert_eq!(
            joined(r#"[{"by":7},{"by":[8,9]},{"by":9},{"by":null},null]"#, users, false).unwrap(),
            r#"[{"by":7,"user":{"id": "7", "n": 1.50}},{"by":[8,9],"user":[{"id":8}]},"#.to_owned()
                + r#"{"by":9,"user":null},{"by":null,"user":null},null]"#
        );
        assert_eq!(
            joined(r#"[{"by":8},{"by":9}]"#, users, true).unwrap(),
            r#"[{"by":8,"user":[{"id":8},{"id":8,"x":1}]},{"by":9,"user":[]}]"#
        );
    }

    #[test]
    fn repeated_large_match_is_bounded() {
        let page = format!("[{}]", [r#"{"by":1}"#; 200].join(","));
        let large = format!(r#"[{{"id":1,"text":"{}"}}]"#, "x".repeat(100_000));
        assert_eq!(joined(&page, &large, false), Err(BudgetError));
    }
}
