//! API keys of Kong's declarative configuration.
//!
//! An entity is either nested in its owner, or stands at the top level and refers to the owner.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;

use tollgate_admin_api::keys::ExternalSecret;
use tollgate_config::{Document, Issue, Issues, KeyPath, Report, excerpt, read_document};

use super::Field;
use super::keys::{KeyEntry, KeyFile, KeyMetadata};
use super::kong_plugins::{ACL, Plugin, Scope, group_names, plugins};
use super::missing::is_missing;
use super::restriction::{Restriction, UNIX_SECONDS_MIN, Validity, unix_seconds};

/// The fields that are imported, reported one by one, or only Kong's bookkeeping.
const FILE_FIELDS: [&str; 8] = [
    "_format_version",
    "_transform",
    "_comment",
    "_info",
    "consumers",
    "keyauth_credentials",
    "acls",
    "plugins",
];
const CONSUMER_FIELDS: [&str; 8] = [
    "id",
    "created_at",
    "updated_at",
    "username",
    "custom_id",
    "keyauth_credentials",
    "acls",
    "plugins",
];
const KEY_FIELDS: [&str; 6] = ["id", "created_at", "updated_at", "consumer", "key", "ttl"];

/// The keys of Kong's consumers. Their ACL groups are roles here. `now` is the Unix time.
///
/// # Errors
/// The file is unreadable, has no keys or has an invalid one. Errors never include a key.
pub(crate) fn kong_keys(
    file: &Path,
    allow_placeholders: bool,
    now: u64,
) -> Result<KeyFile, Report> {
    let document = read_document(file)?;
    let tree = document.root.to_json();
    let root = Field::new(&tree);
    let mut reader = KongReader {
        document: &document,
        allow_placeholders,
        now,
        consumers: Vec::new(),
        by_name: HashMap::new(),
        skipped: BTreeMap::new(),
        issues: Issues::default(),
        imported: KeyFile::default(),
    };
    reader.note_others("section", &KeyPath::Root, root, &FILE_FIELDS);
    reader.each(&KeyPath::Root, root, "consumers", KongReader::add_consumer);
    reader.each_owned(root, "acls", KongReader::add_acl);
    reader.add_memberships(root);
    let plugins = plugins(&document, root);
    let acls: Vec<_> = plugins.iter().filter(|plugin| plugin.is_enabled(ACL)).collect();
    plugins.iter().for_each(|plugin| reader.apply(plugin, &acls));
    reader.each_owned(root, "keyauth_credentials", KongReader::add_key);
    reader.finish(&file.display().to_string())
}

struct Consumer<'a> {
    line: u32,
    metadata: KeyMetadata,
    /// The groups that the consumer is in.
    groups: Vec<&'a str>,
    /// The networks to which its groups are confined.
    group_networks: Vec<String>,
    /// Why Kong rejects its requests.
    blocked: Option<String>,
    has_keys: bool,
}

/// Collects the keys of a file.
struct KongReader<'a> {
    document: &'a Document,
    allow_placeholders: bool,
    now: u64,
    consumers: Vec<Consumer<'a>>,
    /// The index of each consumer, by the names with which other entities refer to it.
    by_name: HashMap<&'a str, usize>,
    /// The first line and the count of each skipped field, by its description.
    skipped: BTreeMap<String, (u32, usize)>,
    issues: Issues,
    imported: KeyFile,
}

impl<'a> KongReader<'a> {
    /// Visits the items of the list `name` in `parent`.
    fn each(
        &mut self,
        path: &KeyPath<'_>,
        parent: Field<'a>,
        name: &str,
        mut visit: impl FnMut(&mut Self, &KeyPath<'_>, Field<'a>),
    ) {
        let (path, list) = (path.key(name), parent.get(name));
        if !list.is_empty() && list.list().next().is_none() {
            self.note(&path, &format!("skipped `{name}`: expected a list"));
        }
        list.list().enumerate().for_each(|(index, item)| visit(self, &path.index(index), item));
    }

    /// Visits the entities of one kind that belong to a consumer, each with its consumer's index.
    fn each_owned(
        &mut self,
        root: Field<'a>,
        name: &str,
        visit: fn(&mut Self, &KeyPath<'_>, Field<'a>, usize),
    ) {
        let consumers = KeyPath::Root.key("consumers");
        for (owner, consumer) in root.get("consumers").list().enumerate() {
            let nested = |this: &mut Self, path: &KeyPath<'_>, item| visit(this, path, item, owner);
            self.each(&consumers.index(owner), consumer, name, nested);
        }
        self.each(&KeyPath::Root, root, name, |this, path, item| {
            let names = item.get("consumer").references();
            match names.iter().find_map(|name| this.by_name.get(name).copied()) {
                Some(owner) => visit(this, path, item, owner),
                None => {
                    let owner = excerpt(names.first().unwrap_or(&""));
                    let note = format!("skipped an entry of `{name}`: unknown consumer `{owner}`");
                    this.note(path, &note);
                }
            }
        });
    }

