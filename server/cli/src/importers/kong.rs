//! API keys of Kong's declarative configuration.

use std::path::Path;

use tollgate_config::{Document, Issue, Issues, Report, Trail, read_document};

use super::Found;
use super::keys::{Key, Keys, Of, bounded, judge};

/// What consumers have that is not taken over, and is not said one by one.
const LEFT_OUT: [&str; 6] = [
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
/// The file cannot be read, has no such keys, or one of them is none; never with a key.
pub(crate) fn kong_keys(file: &Path, takes_placeholders: bool) -> Result<Keys, Report> {
    let document = read_document(file)?;
    let tree = document.root.to_json();
    let root = Found::new(&tree);
    let issues = Issues::default();
    let mut found = Keys::default();
    let mut read = Read { document: &document, takes_placeholders, issues, found: &mut found };
    let consumers = Trail::Root.key("consumers");
    for (index, consumer) in root.get("consumers").list().enumerate() {
        let of = consumer_of(&consumer, &root);
        let trail = consumers.index(index);
        let keys = trail.key("keyauth_credentials");
        for (index, key) in consumer.get("keyauth_credentials").list().enumerate() {
            read.add(&keys.index(index), &key, &of);
        }
        for plugin in consumer.get("plugins").list() {
            read.note_plugin(&plugin, &of.client);
        }
    }
    // Kong takes them beside their consumers, too.
    let keys = Trail::Root.key("keyauth_credentials");
    for (index, key) in root.get("keyauth_credentials").list().enumerate() {
        let whose = key.get("consumer");
        let named = ["username", "id"].into_iter().find_map(|field| whose.get(field).text());
        let name = whose.text().or(named).unwrap_or_default();
        let consumer = root.get("consumers").list().find(|one| is_called(one, name));
        match consumer {
            Some(consumer) => read.add(&keys.index(index), &key, &consumer_of(&consumer, &root)),
            None => {
                let note = format!("a key of `{name}`, who is no consumer, was left out");
                read.found.notes.push(note);
            }
        }
    }
    let mut issues = read.issues;
    found.notes.extend(left_out(&root));
    let source = file.display().to_string();
    if found.keys.is_empty() && issues.as_slice().is_empty() {
        let message = "there is no key in it: `consumers` with `keyauth_credentials`";
        issues.push(Issue::with_file(&source, message));
    }
    bounded(&source, &found.keys, &mut issues);
    issues.into_report().map_or(Ok(found), Err)
}

fn left_out(root: &Found<'_>) -> Vec<String> {
    let note = |field: &&str| {
        let consumers = root.get("consumers").list();
        let count = consumers.filter(|one| one.get(field).list().next().is_some()).count();
        let beside = root.get(field).list().count();
        (count + beside > 0).then(|| format!("`{field}` of consumers were not taken over"))
    };
    LEFT_OUT.iter().filter_map(note).collect()
}

fn is_called(consumer: &Found<'_>, name: &str) -> bool {
    ["username", "id"].iter().any(|field| consumer.get(field).text() == Some(name))
}

fn consumer_of(consumer: &Found<'_>, root: &Found<'_>) -> Of {
    let text = |field| consumer.get(field).text().unwrap_or_default().to_owned();
    let (username, custom_id) = (text("username"), text("custom_id"));
    let of_its_own = consumer.get("acls").list().filter_map(|acl| acl.get("group").text());
    let beside = root
        .get("acls")
        .list()
        .filter(|acl| acl.get("consumer").text().is_some_and(|name| is_called(consumer, name)));
    let beside = beside.filter_map(|acl| acl.get("group").text());
    let roles = of_its_own.chain(beside).map(str::to_owned).collect();
    let (client, name) = match (username.as_str(), custom_id.as_str()) {
        ("", _) => (custom_id, String::new()),
        _ => (username, custom_id),
    };
    Of { client, name, roles, ..Of::default() }
}

/// A file on the way to be keys.
struct Read<'a> {
    document: &'a Document,
    takes_placeholders: bool,
    issues: Issues,
    found: &'a mut Keys,
}

impl Read<'_> {
    fn add(&mut self, trail: &Trail<'_>, key: &Found<'_>, of: &Of) {
        let client = &of.client;
        let trail = trail.key("key");
        let place = self.document.locate(&trail);
        let text = key.get("key");
        if !text.is_there() {
            let line = place.line;
            let note = format!("line {line}: a key of `{client}` without a text was left out");
            self.found.notes.push(note);
            return;
        }
        // What is no text there may have been changed on the way: `0123` and `1e10` are numbers.
        let text = text.text().ok_or_else(|| of.told("is no text: write it in quotes"));
        let judged = text.and_then(|text| {
            let key = Key { line: place.line.into(), key: text.to_owned(), of: of.clone() };
            judge(&key, self.takes_placeholders).map(|()| key)
        });
        let nobody_s = "its consumer has no `username` that is a text: whose key is it?";
        let judged = if client.is_empty() { Err(nobody_s.to_owned()) } else { judged };
        let mut key_of = match judged {
            Ok(key) => key,
            Err(why) => {
                self.issues.push_with(|| self.document.issue_at(place, &trail, why));
                return;
            }
        };
        let ttl = key.get("ttl");
        if ttl.is_there() {
            // Zero is never.
            key_of.of.expires_seconds = ttl.number().unwrap_or(1);
            self.found.notes.push(format!("a key of {client} has a `ttl`, which begins anew"));
        }
        self.found.keys.push(key_of);
    }

    fn note_plugin(&mut self, plugin: &Found<'_>, client: &str) {
        if let Some(name) = plugin.get("name").text() {
            self.found.notes.push(format!(
                "the plugin {name} of {client} was not taken over: numbers of one client are \
                 `tollgate keys update ID --limit LIMIT=RATE`"
            ));
        }
    }
}
