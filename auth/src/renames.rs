//! The former names of limits, tiers and providers.
//!
//! Counters and records always have the oldest name, the *stored* one. So a rename moves no data,
//! and a process with an earlier file reads what one with a later file has written.

use std::collections::BTreeMap;
use std::sync::Arc;

/// All renames of one configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Renames {
    /// The renamed limits.
    pub limits: Aliases,
    /// The renamed tiers.
    pub tiers: Aliases,
    /// The renamed providers.
    pub providers: Aliases,
}

/// For each former or current name, all names of the same thing, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Aliases(BTreeMap<Arc<str>, Arc<[Arc<str>]>>);

impl Renames {
    /// Whether nothing is renamed.
    pub fn is_empty(&self) -> bool {
        self.limits.is_empty() && self.tiers.is_empty() && self.providers.is_empty()
    }
}

impl Aliases {
    /// Records the `former` names of `current`, oldest first.
    pub fn insert(&mut self, current: &str, former: &[String]) {
        let names: Arc<[Arc<str>]> =
            former.iter().map(String::as_str).chain([current]).map(Arc::from).collect();
        for name in &*names {
            self.0.insert(Arc::clone(name), Arc::clone(&names));
        }
    }

    /// All former and current names.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(|name| &**name)
    }

    /// Whether there are no aliases.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// All names of the thing that has or had this name; none unless it is renamed.
    pub fn all(&self, name: &str) -> &[Arc<str>] {
        self.0.get(name).map_or(&[], |names| names)
    }

    /// The name in the configuration. A name without aliases stays as it is.
    pub fn current<'a>(&'a self, name: &'a str) -> &'a str {
        self.all(name).last().map_or(name, |it| it)
    }

    /// The name in counters and records. A name without aliases stays as it is.
    pub fn stored<'a>(&'a self, name: &'a str) -> &'a str {
        self.all(name).first().map_or(name, |it| it)
    }
}
