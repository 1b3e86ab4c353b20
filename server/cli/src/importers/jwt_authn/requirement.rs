//! Converts Envoy's `JwtRequirement`, and collects the providers and requirements of the output.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};

use super::provider::{self, Provider, texts};
use super::table::Access;
use super::tree::{Tolerance, Tree, tolerance};
use super::{Field, Findings, Names};

/// How a route authenticates.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Auth {
    /// A provider or a requirement.
    name: String,
    /// Conditions in CEL.
    checks: Vec<String>,
    /// The claims for the headers that not all providers fill alike.
    headers: BTreeMap<String, String>,
}

impl Auth {
    /// Whether its routes send claims that other routes do not.
    pub(super) fn has_own_headers(&self) -> bool {
        !self.headers.is_empty()
    }

    /// Sets the keys of a route.
    pub(super) fn write(&self, route: &mut Value) {
        route["auth"] = self.name.as_str().into();
        if !self.checks.is_empty() {
            route["allow"] = self.checks.join(" && ").into();
        }
        if !self.headers.is_empty() {
            route["identity_headers"] = json!(self.headers);
        }
    }
}

#[derive(Default)]
pub(super) struct Requirements<'a> {
    /// Envoy's providers, and their copies for other audiences.
    providers: Vec<Provider>,
    /// The index of each of Envoy's providers, or the reason why it has none.
    by_name: BTreeMap<&'a str, Result<usize, String>>,
    /// The copies, by the original and their audiences.
    copies: BTreeMap<(usize, Vec<String>), usize>,
    used: BTreeSet<usize>,
    /// The headers that all providers fill with the same claim.
    common_headers: BTreeMap<String, String>,
    /// The entries of `requirement_map`.
    named: BTreeMap<&'a str, Access>,
    defined: BTreeMap<Tree, String>,
    section: Map<String, Value>,
    names: Names,
    /// Whether the current requirement denies invalid JWTs that Envoy lets pass.
    is_stricter: bool,
}

impl<'a> Requirements<'a> {
    pub(super) fn new(filter: Field<'a>, findings: &mut Findings) -> Self {
        let mut all = Self::default();
        for (name, source) in filter.get("providers").entries() {
            let own_name = all.names.unique(name);
            let mut note =
                |text: String| findings.notes.push(format!("provider `{own_name}`: {text}"));
            let index = match Provider::read(own_name.clone(), source, &mut note) {
                Ok(provider) => {
                    all.providers.push(provider);
                    Ok(all.providers.len() - 1)
                }
                Err(setting) => Err(format!("Envoy's provider `{name}` has {setting}")),
            };
            all.by_name.insert(name, index);
        }
        all.common_headers = all.shared_headers(&(0..all.providers.len()).collect());
        for (name, source) in filter.get("requirement_map").entries() {
            let access = all.convert(name, source, findings);
            all.named.insert(name, access);
        }
        all
    }

    /// An entry of `requirement_map`.
    pub(super) fn named(&self, name: &str) -> Access {
        let unknown = || Access::Unconverted(format!("`requirement_map` has no entry `{name}`"));
        self.named.get(name).cloned().unwrap_or_else(unknown)
    }

    /// Converts a requirement, and defines it as `name` if it combines providers in a new way.
    pub(super) fn convert(
        &mut self,
        name: &str,
        source: Field<'_>,
        findings: &mut Findings,
    ) -> Access {
        self.is_stricter = false;
        let tree = match self.read(source) {
            Ok(Tree::Open) => return Access::Open,
            Ok(tree) => tree,
            Err(reason) => return Access::Unconverted(reason),
        };
        let checks = match tree.checks(&self.providers) {
            Ok(checks) => checks,
            Err(reason) => return Access::Unconverted(reason),
        };
        let name = self.define(name, &tree);
        if self.is_stricter || tree.may_skip_a_jwt() {
            findings.notes.push(format!(
                "requirement `{name}` denies an invalid JWT even where Envoy ignores it"
            ));
        }
        let mut headers = self.shared_headers(&tree.claim_sources());
        let wanted = tree.providers().into_iter().flat_map(|it| self.providers[it].headers.keys());
        for header in BTreeSet::from_iter(wanted) {
            if !headers.contains_key(header) {
                findings.notes.push(format!(
                    "requirement `{name}` leaves the header `{header}` empty, because its \
                     providers do not all fill it with the same claim"
                ));
            }
        }
        headers.retain(|header, _| !self.common_headers.contains_key(header));
        Access::Jwt(Auth { name, checks, headers })
    }

    fn read(&mut self, source: Field<'_>) -> Result<Tree, String> {
        let kinds = source.others(&[]);
        let members = |key| source.get(key).get("requirements").repeated();
        if kinds.is_empty() && source.is_empty() {
            return Ok(Tree::Open);
        }
        if kinds.len() == 1 {
            if let Some(tolerance) = tolerance(source) {
                return self.optional_providers(tolerance, &BTreeSet::new());
            }
            if source.get("provider_name").is_present() {
                return self.provider(source);
            }
            if source.get("provider_and_audiences").is_present() {
                return self.provider(source.get("provider_and_audiences"));
            }
            if !members("requires_any").is_empty() {
                return self.any(&members("requires_any"));
            }
            if !members("requires_all").is_empty() {
                return self.all(&members("requires_all"));
            }
        }
        Err(format!("its requirement has no valid form with the fields `{}`", kinds.join("`, `")))
    }

