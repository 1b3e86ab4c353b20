//! Tells an operator how many keys, clients or counters are stranded, and what to do.

use std::collections::BTreeMap;
use std::fmt;

use tollgate_admin_api::view::{Dependency, DependencyKind as Kind, DependencyRow};
use tollgate_core::plan::Label;
use tollgate_core::text::counted;

use crate::report::truncate;

/// The keys, clients or counters that lack the same part of a configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The count of stranded entries, with an example.
    pub row: DependencyRow,
    /// The part that they lack.
    pub lack: Lack,
}

/// The part of a configuration that stored data lacks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lack {
    /// A limit of that name.
    Limit,
    /// The limit's earlier `by` or window.
    Form,
    /// A limit that counts under these names: `renamed_from` starts with another one.
    StoredName,
    /// This tier.
    Tier(String),
    /// This provider.
    Provider(String),
    /// This route.
    Route(String),
    /// The pepper with which a secret was hashed.
    Pepper,
    /// This prefix of a provider.
    Prefix(String),
}

impl Finding {
    /// Sums the rows that have the same lack. Balances come first.
    pub fn collect<'a>(
        rows: impl IntoIterator<Item = &'a DependencyRow>,
        lack_of: impl Fn(&Dependency) -> Option<Lack>,
    ) -> Vec<Self> {
        let mut all = BTreeMap::<_, Self>::new();
        for row in rows {
            let Some(lack) = lack_of(&row.on) else { continue };
            all.entry((row.on.kind, &row.on.name, lack.clone()))
                .and_modify(|it| it.row.count = it.row.count.saturating_add(row.count))
                .or_insert_with(|| Self { row: row.clone(), lack });
        }
        all.into_values().collect()
    }

    /// The newest of the peppers that would do.
    fn pepper(&self) -> String {
        shown(self.row.on.name.split(',').next().unwrap_or_default())
    }

    fn caller_noun(&self) -> &'static str {
        if self.row.on.kind == Kind::UserNames { "user" } else { "client" }
    }

    /// The cause, and the change of the file that removes it.
    fn cause(&self) -> (String, String) {
        let name = shown(&self.row.on.name);
        let missing = |noun: &str, name: &str| {
            let name = shown(name);
            let repair = format!("define it, give its successor `renamed_from: {name}`");
            (format!("{noun} `{name}` is not configured"), repair)
        };
        match &self.lack {
            Lack::Limit => missing("limit", &name),
            Lack::Tier(name) => missing("tier", name),
            Lack::Provider(name) => missing("provider", name),
            Lack::Route(id) => (missing("route", id).0, "restore the route's `id`".to_owned()),
            Lack::Pepper => (
                format!("the pepper with the ID `{}` is not configured", self.pepper()),
                "keep it in `authorization.api_keys.peppers`, after the new one".to_owned(),
            ),
            Lack::Prefix(old) => {
                let noun = self.caller_noun();
                let cause = format!("provider `{name}` no longer has the `{noun}_prefix` {old:?}");
                (cause, "restore the prefix".to_owned())
            }
            Lack::Form => (
                format!(
                    "limit `{name}` has another `by` or window, or has gained or lost `max_values`"
                ),
                "restore them".to_owned(),
            ),
            Lack::StoredName => (
                format!("`renamed_from` makes limit `{name}` count under another name"),
                "start that list with the name that the counters have".to_owned(),
            ),
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let DependencyRow { on, count, client, key, .. } = &self.row;
        let name = shown(&on.name);
        let (holders, other) = match on.kind {
            Kind::Credits | Kind::History | Kind::Hits => {
                (counted(*count, "counter"), format!("confirm with `retired_limits: [{name}]`"))
            }
            Kind::ClientProvider | Kind::ClientTier | Kind::ClientQuota => (
                format!("{}, such as `{}`", counted(*count, "client"), shown(client)),
                "run `tollgate clients set`".to_owned(),
            ),
            Kind::KeyTier | Kind::KeyQuota => (
                format!("{}, such as `{}`", counted(*count, "API key"), shown(key)),
                "run `tollgate keys update`".to_owned(),
            ),
            Kind::Pepper => (
                format!("{}, such as `{}`", counted(*count, "API key"), shown(key)),
                format!(
                    "first rotate or revoke the keys that `tollgate keys list --old-pepper` shows; \
                     if the pepper is lost, give its keys up with `retired_peppers: [\"{}\"]` \
                     beside `peppers`",
                    self.pepper()
                ),
            ),
            Kind::UserNames | Kind::ClientNames => {
                let noun = self.caller_noun();
                let old = if let Lack::Prefix(old) = &self.lack { old } else { "" };
                (
                    format!("its {noun}s ({count} in all, such as for `{}`)", shown(client)),
                    format!(
                        "first create them under the new names, and then confirm with \
                         `retired_prefixes: {{{name}: {{{noun}: {old:?}}}}}`"
                    ),
                )
            }
        };
        let effect = match on.kind {
            Kind::ClientProvider if name.is_empty() => {
                return write!(f, "no provider may name {holders}; {other} with `--provider`");
            }
            Kind::Credits => "the balance of",
            Kind::History => "the usage history of",
            Kind::Hits => "the running window of",
            Kind::ClientProvider => "the credentials of",
            Kind::ClientTier | Kind::KeyTier => "the plan of",
            Kind::ClientQuota | Kind::KeyQuota => "the own quota of",
            Kind::Pepper => "the secret of",
            Kind::UserNames => "the blocks, revocations and counters of",
            Kind::ClientNames => "the blocks, records and counters of",
        };
        let (cause, repair) = self.cause();
        write!(f, "{cause}, which strands {effect} {holders}; {repair}, or {other}")
    }
}

/// Callers choose some of these names.
fn shown(name: &str) -> String {
    Label::printable(&truncate(name))
}
