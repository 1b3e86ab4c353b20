//! Validates xDS resources. A resource means the same as a file with the same content.
//!
//! A resource is converted to the equivalent document and goes through the same rules, so semantics
//! and error texts are shared. Duplicate descriptors are an error only in files: there they are a
//! person's mistake, while servers generate them from many people's objects, each of which is
//! valid.

use std::sync::Arc;

use tollgate_core::limit::{self, Rules};
use tollgate_proto::xds::{
    Kind as WireKind, RateLimitConfig, RateLimitDescriptor, RateLimitPolicy, RateLimitUnit, Struct,
    Value,
};

use super::{Diagnostics, Loader, Options};
use crate::document::{Document, Kind, Node, Position, Scalar};
use crate::report::{Issue, Issues, Report, SourceText, truncate};

/// The result of validating one domain's resources.
#[derive(Debug)]
pub struct DomainResult {
    /// The domain; empty where a resource names none.
    pub domain: Arc<str>,
    /// The domain's rules and options, or all of its errors.
    pub result: Result<(Rules, limit::Options), Report>,
    /// Descriptors whose limit was dropped because it conflicts with another's.
    pub conflicts: Option<Report>,
}

/// Validates each domain separately, in order of first appearance. Resources of one domain are
/// merged in order if `options` allow it; otherwise a second one is ambiguous and an error for that
/// domain.
pub fn validate_resources(resources: &[RateLimitConfig], options: Options) -> Vec<DomainResult> {
    let mut by_domain: Vec<(&str, Vec<&RateLimitConfig>)> = Vec::new();
    let mut index_of = std::collections::HashMap::new();
    for resource in resources {
        let at = *index_of.entry(&*resource.domain).or_insert(by_domain.len());
        match by_domain.get_mut(at) {
            Some((_, group)) => group.push(resource),
            None => by_domain.push((&resource.domain, vec![resource])),
        }
    }
    let mut path_bytes = 0;
    let results = by_domain.into_iter().map(|(domain, group)| {
        // Resources cannot refer to named limits.
        let named = Rules::default();
        let mut loader = Loader::new(options, Some(&named));
        loader.diagnostics.path_bytes = path_bytes;
        loader.diagnostics.conflicts = Some(Issues::default());
        for resource in group {
            loader.add(&document(resource));
        }
        path_bytes = loader.diagnostics.path_bytes;
        let Diagnostics { issues, conflicts: contradictions, .. } = &mut loader.diagnostics;
        let mut conflicts = contradictions.take().and_then(Issues::into_report);
        if !issues.as_slice().is_empty()
            && let Some(report) = conflicts.take()
        {
            issues.extend(report);
        }
        let result = loader.finish().map_err(|report| report.map(without_position));
        let result = result.map(|loaded| {
            let first = loaded.domains.into_iter().next();
            first.map(|(_, rules, options)| (rules, options)).unwrap_or_default()
        });
        let conflicts = conflicts.map(|report| report.map(without_position));
        DomainResult { domain: domain.into(), result, conflicts }
    });
    results.collect()
}

/// A resource has no lines: its positions only distinguish and order issues. Unlike a file's, its
/// names may have any length.
fn without_position(issue: Issue) -> Issue {
    let (path, message) = (truncate(&issue.path), truncate(&issue.message));
    Issue { line: 0, column: 0, path, message, ..issue }
}

fn document(resource: &RateLimitConfig) -> Document {
    let mut builder = NodeBuilder { nodes: 0 };
    let mut root = vec![builder.entry("domain", |w| w.text(&resource.domain))];
    builder.descriptors(&resource.descriptors, &mut root);
    let root = builder.node(Kind::Mapping(root));
    let source = if resource.name.is_empty() { &resource.domain } else { &resource.name };
    Document {
        source: truncate(source).into(),
        text: SourceText::default(),
        root,
        nodes: builder.nodes as usize,
        text_bytes: 0,
        included: Vec::new(),
        is_offline: false,
    }
}

/// Creates nodes, each with a unique position.
struct NodeBuilder {
    nodes: u32,
}

impl NodeBuilder {
    fn node(&mut self, kind: Kind) -> Node {
        self.nodes = self.nodes.saturating_add(1);
        Node { kind, position: Position::new(self.nodes, 1) }
    }

    fn scalar(&mut self, text: &str, plain: bool) -> Node {
        self.node(Kind::Scalar(Scalar { text: text.into(), plain, tag: None }))
    }

