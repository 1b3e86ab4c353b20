//! Loads a configuration without its secrets, and other YAML files with the same kind of errors.

use std::path::Path;

use serde::de::DeserializeOwned;

use crate::document::{self, Document, KeyPath, Node};
use crate::report::{Issue, Issues, Report, SourceText};
use crate::{Config, decode, foreign_formats, snippet};

impl Config {
    /// Like [`Self::load`], for a process that serves nobody. It reads no certificate, and no
    /// secret for a header. Any other secret or key that cannot be read gets a stand-in.
    ///
    /// # Errors
    /// Everything else that is wrong.
    pub fn load_offline(path: &Path) -> Result<Self, Report> {
        let (source, text) = (path.display().to_string(), document::read(path)?);
        let mut document =
            foreign_formats::parse(&source, &text).map_err(snippet::redact_report)?;
        document.is_offline = true;
        Self::from_document(&mut document, path.parent().unwrap_or(Path::new("")))
    }
}

impl Document {
    /// Whether the file has this key, with or without a value.
    pub fn has(&self, key_path: &KeyPath<'_>) -> bool {
        self.find(key_path).is_some()
    }

    /// Whether it has the key without a value.
    pub fn is_null(&self, key_path: &KeyPath<'_>) -> bool {
        self.find(key_path).is_some_and(Node::is_null)
    }

    fn find(&self, key_path: &KeyPath<'_>) -> Option<&Node> {
        key_path.steps().into_iter().try_fold(&self.root, |node, step| match *step {
            KeyPath::Root => Some(node),
            KeyPath::Key(_, name) => Some(node.entry(name)?.1),
            KeyPath::Index(_, index) => Some(node.element(index)?.1),
        })
    }
}

/// Reads a YAML or JSON file of another kind.
///
/// # Errors
/// The file cannot be read, or everything that is wrong in it.
pub fn decode_file<T: DeserializeOwned>(path: &Path) -> Result<(T, Document), Report> {
    decode_text(&path.display().to_string(), &document::read(path)?)
}

/// Like [`decode_file`]; errors name `source`.
///
/// # Errors
/// Everything that is wrong.
pub fn decode_text<T: DeserializeOwned>(source: &str, text: &str) -> Result<(T, Document), Report> {
    // Source lines are quoted by the rules for a configuration's secrets, which would hide most.
    let unquoted = SourceText::default();
    let mut document = document::parse(source, text).map_err(|it| it.with_text(&unquoted))?;
    document.text = unquoted;
    let mut issues = Issues::default();
    let (value, _) = decode::decode(&document, &mut issues);
    // The advice for other gateways' settings is about a configuration.
    let shorten = |help: String| help.replace(decode::NO_SUCH_SETTING, "remove the key");
    let without_advice = |issue: Issue| Issue { help: issue.help.map(shorten), ..issue };
    match issues.into_result(value).map_err(|report| report.map(without_advice))? {
        Some(value) => Ok((value, document)),
        None => Err(document.issue(&KeyPath::Root, "the file is invalid").into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(text: &str) -> Result<Config, Report> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tollgate.yaml");
        std::fs::write(&path, text).unwrap();
        Config::load_offline(&path)
    }

    const SECRETS: &str = r#"
cluster:
  members: {a: {address: "127.0.0.1:1"}, b: {address: "127.0.0.1:2"}, c: {address: "127.0.0.1:3"}}
  secret: "${file:absent}"
  data_dir: /absent
  durability: disk
limits: {plan: {by: [client], limit: 9, window: month, metered: true}}
authorization: {api_keys: {peppers: ["${env:ABSENT}"]}}
listeners: {edge: {address: ":8443", tls: {cert: absent, key: absent}}}
upstreams: {shop: {endpoints: ["https://shop"], tls: {ca: absent, cert: absent, key: absent}}}
providers:
  own: {jwt: {issuer: own, audiences: [a], algorithms: [HS256], keys: {secret: "${file:absent}"}}}
  corp: {jwt: {issuer: corp, audiences: [a], keys: {file: absent}}}
"#;

    #[test]
    fn file_loads_without_its_secrets() {
        let config = load(&format!("{SECRETS}routes: [{{id: api, auth: own, upstream: shop}}]"));
        assert_eq!(config.unwrap().authorization.providers.len(), 2);
    }

    #[test]
    fn secret_must_still_be_a_reference() {
        let report = load("authorization: {api_keys: {peppers: [inline]}}").unwrap_err();
        assert_eq!(report.issues()[0].path, "authorization.api_keys.peppers[0]");
    }

    #[test]
    fn other_errors_are_still_reported() {
        let report = load(&format!("{SECRETS}routes: [{{id: api, auth: nobody}}]")).unwrap_err();
        let paths: Vec<_> = report.issues().iter().map(|issue| &*issue.path).collect();
        assert_eq!(paths, ["routes[0].auth"]);
    }
}
