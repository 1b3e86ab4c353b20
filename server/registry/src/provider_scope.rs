//! Keeps a revocation or block for the issuer `none` in force when a provider gains an issuer.
//!
//! The provider may be renamed in the same change. So the record lists the issuers that it was not
//! meant for, and covers all others. If the provider is gone, any other may have taken over its
//! tokens, so the record covers all.

use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use tollgate_auth::Issuer;
use tollgate_proto::records as message;

/// Bytes of the multi-tenant issuers in a record. Further ones are not exempt.
const TEMPLATE_BYTES_MAX: usize = 1 << 10;

/// The name and issuer of a provider of tokens.
pub type TokenProvider = (Arc<str>, Issuer);

/// The tokens that a record for the issuer `none` covers; by default all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProviderScope(Option<Box<message::ProviderScope>>);

impl ProviderScope {
    /// The scope of a record that is created under these providers.
    pub fn new(providers: &[TokenProvider]) -> Self {
        let mut scope = message::ProviderScope::default();
        let mut bytes = 0;
        for (name, issuer) in providers {
            if !issuer.is_named() {
                scope.providers.push(hash(name));
                scope.provider_count += 1;
            } else if !issuer.has_tenants() {
                scope.exempt_issuers.push(hash(issuer.as_str()));
            } else if bytes + issuer.as_str().len() <= TEMPLATE_BYTES_MAX {
                bytes += issuer.as_str().len();
                scope.exempt_templates.push(issuer.as_str().to_owned());
            }
        }
        Self::from_message(Some(scope))
    }

    pub(crate) fn from_message(scope: Option<message::ProviderScope>) -> Self {
        Self(scope.map(Box::new))
    }

    pub(crate) fn to_message(&self) -> Option<message::ProviderScope> {
        self.0.as_deref().cloned()
    }

    /// Whether it covers a token of this issuer that this provider has accepted.
    pub(crate) fn covers(
        &self,
        provider: &str,
        issuer: &str,
        configured: &[TokenProvider],
    ) -> bool {
        self.includes(provider, issuer) || self.lacks_provider(configured)
    }

    fn includes(&self, provider: &str, issuer: &str) -> bool {
        let Some(scope) = &self.0 else { return true };
        let is_exempt = scope.exempt_issuers.contains(&hash(issuer))
            || scope
                .exempt_templates
                .iter()
                .any(|it| it == issuer || Issuer::new(it).matches(issuer));
        !is_exempt || scope.providers.contains(&hash(provider))
    }

    /// Whether one of the providers that the record was meant for is gone.
    pub fn lacks_provider(&self, configured: &[TokenProvider]) -> bool {
        let found = configured.iter().filter(|(name, issuer)| self.includes(name, issuer.as_str()));
        self.0.as_ref().is_some_and(|scope| found.count() < scope.provider_count as usize)
    }

    /// Adds the tokens of the record that this one replaces.
    pub(crate) fn extend(&mut self, earlier: &Self) {
        let Some((own, earlier)) = self.0.as_mut().zip(earlier.0.as_ref()) else {
            return self.0 = None;
        };
        own.exempt_issuers.retain(|it| earlier.exempt_issuers.contains(it));
        own.exempt_templates.retain(|it| earlier.exempt_templates.contains(it));
        own.provider_count = own.provider_count.max(earlier.provider_count);
        own.providers.retain(|it| !earlier.providers.contains(it));
        own.providers.extend(&earlier.providers);
    }
}

/// The texts of all providers would not fit into a record.
fn hash(text: &str) -> u64 {
    let digest = digest(&SHA256, text.as_bytes());
    u64::from_be_bytes(digest.as_ref().first_chunk().copied().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_issuers_are_exempt() {
        let issuers = [Issuer::unnamed(), Issuer::new("x"), Issuer::new("https://t/{id}")];
        let all: Vec<_> =
            ["own", "corp", "tenants"].map(Arc::from).into_iter().zip(issuers).collect();
        let scope = ProviderScope::new(&all);
        for (provider, issuer, expected) in [
            ("own", "x", true),
            ("renamed", "new", true),
            ("corp", "new", true),
            ("corp", "x", false),
            ("renamed", "x", false),
            ("renamed", "https://t/1", false),
        ] {
            assert_eq!(scope.covers(provider, issuer, &all), expected, "{provider} {issuer}");
            assert!(ProviderScope::default().covers(provider, issuer, &all));
            assert!(scope.covers(provider, issuer, &all[1..]));
        }
    }
}
