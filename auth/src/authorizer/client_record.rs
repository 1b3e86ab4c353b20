//! Applies a client's record to an authenticated identity.

use std::sync::Arc;

use super::{AuthVerdict, Authorizer};
use crate::{Denial, Identity, Proof, reasons};

impl Authorizer {
    /// Sets whether identities get the labels of their clients.
    #[must_use]
    pub fn with_client_labels(self, reads_labels: bool) -> Self {
        Self { reads_labels, ..self }
    }

    /// Whether the client of any of the identity's credentials is suspended.
    pub fn is_suspended(&self, identity: &Identity) -> bool {
        let Some(clients) = &self.clients else { return false };
        let mut records = identity.parts().filter_map(|it| clients.client(it.client.as_deref()?));
        records.any(|record| record.is_suspended)
    }

    /// The identity as its client's record changes it, which also goes into the verdict. Another
    /// provider's credential is denied, because it would spend the client's counters, and the
    /// upstream would take it for the client. An assumed identity may have no provider.
    #[inline]
    pub(super) fn apply_record(
        &self,
        newer: &Self,
        identity: Arc<Identity>,
        is_assumed: bool,
        verdict: &mut AuthVerdict<'_>,
    ) -> Result<Arc<Identity>, Denial> {
        if matches!(identity.proof, Proof::All(_)) && self.is_suspended(&identity) {
            verdict.identity = Some(identity);
            return Err(suspended());
        }
        let record =
            identity.client.as_deref().and_then(|name| self.clients.as_ref()?.client(name));
        let Some(record) = record else {
            return Ok(Arc::clone(verdict.identity.insert(self.rename_tier(identity))));
        };
        let is_known = !is_assumed || self.provider(&identity.provider).is_some();
        if is_known
            && !record.accepts(&identity.provider)
            && !self.renames.providers.all(&identity.provider).iter().any(|it| record.accepts(it))
        {
            verdict.identity = Some(identity);
            return Err(Denial::new(reasons::CLIENT_PROVIDER));
        }
        let is_suspended = record.is_suspended;
        // A route of an earlier configuration has the conditions of the newer limits.
        let identity = record.apply_to(identity, self.reads_labels || newer.reads_labels);
        let identity = verdict.identity.insert(self.rename_tier(identity));
        if is_suspended {
            return Err(suspended());
        }
        Ok(Arc::clone(identity))
    }

    /// Policies, upstreams and logs see a tier's current name.
    #[inline]
    fn rename_tier(&self, mut identity: Arc<Identity>) -> Arc<Identity> {
        if !self.renames.tiers.is_empty()
            && let Some(tier) = &identity.tier
            && let Some(current) = self.renames.tiers.all(tier).last()
            && **current != **tier
        {
            Arc::make_mut(&mut identity).tier = Some(Box::from(&**current));
        }
        identity
    }
}

#[cold]
fn suspended() -> Denial {
    Denial::with_message(reasons::CLIENT_SUSPENDED, "the client is suspended")
}
