//! Applies a client's record to an authenticated identity.

use std::sync::Arc;

use super::{AuthVerdict, Authorizer};
use crate::{Denial, Identity, reasons};

impl Authorizer {
    /// The identity as its client's record changes it, which also goes into the verdict. Another
    /// provider's credential is denied, because it would spend the client's counters, and the
    /// upstream would take it for the client. An assumed identity may have no provider.
    #[inline]
    pub(super) fn apply_record(
        &self,
        identity: Arc<Identity>,
        is_assumed: bool,
        verdict: &mut AuthVerdict<'_>,
    ) -> Result<Arc<Identity>, Denial> {
        let record =
            identity.client.as_deref().and_then(|name| self.clients.as_ref()?.client(name));
        let Some(record) = record else { return Ok(Arc::clone(verdict.identity.insert(identity))) };
        let is_known = !is_assumed || self.provider(&identity.provider).is_some();
        if is_known && !record.accepts(&identity.provider) {
            verdict.identity = Some(identity);
            return Err(Denial::new(reasons::CLIENT_PROVIDER));
        }
        let is_suspended = record.is_suspended;
        let identity = verdict.identity.insert(record.apply_to(identity));
        if is_suspended {
            return Err(Denial::with_message(reasons::CLIENT_SUSPENDED, "the client is suspended"));
        }
        Ok(Arc::clone(identity))
    }
}
