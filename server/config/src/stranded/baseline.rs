//! What a process remembers of its last configuration, to judge the next one.
//!
//! A reload has it in memory, and a start reads it from the data directory, so both apply the same
//! rules. It has only names and forms, because a secret must not lie beside the data that it protects.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Read as _, Write as _};
use std::path::Path;

use serde::{Deserialize, Serialize};
use tollgate_admin_api::view::{Dependency, DependencyKind as Kind};
use tollgate_auth::{Aliases, Renames, RouteLimit};
use tollgate_core::limit::Algorithm;
use tollgate_raft::backup::BASELINE;
use tollgate_runtime::files::open_regular;
use tollgate_runtime::private_fs;

use super::{CallerNames, Definitions, Lack};
use crate::authorization::IncludedGuard;
use crate::{Config, Issue};

/// Room for the names of the largest configuration.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The parts of a configuration whose loss must be confirmed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Baseline {
    /// By the names that their counters have.
    pub(super) limits: BTreeMap<String, KnownLimit>,
    pub(super) tiers: BTreeSet<String>,
    pub(super) providers: BTreeSet<String>,
    pub(super) routes: BTreeSet<String>,
    pub(super) renamed: Renamed,
    pub(super) retired: Vec<String>,
    /// Their IDs, which the API keys' records have too.
    pub(super) peppers: BTreeSet<String>,
    /// The names that its providers gave their callers.
    pub callers: Vec<CallerNames>,
    included_guards: Vec<IncludedGuard>,
    /// Whether a provider of tokens has no `issuer`.
    pub has_unnamed_issuer: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct KnownLimit {
    /// The keys that it counts by.
    pub(super) by: Vec<String>,
    pub(super) form: Option<CounterForm>,
    pub(super) is_billed: bool,
    /// Whether it counts by the name of a route, tier or provider.
    pub(super) counts_by_name: bool,
}

/// The settings of a limit that its durable counters depend on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CounterForm {
    by: Vec<String>,
    /// `None` for credits.
    window_nanos: Option<u64>,
    has_max_values: bool,
}

/// For each former or current name, all names of the same thing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Renamed {
    pub(super) limits: BTreeMap<String, Vec<String>>,
    pub(super) tiers: BTreeMap<String, Vec<String>>,
    pub(super) providers: BTreeMap<String, Vec<String>>,
}

impl Baseline {
    /// The baseline of a configuration that has become active.
    pub fn new(config: &Config) -> Self {
        let all = &config.authorization;
        let definitions = Definitions::new(all);
        let mut limits = BTreeMap::new();
        for limit in definitions.limits.values() {
            let name = limit.stored_name();
            let known = KnownLimit {
                by: keys_of(limit),
                form: CounterForm::of(limit),
                is_billed: limit.is_billed(),
                counts_by_name: limit.by.iter().any(|by| definitions.counts_by_name(name, &by.0)),
            };
            limits.insert(name.to_string(), known);
        }
        let relative = |guard: &IncludedGuard| IncludedGuard {
            file: config.included.relative(&guard.file),
            route: guard.route.clone(),
        };
        Self {
            limits,
            tiers: definitions.tiers.iter().map(ToString::to_string).collect(),
            providers: definitions.providers.iter().map(ToString::to_string).collect(),
            routes: definitions.routes.iter().map(ToString::to_string).collect(),
            renamed: Renamed::new(&all.renames),
            retired: all.retired_limits.to_vec(),
            peppers: definitions.peppers,
            callers: definitions.callers,
            included_guards: all.included_guards.iter().map(relative).collect(),
            has_unnamed_issuer: all.token_providers().iter().any(|(_, issuer)| !issuer.is_named()),
        }
    }

    /// The baseline in a data directory. A damaged one counts as none, so that it stops no start.
    pub fn read(data_dir: &Path) -> Option<Self> {
        let mut bytes = Vec::new();
        let file = open_regular(&data_dir.join(BASELINE)).ok()?;
        file.take(FILE_BYTES_MAX).read_to_end(&mut bytes).ok()?;
        serde_json::from_slice(&bytes).ok()
    }

