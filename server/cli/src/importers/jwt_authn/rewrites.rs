//! Finds the parts of a request that Envoy changes, so that the client's values do not count.

use std::collections::{BTreeMap, BTreeSet};

use super::Field;
use super::filters::{FILTER_NAME, Filter};

/// Starts of the names of headers that Envoy sets itself, and that a client could send to Tollgate.
const ENVOYS_HEADERS: [&str; 3] = ["x-envoy-", "x-forwarded-", "x-request-id"];

/// The filters that leave the headers of a request as they are.
const READING_FILTERS: [&str; 7] =
    ["cors", "csrf", "fault", "grpc_stats", "health_check", "rbac", "router"];

/// What Envoy may have changed when it evaluates a condition.
#[derive(Default)]
pub(super) struct Rewrites {
    /// The headers that Envoy fills from a JWT, and that upstreams therefore trust.
    pub(super) from_jwt: BTreeSet<String>,
    /// The headers that Envoy strips or sets before the filter.
    earlier: BTreeSet<String>,
    /// An earlier extension, such as a Lua script, whose settings do not tell what it changes.
    opaque_extension: Option<String>,
    pub(super) changes_query: bool,
}

impl Rewrites {
    pub(super) fn new(filter: &Filter<'_>) -> Self {
        let mut rewrites = Self { from_jwt: provider_headers(filter), ..Self::default() };
        rewrites.from_jwt.extend(derived_headers(filter));
        for name in filter.routes.get("internal_only_headers").repeated() {
            rewrites.earlier.insert(name.scalar().to_ascii_lowercase());
        }
        for entry in filter.manager.get("early_header_mutation_extensions").repeated() {
            if is_kind(entry, "header_mutation") {
                rewrites.add_mutations(entry, entry, "mutations");
            } else {
                rewrites.opaque_extension = Some(entry.get("name").scalar());
            }
        }
        for entry in filter.manager.get("http_filters").repeated() {
            if entry.is_same(filter.entry) {
                break;
            }
            if is_kind(entry, "header_mutation") {
                for settings in filter.settings_of(entry) {
                    rewrites.add_mutations(entry, settings, "request_mutations");
                }
            } else if !READING_FILTERS.iter().any(|kind| is_kind(entry, kind)) {
                rewrites.opaque_extension = Some(entry.get("name").scalar());
            }
        }
        rewrites
    }

    /// Reads the lists named `key` within the `settings` of the extension `entry`.
    fn add_mutations(&mut self, entry: Field<'_>, settings: Field<'_>, key: &str) {
        for value in settings.descendants() {
            if !value.get("query_parameter_mutations").is_empty() {
                self.changes_query = true;
            }
            for mutation in value.get(key).repeated() {
                let appended = mutation.get("append").get("header").get("key");
                if let Some(name) = mutation.get("remove").text().or(appended.text()) {
                    self.earlier.insert(name.to_ascii_lowercase());
                } else {
                    self.opaque_extension = Some(entry.get("name").scalar());
                }
            }
        }
    }

    /// Whether it is known that Envoy changes this header.
    pub(super) fn changes(&self, name: &str) -> bool {
        self.from_jwt.contains(name)
            || self.earlier.contains(name)
            || ENVOYS_HEADERS.iter().any(|start| name.starts_with(start))
    }

    /// Why a condition on this header may see another value than the client's.
    pub(super) fn doubt(&self, name: &str) -> Option<String> {
        if self.changes(name) {
            return Some("which Envoy strips or sets".to_owned());
        }
        if name.starts_with(':') || name == "host" {
            return None;
        }
        let extension = self.opaque_extension.as_ref()?;
        Some(format!("which the earlier extension `{extension}` may change"))
    }
}

/// Envoy chooses an extension by its type, and by its name only if it has no type.
fn is_kind(entry: Field<'_>, kind: &str) -> bool {
    let config = entry.get("typed_config");
    match config.get("type_url").text().or(config.get("@type").text()) {
        Some(url) => url.contains(&format!(".{kind}.v")),
        None => entry.get("name").scalar() == format!("envoy.filters.http.{kind}"),
    }
}

/// The headers that the filter itself writes.
fn provider_headers(filter: &Filter<'_>) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for (_, provider) in filter.config.get("providers").entries() {
        names.insert(provider.get("forward_payload_header").scalar());
        for claim in provider.get("claim_to_headers").repeated() {
            names.insert(claim.get("header_name").scalar());
        }
    }
    for value in filter.config.descendants() {
        let extraction = value.get("extract_only_without_validation");
        if extraction.is_present() {
            let name = extraction.get("verification_status_header").text();
            let name = name.filter(|name| !name.is_empty());
            names.insert(name.unwrap_or("x-jwt-signature-verified").to_owned());
        }
    }
    names.remove("");
    names.iter().map(|name| name.to_ascii_lowercase()).collect()
}

/// The headers that routes and other filters fill from the filter's metadata or headers, also by
/// way of each other.
pub(super) fn derived_headers(filter: &Filter<'_>) -> BTreeSet<String> {
    let mut additions = Vec::new();
    for owner in [filter.routes, filter.manager.get("http_filters")] {
        for value in owner.descendants() {
            additions.extend(value.get("request_headers_to_add").repeated());
            for mutation in value.get("request_mutations").repeated() {
                additions.push(mutation.get("append"));
            }
        }
    }
    let mut pending = Vec::from_iter(provider_headers(filter));
    let mut derived = BTreeSet::new();
    let mut readers = BTreeMap::<String, Vec<String>>::new();
    for addition in additions {
        let name = addition.get("header").get("key").scalar().to_ascii_lowercase();
        if name.is_empty() {
            continue;
        }
        if addition.mentions(FILTER_NAME) {
            derived.insert(name.clone());
            pending.push(name.clone());
        }
        for source in operands(&addition.get("header").get("value").scalar()) {
            if source != name {
                readers.entry(source).or_default().push(name.clone());
            }
        }
    }
    while let Some(source) = pending.pop() {
        for name in readers.remove(&source).unwrap_or_default() {
            derived.insert(name.clone());
            pending.push(name);
        }
    }
    derived
}

/// The words that may name a header in a format such as `%REQ(a?b)%` or
/// `%CEL(request.headers['a'])%`.
fn operands(format: &str) -> Vec<String> {
    let Some((_, commands)) = format.split_once('%') else { return Vec::new() };
    let is_separator = |letter: char| !letter.is_ascii_alphanumeric() && !"-_.".contains(letter);
    commands.split(is_separator).map(str::to_ascii_lowercase).collect()
}
