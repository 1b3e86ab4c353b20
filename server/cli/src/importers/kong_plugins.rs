//! Finds the plugins in Kong's declarative configuration, and tells which consumers they block.

use tollgate_config::{Document, KeyPath};

use super::Field;

const IP_RESTRICTION: &str = "ip-restriction";
const TERMINATION: &str = "request-termination";
pub(super) const ACL: &str = "acl";

/// The lists of an ACL, with their names before Kong 2.1.
const ALLOW: [&str; 2] = ["allow", "whitelist"];
const DENY: [&str; 2] = ["deny", "blacklist"];

/// A plugin, at any level of the file.
pub(super) struct Plugin<'a> {
    pub(super) name: &'a str,
    pub(super) line: u32,
    pub(super) scope: Scope<'a>,
    /// Whether the plugin covers every route of the file.
    is_global: bool,
    source: Field<'a>,
    /// The entry of decK's `_plugin_configs` that its own `config` extends.
    shared: Field<'a>,
}

/// The consumers that a plugin applies to.
#[derive(Clone)]
pub(super) enum Scope<'a> {
    Everybody,
    /// The consumer at this index, in which the plugin is nested.
    Nested(usize),
    /// The consumer with one of these names.
    Consumer(Vec<&'a str>),
    /// The members of the consumer group with one of these names.
    Group(Vec<&'a str>),
}

/// The plugins at the top level, and those in consumers, consumer groups, services and routes.
pub(super) fn plugins<'a>(document: &Document, root: Field<'a>) -> Vec<Plugin<'a>> {
    let mut all = Vec::new();
    let is_only = |section: &str| root.get(section).list().count() == 1;
    let mut add = |path: &KeyPath<'_>, owner: Field<'a>, scope: Scope<'a>, is_global: bool| {
        for (index, source) in owner.get("plugins").list().enumerate() {
            let has = |field| source.get(field).is_present();
            let scope = match &scope {
                Scope::Nested(_) => scope.clone(),
                _ if has("consumer") => Scope::Consumer(source.get("consumer").references()),
                _ if has("consumer_group") => {
                    Scope::Group(group_names(root, source.get("consumer_group")))
                }
                _ => scope.clone(),
            };
            all.push(Plugin {
                name: source.get("name").text().unwrap_or_default(),
                line: document.locate(&path.key("plugins").index(index)).line,
                scope,
                is_global: is_global && !has("route") && (!has("service") || is_only("services")),
                source,
                shared: root.get("_plugin_configs").get(&source.get("_config").scalar()),
            });
        }
    };
    add(&KeyPath::Root, root, Scope::Everybody, true);
    for section in ["consumers", "consumer_groups", "services", "routes"] {
        let path = KeyPath::Root.key(section);
        for (index, entity) in root.get(section).list().enumerate() {
            let (path, everybody) = (path.index(index), Scope::Everybody);
            match section {
                "consumers" => add(&path, entity, Scope::Nested(index), true),
                "consumer_groups" => add(&path, entity, Scope::Group(entity.references()), true),
                _ => add(&path, entity, everybody, section == "services" && is_only(section)),
            }
            for (index, route) in entity.get("routes").list().enumerate() {
                add(&path.key("routes").index(index), route, Scope::Everybody, false);
            }
        }
    }
    all
}

/// All names of the group that an entity refers to, since other entities may use another one.
pub(super) fn group_names<'a>(root: Field<'a>, reference: Field<'a>) -> Vec<&'a str> {
    let (given, groups) = (reference.references(), root.get("consumer_groups").list());
    let mut groups = groups.map(Field::references);
    groups.find(|names| names.iter().any(|name| given.contains(name))).unwrap_or(given)
}

impl<'a> Plugin<'a> {
    /// Whether the plugin is of a kind that blocks consumers.
    pub(super) fn may_block(&self) -> bool {
        self.is_enabled(TERMINATION) || self.is_enabled(ACL) || self.denies_networks()
    }

