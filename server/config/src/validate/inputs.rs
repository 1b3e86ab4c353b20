//! Expands `${env:NAME}` and `${file:PATH}` in header values, endpoints, issuers and audiences.
//!
//! A value is inserted as text and never expanded again. Routes keep the reference as written, so
//! their hashes do not depend on it. No message quotes a header's value.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use http::HeaderValue;
use tollgate_core::route::PathPattern;
use tollgate_edge::{HeaderTemplate, UpstreamTls};
use tollgate_listen::secret_permissions;
use tollgate_listen::tls::Trust;

use super::Field;
use super::secret::parse_reference;
use crate::document;
use crate::placeholder::reference_len;
use crate::raw::{RawConfig, RawIntrospection, RawJwt};
use crate::report::Issue;
use crate::report::excerpt;
use crate::unresolved::{Component, UnresolvedReference};

/// Bytes of one value: servers commonly refuse longer headers.
const VALUE_BYTES_MAX: usize = 16 << 10;

/// Bytes that all references of a file insert, which aliases could multiply without bound.
const TOTAL_BYTES_MAX: usize = 64 << 20;

/// Unresolved references that are stored for each component: a report shows fewer.
const UNRESOLVED_MAX: usize = 1_000;

const PROVIDE_REFERENCE: &str =
    "provide the variable or file, or replace the reference with its value";

/// Replaces an issuer or URL in a process that verifies no tokens. RFC 2606 reserves the name.
const STAND_IN_URL: &str = "https://unresolved.invalid/";

const INVALID_HEADER: &str = "the header value contains a line break or another control character";

/// The variables and files that one configuration reads.
#[derive(Default)]
pub(super) struct Inputs {
    pub(super) base_dir: PathBuf,
    /// The files of keys and certificates, which a reload reads again.
    pub(super) key_files: Vec<PathBuf>,
    /// The system's CAs, which all upstreams share.
    pub(super) system_cas: Option<Arc<Trust>>,
    /// TLS to the members by `cluster.secret`, if the file has that.
    pub(super) secret_tls: Option<UpstreamTls>,
    /// Each reference is read once, so that all its uses agree.
    values: BTreeMap<String, Result<String, String>>,
    inserted_bytes: usize,
    /// The files that `${file:…}` names.
    pub(super) files: BTreeSet<PathBuf>,
    pub(super) unresolved: Vec<UnresolvedReference>,
}

/// The kind of setting that a value is inserted into.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Target {
    Setting,
    /// A header or a key, whose value is a secret.
    Header,
    /// A header in which a brace would begin a variable.
    HeaderTemplate,
}

impl Inputs {
    /// Relative paths start at `base_dir`.
    pub(super) fn new(base_dir: &Path) -> Self {
        Self { base_dir: base_dir.to_owned(), ..Self::default() }
    }

    fn expand(&mut self, text: &str, target: Target) -> Result<String, String> {
        replace_references(text, |reference| {
            if !self.values.contains_key(reference) {
                let value = self.read(reference, target);
                self.values.insert(reference.to_owned(), value);
            }
            let value = self.values.get(reference).cloned().unwrap_or(Ok(String::new()))?;
            self.inserted_bytes += value.len();
            if self.inserted_bytes > TOTAL_BYTES_MAX {
                return Err(format!(
                    "the `${{env:…}}` and `${{file:…}}` references expand to more than {} MiB in \
                     total",
                    TOTAL_BYTES_MAX >> 20
                ));
            }
            Ok(if target == Target::HeaderTemplate { value.replace('{', "{{") } else { value })
        })
    }

    fn read(&mut self, reference: &str, target: Target) -> Result<String, String> {
        let (source, text) = match parse_reference(reference).unwrap_or_default() {
            ("file", path) => {
                let path = self.base_dir.join(path);
                self.files.insert(path.clone());
                if target != Target::Setting {
                    secret_permissions::warn_if_exposed(&path);
                }
                let source = format!("the file {}", path.display());
                let text = document::read_regular(&path);
                let text =
                    text.map_err(|issue| format!("{}: {}", path.display(), issue.message))?;
                (source, text)
            }
            (_, name) if name.is_empty() || name.contains([':', '=', '|', ' ']) => {
                return Err("`${env:NAME}` accepts only a variable name; default values are not \
                            supported"
                    .to_owned());
            }
            (_, name) => {
                let source = format!("the environment variable `{}`", excerpt(name));
                let text = std::env::var_os(name).ok_or_else(|| format!("{source} is not set"))?;
                let text =
                    text.into_string().map_err(|_| format!("{source} is not valid UTF-8"))?;
                (source, text)
            }
        };
        // Editors add a byte order mark, and `echo` a line break.
        let value = text.trim_start_matches('\u{feff}').trim();
        if value.is_empty() {
            Err(format!("{source} is empty"))
        } else if value.len() > VALUE_BYTES_MAX {
            Err(format!("{source} is larger than {} KiB", VALUE_BYTES_MAX >> 10))
        } else if value.contains(char::is_control) {
            Err(format!("{source} contains a line break or another control character"))
        } else {
            Ok(value.to_owned())
        }
    }

