//! The revocations of `authorization.revoked`, for the newest configuration and for replaced ones.
//!
//! Replaced routes may still use a provider that was removed, and its entries tend to leave the file
//! with it. So they obey both the newest list and the last one before that removal.

use std::sync::{Arc, OnceLock};

use tollgate_auth::jwt::{Revocation, RevocationKey, RevocationList, Revocations as _};

use crate::events::{self, log};

/// The lists that one configuration obeys.
#[derive(Clone, Default)]
pub(super) struct ListedRevocations {
    newest: Arc<RevocationList>,
    before_removal: Arc<OnceLock<RevocationList>>,
}

/// What the newest file has listed.
#[derive(Default)]
pub(super) struct FileRevocations {
    lists: ListedRevocations,
    entries: Vec<Revocation>,
    providers: Vec<Arc<str>>,
}

impl ListedRevocations {
    pub(super) fn is_revoked(&self, token: RevocationKey<'_>) -> bool {
        self.newest.is_revoked(token)
            || self.before_removal.get().is_some_and(|it| it.is_revoked(token))
    }
}

impl FileRevocations {
    /// Applies a new file, and returns its lists.
    pub(super) fn update(&mut self, config: &tollgate_config::Authorization) -> ListedRevocations {
        let providers = Vec::from_iter(config.providers.iter().map(|it| Arc::clone(&it.name)));
        if !self.providers.iter().all(|name| providers.contains(name)) {
            let kept = std::mem::take(&mut self.lists.before_removal);
            // These entries were accepted before.
            let _ = kept.get_or_init(RevocationList::default).replace(self.entries.clone());
        }
        self.providers = providers;
        match self.lists.newest.replace(config.revoked.clone()) {
            Ok(()) => self.entries.clone_from(&config.revoked),
            Err(error) => log!(
                events::REVOCATIONS_REFUSED,
                %error,
                "cannot apply `authorization.revoked`; the previous revocations stay active"
            ),
        }
        self.lists.clone()
    }
}
