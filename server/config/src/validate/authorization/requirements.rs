//! Resolves `requirements` to combinations of providers.

use std::collections::BTreeMap;
use std::sync::Arc;

use tollgate_auth::{Identity, IdentityField, Requirement};

use super::introspection::refuse_shared_tokens;
use super::{Field, RESERVED_NAMES, check_name};
use crate::authorization::{Provider, ProviderSettings};
use crate::raw::RawRequirement;
use crate::raw::lengths::REQUIREMENTS_MAX;
use crate::report::excerpt;

/// Maximum nesting depth of requirements.
const DEPTH_MAX: usize = 8;

/// Maximum providers per requirement: each is evaluated on every request.
const PROVIDERS_MAX: usize = 16;

/// Maximum names that a requirement expands to, counting repeats: a few lines can expand to
/// millions.
const NAMES_MAX: usize = 64;

/// The providers and requirements that a route can require, by name.
pub(super) type Requirements = BTreeMap<String, Requirement>;

pub(super) fn validate(
    root: &Field<'_>,
    raw: &BTreeMap<String, RawRequirement>,
    providers: &[Provider],
) -> Requirements {
    let section = root.key("requirements");
    let named = providers.iter().enumerate();
    let mut by_name: Requirements =
        named.map(|(index, one)| (one.name.to_string(), Requirement::Provider(index))).collect();
    if !section.check_len(raw.len(), REQUIREMENTS_MAX) {
        return by_name;
    }
    for (name, one) in raw {
        let field = section.key(name);
        for (key, names) in [("any", &one.any), ("all", &one.all)] {
            refuse_unknown(&field.key(key), names, raw, &by_name);
        }
        for (key, _, source) in identity_sources(one) {
            if !one.all.iter().any(|name| name == source) && !field.key("all").is_reported() {
                let message =
                    format!("`{}` is not an entry of this requirement's `all`", excerpt(source));
                field
                    .key("identity_from")
                    .key(key)
                    .reject(message, "add it to `all`, or name an entry");
            }
        }
        let help = "rename the requirement";
        if RESERVED_NAMES.contains(&name.as_str()) {
            field.reject(format!("the name `{name}` is reserved for `auth: {name}`"), help);
        } else if by_name.contains_key(name) {
            field.reject(format!("a provider is already named `{}`", excerpt(name)), help);
        }
        check_name(&field, name);
    }
    for (name, one) in raw {
        let mut resolver = Resolver { raw, by_name: &by_name, stack: Vec::new(), names: 0 };
        match resolver.resolve(name) {
            Ok(requirement) if requirement.providers().len() > PROVIDERS_MAX => {
                section.key(name).error(format!(
                    "requirement `{}` uses more than {PROVIDERS_MAX} providers",
                    excerpt(name)
                ));
            }
            Ok(requirement) => {
                refuse_shared_tokens(&section.key(name), &requirement, providers);
                if !one.scopes.is_empty() {
                    refuse_judges(&section.key(name).key("scopes"), &requirement, providers);
                }
                by_name.insert(name.clone(), requirement);
            }
            // Another requirement's error is reported there, unless it is about depth.
            Err(ResolveError { requirement, kind })
                if requirement != *name && !matches!(kind, ErrorKind::TooDeep) => {}
            Err(error) => report_unresolved(&section, &error),
        }
    }
    by_name
}

/// Such a service is asked only about a caller who meets the requirement, so its scopes come
/// too late.
fn refuse_judges(field: &Field<'_>, requirement: &Requirement, all: &[Provider]) {
    let mut used = requirement.providers().into_iter().filter_map(|index| all.get(index));
    let is_judge = |it: &&Provider| match &it.kind {
        ProviderSettings::Http { service, .. } => service.sources.is_empty(),
        _ => false,
    };
    if let Some(Provider { name, .. }) = used.find(is_judge) {
        field.reject(
            format!("`scopes` cannot apply to `{name}`, which reads no credential"),
            "move `scopes` to the route, or to a requirement without this provider",
        );
    }
}

/// The keys of `identity_from` that are set. The tier follows the client, which also replaces it.
fn identity_sources(raw: &RawRequirement) -> impl Iterator<Item = (&str, IdentityField, &str)> {
    let from = &raw.identity_from;
    let all = [
        ("user", IdentityField::User, &*from.user),
        ("client", IdentityField::Client, &from.client),
        ("tier", IdentityField::Tier, &from.tier),
        ("roles", IdentityField::Roles, &from.roles),
        ("scopes", IdentityField::Scopes, &from.scopes),
    ];
    all.into_iter().filter(|(.., source)| !source.is_empty())
}