    /// Whether a provider's issuer or keys are unknown.
    pub(super) fn lacks_issuer(&self) -> bool {
        self.unresolved.iter().any(|one| one.needed_by == Component::Authorizer)
    }

    /// Watches the file of a secret that a reload applies or reports.
    fn watch_secret(&mut self, text: &str) {
        if let Some(("file", path)) = parse_reference(text) {
            self.files.insert(self.base_dir.join(path));
        }
    }

    /// Expands the settings of authentication in place.
    pub(super) fn expand_authentication(&mut self, root: &Field<'_>, raw: &mut RawConfig) {
        let section = root.key("providers");
        for (name, provider) in &mut raw.providers {
            if let Some(jwt) = &mut provider.jwt {
                self.expand_jwt(&section.key(name).key("jwt"), jwt);
            }
            if let Some(issuer) = &mut provider.introspection {
                self.expand_introspection(&section.key(name).key("introspection"), issuer);
            }
            if let Some(service) = &mut provider.http {
                self.expand_or_stand_in(
                    &section.key(name).key("http").key("url"),
                    &mut service.url,
                );
            }
        }
        let section = root.key("routes");
        for (index, route) in raw.routes.iter_mut().enumerate() {
            self.expand_or_warn(&section.index(index).key("resource"), &mut route.resource);
            if root.is_offline() && without_references(&route.resource) != route.resource {
                route.resource = format!("{STAND_IN_URL}{index}");
            }
        }
        let section = root.key("authorization");
        for (index, revocation) in raw.authorization.revoked.iter_mut().enumerate() {
            let issuer = &mut revocation.issuer;
            // As literal text, it would revoke nothing.
            *issuer = self.expand(issuer, Target::Setting).unwrap_or_else(|reason| {
                let message = format!("{reason}, so the revocation applies to all issuers");
                section.key("revoked").index(index).key("issuer").warn(message, PROVIDE_REFERENCE);
                tollgate_auth::Issuer::UNNAMED.to_owned()
            });
        }
        for pepper in &raw.authorization.api_keys.peppers {
            self.watch_secret(pepper);
        }
        for secret in raw.cluster.secret.as_slice() {
            self.watch_secret(secret);
        }
    }

    fn expand_jwt(&mut self, field: &Field<'_>, jwt: &mut RawJwt) {
        if let Some(issuer) = &mut jwt.issuer {
            self.expand_or_stand_in(&field.key("issuer"), issuer);
        }
        for (index, audience) in jwt.audiences.iter_mut().enumerate() {
            self.expand_or_warn(&field.key("audiences").index(index), audience);
        }
        let keys = field.key("keys");
        // With a reference only in its path, the URL is valid as it stands.
        let before = jwt.keys.url.split("${").next().unwrap_or_default();
        if before.split_once("://").is_some_and(|(_, rest)| rest.contains('/')) {
            self.expand_or_warn(&keys.key("url"), &mut jwt.keys.url);
        } else {
            self.expand_or_stand_in(&keys.key("url"), &mut jwt.keys.url);
        }
        self.watch_secret(&jwt.keys.secret);
    }

    fn expand_introspection(&mut self, field: &Field<'_>, raw: &mut RawIntrospection) {
        self.expand_or_stand_in(&field.key("issuer"), &mut raw.issuer);
        self.expand_or_stand_in(&field.key("url"), &mut raw.url);
        self.expand_or_stand_in(&field.key("client").key("id"), &mut raw.client.id);
        for (index, audience) in raw.audiences.iter_mut().enumerate() {
            self.expand_or_stand_in(&field.key("audiences").index(index), audience);
        }
    }

    /// For settings in which a reference is also valid as literal text: files that rely on that
    /// must keep loading.
    fn expand_or_warn(&mut self, field: &Field<'_>, text: &mut String) {
        match self.expand(text, Target::Setting) {
            Ok(expanded) => *text = expanded,
            Err(reason) => {
                let message = format!("{reason}, so `{}` is used as literal text", excerpt(text));
                field.warn(message, PROVIDE_REFERENCE);
            }
        }
    }

