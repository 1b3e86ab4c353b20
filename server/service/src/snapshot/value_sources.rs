//! Spells the values that callers and operators name as routes count them, so that the same values
//! reach the same counter. A limit that no route uses takes its values literally.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use tollgate_auth::{LimitAttribute, RouteLimit};
use tollgate_core::descriptor::Request;

/// The sources whose values routes respell, by the name of their limit and then by their key.
#[derive(Debug, Default)]
pub struct ValueSources(BTreeMap<Arc<str>, BTreeMap<Arc<str>, LimitAttribute>>);

impl ValueSources {
    /// Of several sources for one key, the first counts. An address or a host yields to any other.
    pub(crate) fn new<'a>(uses: impl Iterator<Item = &'a RouteLimit>) -> Self {
        use LimitAttribute::{Host, Ip, Value};
        let mut all = Self::default();
        for limit in uses {
            for (key, source) in &limit.by {
                if !matches!(source, Ip | Host | Value(_)) {
                    continue;
                }
                let keys = all.0.entry(Arc::clone(&limit.name)).or_default();
                if matches!((keys.get(key), source), (None, _) | (Some(Ip | Host), Value(_))) {
                    keys.insert(Arc::clone(key), source.clone());
                }
            }
        }
        all
    }

    /// Whether routes respell values of the named limit in this request.
    pub(crate) fn covers(&self, request: &Request<'_>) -> bool {
        let name = request.descriptors.first().and_then(|it| it.entries.first());
        name.is_some_and(|name| self.0.contains_key(name.value))
    }

    /// The value as routes count it; `None` if they count it as it is.
    #[inline]
    pub fn respell<'v>(&self, limit: &str, key: &str, value: &'v str) -> Option<Cow<'v, str>> {
        let counted = self.0.get(limit)?.get(key)?.counted(value);
        (counted != value).then_some(counted)
    }
}
