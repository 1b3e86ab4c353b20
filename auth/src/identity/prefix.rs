//! The prefix that keeps a provider's users or clients apart from those of other providers.
//!
//! A name is unique only at its source (RFC 7519 §4.1.2), but counters, records and upstreams know
//! a caller by its name alone.

use crate::ValueError;

/// What precedes a provider's names of users, or of clients.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamePrefix {
    /// `None` if the file sets none. An empty text shares the names with other providers.
    text: Option<Box<str>>,
    /// The longer prefixes of other providers, whose names this one must not produce.
    foreign: Vec<Box<str>>,
}

impl NamePrefix {
    /// Stands for the tenant in a token's `iss`.
    pub const TENANT: &str = "{tenantid}";

    /// The prefix as the file has it.
    pub fn new(text: Option<&str>) -> Self {
        Self { text: text.map(Into::into), foreign: Vec::new() }
    }

    /// Whether the file sets it, even to the empty text.
    pub const fn is_set(&self) -> bool {
        self.text.is_some()
    }

    /// Whether the file sets it to the empty text, so that equal names are one caller.
    pub fn is_shared(&self) -> bool {
        self.text.as_deref() == Some("")
    }

    /// The prefix as the file has it; empty if it sets none.
    pub fn text(&self) -> &str {
        self.text.as_deref().unwrap_or_default()
    }

    /// The starts of the names that it leaves to other providers.
    pub fn foreign(&self) -> &[Box<str>] {
        &self.foreign
    }

    /// The text with which all of the provider's names start.
    pub fn start(&self) -> &str {
        let text = self.text();
        text.split_once(Self::TENANT).map_or(text, |(start, _)| start)
    }

    /// Leaves the names that start with `other` to the provider that has this prefix. Otherwise an
    /// issuer without a prefix could pose as any other, by calling a user `corp:ann`.
    pub fn yield_to(&mut self, other: &str) {
        if !self.is_shared() && other != self.start() && other.starts_with(self.start()) {
            self.foreign.push(other.into());
        }
    }

    /// The name with this prefix.
    pub(crate) fn apply(&self, name: &str, tenant: Option<&str>) -> Result<Box<str>, ValueError> {
        let text = self.text();
        let prefixed = match tenant {
            Some(tenant) => text.replace(Self::TENANT, tenant) + name,
            None => [text, name].concat(),
        };
        if self.foreign.iter().any(|other| prefixed.starts_with(&**other)) {
            return Err(ValueError::ForeignPrefix);
        }
        Ok(prefixed.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longest_prefix_owns_a_name() {
        for (own, name, expected) in [
            (None, "ann", Ok("ann")),
            (None, "corp:ann", Err(ValueError::ForeignPrefix)),
            (Some(""), "corp:ann", Ok("corp:ann")),
            (Some("corp"), ":ann", Err(ValueError::ForeignPrefix)),
            (Some("corp:"), "ann", Ok("corp:ann")),
            (Some("corp:eu:"), "ann", Ok("corp:eu:ann")),
        ] {
            let mut prefix = NamePrefix::new(own);
            prefix.yield_to("corp:");
            assert_eq!(prefix.apply(name, None), expected.map(Box::from), "{own:?} {name}");
        }
    }

    #[test]
    fn tenant_replaces_its_placeholder() {
        let prefix = NamePrefix::new(Some("idp:{tenantid}:"));
        assert_eq!(prefix.start(), "idp:");
        assert_eq!(prefix.apply("ann", Some("acme")), Ok("idp:acme:ann".into()));
    }
}
