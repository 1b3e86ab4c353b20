//! Spells the values that callers and operators name as routes count them, so that the same values
//! reach the same counter. A limit that no route uses takes its values literally, except that the core
//! counts every [address](tollgate_core::address) of the key `ip` alike.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use tollgate_auth::{LimitAttribute, Renames, RouteLimit};
use tollgate_core::descriptor::Request;

/// The sources whose values routes respell, by the name of their limit and then by their key.
#[derive(Debug, Default)]
pub struct ValueSources {
    by_limit: BTreeMap<Arc<str>, BTreeMap<Arc<str>, LimitAttribute>>,
    renames: Option<Arc<Renames>>,
}

impl ValueSources {
    /// Of several sources for one key, the first counts. An address or a host yields to any other.
    pub(crate) fn new<'a>(
        uses: impl Iterator<Item = &'a RouteLimit>,
        renames: &Arc<Renames>,
    ) -> Self {
        use LimitAttribute::{Host, Ip, Provider, Tier, Value};
        let renames = (!renames.is_empty()).then(|| Arc::clone(renames));
        let mut all = Self { renames, ..Self::default() };
        for limit in uses {
            for (key, source) in &limit.by {
                let may_be_renamed = all.renames.is_some() && matches!(source, Tier | Provider);
                if !may_be_renamed && !matches!(source, Ip | Host | Value(_)) {
                    continue;
                }
                let keys = all.by_limit.entry(Arc::clone(&limit.name)).or_default();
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
        name.is_some_and(|name| self.keys_of(name.value).is_some())
    }

    /// The value as routes count it; `None` if they count it as it is.
    #[inline]
    pub fn respell<'v>(&self, limit: &str, key: &str, value: &'v str) -> Option<Cow<'v, str>> {
        let source = self.keys_of(limit).and_then(|keys| keys.get(key));
        let Some(renames) = &self.renames else {
            return Some(source?.counted(value)).filter(|counted| counted != value);
        };
        let source = source.unwrap_or(&LimitAttribute::Supplied);
        let counted = source.counted(value);
        let stored = source.stored_value(renames, key, &counted);
        (stored != value).then(|| stored.to_owned().into())
    }

    #[inline]
    fn keys_of(&self, limit: &str) -> Option<&BTreeMap<Arc<str>, LimitAttribute>> {
        self.by_limit.get(self.renames.as_ref().map_or(limit, |it| it.limits.current(limit)))
    }
}