    /// Text, whatever it looks like.
    fn text(&mut self, text: &str) -> Node {
        self.scalar(text, false)
    }

    /// A number, boolean or null.
    fn plain(&mut self, text: &str) -> Node {
        self.scalar(text, true)
    }

    fn entry(&mut self, name: &str, value: impl FnOnce(&mut Self) -> Node) -> (Node, Node) {
        let key = self.text(name);
        (key, value(self))
    }

    /// Adds an entry unless the protobuf field is empty.
    fn push_text(&mut self, entries: &mut Vec<(Node, Node)>, name: &str, text: &str) {
        if !text.is_empty() {
            entries.push(self.entry(name, |w| w.text(text)));
        }
    }

    fn push_flag(&mut self, entries: &mut Vec<(Node, Node)>, name: &str, value: bool) {
        if value {
            entries.push(self.entry(name, |w| w.plain("true")));
        }
    }

    fn descriptors(&mut self, from: &[RateLimitDescriptor], entries: &mut Vec<(Node, Node)>) {
        if !from.is_empty() {
            entries.push(self.entry("descriptors", |w| {
                let elements = from.iter().map(|descriptor| w.descriptor(descriptor)).collect();
                w.node(Kind::Sequence(elements))
            }));
        }
    }

    fn descriptor(&mut self, from: &RateLimitDescriptor) -> Node {
        let mut entries = vec![self.entry("key", |w| w.text(&from.key))];
        self.push_text(&mut entries, "value", &from.value);
        if let Some(policy) = &from.rate_limit {
            entries.push(self.entry("rate_limit", |w| w.policy(policy)));
        }
        self.push_flag(&mut entries, "shadow_mode", from.shadow_mode);
        self.push_flag(&mut entries, "detailed_metric", from.detailed_metric);
        self.push_flag(&mut entries, "quota_mode", from.quota_mode);
        if let Some(metadata) = &from.metadata {
            entries.push(self.entry("metadata", |w| w.map(metadata)));
        }
        self.descriptors(&from.descriptors, &mut entries);
        self.node(Kind::Mapping(entries))
    }

    fn policy(&mut self, from: &RateLimitPolicy) -> Node {
        let unit = RateLimitUnit::name_of(from.unit);
        let number = from.requests_per_unit.to_string();
        let mut entries = vec![
            self.entry("unit", |w| w.text(&unit)),
            self.entry("requests_per_unit", |w| w.plain(&number)),
        ];
        self.push_flag(&mut entries, "unlimited", from.unlimited);
        self.push_text(&mut entries, "name", &from.name);
        if !from.replaces.is_empty() {
            entries.push(self.entry("replaces", |w| {
                let names = from.replaces.iter().map(|replaced| {
                    let entry = w.entry("name", |w| w.text(&replaced.name));
                    w.node(Kind::Mapping(vec![entry]))
                });
                let names = names.collect();
                w.node(Kind::Sequence(names))
            }));
        }
        self.node(Kind::Mapping(entries))
    }

    fn map(&mut self, from: &Struct) -> Node {
        let mut fields: Vec<_> = from.fields.iter().collect();
        fields.sort_by_key(|(name, _)| *name);
        let entries = fields.into_iter().map(|(name, value)| self.entry(name, |w| w.value(value)));
        let entries = entries.collect();
        self.node(Kind::Mapping(entries))
    }

    fn value(&mut self, from: &Value) -> Node {
        match &from.kind {
            Some(WireKind::NumberValue(number)) => self.plain(&yaml_number(*number)),
            Some(WireKind::StringValue(text)) => self.text(text),
            Some(WireKind::BoolValue(value)) => self.plain(&value.to_string()),
            Some(WireKind::StructValue(fields)) => self.map(fields),
            Some(WireKind::ListValue(list)) => {
                let elements = list.values.iter().map(|value| self.value(value)).collect();
                self.node(Kind::Sequence(elements))
            }
            _ => self.plain("null"),
        }
    }
}

/// A number as YAML has it.
fn yaml_number(number: f64) -> String {
    if number.is_nan() {
        ".nan".to_owned()
    } else if number.is_infinite() {
        if number > 0.0 { ".inf".to_owned() } else { "-.inf".to_owned() }
    } else {
        number.to_string()
    }
}

#[cfg(test)]
#[path = "xds_resource_tests.rs"]
mod tests;
