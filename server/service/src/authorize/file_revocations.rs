//! The revocations of `authorization.revoked`, for the newest configuration and for replaced ones.
//!
//! Replaced routes may still use a provider that was removed, and its entries tend to leave the file
//! with it. So they obey the newest list, and the last one before each later removal.

use std::sync::{Arc, OnceLock};

use tollgate_auth::jwt::{Revocation, RevocationKey, RevocationList, Revocations as _};

use crate::events::{self, log};

/// The lists that one configuration obeys.
#[derive(Clone, Default)]
pub(super) struct ListedRevocations {
    newest: Arc<RevocationList>,
    next_removal: Arc<OnceLock<Removal>>,
}

/// The last list before a provider was removed.
#[derive(Default)]
struct Removal {
    list: RevocationList,
    next: Arc<OnceLock<Self>>,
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
        let mut removals = std::iter::successors(self.next_removal.get(), |it| it.next.get());
        self.newest.is_revoked(token) || removals.any(|it| it.list.is_revoked(token))
    }
}

impl FileRevocations {
    /// Applies a new file, and returns its lists.
    pub(super) fn update(&mut self, config: &tollgate_config::Authorization) -> ListedRevocations {
        let providers = Vec::from_iter(config.providers.iter().map(|it| Arc::clone(&it.name)));
        if !self.providers.iter().all(|name| providers.contains(name)) {
            let removal = self.lists.next_removal.get_or_init(Removal::default);
            // These entries were accepted before.
            let _ = removal.list.replace(self.entries.clone());
            self.lists.next_removal = Arc::clone(&removal.next);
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
