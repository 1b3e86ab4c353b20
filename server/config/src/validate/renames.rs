//! Validates `renamed_from` of limits, tiers and providers.

use std::collections::BTreeSet;

use tollgate_auth::{Aliases, Renames};

use super::Field;
use crate::raw::RawConfig;
use crate::raw::lengths::FORMER_NAMES_MAX;
use crate::report::excerpt;

pub(super) fn validate(root: &Field<'_>, raw: &RawConfig) -> Renames {
    let mut all = Renames::default();
    for (name, limit) in &raw.limits {
        add(&mut all.limits, &root.key("limits"), name, &limit.renamed_from, |field, former| {
            super::limits::limit_name(field, former);
            raw.limits.contains_key(former)
        });
    }
    let of_routes: BTreeSet<_> =
        raw.routes.iter().flat_map(|route| route.tiers.keys()).map(String::as_str).collect();
    for (name, tier) in &raw.tiers {
        add(&mut all.tiers, &root.key("tiers"), name, &tier.renamed_from, |field, former| {
            if former.is_empty() {
                field.error("a tier's former name cannot be empty");
            }
            raw.tiers.contains_key(former) || of_routes.contains(former)
        });
    }
    for (name, provider) in &raw.providers {
        let section = root.key("providers");
        add(&mut all.providers, &section, name, &provider.renamed_from, |field, former| {
            super::authorization::check_name(field, former);
            raw.providers.contains_key(former)
        });
    }
    all
}

/// `is_in_use` also checks the spelling of a former name.
fn add(
    aliases: &mut Aliases,
    section: &Field<'_>,
    name: &str,
    former: &[String],
    is_in_use: impl Fn(&Field<'_>, &str) -> bool,
) {
    let owner = section.key(name);
    let list = owner.key("renamed_from");
    if !list.check_len(former.len(), FORMER_NAMES_MAX) {
        return;
    }
    let mut valid = Vec::new();
    for (field, old) in list.items(former) {
        let shown = excerpt(old);
        if is_in_use(&field, old) {
            field.reject(
                format!("the former name `{shown}` is still in use under `{}`", section.name()),
                "stored data keeps a former name, so choose another name for the other entry",
            );
        } else if valid.contains(old) || !aliases.all(old).is_empty() {
            field.reject(format!("the former name `{shown}` is listed twice"), "remove one");
        } else {
            valid.push(old.clone());
        }
    }
    if !valid.is_empty() {
        aliases.insert(name, &valid);
    }
}