/// Whether a provider or requirement has this name, valid or not.
pub(super) fn is_declared(root: &Field<'_>, name: &str) -> bool {
    ["providers", "requirements"].iter().any(|section| root.document().has(section, name))
}

/// Reports names that are neither a provider nor a requirement. An invalid one is reported at
/// its definition.
fn refuse_unknown(
    field: &Field<'_>,
    names: &[String],
    raw: &BTreeMap<String, RawRequirement>,
    by_name: &Requirements,
) {
    for (index, name) in names.iter().enumerate() {
        if raw.contains_key(name) || by_name.contains_key(name) || is_declared(field, name) {
            continue;
        }
        let remedy = "define the name under `providers` or `requirements`";
        let known = raw.keys().chain(by_name.keys()).map(String::as_str);
        field.index(index).unknown("provider or requirement", name, known, remedy);
    }
}

fn report_unresolved(section: &Field<'_>, error: &ResolveError) {
    let field = section.key(&error.requirement);
    let name = field.name();
    let message = match &error.kind {
        ErrorKind::Unknown => return,
        ErrorKind::Cycle => format!("requirement `{name}` refers to itself"),
        ErrorKind::TooDeep => {
            format!("requirements are nested more than {DEPTH_MAX} levels deep at `{name}`")
        }
        ErrorKind::TooManyNames => format!(
            "requirement `{name}` expands to more than {NAMES_MAX} providers and requirements"
        ),
        ErrorKind::Malformed => {
            format!("requirement `{name}` must list providers in exactly one of `any` and `all`")
        }
        ErrorKind::UnusedTier => "`anonymous_tier` requires `allow_missing: true`".to_owned(),
    };
    if matches!(error.kind, ErrorKind::Malformed | ErrorKind::UnusedTier) {
        return field.error_if_decoded(message);
    }
    field.error(message);
}

struct ResolveError {
    requirement: String,
    kind: ErrorKind,
}

enum ErrorKind {
    /// Reported where the name is used.
    Unknown,
    Cycle,
    TooDeep,
    TooManyNames,
    Malformed,
    UnusedTier,
}

struct Resolver<'a> {
    raw: &'a BTreeMap<String, RawRequirement>,
    by_name: &'a Requirements,
    /// The requirements that enclose the current one.
    stack: Vec<&'a str>,
    names: usize,
}

impl<'a> Resolver<'a> {
    fn resolve(&mut self, name: &'a str) -> Result<Requirement, ResolveError> {
        let unresolved = |kind| ResolveError { requirement: name.to_owned(), kind };
        if self.stack.contains(&name) {
            return Err(unresolved(ErrorKind::Cycle));
        }
        if self.stack.len() >= DEPTH_MAX {
            return Err(unresolved(ErrorKind::TooDeep));
        }
        self.names += 1;
        if self.names > NAMES_MAX {
            let requirement = self.stack.first().copied().unwrap_or(name).to_owned();
            return Err(ResolveError { requirement, kind: ErrorKind::TooManyNames });
        }
        let Some(one) = self.raw.get(name) else {
            let provider = self.by_name.get(name).cloned();
            let requirement = self.stack.last().copied().unwrap_or(name).to_owned();
            return provider.ok_or(ResolveError { requirement, kind: ErrorKind::Unknown });
        };
        self.stack.push(name);
        let mut requirement = match (one.any.as_slice(), one.all.as_slice()) {
            ([], []) | ([_, ..], [_, ..]) => return Err(unresolved(ErrorKind::Malformed)),
            (any, []) => Requirement::Any(self.resolve_all(any)?),
            ([], all) if identity_sources(one).next().is_none() => {
                Requirement::All(self.resolve_all(all)?)
            }
            ([], all) => {
                let sources = identity_sources(one).filter_map(|(_, field, source)| {
                    Some((field, all.iter().position(|name| name == source)?))
                });
                Requirement::AllFrom(self.resolve_all(all)?, sources.collect())
            }
        };
        self.stack.pop();
        if !one.scopes.is_empty() {
            let scopes = one.scopes.iter().map(|scope| scope.as_str().into()).collect();
            requirement = Requirement::Scoped(Box::new(requirement), scopes);
        }
        if !one.allow_missing {
            let has_tier = !one.anonymous_tier.is_empty();
            return if has_tier { Err(unresolved(ErrorKind::UnusedTier)) } else { Ok(requirement) };
        }
        let tier = (!one.anonymous_tier.is_empty()).then(|| one.anonymous_tier.as_str().into());
        let anonymous = Arc::new(Identity::anonymous(tier));
        Ok(Requirement::Optional(Box::new(requirement), anonymous))
    }

    fn resolve_all(&mut self, names: &'a [String]) -> Result<Vec<Requirement>, ResolveError> {
        names.iter().map(|name| self.resolve(name)).collect()
    }
}
