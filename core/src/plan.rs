//! Plans a request's charges: one item per descriptor, and the operations for each.
//!
//! Planning spends nothing and knows no time, so `explain` and the decision share it.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use arrayvec::ArrayString;

use crate::descriptor::{Charge, Descriptor, Entry, INLINE_DOMAIN, Override, Request};
use crate::key::{DomainTag, Key};
use crate::limit::{
    Bound, Domain, Excess, Limit, LimitSet, NAMED_DOMAIN, NamedLimitRef, Quota, RuleMatch,
};

/// Maximum length of a stored label, in bytes.
pub const LABEL_BYTES_MAX: usize = 256;

/// Replaces the domain in the labels of inline limits.
pub const INLINE_LABEL: &str = "(inline)";

/// One charge of one bucket.
#[derive(Clone, Copy, Debug)]
pub struct Operation<'a> {
    /// The bucket's key.
    pub key: Key,
    /// The quota to enforce.
    pub quota: Quota,
    /// Hits to spend, peek or refund.
    pub charge: Charge,
    /// Whose share of the store a new bucket counts against.
    pub domain: DomainTag,
    /// The configured limit; absent where the caller supplied its own.
    pub limit: Option<&'a Limit>,
    /// The key in readable form.
    pub label: Label<'a>,
    /// The pattern that stands for the value of the first entry in the key, if buckets share one.
    pub first_shared: Option<&'a str>,
}

impl Operation<'_> {
    /// Whether it returns hits to a named limit's counter. An override in the domain of named
    /// limits reaches that counter too, if it has the same window.
    pub fn is_named_refund(&self) -> bool {
        matches!(self.charge, Charge::Refund(_))
            && (self.label.named.is_some() || self.label.domain == NAMED_DOMAIN)
    }
}

/// The readable form of a key; rendered only when a bucket is created.
#[derive(Clone, Copy, Debug)]
pub struct Label<'a> {
    /// The domain.
    pub domain: &'a str,
    /// The entries as the caller sent them.
    pub entries: &'a [Entry<'a>],
    /// The named limit that owns the bucket. If set, its descriptor is rendered instead.
    pub named: Option<&'a NamedLimitRef>,
}

/// Precedes each entry in a label.
const ENTRY: char = '\u{1e}';
/// Separates an entry's key and value.
const VALUE: char = '\u{1f}';
/// Terminates an incomplete label.
const TRUNCATED: char = '\u{18}';

impl<'a> Label<'a> {
    /// Renders at most [`LABEL_BYTES_MAX`] bytes for [`Label::parse`]. A label that is longer or
    /// contains separators is truncated or marked, and can then only be displayed.
    pub fn to_text(&self) -> Box<str> {
        let mut text = String::with_capacity(64);
        let entries = match self.named {
            None => {
                text.push_str(self.domain);
                push_entries(&mut text, self.entries.iter().copied())
            }
            Some(named) => {
                text.push_str(NAMED_DOMAIN);
                push_entries(&mut text, named.entries(self.entries))
            }
        };
        let separators = text.bytes().filter(|byte| matches!(byte, 0x18 | 0x1e | 0x1f)).count();
        let is_complete = text.len() < LABEL_BYTES_MAX && separators == 2 * entries;
        if !is_complete {
            text.truncate(text.floor_char_boundary(LABEL_BYTES_MAX - TRUNCATED.len_utf8()));
            text.push(TRUNCATED);
        }
        text.into_boxed_str()
    }

    /// The same text as [`Self::to_text`], without an allocation.
    pub fn to_inline(&self) -> ArrayString<LABEL_BYTES_MAX> {
        match self.named {
            None => inline_label(self.domain, self.entries.iter().copied()),
            Some(named) => inline_label(NAMED_DOMAIN, named.entries(self.entries)),
        }
    }

    /// Parses a complete label into domain and entries.
    pub fn parse(text: &'a str) -> Option<(&'a str, Vec<Entry<'a>>)> {
        if text.ends_with(TRUNCATED) {
            return None;
        }
        let mut parts = text.split(ENTRY);
        let domain = parts.next()?;
        let entry = |part: &'a str| {
            let (key, value) = part.split_once(VALUE)?;
            Some(Entry { key, value })
        };
        Some((domain, parts.map(entry).collect::<Option<Vec<_>>>()?))
    }

    /// The label's domain, or a prefix of it if truncated.
    pub fn domain_of(text: &str) -> &str {
        text.split([ENTRY, TRUNCATED]).next().unwrap_or_default()
    }

    /// Whether a label belongs to `domain`. A truncated domain matches by prefix.
    pub fn is_in_domain(text: &str, domain: &str) -> bool {
        let prefix_len = domain.floor_char_boundary(LABEL_BYTES_MAX - TRUNCATED.len_utf8());
        let rest = text.strip_prefix(&domain[..prefix_len]);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with([ENTRY, TRUNCATED]))
    }

    /// A label's text for people: `domain key=value key=value`, with `…` where something is cut.
    pub fn printable(text: &str) -> String {
        let render = |c: char| match c {
            ENTRY => ' ',
            VALUE => '=',
            TRUNCATED => '…',
            c if is_unprintable(c) => char::REPLACEMENT_CHARACTER,
            c => c,
        };
        text.chars().map(render).collect()
    }
}

