//! The reference's second pass over a file: converts descriptors to rules.
//!
//! An invalid descriptor is still added among its siblings, so that a duplicate of it is reported
//! too; rules are used only if there are no errors. Over xDS a duplicate is merged into the first.

use std::sync::Arc;

use tollgate_core::limit::{Limit, NAMED_DOMAIN, Node as Rule, Rules};
use tollgate_core::metadata::Map;

use super::domains::Domains;
use super::{Diagnostics, Options, keys, metadata};
use crate::document::{Document, KeyPath, Kind, Node};
use crate::report::excerpt;

const ROOT_KEYS: &[&str] = &["domain", "descriptors", "atomic", "response_headers"];
const DESCRIPTOR_KEYS: &[&str] = &[
    "key",
    "value",
    "rate_limit",
    "descriptors",
    "shadow_mode",
    "quota_mode",
    "detailed_metric",
    "value_to_metric",
    "share_threshold",
    "metadata",
    "rate_limits",
    "limit",
];

/// Bytes of all paths in a set of files. A path holds those of its parents, so a long key with many
/// descriptors below it would multiply.
const PATH_BYTES_MAX: usize = 64 << 20;

/// Adds a file's rules to its domain and its errors to the issues. The file may refer to the limits
/// of `named`; `None` if they are not available.
pub(super) fn add(
    document: &Document,
    options: Options,
    named: Option<&Rules>,
    domains: &mut Domains,
    diagnostics: &mut Diagnostics,
) {
    let root = &document.root;
    let mut file = FileParser { document, named, diagnostics };
    if !matches!(root.kind, Kind::Mapping(_)) {
        if root.is_null() {
            file.report(root.position, &KeyPath::Root, "config file cannot have empty domain");
        }
        return;
    }
    file.note_misplaced(root, &KeyPath::Root, ROOT_KEYS);
    let domain: Arc<str> = file.text(root, &KeyPath::Root, "domain").into();
    let exists = domains.contains(&domain);
    file.domain(&domain, exists && !options.merge_domains);
    let mut builder = domains.take(&domain).filter(|_| options.merge_domains).unwrap_or_default();
    file.options(root, &mut builder);
    file.descriptors(&mut builder.rules, &domain, None, root, &KeyPath::Root);
    domains.put(&domain, builder);
}

/// The error text for a domain that another file already has.
pub(crate) fn duplicate_domain(domain: &str) -> String {
    format!("duplicate domain '{domain}' in config file")
}

/// Parses one file and collects its diagnostics.
pub(super) struct FileParser<'a> {
    pub(super) document: &'a Document,
    /// The named limits, where they are known.
    pub(super) named: Option<&'a Rules>,
    pub(super) diagnostics: &'a mut Diagnostics,
}

/// The keys of the descriptors from the root down to one; each borrows the one above it.
#[derive(Clone, Copy)]
pub(super) struct Ancestry<'a> {
    above: Option<&'a Ancestry<'a>>,
    key: &'a str,
}

impl Ancestry<'_> {
    /// Whether this descriptor or an ancestor has the key.
    pub(super) fn has(&self, key: &str) -> bool {
        self.key == key || self.above.is_some_and(|above| above.has(key))
    }
}

