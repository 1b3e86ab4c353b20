//! API keys of Kong's declarative configuration.

use std::path::Path;

use tollgate_config::{Document, Issue, Issues, KeyPath, Report, read_document};

use super::Field;
use super::keys::{KeyEntry, KeyFile, KeyMetadata, validate_all, validate_key};

/// Consumer fields that are not imported, noted once per file.
const UNSUPPORTED: [&str; 6] = [
    "groups",
    "basicauth_credentials",
    "hmacauth_credentials",
    "jwt_secrets",
    "mtls_auth_credentials",
    "oauth2_credentials",
];

/// The keys of Kong's consumers. Their ACL groups are roles here.
///
/// # Errors
/// The file is unreadable, has no keys or has an invalid one. Errors never include a key.
pub(crate) fn kong_keys(file: &Path, allow_placeholders: bool) -> Result<KeyFile, Report> {
    let document = read_document(file)?;
    let tree = document.root.to_json();
    let root = Field::new(&tree);
    let issues = Issues::default();
    let mut imported = KeyFile::default();
    let mut reader = KongReader {
        document: &document,
        takes_placeholders: allow_placeholders,
        issues,
        imported: &mut imported,
    };
    let consumers = KeyPath::Root.key("consumers");
    for (index, consumer) in root.get("consumers").list().enumerate() {
        let metadata = consumer_metadata(&consumer, &root);
        let key_path = consumers.index(index);
        let keys = key_path.key("keyauth_credentials");
        for (index, key) in consumer.get("keyauth_credentials").list().enumerate() {
            reader.add(&keys.index(index), &key, &metadata);
        }
        for plugin in consumer.get("plugins").list() {
            reader.note_plugin(&plugin, &metadata.client);
        }
    }
    // Kong also accepts them at the top level.
    let keys = KeyPath::Root.key("keyauth_credentials");
    for (index, key) in root.get("keyauth_credentials").list().enumerate() {
        let owner = key.get("consumer");
        let named = ["username", "id"].into_iter().find_map(|field| owner.get(field).text());
        let name = owner.text().or(named).unwrap_or_default();
        let consumer = root.get("consumers").list().find(|one| has_name(one, name));
        match consumer {
            Some(consumer) => {
                reader.add(&keys.index(index), &key, &consumer_metadata(&consumer, &root));
            }
            None => {
                let note = format!("a key of `{name}`, who is no consumer, was left out");
                reader.imported.notes.push(note);
            }
        }
    }
    let mut issues = reader.issues;
    imported.notes.extend(unsupported_notes(&root));
    let source = file.display().to_string();
    if imported.keys.is_empty() && issues.as_slice().is_empty() {
        let message = "there is no key in it: `consumers` with `keyauth_credentials`";
        issues.push(Issue::with_file(&source, message));
    }
    validate_all(&source, &imported.keys, &mut issues);
    issues.into_report().map_or(Ok(imported), Err)
}

fn unsupported_notes(root: &Field<'_>) -> Vec<String> {
    let note = |field: &&str| {
        let consumers = root.get("consumers").list();
        let count = consumers.filter(|one| one.get(field).list().next().is_some()).count();
        let top_level = root.get(field).list().count();
        (count + top_level > 0).then(|| format!("`{field}` of consumers were not taken over"))
    };
    UNSUPPORTED.iter().filter_map(note).collect()
}

fn has_name(consumer: &Field<'_>, name: &str) -> bool {
    ["username", "id"].iter().any(|field| consumer.get(field).text() == Some(name))
}

fn consumer_metadata(consumer: &Field<'_>, root: &Field<'_>) -> KeyMetadata {
    let text = |field| consumer.get(field).text().unwrap_or_default().to_owned();
    let (username, custom_id) = (text("username"), text("custom_id"));
    let nested = consumer.get("acls").list().filter_map(|acl| acl.get("group").text());
    let top_level = root
        .get("acls")
        .list()
        .filter(|acl| acl.get("consumer").text().is_some_and(|name| has_name(consumer, name)));
    let top_level = top_level.filter_map(|acl| acl.get("group").text());
    let roles = nested.chain(top_level).map(str::to_owned).collect();
    let (client, name) = match (username.as_str(), custom_id.as_str()) {
        ("", _) => (custom_id, String::new()),
        _ => (username, custom_id),
    };
    KeyMetadata { client, name, roles, ..KeyMetadata::default() }
}

/// Collects the keys of a file.
struct KongReader<'a> {
    document: &'a Document,
    takes_placeholders: bool,
    issues: Issues,
    imported: &'a mut KeyFile,
}

impl KongReader<'_> {
    fn add(&mut self, key_path: &KeyPath<'_>, key: &Field<'_>, metadata: &KeyMetadata) {
        let client = &metadata.client;
        let key_path = key_path.key("key");
        let position = self.document.locate(&key_path);
        let text = key.get("key");
        if !text.is_present() {
            let line = position.line;
            let note = format!("line {line}: a key of `{client}` without a text was left out");
            self.imported.notes.push(note);
            return;
        }
        // A non-string may have been altered by parsing: `0123` and `1e10` are numbers.
        let text =
            text.text().ok_or_else(|| metadata.with_client("is no text: write it in quotes"));
        let validated = text.and_then(|text| {
            let key = KeyEntry {
                line: position.line.into(),
                key: text.to_owned(),
                metadata: metadata.clone(),
            };
            validate_key(&key, self.takes_placeholders).map(|()| key)
        });
        let no_owner = "its consumer has no `username` that is a text: whose key is it?";
        let validated = if client.is_empty() { Err(no_owner.to_owned()) } else { validated };
        let mut entry = match validated {
            Ok(key) => key,
            Err(reason) => {
                self.issues.push_with(|| self.document.issue_at(position, &key_path, reason));
                return;
            }
        };
        let ttl = key.get("ttl");
        if ttl.is_present() {
            // Zero is never.
            entry.metadata.expires_seconds = ttl.number().unwrap_or(1);
            self.imported.notes.push(format!("a key of {client} has a `ttl`, which begins anew"));
        }
        self.imported.keys.push(entry);
    }

    fn note_plugin(&mut self, plugin: &Field<'_>, client: &str) {
        if let Some(name) = plugin.get("name").text() {
            self.imported.notes.push(format!(
                "the plugin {name} of {client} was not taken over: numbers of one client are \
                 `tollgate keys update ID --limit LIMIT=RATE`"
            ));
        }
    }
}
