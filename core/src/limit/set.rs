//! All limits of a node, by domain: what one load of the configuration yields.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Limit, NAMED_DOMAIN, NAMED_KEY, Node, Rules};
use crate::entry::Entry;
use crate::key::{DomainTag, KeyHasher, KeySecret};
use crate::limit::INLINE_DOMAIN;

/// Per-domain options.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// A request charges all of its limits or, if it is denied, none; otherwise each limit counts
    /// by itself, as the reference service does.
    pub atomic: bool,
    /// The rate-limit headers of responses. `None` selects the node's default.
    pub headers: Option<HeaderStyle>,
}

/// Which rate-limit headers a client receives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HeaderStyle {
    /// None.
    #[default]
    Off,
    /// `RateLimit-Limit`, `RateLimit-Remaining`, `RateLimit-Reset` in seconds: the reference
    /// service's, after early drafts of the IETF.
    RateLimit,
    /// `X-RateLimit-…` with the reset in seconds from now.
    XRateLimit,
    /// `X-RateLimit-…` with the reset in seconds since the UNIX epoch.
    XRateLimitEpoch,
    /// `RateLimit-Policy` and `RateLimit` as structured fields
    /// (draft-ietf-httpapi-ratelimit-headers-11).
    Draft11,
}

/// A scope of rules.
#[derive(Clone, Debug)]
pub struct Domain {
    name: Arc<str>,
    tag: DomainTag,
    key: KeyHasher,
    /// The domain's options.
    pub options: Options,
    /// The first level of the descriptor tree.
    pub rules: Rules,
}

impl Domain {
    /// The domain's name; never empty.
    pub fn name(&self) -> &Arc<str> {
        &self.name
    }

    /// The store share for the domain's buckets that belong to no configured limit.
    pub fn tag(&self) -> DomainTag {
        self.tag
    }

    /// A key hasher seeded with the domain.
    pub fn key_hasher(&self) -> KeyHasher {
        self.key.clone()
    }
}

/// Every domain of one loaded configuration.
#[derive(Clone, Debug)]
pub struct LimitSet {
    domains: BTreeMap<Arc<str>, Domain>,
    named_key: KeyHasher,
    inline_key: KeyHasher,
    inline_tag: DomainTag,
    limits: u32,
    /// The share of each limit, by id.
    tags: Vec<DomainTag>,
}

impl LimitSet {
    /// A set of named trees, with the secret that their buckets' keys are hashed with.
    pub fn new(
        domains: impl IntoIterator<Item = (Arc<str>, Rules, Options)>,
        secret: &KeySecret,
    ) -> Self {
        let mut set = Self {
            domains: BTreeMap::new(),
            named_key: secret.hasher(NAMED_DOMAIN),
            inline_key: secret.inline_hasher(),
            inline_tag: secret.domain_tag(INLINE_DOMAIN),
            limits: 0,
            tags: Vec::new(),
        };
        for (name, mut rules, options) in domains {
            assign_ids(&mut rules, &mut set.limits, false);
            push_tags(&rules, &name, secret, &mut set.tags);
            let (tag, key) = (secret.domain_tag(&name), secret.hasher(&name));
            let domain = Domain { name: Arc::clone(&name), tag, key, options, rules };
            set.domains.insert(name, domain);
        }
        set
    }

    /// The domain of this name.
    pub fn domain(&self, name: &str) -> Option<&Domain> {
        self.domains.get(name)
    }

    /// A key hasher for named limits.
    pub fn named_key_hasher(&self) -> KeyHasher {
        self.named_key.clone()
    }

    /// The share of the store that a limit's buckets count against.
    pub fn tag(&self, limit: &Limit) -> DomainTag {
        self.tags.get(limit.id as usize).copied().unwrap_or(self.inline_tag)
    }

    /// A key hasher for inline limits, disjoint from every domain, and their common store share.
    pub fn inline_key_hasher(&self) -> (KeyHasher, DomainTag) {
        (self.inline_key.clone(), self.inline_tag)
    }

    /// The keys by which the named limit of this name counts, in their order.
    pub fn named_limit_keys(&self, name: &str) -> Option<Vec<&str>> {
        let entry = Entry { key: NAMED_KEY, value: name };
        let mut node = self.domain(NAMED_DOMAIN)?.rules.find(&[entry], |_| ())?.node;
        let mut by = Vec::new();
        while node.limits.is_empty() {
            node = node.rules.nodes().first()?;
            by.push(&*node.key);
        }
        Some(by)
    }

    /// All domains, by name.
    pub fn domains(&self) -> impl ExactSizeIterator<Item = &Domain> {
        self.domains.values()
    }

    /// All limits with their domains, by domain and then in the order of the files. The numbers of
    /// the limits count up in this order only within a domain.
    pub fn limits(&self) -> impl Iterator<Item = (&Domain, &Limit)> {
        self.domains.values().flat_map(|domain| {
            let mut all = Vec::new();
            collect(&domain.rules, &mut all);
            all.into_iter().map(move |limit| (domain, limit))
        })
    }

    /// The number of limits, which exceeds every [`Limit::id`].
    pub fn limit_count(&self) -> usize {
        self.limits as usize
    }
}

/// Assigns limit ids, and marks limits whose statistics name depends on the request.
fn assign_ids(rules: &mut Rules, next: &mut u32, above_shows_value: bool) {
    for node in rules.nodes_mut() {
        let shows_value = above_shows_value || node.value_to_metric;
        for limit in &mut node.limits {
            limit.id = *next;
            limit.has_dynamic_stats = shows_value || node.detailed_metric;
            *next = next.saturating_add(1);
        }
        assign_ids(&mut node.rules, next, shows_value);
    }
}

/// Appends each limit's share, in id order. A limit that uses a named limit's buckets gets that
/// limit's share.
fn push_tags(rules: &Rules, domain: &str, secret: &KeySecret, tags: &mut Vec<DomainTag>) {
    for Node { limits, rules, .. } in rules.nodes() {
        tags.extend(limits.iter().map(|limit| match (&limit.named, &limit.name) {
            (Some(named), _) => secret.limit_tag(NAMED_DOMAIN, &named.name),
            (None, Some(name)) if domain == NAMED_DOMAIN => secret.limit_tag(NAMED_DOMAIN, name),
            _ => secret.limit_tag(domain, &limit.path),
        }));
        push_tags(rules, domain, secret, tags);
    }
}

fn collect<'a>(rules: &'a Rules, all: &mut Vec<&'a Limit>) {
    for Node { limits, rules, .. } in rules.nodes() {
        all.extend(limits);
        collect(rules, all);
    }
}