    /// Reads `provider_name`, and the `audiences` that replace the provider's own.
    fn provider(&mut self, source: Field<'_>) -> Result<Tree, String> {
        if let Some(field) = source.others(&["provider_name", "audiences"]).first() {
            return Err(format!("its requirement has the unknown field `{field}`"));
        }
        let name = source.get("provider_name").scalar();
        let Some(index) = self.by_name.get(name.as_str()) else {
            return Err(format!("Envoy's filter has no provider `{name}`"));
        };
        let index = index.clone()?;
        let audiences = texts(source.get("audiences"));
        let original = &self.providers[index];
        if audiences.is_empty() || audiences == original.audiences {
            return Ok(Tree::Provider(index));
        }
        let key = (index, audiences.clone());
        if !self.copies.contains_key(&key) {
            let mut copy = original.clone();
            copy.name = self.names.unique(&original.name);
            copy.audiences = audiences;
            self.copies.insert(key.clone(), self.providers.len());
            self.providers.push(copy);
        }
        Ok(Tree::Provider(self.copies[&key]))
    }

    fn any(&mut self, sources: &[Field<'_>]) -> Result<Tree, String> {
        let mut members = Vec::new();
        for source in sources.iter().filter(|source| tolerance(**source).is_none()) {
            members.push(self.read(*source)?);
        }
        match sources.iter().filter_map(|source| tolerance(*source)).max() {
            _ if members.contains(&Tree::Open) => Ok(Tree::Open),
            None => Ok(Tree::Any { members, allow_missing: false }),
            Some(tolerance) if members.is_empty() => {
                self.optional_providers(tolerance, &BTreeSet::new())
            }
            Some(tolerance) => Ok(self.optional(members, tolerance)),
        }
    }

    fn all(&mut self, sources: &[Field<'_>]) -> Result<Tree, String> {
        let mut members = Vec::new();
        for source in sources.iter().filter(|source| tolerance(**source).is_none()) {
            members.push(self.read(*source)?);
        }
        // A tolerance for failed JWTs adds nothing to the other members.
        if sources.iter().any(|source| tolerance(*source) == Some(Tolerance::Missing)) {
            let checked = members.iter().flat_map(Tree::providers).collect();
            members.push(self.optional_providers(Tolerance::Missing, &checked)?);
        }
        members.retain(|member| *member != Tree::Open);
        if members.len() > 1 {
            return Ok(Tree::All(members));
        }
        Ok(members.pop().unwrap_or(Tree::Open))
    }

    /// A tolerance by itself makes Envoy check the JWTs of all providers.
    fn optional_providers(
        &mut self,
        tolerance: Tolerance,
        checked: &BTreeSet<usize>,
    ) -> Result<Tree, String> {
        let mut members = Vec::new();
        let mut issuers = BTreeSet::new();
        for index in self.by_name.values() {
            let index = index.clone()?;
            let issuer = &self.providers[index].issuer;
            let is_unique =
                issuers.insert(issuer) && (!issuer.is_empty() || self.by_name.len() == 1);
            if !is_unique && tolerance == Tolerance::Missing {
                return Err("`allow_missing` chooses a provider by the JWT's issuer, and not \
                            every provider has an issuer of its own"
                    .to_owned());
            }
            if !checked.contains(&index) {
                members.push(Tree::Provider(index));
            }
        }
        Ok(self.optional(members, tolerance))
    }

    fn optional(&mut self, members: Vec<Tree>, tolerance: Tolerance) -> Tree {
        let tree = Tree::Any { members, allow_missing: true };
        let providers = tree.providers();
        if providers.is_empty() {
            return Tree::Open;
        }
        if tolerance == Tolerance::MissingOrFailed {
            // Envoy allows every request, so a JWT matters only for the claims that it sends on.
            if providers.iter().all(|index| self.providers[*index].headers.is_empty()) {
                return Tree::Open;
            }
            self.is_stricter = true;
        }
        tree
    }

    /// The headers that these providers fill alike. Another provider's claim must not reach them.
    fn shared_headers(&self, providers: &BTreeSet<usize>) -> BTreeMap<String, String> {
        let mut each = providers.iter().map(|index| &self.providers[*index].headers);
        let mut shared = each.next().cloned().unwrap_or_default();
        for headers in each {
            shared.retain(|header, claim| headers.get(header) == Some(claim));
        }
        shared
    }

    /// The name by which the output refers to a requirement.
    fn define(&mut self, wish: &str, tree: &Tree) -> String {
        if let Some(name) = self.defined.get(tree) {
            return name.clone();
        }
        let (key, members) = match tree {
            Tree::Open => return "none".to_owned(),
            Tree::Provider(index) => {
                self.used.insert(*index);
                return self.providers[*index].name.clone();
            }
            Tree::Any { members, .. } => ("any", members),
            Tree::All(members) => ("all", members),
        };
        let name = self.names.unique(wish);
        let mut names = Vec::new();
        for (index, member) in members.iter().enumerate() {
            names.push(self.define(&format!("{name}-{}", index + 1), member));
        }
        let mut definition = json!({key: names});
        if matches!(tree, Tree::Any { allow_missing: true, .. }) {
            definition["allow_missing"] = true.into();
        }
        self.section.insert(name.clone(), definition);
        self.defined.insert(tree.clone(), name.clone());
        name
    }

    /// The sections `providers`, `requirements` and `authorization`.
    pub(super) fn into_sections(self, findings: &mut Findings) -> Value {
        let copied: BTreeSet<_> = self.copies.keys().map(|(original, _)| *original).collect();
        let mut providers = Vec::new();
        for (index, provider) in self.providers.iter().enumerate() {
            if self.used.contains(&index) || !copied.contains(&index) {
                providers.push(provider);
            }
        }
        let mut sections = json!({"providers": provider::section(&providers, &mut findings.notes)});
        if !self.section.is_empty() {
            sections["requirements"] = self.section.into();
        }
        if !self.common_headers.is_empty() {
            sections["authorization"] = json!({"headers": self.common_headers});
        }
        sections
    }
}
