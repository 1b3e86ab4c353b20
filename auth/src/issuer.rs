//! A configured issuer, single-tenant or multi-tenant.

use std::fmt;

/// Bytes of a tenant's name: a GUID has 36.
const TENANT_BYTES_MAX: usize = 256;

/// The exact value of `iss`. With `{tenantid}` in it, or any other name in braces, it stands for
/// the issuers of all tenants, as Microsoft Entra ID writes it:
/// `https://login.microsoftonline.com/{tenantid}/v2.0`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Issuer {
    text: Box<str>,
    /// The offsets of the tenant placeholder's braces.
    tenant: Option<(usize, usize)>,
    is_unnamed: bool,
}

impl Issuer {
    /// The name of [`Self::unnamed`] in revocations and blocks.
    pub const UNNAMED: &str = "none";

    /// Parses an issuer. Braces without a name are literal.
    pub fn new(text: &str) -> Self {
        Self { text: text.into(), tenant: placeholder(text), is_unnamed: false }
    }

    /// Whoever holds the keys of a provider without `issuer`. Revocations name it `none`, so that
    /// they survive the provider's renaming.
    pub fn unnamed() -> Self {
        Self { text: Self::UNNAMED.into(), tenant: None, is_unnamed: true }
    }

    /// Whether tokens must name this issuer in `iss`.
    pub const fn is_named(&self) -> bool {
        !self.is_unnamed
    }

    /// The issuer, verbatim.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Whether the issuer has a tenant placeholder.
    pub const fn has_tenants(&self) -> bool {
        self.tenant.is_some()
    }

    /// Whether an `iss` is this one, or that of a tenant.
    pub fn matches(&self, issuer: &str) -> bool {
        if self.has_tenants() { self.tenant_of(issuer).is_some() } else { *self.text == *issuer }
    }

    /// The tenant whose `iss` this is; nothing where there are no tenants.
    pub fn tenant_of<'a>(&self, issuer: &'a str) -> Option<&'a str> {
        let (start, end) = self.tenant?;
        let tenant = issuer.strip_prefix(&self.text[..start])?.strip_suffix(&self.text[end..])?;
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
        let fits = (1..=TENANT_BYTES_MAX).contains(&tenant.len()) && tenant.bytes().all(is_allowed);
        fits.then_some(tenant)
    }

    /// The `iss` of one tenant.
    pub fn for_tenant(&self, tenant: &str) -> String {
        match self.tenant {
            Some((start, end)) => [&self.text[..start], tenant, &self.text[end..]].concat(),
            None => self.text.to_string(),
        }
    }

    /// Whether a document of issuer `other` applies to this one: they are equal, or `other` is
    /// multi-tenant and this is one of its tenants.
    pub fn is_covered_by(&self, other: &Self) -> bool {
        match (self.has_tenants(), other.has_tenants()) {
            // The placeholder names may differ.
            (true, true) => self.for_tenant("") == other.for_tenant(""),
            (true, false) => false,
            (false, _) => other.matches(&self.text),
        }
    }
}

impl From<&str> for Issuer {
    fn from(text: &str) -> Self {
        Self::new(text)
    }
}

impl fmt::Display for Issuer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// The span of the single placeholder, including braces.
fn placeholder(text: &str) -> Option<(usize, usize)> {
    let start = text.find('{')?;
    let end = start + text[start..].find('}')? + 1;
    let name = &text[start + 1..end - 1];
    let is_name = !name.is_empty()
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    (is_name && !text[end..].contains(['{', '}'])).then_some((start, end))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ENTRA: &str = "https://login.microsoftonline.com/{tenantid}/v2.0";

    #[test]
    fn template_matches_each_tenant_issuer() {
        let issuer = Issuer::new(ENTRA);
        let iss = |tenant: &str| format!("https://login.microsoftonline.com/{tenant}/v2.0");
        assert_eq!(issuer.tenant_of(&iss("72f988bf-86f1")), Some("72f988bf-86f1"));
        assert_eq!(issuer.for_tenant("common"), iss("common"));
        for other in ["", "a/b", "a/../b", "{tenantid}", "a b", "a%2Fb", "é", &"a".repeat(257)] {
            assert!(!issuer.matches(&iss(other)), "{other}");
        }
        assert!(!issuer.matches("https://login.microsoftonline.com/a/v2.0/"));
        assert!(!issuer.matches("https://login.microsoftonline.com/v2.0"), "the ends overlap");
    }

    #[test]
    fn plain_issuer_matches_only_itself() {
        for text in ["https://idp.example", "https://idp.example/{}", "a{b}{c}", "a{b/c}", "{a"] {
            let issuer = Issuer::new(text);
            assert!(!issuer.has_tenants() && issuer.matches(text), "{text}");
            assert!(!issuer.matches(&format!("{text}/")) && issuer.tenant_of(text).is_none());
        }
    }

    #[test]
    fn issuer_covers_itself_and_tenants() {
        let covers = |other: &str, own: &str| Issuer::new(own).is_covered_by(&Issuer::new(other));
        assert!(covers(ENTRA, ENTRA));
        assert!(covers(ENTRA, "https://login.microsoftonline.com/{tenant}/v2.0"));
        assert!(covers(ENTRA, "https://login.microsoftonline.com/72f988bf/v2.0"));
        assert!(!covers("https://login.microsoftonline.com/72f988bf/v2.0", ENTRA), "one for all");
        assert!(!covers(ENTRA, "https://login.microsoftonline.com/72f988bf/v1.0"));
        assert!(!covers("https://a.example", "https://b.example"));
    }

    proptest! {
        #[test]
        fn tenant_round_trips_through_issuer(tenant in "[A-Za-z0-9._-]{1,40}", text in ".{0,60}") {
            let issuer = Issuer::new(ENTRA);
            let for_tenant = issuer.for_tenant(&tenant);
            prop_assert_eq!(issuer.tenant_of(&for_tenant), Some(&*tenant));
            // Any extracted tenant round-trips.
            let other = Issuer::new(&text);
            prop_assert!(other.is_covered_by(&other));
            if let Some(found) = issuer.tenant_of(&text) {
                prop_assert_eq!(issuer.for_tenant(found), text);
            }
        }
    }
}
