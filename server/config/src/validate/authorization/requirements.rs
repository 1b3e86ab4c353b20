//! Requirements: names to providers, put together.

use std::collections::BTreeMap;
use std::sync::Arc;

use tollgate_auth::{Identity, Requirement};

use super::{TAKEN, Validator};
use crate::authorization::Provider;
use crate::document::Trail;
use crate::raw::RawRequirement;
use crate::report::excerpt;

/// Requirements inside each other.
const DEPTH_MAX: usize = 8;

/// Providers that one requirement may come to: each is asked for every request.
const PROVIDERS_MAX: usize = 16;

/// Names that one requirement may come to, each as often as it is reached: a few lines can stand for
/// millions.
const NAMES_MAX: usize = 64;

/// Requirements of a file.
const REQUIREMENTS_MAX: usize = 1_000;

/// What can be required, by name: providers and requirements.
pub(super) type Shown = BTreeMap<String, Requirement>;

impl Validator<'_> {
    pub(super) fn requirements(
        &mut self,
        raw: &BTreeMap<String, RawRequirement>,
        providers: &[Provider],
    ) -> Shown {
        let section = Trail::Root.key("requirements");
        let named = providers.iter().enumerate();
        let mut shown: Shown = named
            .map(|(place, one)| (one.name.to_string(), Requirement::Provider(place)))
            .collect();
        if !self.is_listed(&section, raw.len(), REQUIREMENTS_MAX) {
            return shown;
        }
        for (name, one) in raw {
            let trail = section.key(name);
            for (key, names) in [("any", &one.any), ("all", &one.all)] {
                self.refuse_unknown(&trail.key(key), names, raw, &shown);
            }
            if TAKEN.contains(&name.as_str()) || shown.contains_key(name) {
                let message = format!("`{name}` means something else where a route requires it");
                self.issues.push(self.document.issue(&trail, message));
            }
            self.is_a_name(&trail, name);
        }
        for name in raw.keys() {
            let mut resolving = Resolving { raw, shown: &shown, above: Vec::new(), names: 0 };
            match resolving.resolve(name) {
                Ok(requirement) if requirement.providers().len() > PROVIDERS_MAX => {
                    let message = format!("expands to more than {PROVIDERS_MAX} providers");
                    self.issues.push(self.document.issue(&section.key(name), message));
                }
                Ok(requirement) => drop(shown.insert(name.clone(), requirement)),
                // What is wrong with another requirement is said of that one, unless it is its depth.
                Err(Unresolved { of, why }) if of != *name && !matches!(why, Why::Deep) => {}
                Err(wrong) => self.unresolved(&section, &wrong),
            }
        }
        shown
    }

    /// Whether a provider or a requirement has this name, right or wrong.
    pub(super) fn can_be_required(&self, name: &str) -> bool {
        ["providers", "requirements"].iter().any(|section| self.document.has(section, name))
    }

    /// Tells of all names that neither a provider nor a requirement has. One that is there, but wrong, is
    /// told there.
    fn refuse_unknown(
        &mut self,
        trail: &Trail<'_>,
        names: &[String],
        raw: &BTreeMap<String, RawRequirement>,
        shown: &Shown,
    ) {
        for (index, name) in names.iter().enumerate() {
            if raw.contains_key(name) || shown.contains_key(name) || self.can_be_required(name) {
                continue;
            }
            self.issues.push_with(|| {
                let message = format!("`{}` is no provider and no requirement", excerpt(name));
                let known = raw.keys().chain(shown.keys()).map(String::as_str);
                self.document.issue(&trail.index(index), message).with_nearest(name, known)
            });
        }
    }

    fn unresolved(&mut self, section: &Trail<'_>, wrong: &Unresolved) {
        let trail = section.key(&wrong.of);
        let message = match &wrong.why {
            Why::Unknown => return,
            Why::Circle => "refers to itself".to_owned(),
            Why::Deep => format!("has more than {DEPTH_MAX} requirements inside each other"),
            Why::Long => format!("expands to more than {NAMES_MAX} names"),
            Why::Form => "expected either `any` or `all`, with at least one name".to_owned(),
            Why::Tier => "`anonymous_tier` goes with `allow_missing`".to_owned(),
        };
        if matches!(wrong.why, Why::Form | Why::Tier) {
            return self.refuse_whole(&trail, message);
        }
        self.issues.push(self.document.issue(&trail, message));
    }
}

struct Unresolved {
    of: String,
    why: Why,
}

enum Why {
    /// It is told where the name stands.
    Unknown,
    Circle,
    Deep,
    Long,
    Form,
    Tier,
}

struct Resolving<'a> {
    raw: &'a BTreeMap<String, RawRequirement>,
    shown: &'a Shown,
    /// Requirements that the present one stands in.
    above: Vec<&'a str>,
    names: usize,
}

impl<'a> Resolving<'a> {
    fn resolve(&mut self, name: &'a str) -> Result<Requirement, Unresolved> {
        let unresolved = |why| Unresolved { of: name.to_owned(), why };
        if self.above.contains(&name) {
            return Err(unresolved(Why::Circle));
        }
        if self.above.len() >= DEPTH_MAX {
            return Err(unresolved(Why::Deep));
        }
        self.names += 1;
        if self.names > NAMES_MAX {
            let of = self.above.first().copied().unwrap_or(name).to_owned();
            return Err(Unresolved { of, why: Why::Long });
        }
        let Some(one) = self.raw.get(name) else {
            let known = self.shown.get(name).cloned();
            let of = self.above.last().copied().unwrap_or(name).to_owned();
            return known.ok_or(Unresolved { of, why: Why::Unknown });
        };
        self.above.push(name);
        let requirement = match (one.any.as_slice(), one.all.as_slice()) {
            ([], []) | ([_, ..], [_, ..]) => return Err(unresolved(Why::Form)),
            (any, []) => Requirement::Any(self.each(any)?),
            ([], all) => Requirement::All(self.each(all)?),
        };
        self.above.pop();
        if !one.allow_missing {
            let has_tier = !one.anonymous_tier.is_empty();
            return if has_tier { Err(unresolved(Why::Tier)) } else { Ok(requirement) };
        }
        let tier = (!one.anonymous_tier.is_empty()).then(|| one.anonymous_tier.as_str().into());
        let nobody = Arc::new(Identity::anonymous(tier));
        Ok(Requirement::OrNothing(Box::new(requirement), nobody))
    }

    fn each(&mut self, names: &'a [String]) -> Result<Vec<Requirement>, Unresolved> {
        names.iter().map(|name| self.resolve(name)).collect()
    }
}