    fn add_consumer(&mut self, path: &KeyPath<'_>, consumer: Field<'a>) {
        let [username, id, custom_id] = ["username", "id", "custom_id"].map(|it| consumer.get(it));
        let index = self.consumers.len();
        self.by_name.extend([username, id].iter().filter_map(|name| Some((name.text()?, index))));
        match custom_id.text() {
            Some(name) => drop(self.by_name.entry(name).or_insert(index)),
            None if custom_id.is_present() => {
                self.note(path, "skipped `custom_id`: expected a string; put the value in quotes");
            }
            None => {}
        }
        let text = |field: Field<'_>| field.text().unwrap_or_default().to_owned();
        let (client, name) = match text(username) {
            username if username.is_empty() => (text(custom_id), username),
            username if is_missing(&username) && custom_id.text().is_some() => {
                (text(custom_id), username)
            }
            username => (username, text(custom_id)),
        };
        self.note_others("consumer field", path, consumer, &CONSUMER_FIELDS);
        self.consumers.push(Consumer {
            line: self.document.locate(path).line,
            metadata: KeyMetadata { client, name, ..KeyMetadata::default() },
            groups: consumer.get("groups").list().flat_map(Field::references).collect(),
            group_networks: Vec::new(),
            blocked: self.blocking_field(consumer),
            has_keys: false,
        });
    }

    /// Kong's own entities have few such fields, but files that tools write for it have others.
    fn blocking_field(&self, entity: Field<'_>) -> Option<String> {
        let (name, _) = entity.entries().find(|(name, value)| {
            // Kong Enterprise numbers the status of a developer, and 0 is approved.
            let is_approved = *name == "status" && value.number() == Some(0);
            let validity = Restriction::of(name).map(|it| it.validity(&value.scalar(), self.now));
            !is_approved && matches!(validity, Some(Ok(Validity::Blocked | Validity::Expired)))
        })?;
        Some(format!("field `{}` marks the key or its consumer as inactive", excerpt(name)))
    }

    fn add_acl(&mut self, path: &KeyPath<'_>, acl: Field<'a>, owner: usize) {
        match acl.get("group").scalar() {
            group if group.is_empty() => self.note(path, "skipped an ACL entry without a `group`"),
            group => self.consumers[owner].metadata.roles.push(group),
        }
    }

    /// Adds the members that consumer groups list, and those of the table that joins the two.
    fn add_memberships(&mut self, root: Field<'a>) {
        let members = |group: Field<'a>| group.get("consumers").list().map(move |it| (it, group));
        let nested = root.get("consumer_groups").list().flat_map(members);
        let rows = root.get("consumer_group_consumers").list();
        let joined = rows.map(|row| (row.get("consumer"), row.get("consumer_group")));
        for (member, group) in nested.chain(joined) {
            if let Some(&at) = member.references().iter().find_map(|name| self.by_name.get(name)) {
                self.consumers[at].groups.extend(group_names(root, group));
            }
        }
    }

