//! The shape of a requirement, and whether Tollgate can evaluate it as Envoy does.

use std::collections::{BTreeMap, BTreeSet};

use super::Field;
use super::provider::Provider;

/// A requirement. Providers are indices of a list that its owner keeps.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tree {
    /// A requirement that every request meets.
    Open,
    Provider(usize),
    Any {
        members: Vec<Tree>,
        allow_missing: bool,
    },
    All(Vec<Tree>),
}

impl Tree {
    /// This requirement and all within it.
    fn parts(&self) -> Vec<&Self> {
        let mut parts = vec![self];
        if let Self::Any { members, .. } | Self::All(members) = self {
            parts.extend(members.iter().flat_map(Self::parts));
        }
        parts
    }

    pub(super) fn providers(&self) -> BTreeSet<usize> {
        self.parts().into_iter().filter_map(Self::provider).collect()
    }

    fn provider(&self) -> Option<usize> {
        if let Self::Provider(index) = self { Some(*index) } else { None }
    }

    fn has_all(&self) -> bool {
        self.parts().iter().any(|part| matches!(part, Self::All(_)))
    }

    /// Whether Envoy can accept a request without looking at one of its JWTs: an optional
    /// alternative holds by itself, and an optional `all` ends at its first missing JWT.
    pub(super) fn may_skip_a_jwt(&self) -> bool {
        for part in self.parts() {
            let Self::Any { members, allow_missing } = part else { continue };
            let mut inner = members.iter().flat_map(Self::parts);
            let has_optional = inner.any(|it| matches!(it, Self::Any { allow_missing: true, .. }));
            if has_optional || *allow_missing && part.has_all() {
                return true;
            }
        }
        false
    }

    /// The providers whose claims the identity can have.
    pub(super) fn claim_sources(&self) -> BTreeSet<usize> {
        match self {
            Self::All(members) if let Some(index) = members[0].provider() => [index].into(),
            _ => self.providers(),
        }
    }

    /// In Envoy, each provider of `requires_all` judges what the earlier ones have left of a JWT.
    /// Here a JWT belongs to one provider, and the others see none.
    fn refuse_shared_locations(&self, all: &[Provider]) -> Result<(), String> {
        if !self.has_all() {
            return Ok(());
        }
        // The providers of one `any` are alternatives, so they may share a location.
        let mut groups: Vec<Vec<usize>> = Vec::new();
        for part in self.parts() {
            match part {
                Self::Any { members, .. } => {
                    groups.push(members.iter().filter_map(Self::provider).collect());
                }
                Self::All(members) => {
                    groups.extend(members.iter().filter_map(Self::provider).map(|it| vec![it]));
                }
                Self::Open | Self::Provider(_) => {}
            }
        }
        let mut readers = BTreeMap::new();
        for (group, providers) in groups.iter().enumerate() {
            for provider in providers.iter().map(|index| &all[*index]) {
                for location in &provider.locations {
                    if *readers.entry(location).or_insert(group) != group {
                        return Err(format!(
                            "its `requires_all` reads the JWT of provider `{}` more than once",
                            provider.name
                        ));
                    }
                }
            }
        }
        Ok(())
    }

    /// The conditions in CEL that complete this requirement, or the reason why it has no equivalent.
    pub(super) fn checks(&self, all: &[Provider]) -> Result<Vec<String>, String> {
        self.refuse_shared_locations(all)?;
        let mut checks = Vec::new();
        for provider in self.providers().into_iter().map(|index| &all[index]) {
            let name = &provider.name;
            if provider.checks.is_empty() {
                continue;
            }
            if self.has_all() {
                return Err(format!(
                    "`subjects` and `max_lifetime` of provider `{name}` cannot be checked within \
                     `requires_all`"
                ));
            }
            let own = provider.checks.join(" && ");
            checks.push(match self {
                Self::Provider(_) => own,
                _ => format!("(identity.provider != \"{name}\" || {own})"),
            });
        }
        Ok(checks)
    }
}

/// How a requirement treats a JWT that it does not need.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tolerance {
    Missing,
    MissingOrFailed,
}

pub(super) fn tolerance(source: Field<'_>) -> Option<Tolerance> {
    let lenient = ["allow_missing_or_failed", "extract_only_without_validation"];
    if lenient.iter().any(|key| source.get(key).is_present()) {
        Some(Tolerance::MissingOrFailed)
    } else if source.get("allow_missing").is_present() {
        Some(Tolerance::Missing)
    } else {
        None
    }
}
