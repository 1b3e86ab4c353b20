//! Parses a check into a core plan, as a node does.

use tollgate_core::descriptor::{Charge, Descriptor, Entry, HITS_MAX, Override, Request};
use tollgate_core::key::{Key, KeySecret};
use tollgate_core::limit::{Bound, Limit, Quota};
use tollgate_core::plan::{Item, Label, Operation, Plan};
use tollgate_proto::v1::subject::Kind;
use tollgate_proto::v1::{ParsedSubject, Subject};

use super::config::{FakeConfig, named_limit};
use super::{BOUNDS, bad_request, refused};
use crate::{Check, Error};

/// An owned check that the core's types borrow from.
pub(super) struct ParsedCheck<'a> {
    pub(super) subject: Option<&'a Subject>,
    domain: String,
    parts: Vec<Part>,
    hits: u64,
    pub(super) is_atomic: bool,
}

/// A descriptor: its entries, the limit that it matches, and hits of its own.
type Part = (Vec<(String, String)>, Option<(Limit, Quota)>, Option<u64>);

impl<'a> ParsedCheck<'a> {
    pub(super) fn parse(
        check: &'a Check,
        config: &FakeConfig,
        secret: &KeySecret,
    ) -> Result<Self, Error> {
        let subject = check.request.subject.as_ref();
        let set =
            config.limit_set(subject, secret).map_err(|error| bad_request(error.to_string()))?;
        let read =
            ParsedSubject::parse(subject, check.request.hits, &BOUNDS, &set).map_err(refused)?;
        let descriptors = read.descriptors();
        let request = read.request(&descriptors);
        let kind = subject.and_then(|subject| subject.kind.as_ref());
        let part = |descriptor: &Descriptor<'_>| {
            let pair = |entry: &Entry<'_>| (entry.key.to_owned(), entry.value.to_owned());
            let entries: Vec<_> = descriptor.entries.iter().map(pair).collect();
            let own = descriptor.charge.map(|(Charge::Hits(hits) | Charge::Refund(hits))| hits);
            (entries, find_limit(kind, request.domain, descriptor, config), own)
        };
        let parts: Vec<Part> = descriptors.iter().map(part).collect();
        for (_, matched, _) in &parts {
            if let Some((_, quota)) = matched
                && quota.limit > HITS_MAX
            {
                let why =
                    format!("the fake has a limit of {}; use at most {HITS_MAX}", quota.limit);
                return Err(Error::Misconfigured { what: "limit".to_owned(), why });
            }
        }
        Ok(Self {
            subject,
            domain: request.domain.to_owned(),
            parts,
            hits: request.hits_addend,
            is_atomic: !matches!(kind, Some(Kind::Descriptors(_))),
        })
    }

    /// Calls `then` with the plan; `charge` maps each operation's hits to its charge.
    pub(super) fn with_plan<R>(
        &self,
        secret: &KeySecret,
        charge: fn(u64) -> Charge,
        then: impl FnOnce(&Plan<'_>, &Request<'_>) -> R,
    ) -> R {
        let entries: Vec<_> = self.parts.iter().map(|(entries, ..)| borrowed(entries)).collect();
        let descriptors: Vec<_> = self
            .parts
            .iter()
            .zip(&entries)
            .map(|((_, _, own), entries)| Descriptor {
                entries,
                limit_override: None,
                charge: own.map(charge),
            })
            .collect();
        let mut plan = Plan::default();
        for ((_, matched, own), entries) in self.parts.iter().zip(&entries) {
            let Some((limit, quota)) = matched else {
                plan.items.push(Item::Unmatched);
                continue;
            };
            let at = plan.operations.len();
            plan.items.push(Item::Counted(at..at + 1));
            plan.operations.push(Operation {
                key: self.key(secret, entries, quota),
                quota: *quota,
                charge: charge(own.unwrap_or(self.hits)),
                domain: secret.domain_tag(&self.domain),
                limit: Some(limit),
                label: Label { domain: &self.domain, entries, named: None },
                first_shared: None,
                quota_mode: limit.quota_mode,
                tier: None,
            });
        }
        then(
            &plan,
            &Request { domain: &self.domain, descriptors: &descriptors, hits_addend: self.hits },
        )
    }

    fn key(&self, secret: &KeySecret, entries: &[Entry<'_>], quota: &Quota) -> Key {
        let mut key = secret.hasher(&self.domain);
        entries.iter().for_each(|entry| key.entry(*entry));
        key.finish(quota.shape(0))
    }
}

/// The limit that counts a descriptor, if one does.
fn find_limit(
    kind: Option<&Kind>,
    domain: &str,
    descriptor: &Descriptor<'_>,
    config: &FakeConfig,
) -> Option<(Limit, Quota)> {
    match (kind?, descriptor.limit_override) {
        (Kind::Limit(_) | Kind::Limits(_), _) => {
            let name = descriptor.entries.first()?.value;
            let quota = *config.limits.get(name)?;
            Some((named_limit(name, quota), quota))
        }
        (Kind::Inline(_), Some(Override::Inline(quota))) => Some(unnamed("inline", quota)),
        (Kind::Inline(_), _) => None,
        (Kind::Descriptors(_), _) => {
            let keys = descriptor.entries.iter().map(|entry| entry.key.to_owned());
            let keys: Vec<String> = keys.collect();
            let quota = *config.rules.get(&(domain.to_owned(), keys))?;
            Some(unnamed("rule", quota))
        }
    }
}

fn unnamed(path: &str, quota: Quota) -> (Limit, Quota) {
    (Limit::new(Bound::Limited(quota), path.into()), quota)
}

fn borrowed(entries: &[(String, String)]) -> Vec<Entry<'_>> {
    entries.iter().map(|(key, value)| Entry { key, value }).collect()
}