impl FileParser<'_> {
    fn domain(&mut self, domain: &str, is_duplicate: bool) {
        let key_path = KeyPath::Root.key("domain");
        let position = self.document.locate(&key_path);
        if domain.is_empty() {
            self.report(position, &key_path, "config file cannot have empty domain");
        } else if domain == NAMED_DOMAIN {
            let message =
                format!("domain `{domain}` is reserved for the `limits` in tollgate.yaml");
            let issue = self.document.issue_at(position, &key_path, message);
            let issue = issue.with_help("use a different `domain`");
            self.diagnostics.issues.push_once(issue);
        } else if is_duplicate {
            self.report(position, &key_path, duplicate_domain(domain));
        }
    }

    /// The descriptors inside `parent`, whose path is `path`.
    fn descriptors(
        &mut self,
        rules: &mut Rules,
        path: &str,
        ancestry: Option<&Ancestry<'_>>,
        parent: &Node,
        key_path: &KeyPath<'_>,
    ) {
        let Some((position, list)) = parent.entry("descriptors") else {
            return;
        };
        let key_path = key_path.key("descriptors");
        let Some(elements) = self.list(position, list, &key_path) else {
            return;
        };
        for (index, element) in elements.iter().enumerate() {
            // The key check already reported elements that are not mappings.
            if matches!(element.kind, Kind::Mapping(_)) {
                self.descriptor(rules, path, ancestry, element, &key_path.index(index));
            }
        }
    }

    fn descriptor(
        &mut self,
        rules: &mut Rules,
        parent: &str,
        above: Option<&Ancestry<'_>>,
        node: &Node,
        key_path: &KeyPath<'_>,
    ) {
        self.note_misplaced(node, key_path, DESCRIPTOR_KEYS);
        let key = self.text(node, key_path, "key");
        let mut rule = Rule { key: key.into(), ..Rule::default() };
        rule.value = self.text(node, key_path, "value").into();
        let text = rule.text();
        if !self.reserve_path_bytes(node, key_path, parent.len() + text.len() + 1) {
            return;
        }
        let path: Arc<str> = format!("{parent}.{text}").into();
        if key.is_empty() {
            self.report_entry(node, key_path, "key", "descriptor has empty key");
        } else if self.diagnostics.conflicts.is_none() && rules.contains(&text) {
            self.report(node.position, key_path, duplicate_key(&path));
        }
        rule.detailed_metric = self.boolean(node, key_path, "detailed_metric");
        rule.value_to_metric = self.boolean(node, key_path, "value_to_metric");
        rule.share_threshold = self.share_threshold(node, key_path, &text);
        let shadow = self.boolean(node, key_path, "shadow_mode");
        let quota_mode = self.boolean(node, key_path, "quota_mode");
        let metadata = self.metadata(node, key_path).map(Arc::new);
        let ancestry = Ancestry { above, key };
        let limits = self.limits(node, key_path, &ancestry);
        let several = limits.len() > 1;
        let limits = limits.into_iter().enumerate().map(|(index, limit)| Limit {
            path: if several { format!("{path}[{index}]").into() } else { Arc::clone(&path) },
            shadow: shadow || limit.shadow,
            quota_mode,
            metadata: metadata.clone(),
            ..limit
        });
        rule.limits = limits.collect();
        if self.diagnostics.conflicts.is_some()
            && let Some(existing) = rules.node_mut(&text)
        {
            self.merge(existing, rule, node, key_path);
            return self.descriptors(&mut existing.rules, &path, Some(&ancestry), node, key_path);
        }
        self.descriptors(&mut rule.rules, &path, Some(&ancestry), node, key_path);
        // A duplicate was already reported.
        let _ = rules.add(rule);
    }

    /// Merges in the limit of the duplicate descriptor `rule`. An existing limit stays, unless only
    /// the new one is enforced: a shadow limit must not displace another.
    fn merge(&mut self, existing: &mut Rule, rule: Rule, node: &Node, key_path: &KeyPath<'_>) {
        let is_other = |_: &&Limit| rule.limits != existing.limits;
        let Some(limit) = rule.limits.first().filter(is_other) else { return };
        let path = Arc::clone(&limit.path);
        let is_first = existing.limits.is_empty();
        let is_enforced = |rule: &Rule| rule.limits.iter().any(|limit| !limit.shadow);
        if is_first || (is_enforced(&rule) && !is_enforced(existing)) {
            (existing.limits, existing.detailed_metric) = (rule.limits, rule.detailed_metric);
        }
        if let Some(conflicts) = self.diagnostics.conflicts.as_mut().filter(|_| !is_first) {
            conflicts.push_with(|| {
                let issue = self.document.issue_at(node.position, key_path, duplicate_key(&path));
                issue.with_help(
                    "the duplicates have different limits and only one applies; remove the other",
                )
            });
        }
    }

    fn reserve_path_bytes(&mut self, node: &Node, key_path: &KeyPath<'_>, bytes: usize) -> bool {
        let before = self.diagnostics.path_bytes;
        self.diagnostics.path_bytes = before.saturating_add(bytes);
        let fits = self.diagnostics.path_bytes <= PATH_BYTES_MAX;
        if !fits && before <= PATH_BYTES_MAX {
            let max = PATH_BYTES_MAX >> 20;
            let message = format!(
                "the descriptors' full paths exceed {max} MiB in total; use fewer or shorter keys \
                 and values"
            );
            self.report(node.position, key_path, message);
        }
        fits
    }

    fn share_threshold(&mut self, node: &Node, key_path: &KeyPath<'_>, text: &str) -> bool {
        let is_shared = self.boolean(node, key_path, "share_threshold");
        if is_shared && !text.contains('*') {
            let message = format!(
                "share_threshold can only be used with wildcard values (containing '*'), but \
                 found key '{text}'"
            );
            self.report_entry(node, key_path, "share_threshold", message);
        }
        is_shared
    }

    fn metadata(&mut self, node: &Node, key_path: &KeyPath<'_>) -> Option<Map> {
        let (position, node) = node.non_null_entry("metadata")?;
        let key_path = key_path.key("metadata");
        let Kind::Mapping(entries) = &node.kind else {
            self.unexpected(position, &key_path, "a mapping", node);
            return None;
        };
        let map = metadata::map(self.document, entries, &key_path);
        map.map_err(|issue| self.diagnostics.issues.push_once(issue)).ok()
    }

    /// Notes misplaced keys that the reference ignores. Misplaced extension keys are errors.
    pub(super) fn note_misplaced(&mut self, node: &Node, key_path: &KeyPath<'_>, allowed: &[&str]) {
        let Kind::Mapping(entries) = &node.kind else {
            return;
        };
        let names = entries.iter().filter_map(|(key, _)| Some((key.position, key.as_text()?)));
        for (position, name) in names.filter(|(_, name)| !allowed.contains(name)) {
            let is_extension = keys::EXTENSION_KEYS.contains(&name);
            let list = if is_extension {
                &mut self.diagnostics.issues
            } else {
                &mut self.diagnostics.notes
            };
            list.push_with(|| {
                let message = if is_extension {
                    format!("key `{name}` is not allowed at this level")
                } else {
                    format!("key `{}` has no effect at this level", excerpt(name))
                };
                let issue = self.document.issue_at(position, &key_path.key(name), message);
                issue.with_help(format!("valid keys at this level: {}", allowed.join(", ")))
            });
        }
    }
}

/// The reference's error text for a duplicate descriptor.
fn duplicate_key(path: &str) -> String {
    format!("duplicate descriptor composite key '{path}'")
}
