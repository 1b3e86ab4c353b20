//! The fake's configuration: the part of `tollgate.yaml` that a test supplies.

use std::collections::{BTreeMap, HashMap, HashSet};

use tollgate_core::key::KeySecret;
use tollgate_core::limit::{
    Bound, DuplicateKeyError, Limit, LimitSet, NAMED_DOMAIN, NAMED_KEY, Node, Options, Quota, Rules,
};
use tollgate_proto::v1;

use super::{BOUNDS, Route};
use crate::auth::Identity;

#[derive(Debug, Default)]
pub(super) struct FakeConfig {
    pub(super) limits: HashMap<String, Quota>,
    /// The keys that a named limit counts by; absent where any will do.
    pub(super) by: HashMap<String, Vec<String>>,
    pub(super) rules: HashMap<(String, Vec<String>), Quota>,
    pub(super) routes: BTreeMap<String, Route>,
    pub(super) keys: HashMap<Vec<u8>, Identity>,
}

impl FakeConfig {
    /// The subject's named limits as a node would configure them, without the unknown ones.
    pub(super) fn limit_set(
        &self,
        subject: Option<&v1::Subject>,
        secret: &KeySecret,
    ) -> Result<LimitSet, DuplicateKeyError> {
        let mut rules = Rules::default();
        let mut added = HashSet::new();
        for limit in subject.into_iter().flat_map(v1::Subject::named_limits) {
            let v1::NamedLimit { name, values, .. } = limit;
            let Some(quota) = self.limits.get(name).filter(|_| added.insert(name)) else {
                continue;
            };
            let (key, value) = (NAMED_KEY.into(), name.as_str().into());
            let mut node = Node { key, value, ..Node::default() };
            insert_nested(&mut node, &self.keys(name, values), named_limit(name, *quota))?;
            rules.add(node)?;
        }
        Ok(LimitSet::new([(NAMED_DOMAIN.into(), rules, Options::default())], secret))
    }

    /// The keys of the limit, or else of the values: no more than a descriptor may have.
    fn keys<'a>(&'a self, name: &str, values: &'a BTreeMap<String, String>) -> Vec<&'a str> {
        match self.by.get(name) {
            Some(by) => by.iter().map(String::as_str).collect(),
            None => values.keys().map(String::as_str).take(BOUNDS.entries_max).collect(),
        }
    }
}

pub(super) fn named_limit(name: &str, quota: Quota) -> Limit {
    Limit { name: Some(name.into()), ..Limit::new(Bound::Limited(quota), name.into()) }
}

/// Puts `limit` below `node`, one level for each key.
fn insert_nested(node: &mut Node, keys: &[&str], limit: Limit) -> Result<(), DuplicateKeyError> {
    let Some((key, rest)) = keys.split_first() else {
        node.limits = [limit].into();
        return Ok(());
    };
    let mut child = Node { key: (*key).into(), ..Node::default() };
    insert_nested(&mut child, rest, limit)?;
    node.rules.add(child)
}
