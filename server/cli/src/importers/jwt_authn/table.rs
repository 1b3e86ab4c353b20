//! A list of Envoy's decisions in which the first match wins.
//!
//! Envoy decides in layers: by virtual host, by route, and then by rule. A table flattens them. It is
//! built from its end, and its last entry matches every request.

use std::collections::VecDeque;

use super::requests::Requests;
use super::requirement::Auth;
use super::route_match::Selector;

/// Entries are compared in pairs, and layers multiply their number.
const ENTRIES_MAX: usize = 2_000;

/// What a request needs.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Access {
    Open,
    Jwt(Auth),
    /// Envoy's router forwards the request nowhere.
    Refused,
    /// The request is denied, for this reason.
    Unconverted(String),
}

#[derive(Clone, Debug)]
pub(super) struct Entry {
    /// The names of the virtual host, route and rule that it comes from.
    pub(super) id: String,
    pub(super) requests: Requests,
    pub(super) access: Access,
}

#[derive(Clone)]
pub(super) struct Table {
    entries: VecDeque<Entry>,
    /// Whether Envoy reads `Host` as Tollgate does.
    normalizes_host: bool,
}

impl Table {
    /// One decision for all requests.
    pub(super) fn new(id: &str, access: Access, normalizes_host: bool) -> Self {
        let entry = Entry { id: id.to_owned(), requests: Requests::default(), access };
        Self { entries: VecDeque::from([entry]), normalizes_host }
    }

    /// The decisions for requests that bypass the filter. Only Envoy's router can refuse those.
    pub(super) fn without_filter(&self) -> Self {
        let mut entries = VecDeque::<Entry>::new();
        for entry in self.entries.iter().rev() {
            let access = match entry.access {
                Access::Refused => Access::Refused,
                _ => Access::Open,
            };
            // An entry that agrees with the only later one changes nothing.
            if entries.len() != 1 || entries[0].access != access {
                let requests = entry.requests.clone();
                entries.push_front(Entry { id: String::new(), requests, access });
            }
        }
        Self { entries, normalizes_host: self.normalizes_host }
    }

    /// Lets `inner` decide the requests of `selector`, before all present entries.
    pub(super) fn prepend(
        &mut self,
        id: &str,
        selector: &Selector,
        inner: &Self,
    ) -> Result<(), String> {
        // An exception goes where it would have gone without this selector.
        let mut layers = vec![(&selector.requests, inner.within(id, &selector.requests))];
        for exception in &selector.exceptions {
            if let Some(requests) = selector.requests.intersect(exception) {
                layers.push((exception, self.within(id, &requests)));
            }
        }
        for (requests, mut entries) in layers {
            if !requests.hosts.is_empty() && !self.normalizes_host {
                entries.iter_mut().for_each(|entry| self.deny_if_host_evades_guard(entry));
            }
            for entry in entries.into_iter().rev() {
                if entry.requests == Requests::default() {
                    self.entries.clear();
                }
                self.entries.push_front(entry);
            }
            if self.entries.len() > ENTRIES_MAX {
                return Err(format!(
                    "the filter needs more than {ENTRIES_MAX} routes; import its rules or virtual \
                     hosts in parts"
                ));
            }
        }
        Ok(())
    }

    /// The entries, narrowed to `requests`.
    fn within(&self, id: &str, requests: &Requests) -> Vec<Entry> {
        let mut narrowed = Vec::new();
        for entry in &self.entries {
            if let Some(requests) = requests.intersect(&entry.requests) {
                let id = format!("{id}.{}", entry.id).trim_matches('.').to_owned();
                narrowed.push(Entry { id, requests, access: entry.access.clone() });
            }
            if entry.requests.covers(requests) {
                break;
            }
        }
        narrowed
    }

    /// For Envoy, `shop.example:1` is not `shop.example`, so a client can choose the entries for
    /// other hosts. Tollgate must not give such a request the laxer access of `shop.example`.
    fn deny_if_host_evades_guard(&self, entry: &mut Entry) {
        if matches!(entry.access, Access::Refused | Access::Unconverted(_)) {
            return;
        }
        let for_any_host = self.entries.iter().filter(|it| it.requests.hosts.is_empty());
        let is_other_guard = |access: &&Access| {
            **access != entry.access && !matches!(access, Access::Open | Access::Refused)
        };
        if possible_access(&entry.requests, for_any_host).iter().any(is_other_guard) {
            entry.access = Access::Unconverted(
                "Envoy guards its host differently if it is sent with a port or a final dot, which \
                 Tollgate ignores; set `strip_any_host_port` and `strip_trailing_host_dot` in Envoy"
                    .to_owned(),
            );
        }
    }

    /// The entries, without unconverted conditions. One that could change a decision denies.
    pub(super) fn resolve(self) -> Vec<Entry> {
        let mut resolved = VecDeque::new();
        for mut entry in self.entries.into_iter().rev() {
            if let Some(condition) = entry.requests.unconverted.take() {
                let otherwise = possible_access(&entry.requests, &resolved);
                if otherwise.iter().all(|access| **access == entry.access) {
                    continue;
                }
                entry.access = Access::Unconverted(format!("{condition} cannot be converted"));
            }
            resolved.push_front(entry);
        }
        resolved.into()
    }
}

/// The access of each of the `entries` that may decide one of `requests`.
pub(super) fn possible_access<'a>(
    requests: &Requests,
    entries: impl IntoIterator<Item = &'a Entry>,
) -> Vec<&'a Access> {
    let mut found = Vec::new();
    for entry in entries {
        if entry.requests.intersect(requests).is_some() {
            found.push(&entry.access);
        }
        if entry.requests.covers(requests) {
            break;
        }
    }
    found
}
