//! How API keys are made and kept: `authorization.api_keys`.

use std::num::NonZeroU32;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tollgate_auth::minted::{PREFIX_BYTES_MAX, is_prefix};
use tollgate_auth::{ApiKeySettings, PEPPER_BYTES_MIN, PEPPERS_MAX, Peppers};

use super::Validator;
use crate::Issuing;
use crate::authorization::WrongKeysMax;
use crate::document::Trail;
use crate::quantity::{Length, Rate};
use crate::raw::{RawAuthorization, RawRevokedKey, STALENESS_MAX, WRONG_KEYS_PER};
use crate::report::excerpt;
use crate::validate::secret::secret;

impl Validator<'_> {
    /// What keys are made with, and what every provider of them wants; its name is not said yet.
    pub(super) fn api_keys(
        &mut self,
        raw: &RawAuthorization,
        base_dir: &Path,
    ) -> (Issuing, ApiKeySettings) {
        let section = Trail::Root.key("authorization");
        let most = self.length(&section.key("max_staleness"), raw.max_staleness, STALENESS_MAX);
        let section = section.key("api_keys");
        let raw = &raw.api_keys;
        if !is_prefix(&raw.prefix) {
            let message = format!(
                "expected 1 to {PREFIX_BYTES_MAX} letters and digits, and `_` between them, found \"{}\"",
                excerpt(&raw.prefix)
            );
            self.issues.push(self.document.issue(&section.key("prefix"), message));
        }
        let peppers = Arc::new(self.peppers(&section.key("peppers"), &raw.peppers, base_dir));
        let settings = ApiKeySettings {
            provider: "".into(),
            peppers: Arc::clone(&peppers),
            staleness_max: (most > Duration::ZERO).then_some(most),
            is_revoked_unknown: raw.revoked == RawRevokedKey::Unauthenticated,
        };
        (Issuing { prefix: raw.prefix.as_str().into(), peppers }, settings)
    }

    /// How many wrong keys an address may show before it is slowed; nothing: any number.
    pub(super) fn wrong_keys_max(&mut self, raw: Rate) -> Option<WrongKeysMax> {
        let (least, most) = WRONG_KEYS_PER;
        if !(least..=most).contains(&raw.per) {
            let (least, most) = (Length(least), Length(most));
            let message = format!("expected a number in {least} to {most}, found {raw}");
            let section = Trail::Root.key("authorization");
            let section = section.key("api_keys");
            self.issues.push(self.document.issue(&section.key("wrong_keys_max"), message));
        }
        NonZeroU32::new(raw.hits).map(|keys| WrongKeysMax { keys, per: raw.per })
    }

    fn peppers(&mut self, trail: &Trail<'_>, raw: &[String], base_dir: &Path) -> Peppers {
        self.is_listed(trail, raw.len(), PEPPERS_MAX);
        let mut peppers = Vec::new();
        for (index, text) in raw.iter().enumerate().take(PEPPERS_MAX) {
            let pepper = secret(text, base_dir).and_then(|bytes| match bytes.len() {
                PEPPER_BYTES_MIN.. => Ok(bytes),
                found => Err(format!("expected at least {PEPPER_BYTES_MIN} bytes, found {found}")),
            });
            match pepper {
                Ok(pepper) => peppers.push(pepper),
                Err(message) => {
                    let issue = self.document.issue(&trail.index(index), message);
                    let help = "`openssl rand -hex 32 > pepper` makes one for `${file:pepper}`";
                    self.issues.push(issue.with_help(help));
                }
            }
        }
        Peppers::new(&peppers)
    }
}