/// Whether a terminal may interpret the character: controls, line separators and bidirectional
/// formatting.
pub fn is_unprintable(c: char) -> bool {
    let is_bidi = matches!(c,
        '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    c.is_control() || matches!(c, '\u{2028}' | '\u{2029}') || is_bidi
}

/// Adds entries until the text is full; returns how many it added.
fn push_entries<'e>(text: &mut String, entries: impl Iterator<Item = Entry<'e>>) -> usize {
    let mut count = 0;
    for entry in entries {
        if text.len() >= LABEL_BYTES_MAX {
            break;
        }
        text.push(ENTRY);
        text.push_str(entry.key);
        text.push(VALUE);
        text.push_str(entry.value);
        count += 1;
    }
    count
}

fn inline_label<'e>(
    domain: &'e str,
    entries: impl Iterator<Item = Entry<'e>>,
) -> ArrayString<LABEL_BYTES_MAX> {
    let mut text = ArrayString::new();
    let mut is_complete = true;
    let parts = entries.flat_map(|entry| [(Some(ENTRY), entry.key), (Some(VALUE), entry.value)]);
    for (separator, part) in [(None, domain)].into_iter().chain(parts) {
        // The last byte is kept for the mark.
        let room = (LABEL_BYTES_MAX - 1 - text.len()).checked_sub(usize::from(separator.is_some()));
        let Some(room) = room else {
            is_complete = false;
            break;
        };
        separator.into_iter().for_each(|separator| text.push(separator));
        text.push_str(&part[..part.floor_char_boundary(room)]);
        is_complete &= part.len() <= room && !part.contains([ENTRY, VALUE, TRUNCATED]);
        if part.len() > room {
            break;
        }
    }
    if !is_complete {
        text.push(TRUNCATED);
    }
    text
}

/// What one descriptor matched.
#[derive(Clone, Debug, PartialEq)]
pub enum Item<'a> {
    /// No rule matched: the descriptor passes, uncounted.
    Unmatched,
    /// An unlimited rule.
    Unlimited(&'a Limit),
    /// Only limits that another limit of this request replaces.
    Replaced,
    /// The indices of the descriptor's operations in the plan.
    Counted(Range<usize>),
}

/// The limits and buckets that a request will be charged against.
#[derive(Clone, Debug, Default)]
pub struct Plan<'a> {
    /// The domain, if it is known.
    pub domain: Option<&'a Domain>,
    /// One item per descriptor, in request order.
    pub items: Vec<Item<'a>>,
    /// The charges, in the request's order.
    pub operations: Vec<Operation<'a>>,
    /// Every limit must allow the request, whatever the global quota mode says.
    pub ignores_quota_mode: bool,
}

impl<'a> Plan<'a> {
    /// Looks up every descriptor of `request`.
    pub fn new(set: &'a LimitSet, request: &Request<'a>) -> Self {
        if request.domain == INLINE_DOMAIN {
            return Self::inline(set, request);
        }
        let Some(domain) = set.domain(request.domain) else {
            let items = vec![Item::Unmatched; request.descriptors.len()];
            return Self { items, ..Self::default() };
        };
        let count = request.descriptors.len();
        let mut plan = Self {
            domain: Some(domain),
            items: Vec::with_capacity(count),
            operations: Vec::with_capacity(count),
            ignores_quota_mode: false,
        };
        let mut replaced = Vec::new();
        for descriptor in request.descriptors {
            let item = plan.look_up(set, domain, request, descriptor, &mut replaced);
            plan.items.push(item);
        }
        if !replaced.is_empty() {
            plan.drop_replaced(&replaced);
        }
        plan
    }

    /// Whether its domain charges all operations or none.
    #[inline]
    pub fn is_atomic(&self) -> bool {
        self.domain.is_some_and(|domain| domain.options.atomic)
    }

    /// Lets limits that have a `wait` queue the request, for at most `max`.
    #[cold]
    pub fn allow_waiting(&mut self, max: Duration) {
        for Operation { quota, limit, .. } in &mut self.operations {
            if let Some(limit) = limit.filter(|_| !quota.is_unlimited()) {
                quota.excess = Excess::queue(limit.wait.min(max));
            }
        }
    }

    /// Lets limits that have `overdraft` record the hits that they deny.
    #[inline]
    pub fn allow_overdraft(&mut self) {
        for Operation { quota, limit, .. } in &mut self.operations {
            if limit.is_some_and(|limit| limit.overdraft) {
                *quota = quota.with_overdraft();
            }
        }
    }