    /// Why the keys of a consumer that the plugin blocks are skipped, as the end of a sentence.
    pub(super) fn blocking_effect(&self) -> &'static str {
        if self.denies_networks() {
            "denies the consumer some addresses, but a key can only list allowed ones; block them \
             with `tollgate blocks`, remove the `deny` list, and import again"
        } else {
            "blocks the consumer"
        }
    }

    /// Whether a consumer in the plugin's scope that has these consumer groups is affected.
    pub(super) fn covers(&self, groups: &[&str]) -> bool {
        match &self.scope {
            Scope::Group(names) => names.iter().any(|name| groups.contains(name)),
            _ => true,
        }
    }

    /// Whether the plugin restricts the addresses of certain consumers, and not those of routes.
    fn restricts_consumers(&self) -> bool {
        self.is_enabled(IP_RESTRICTION) && !matches!(self.scope, Scope::Everybody)
    }

    fn denies_networks(&self) -> bool {
        self.restricts_consumers() && DENY.iter().any(|name| !self.config(name).is_empty())
    }

    /// Whether the plugin has this name and is enabled.
    pub(super) fn is_enabled(&self, name: &str) -> bool {
        self.name == name && self.source.get("enabled").scalar() != "false"
    }

    /// Whether the plugin rejects a consumer in its scope that has these consumer groups and ACL
    /// groups. `acls` are the file's enabled ACL plugins.
    ///
    /// A termination blocks a consumer even if it covers only some routes, because the imported key
    /// would open them. One for everybody takes routes out of service, and says nothing about keys.
    pub(super) fn blocks(&self, groups: &[&str], roles: &[String], acls: &[&Self]) -> bool {
        match &self.scope {
            _ if !self.covers(groups) => false,
            _ if self.denies_networks() => true,
            Scope::Everybody if self.name == TERMINATION => false,
            // With a trigger, it acts only on requests that ask for it.
            _ if self.name == TERMINATION => self.config("trigger").is_empty(),
            _ if !self.is_global => false,
            _ if self.lists(DENY, groups, roles) == Some(true) => true,
            // The ACL of a service or route replaces the global one, and may admit others.
            _ => !acls.iter().any(|acl| acl.admits(groups, roles)),
        }
    }

    fn admits(&self, groups: &[&str], roles: &[String]) -> bool {
        self.lists(ALLOW, groups, roles).unwrap_or(true)
            && !self.lists(DENY, groups, roles).unwrap_or(false)
    }

    /// Whether a list of an ACL has one of the groups; `None` if the ACL has no such list.
    fn lists(&self, names: [&str; 2], groups: &[&str], roles: &[String]) -> Option<bool> {
        let list = names.map(|name| self.config(name)).into_iter().find(|list| !list.is_empty())?;
        let includes_groups = self.config("include_consumer_groups").is_true();
        let is_member = |group: String| {
            roles.contains(&group) || (includes_groups && groups.contains(&&*group))
        };
        Some(list.list().map(Field::scalar).any(is_member))
    }

    fn config(&self, name: &str) -> Field<'a> {
        let own = self.source.get("config").get(name);
        if own.is_present() { own } else { self.shared.get(name) }
    }

    /// The networks to which the plugin confines the consumers that it covers.
    pub(super) fn networks(&self) -> Vec<String> {
        if !self.restricts_consumers() {
            return Vec::new();
        }
        ALLOW.into_iter().flat_map(|name| self.config(name).list()).map(Field::scalar).collect()
    }

    /// The plugin's replacement in Tollgate, as the end of a sentence.
    pub(super) fn help(&self) -> &'static str {
        match (self.name, &self.scope) {
            (name, Scope::Nested(_) | Scope::Consumer(_)) if name.starts_with("rate-limiting") => {
                "; set a client's own quota with `tollgate keys update ID --limit LIMIT=RATE`"
            }
            (IP_RESTRICTION, Scope::Everybody) => {
                "; it belongs to routes, so check the client's address in each route's `allow`"
            }
            (IP_RESTRICTION, _) => "; its keys get its `allow` list as their networks",
            (ACL, _) => {
                "; ACL groups become roles, so check `identity.roles` in each route's `allow`"
            }
            _ => "",
        }
    }
}