    fn expand_or_stand_in(&mut self, field: &Field<'_>, text: &mut String) {
        let expanded = self.expand_setting(field, text, Component::Authorizer);
        *text = expanded.unwrap_or_else(|| STAND_IN_URL.to_owned());
    }

    /// The text with its references expanded; `None` if one has no value.
    pub(super) fn expand_setting(
        &mut self,
        field: &Field<'_>,
        text: &str,
        needed_by: Component,
    ) -> Option<String> {
        self.expand_for(field, text, Target::Setting, needed_by)
    }

    /// Expands the references in a secret.
    pub(super) fn expand_secret(
        &mut self,
        field: &Field<'_>,
        text: &str,
        needed_by: Component,
    ) -> Option<String> {
        self.expand_for(field, text, Target::Header, needed_by)
    }

    fn has_room_for(&self, needed_by: Component) -> bool {
        self.unresolved.iter().filter(|one| one.needed_by == needed_by).count() < UNRESOLVED_MAX
    }

    /// Records a problem that stops only the processes with this component.
    pub(super) fn require(&mut self, needed_by: Component, issue: Issue) {
        if self.has_room_for(needed_by) {
            self.unresolved.push(UnresolvedReference { needed_by, issue });
        }
    }

    /// The value of a header edit; `None` if it is invalid or a reference has no value.
    pub(super) fn header_template(
        &mut self,
        field: &Field<'_>,
        text: &str,
        path: &PathPattern,
        legs: &[Arc<str>],
    ) -> Option<HeaderTemplate> {
        let text = trim_newlines(text);
        // Errors quote the template, so look for them before secrets are in it.
        let outline = without_references(text);
        let report = |error| {
            let has_identity =
                ["{identity.", "{claims"].iter().any(|start| outline.contains(start));
            let help = "send identity values with the route's `identity_headers`, such as \
                        `{x-user: identity.user}`";
            field.error_with_help(error, has_identity.then_some(help));
        };
        let template = HeaderTemplate::parse(&outline, path, legs).map_err(report).ok()?;
        if outline == text {
            return Some(template);
        }
        // A test prints the headers that differ, and must have the same result on every machine.
        let expanded = match field.is_offline() {
            true => {
                replace_references(text, |it| Ok(format!("[{}]", &it[2..it.len() - 1]))).ok()?
            }
            false => self.expand_for(field, text, Target::HeaderTemplate, Component::Edge)?,
        };
        let template = HeaderTemplate::parse(&expanded, path, legs).ok();
        field.check(template.ok_or(INVALID_HEADER)).map(HeaderTemplate::into_sensitive)
    }

    /// The value of a header without variables; `None` as for [`Self::header_template`].
    pub(super) fn header_value(&mut self, field: &Field<'_>, text: &str) -> Option<HeaderValue> {
        let text = trim_newlines(text);
        let expanded = self.expand_for(field, text, Target::Header, Component::Edge)?;
        let mut value =
            field.check(HeaderValue::from_bytes(expanded.as_bytes()).or(Err(INVALID_HEADER)))?;
        value.set_sensitive(expanded != text);
        Some(value)
    }

    fn expand_for(
        &mut self,
        field: &Field<'_>,
        text: &str,
        target: Target,
        needed_by: Component,
    ) -> Option<String> {
        let reason = match self.expand(text, target) {
            Ok(expanded) => return Some(expanded),
            Err(reason) => reason,
        };
        if self.has_room_for(needed_by) {
            let help = format!(
                "provide the variable or file: {} cannot start without this value",
                needed_by.processes()
            );
            self.require(needed_by, field.issue(reason).with_help(help));
        }
        None
    }
}

/// A header value without the line breaks with which a YAML block scalar ends.
pub(super) fn trim_newlines(text: &str) -> &str {
    text.trim_end_matches('\n')
}

fn without_references(text: &str) -> String {
    replace_references(text, |_| Ok("…".to_owned())).unwrap_or_default()
}

/// Replaces each reference in `text` with what `value` returns for it.
fn replace_references(
    text: &str,
    mut value: impl FnMut(&str) -> Result<String, String>,
) -> Result<String, String> {
    let (mut replaced, mut copied) = (String::new(), 0);
    for (start, _) in text.match_indices('$') {
        let Some(length) = reference_len(&text[start..]).filter(|_| start >= copied) else {
            continue;
        };
        replaced.push_str(&text[copied..start]);
        copied = start + length;
        replaced.push_str(&value(&text[start..copied])?);
    }
    Ok(replaced + &text[copied..])
}

#[cfg(test)]
#[path = "inputs_tests.rs"]
mod tests;