    /// Notes a plugin, and marks the consumers that it blocks.
    fn apply(&mut self, plugin: &Plugin<'a>, acls: &[&Plugin<'a>]) {
        let (line, name) = (plugin.line, excerpt(plugin.name));
        let (of, members) = match &plugin.scope {
            Scope::Everybody => (String::new(), 0..self.consumers.len()),
            Scope::Group(names) => {
                let group = excerpt(names.first().unwrap_or(&""));
                (format!(" of consumer group `{group}`"), 0..self.consumers.len())
            }
            Scope::Consumer(names) => match names.iter().find_map(|it| self.by_name.get(it)) {
                Some(&at) => (
                    format!(" of consumer `{}`", excerpt(&self.consumers[at].metadata.client)),
                    at..at + 1,
                ),
                None => (" of an unknown consumer".to_owned(), 0..0),
            },
            Scope::Nested(at) => (
                format!(" of consumer `{}`", excerpt(&self.consumers[*at].metadata.client)),
                *at..at + 1,
            ),
        };
        let networks = plugin.networks();
        if !networks.is_empty() {
            for consumer in &mut self.consumers[members.clone()] {
                // As in Kong, a consumer's own list replaces that of its group.
                let is_of_group = matches!(plugin.scope, Scope::Group(_));
                if is_of_group && plugin.covers(&consumer.groups) {
                    consumer.group_networks.extend_from_slice(&networks);
                } else if !is_of_group {
                    consumer.metadata.allow_from.extend_from_slice(&networks);
                }
            }
        }
        for consumer in self.consumers[members].iter_mut().filter(|_| plugin.may_block()) {
            if plugin.blocks(&consumer.groups, &consumer.metadata.roles, acls) {
                let effect = plugin.blocking_effect();
                consumer.blocked = Some(format!("plugin `{name}` on line {line} {effect}"));
            }
        }
        let help = plugin.help();
        self.imported.notes.push(format!("line {line}: skipped plugin `{name}`{of}{help}"));
    }

    fn add_key(&mut self, path: &KeyPath<'_>, key: Field<'a>, owner: usize) {
        self.note_others("key field", path, key, &KEY_FIELDS);
        self.consumers[owner].has_keys = true;
        let path = path.key("key");
        let position = self.document.locate(&path);
        let mut metadata = self.consumers[owner].metadata.clone();
        if metadata.allow_from.is_empty() {
            metadata.allow_from.clone_from(&self.consumers[owner].group_networks);
        }
        let entry = KeyEntry {
            line: position.line.into(),
            key: ExternalSecret::Text(key.get("key").scalar()),
            metadata,
        };
        match self.consumers[owner].blocked.clone().or_else(|| self.blocking_field(key)) {
            _ if !key.get("key").is_present() => {
                self.imported.notes.push(entry.note("skipped a credential without a `key`"));
            }
            Some(reason) => self.imported.skip(&entry, &reason),
            None => {
                if let Err(reason) = self.add_active(key, entry) {
                    self.issues.push_with(|| self.document.issue_at(position, &path, reason));
                }
            }
        }
    }

    fn add_active(&mut self, key: Field<'_>, mut entry: KeyEntry) -> Result<(), String> {
        if entry.metadata.client.is_empty() {
            return Err(
                "the key's consumer has no name: set `username` or `custom_id` to a string"
                    .to_owned(),
            );
        }
        // A non-string may have been altered by parsing: `0123` and `1e10` are numbers.
        if key.get("key").text().is_none() {
            return Err(entry.metadata.with_client("`key` must be a string; put it in quotes"));
        }
        let validity = self.validity(key, &entry);
        match validity.map_err(|reason| entry.metadata.with_client(&reason))? {
            Validity::Active => {}
            Validity::ActiveFor(seconds) => entry.expire_within(seconds),
            Validity::Blocked | Validity::Expired => {
                self.imported.skip(&entry, "the key's `ttl` has expired");
                return Ok(());
            }
        }
        self.imported.add(entry, self.allow_placeholders)
    }

    /// A key's remaining lifetime, from its `ttl`. Kong's own export has the time of expiry there.
    fn validity(&mut self, key: Field<'_>, entry: &KeyEntry) -> Result<Validity, String> {
        let time = |name: &str| {
            unix_seconds(&key.get(name).scalar()).map_err(|reason| format!("`{name}` {reason}"))
        };
        let expiry = match key.get("ttl").number() {
            None if !key.get("ttl").is_present() => return Ok(Validity::Active),
            None if is_missing(&key.get("ttl").scalar()) => return Ok(Validity::Active),
            None if key.get("ttl").scalar().starts_with('-') => return Ok(Validity::Expired),
            None => return Err("`ttl` must be a whole number of seconds".to_owned()),
            Some(0) => return Ok(Validity::Active),
            Some(UNIX_SECONDS_MIN..) => time("ttl")?,
            Some(ttl) if key.get("created_at").is_present() => time("created_at")? + ttl,
            Some(ttl) => {
                let note = "the key has no `created_at`, so its `ttl` starts now";
                self.imported.notes.push(entry.note(note));
                self.now + ttl
            }
        };
        Ok(Validity::until(expiry, self.now))
    }

    /// Counts the fields of an entity that are not `known`, for one note about each name.
    fn note_others(&mut self, kind: &str, path: &KeyPath<'_>, entity: Field<'_>, known: &[&str]) {
        for name in entity.others(known) {
            let first = || (self.document.locate(&path.key(name)).line, 0);
            self.skipped.entry(format!("{kind} `{}`", excerpt(name))).or_insert_with(first).1 += 1;
        }
    }

    fn note(&mut self, path: &KeyPath<'_>, text: &str) {
        self.imported.notes.push(format!("line {}: {text}", self.document.locate(path).line));
    }

    fn finish(self, source: &str) -> Result<KeyFile, Report> {
        let Self { consumers, skipped, mut issues, mut imported, .. } = self;
        for Consumer { line, metadata, .. } in consumers.iter().filter(|one| !one.has_keys) {
            let client = excerpt(&metadata.client);
            imported
                .notes
                .push(format!("line {line}: skipped consumer `{client}`, which has no API key"));
        }
        for (field, (line, count)) in skipped {
            let others = if count > 1 { format!(" ({count} occurrences)") } else { String::new() };
            imported.notes.push(format!("line {line}: skipped unsupported {field}{others}"));
        }
        if !imported.has_keys() && issues.as_slice().is_empty() {
            let message = "no API keys found: expected `consumers` with `keyauth_credentials`";
            issues.push(Issue::with_file(source, message));
        }
        imported.finish(source, issues)
    }
}