    /// Plans each descriptor against its inline limit; one without a limit is denied.
    fn inline(set: &LimitSet, request: &Request<'a>) -> Self {
        let mut plan = Self::default();
        for descriptor in request.descriptors {
            let at = plan.operations.len();
            let Some(Override::Inline(quota)) = descriptor.limit_override else {
                plan.items.push(Item::Counted(at..at));
                continue;
            };
            let quota = Quota { counts_refused: false, ..quota };
            let (mut key, domain) = set.inline_key_hasher();
            descriptor.entries.iter().for_each(|entry| key.entry(*entry));
            let key = key.finish(quota.shape(0));
            let charge = request.charge_of(descriptor);
            let label = Label { domain: INLINE_LABEL, entries: descriptor.entries, named: None };
            let (limit, first_shared) = (None, None);
            let operation = Operation { key, quota, charge, domain, limit, label, first_shared };
            plan.operations.push(operation);
            plan.items.push(Item::Counted(at..at + 1));
        }
        plan
    }

    fn look_up(
        &mut self,
        set: &LimitSet,
        domain: &'a Domain,
        request: &Request<'a>,
        descriptor: &'a Descriptor<'a>,
        replaced: &mut Vec<&'a Arc<str>>,
    ) -> Item<'a> {
        let entries = descriptor.entries;
        let charge = request.charge_of(descriptor);
        let label = Label { domain: request.domain, entries, named: None };
        let start = self.operations.len();
        if let Some(Override::PerUnit { requests_per_unit, window }) = descriptor.limit_override {
            let quota = Quota::per_window(requests_per_unit.into(), window);
            let quota = Quota { counts_refused: !domain.options.atomic, ..quota };
            let key = bucket_key(domain, entries, None, &quota, 0);
            let (domain, limit, first_shared) = (domain.tag(), None, None);
            let operation = Operation { key, quota, charge, domain, limit, label, first_shared };
            self.operations.push(operation);
            return Item::Counted(start..start + 1);
        }
        let Some(matched) = domain.rules.find(entries, |_| ()) else {
            return Item::Unmatched;
        };
        for (index, limit) in matched.node.limits.iter().enumerate() {
            replaced.extend(limit.replaces.iter());
            let Bound::Limited(quota) = limit.bound else { return Item::Unlimited(limit) };
            let quota = match descriptor.limit_override {
                Some(Override::Tier(other)) if other.shape(0) == quota.shape(0) => other,
                _ => quota,
            };
            let quota = Quota { counts_refused: !domain.options.atomic, ..quota };
            let (key, label, first_shared) = match &limit.named {
                None => {
                    let key = bucket_key(domain, entries, Some(&matched), &quota, index as u8);
                    (key, label, matched.shared(0))
                }
                Some(named) => {
                    let mut key = set.named_key_hasher();
                    named.entries(entries).for_each(|entry| key.entry(entry));
                    let key = key.finish(quota.shape(0));
                    (key, Label { named: Some(named), ..label }, None)
                }
            };
            let (domain, limit) = (set.tag(limit), Some(limit));
            let operation = Operation { key, quota, charge, domain, limit, label, first_shared };
            self.operations.push(operation);
        }
        if start == self.operations.len() {
            return Item::Unmatched;
        }
        Item::Counted(start..self.operations.len())
    }

    /// Takes out every operation whose limit's name is in `names`. Unlimited rules stay: the
    /// reference answers the same for them, replaced or not.
    fn drop_replaced(&mut self, names: &[&Arc<str>]) {
        let is_replaced = |limit: Option<&Limit>| {
            limit.and_then(|limit| limit.name.as_ref()).is_some_and(|name| names.contains(&name))
        };
        let mut retained = Vec::with_capacity(self.operations.len());
        for item in &mut self.items {
            match item {
                Item::Counted(range) => {
                    let start = retained.len();
                    let all = &self.operations[range.clone()];
                    retained.extend(all.iter().filter(|operation| !is_replaced(operation.limit)));
                    *item = if retained.len() == start {
                        Item::Replaced
                    } else {
                        Item::Counted(start..retained.len())
                    };
                }
                Item::Unmatched | Item::Unlimited(_) | Item::Replaced => {}
            }
        }
        self.operations = retained;
    }
}

fn bucket_key(
    domain: &Domain,
    entries: &[Entry<'_>],
    matched: Option<&RuleMatch<'_>>,
    quota: &Quota,
    index: u8,
) -> Key {
    let mut key = domain.key_hasher();
    for (at, entry) in entries.iter().enumerate() {
        key.entry(matched.map_or(*entry, |matched| matched.identity(at, *entry)));
    }
    key.finish(quota.shape(index))
}

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;
