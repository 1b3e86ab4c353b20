//! API keys: texts that somebody was given, and shows with each request.
//!
//! ```text
//! the text       made here (`minted.rs`): its ID finds the key, its secret is compared
//!                made elsewhere: what is kept of the whole text finds the key
//! its status     only whoever has the right secret is told of it
//! Identity       the client, its tier, and the numbers of its own
//! ```
//!
//! An unknown ID, a wrong secret, and a key that was taken back and is shown with a wrong secret are told
//! the same, after the same time: what it takes to read a key that is there is waited for where there is none.

mod key;
mod pepper;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use tollgate_core::time::{Monotonic, Wall};

pub use self::key::{ApiKey, KeySecret, KeyStatus, KnownKey, SECRETS_MAX};
pub use self::pepper::{PEPPER_BYTES_MIN, PEPPERS_MAX, PepperId, Peppers, Sealed};
use crate::minted::Minted;
use crate::{Invalid, Tried, Unavailable};

/// Bytes of a key's text, at most. Those that are made here are shorter.
pub const TEXT_BYTES_MAX: usize = 1_024;

/// How long it takes to say that a text is nobody's, whatever was looked at for it: that takes less.
const REFUSED_AFTER: Duration = Duration::from_micros(5);

/// Looks at the clock until then, at most: one that stands still holds up nobody.
const LOOKS_MAX: u32 = 1_000;

/// The keys that there are. Asked for every request that shows one: it answers from memory.
pub trait KnownKeys: Send + Sync {
    /// The time by which everything here goes.
    fn now(&self) -> Monotonic;

    /// The key of an ID.
    fn find(&self, id: &str) -> Option<Arc<KnownKey>>;

    /// Told each time that somebody has shown a key which had to be read for it: they may come again.
    fn remember(&self, _id: &str) {}

    /// The key of which this is kept, if it was made elsewhere.
    fn find_imported(&self, sealed: &Sealed) -> Option<Arc<KnownKey>>;

    /// Whether any was made elsewhere.
    fn has_imported(&self) -> bool;

    /// How long ago it surely knew of every change; nothing, if it never did.
    fn age(&self, now: Monotonic) -> Option<Duration>;

    /// Whether that is longer ago than it may be; nothing: however long it is.
    fn is_older_than(&self, most: Option<Duration>, now: Monotonic) -> bool {
        most.is_some_and(|most| self.age(now).is_none_or(|age| age > most))
    }
}

/// What the configuration says of keys.
#[derive(Clone, Debug)]
pub struct ApiKeySettings {
    /// The provider's name.
    pub provider: Arc<str>,
    /// What secrets are kept under.
    pub peppers: Arc<Peppers>,
    /// How old what is known may be; nothing: whatever it is.
    pub staleness_max: Option<Duration>,
    /// Whether the owner of a key that was taken back is told that it is wrong, and not that it may not.
    pub is_revoked_unknown: bool,
}

/// Knows clients by their keys.
pub struct ApiKeys {
    settings: ApiKeySettings,
    known: Arc<dyn KnownKeys>,
}

/// What is said of a text.
#[derive(Clone, Debug, PartialEq)]
pub struct Looked {
    /// What it comes to.
    pub tried: Tried,
    /// Nobody here has made it, nor taken it over: it may be for somebody else.
    pub is_foreign: bool,
}

impl ApiKeys {
    /// Knows the keys that `known` knows.
    pub fn new(settings: ApiKeySettings, known: Arc<dyn KnownKeys>) -> Self {
        Self { settings, known }
    }

    /// Whose text this is.
    pub fn identify(&self, text: &str, now: Wall) -> Looked {
        let refused = |reason| Tried::Invalid(Invalid::Key(reason));
        let own = |tried| Looked { tried, is_foreign: false };
        if text.len() > TEXT_BYTES_MAX {
            return own(refused("long"));
        }
        let minted = Minted::read(text);
        if minted.is_none() && !self.known.has_imported() {
            return Looked { tried: refused("unknown_key"), is_foreign: true };
        }
        let begun = self.known.now();
        if self.known.is_older_than(self.settings.staleness_max, begun) {
            return own(Tried::Unavailable(Unavailable("stale_keys")));
        }
        let made_here = minted.and_then(|minted| self.of_secret(minted, now));
        match made_here.or_else(|| self.of_text(text, now)) {
            Some(known) => {
                // One that is remembered is somebody else's, too.
                if Arc::strong_count(&known) == 1 {
                    self.known.remember(&known.key.id);
                }
                own(self.judge(&known, now))
            }
            None => {
                self.pass_time(begun);
                Looked { tried: refused("unknown_key"), is_foreign: minted.is_none() }
            }
        }
    }

    /// Returns [`REFUSED_AFTER`] from `begun` on. Too short to let others go on meanwhile.
    fn pass_time(&self, begun: Monotonic) {
        for _ in 0..LOOKS_MAX {
            if self.known.now().since(begun) >= REFUSED_AFTER {
                return;
            }
            std::hint::spin_loop();
        }
    }

    /// The key of an ID, if this is a secret of it that counts.
    fn of_secret(&self, minted: Minted<'_>, now: Wall) -> Option<Arc<KnownKey>> {
        let key = self.known.find(minted.id);
        let secret = minted.secret.as_bytes();
        let kept = key.iter().flat_map(|known| &known.key.secrets);
        let kept = kept.filter(|kept| !kept.is_imported && kept.counts(now));
        let mut under = None;
        let mut is_right = false;
        for kept in kept {
            let pepper = kept.sealed.pepper;
            let shown = match under {
                Some((known, shown)) if known == pepper => shown,
                _ => self.settings.peppers.seal_under(pepper, secret),
            };
            under = Some((pepper, shown));
            is_right |= shown.is_some_and(|shown| shown.is(&kept.sealed));
        }
        if under.is_none() {
            // What takes its time is done for every ID, known or not.
            is_right |= self.settings.peppers.seal(secret).is(&Sealed::NONE);
        }
        key.filter(|_| is_right)
    }

    /// The key that somebody else has made, and that was taken over.
    fn of_text(&self, text: &str, now: Wall) -> Option<Arc<KnownKey>> {
        if !self.known.has_imported() {
            return None;
        }
        let mut sealed = self.settings.peppers.seals(text.as_bytes());
        sealed.find_map(|sealed| {
            let known = self.known.find_imported(&sealed)?;
            let is_it =
                |kept: &KeySecret| kept.is_imported && kept.counts(now) && kept.sealed.is(&sealed);
            known.key.secrets.iter().any(is_it).then_some(known)
        })
    }

    /// What becomes of somebody who has shown that the key is theirs.
    fn judge(&self, known: &KnownKey, now: Wall) -> Tried {
        let key = &known.key;
        let refused = match key.status {
            KeyStatus::Revoked if self.settings.is_revoked_unknown => Invalid::Key("revoked_key"),
            KeyStatus::Revoked => Invalid::Suspended("revoked_key"),
            KeyStatus::Suspended => Invalid::Suspended("suspended_key"),
            KeyStatus::Active if key.has_expired(now) => Invalid::Key("expired_key"),
            KeyStatus::Active => {
                return Tried::Known(known.identity(&self.settings.provider));
            }
        };
        Tried::Invalid(refused)
    }
}