    /// Replaces the baseline in a data directory.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn save(&self, data_dir: &Path) -> io::Result<()> {
        let path = data_dir.join(BASELINE);
        let next = path.with_extension("next");
        let mut file = private_fs::create(&next)?;
        file.write_all(&serde_json::to_vec(self)?)?;
        file.sync_all()?;
        fs::rename(next, path)
    }

    /// An error for each included file that has disappeared with a guard which `next` needs.
    pub fn vanished_files(&self, next: &Config) -> Vec<Issue> {
        let routes: BTreeSet<_> = next.authorization.routes.iter().map(|it| &*it.1.id).collect();
        let mut lost: Vec<_> = self.included_guards.iter().collect();
        lost.retain(|guard| !routes.contains(&*guard.route));
        lost.dedup_by_key(|guard| guard.file.clone());
        let mut issues = Vec::new();
        for IncludedGuard { file, route } in lost {
            let Some(path) = next.included.missing(file) else { continue };
            let message = format!(
                "the included file is gone, so the requests of its route `{route}` would get a \
                 laxer route"
            );
            let help = "restore the file; to remove its routes, write `routes: []` to it, and \
                        delete it once that is loaded";
            issues.push(Issue::with_file(&path.display().to_string(), message).with_help(help));
        }
        issues
    }

    /// Whether this configuration had a tier with this current or former name.
    pub(super) fn defines_tier(&self, name: &str) -> bool {
        self.tiers.contains(name) || self.renamed.tiers.contains_key(name)
    }

    /// Whether this configuration had the part that the next one lacks for a dependency.
    pub(super) fn had(&self, on: &Dependency, lack: &Lack) -> bool {
        let limit = self.limits.get(&on.name);
        let had_limit = match on.kind {
            Kind::Credits | Kind::History | Kind::Hits => {
                limit.and_then(|it| it.form.as_ref()).is_some_and(|form| form.fits(on))
            }
            Kind::ClientQuota | Kind::KeyQuota => {
                limit.is_some() || self.renamed.limits.contains_key(&on.name)
            }
            Kind::ClientProvider
            | Kind::ClientTier
            | Kind::KeyTier
            | Kind::Pepper
            | Kind::UserNames
            | Kind::ClientNames => true,
        };
        // Without any, all names are valid.
        let had_name = |name, all: &BTreeSet<String>, renamed: &BTreeMap<String, _>| {
            all.is_empty() || all.contains::<String>(name) || renamed.contains_key::<String>(name)
        };
        had_limit
            && match lack {
                Lack::Tier(name) => had_name(name, &self.tiers, &self.renamed.tiers),
                Lack::Provider(name) => had_name(name, &self.providers, &self.renamed.providers),
                Lack::Route(id) => self.routes.contains(id),
                Lack::Limit | Lack::Form | Lack::StoredName | Lack::Pepper | Lack::Prefix(_) => {
                    true
                }
            }
    }
}

impl CounterForm {
    /// `None` for a limit that can have no durable counters.
    pub(super) fn of(limit: &RouteLimit) -> Option<Self> {
        let quota = limit.quota.filter(|it| it.algorithm == Algorithm::FixedWindow)?;
        Some(Self {
            by: keys_of(limit),
            window_nanos: (!quota.window.is_endless()).then(|| quota.window.nanos()),
            has_max_values: quota.values_max > 0,
        })
    }

    pub(super) const fn has_credits(&self) -> bool {
        self.window_nanos.is_none()
    }

    /// Whether such a limit counts in these counters.
    pub(super) fn fits(&self, on: &Dependency) -> bool {
        self.has_credits() == (on.kind == Kind::Credits)
            && on
                .by
                .as_ref()
                .is_none_or(|by| *by == self.by && self.has_max_values == on.max_values)
            && on.window_ms.is_none_or(|own| own.checked_mul(1_000_000) == self.window_nanos)
    }
}

impl Renamed {
    pub(super) fn new(renames: &Renames) -> Self {
        let copy = |aliases: &Aliases| {
            let all = |name| aliases.all(name).iter().map(ToString::to_string).collect();
            aliases.names().map(|name| (name.to_owned(), all(name))).collect()
        };
        Self {
            limits: copy(&renames.limits),
            tiers: copy(&renames.tiers),
            providers: copy(&renames.providers),
        }
    }
}

/// The keys that a limit counts by.
pub(super) fn keys_of(limit: &RouteLimit) -> Vec<String> {
    limit.by.iter().map(|(key, _)| key.to_string()).collect()
}
