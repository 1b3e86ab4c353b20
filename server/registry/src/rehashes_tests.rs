//! Tests of the move of API keys from one pepper to the next.

use std::sync::Arc;
use std::time::Duration;

use tollgate_auth::{ApiKeySettings, ApiKeys, AuthRequest, AuthnResult, ExternalSecret, Peppers};
use tollgate_config::IssueSettings;
use tollgate_core::time::ManualClock;
use tollgate_testing::block_on::BlockOn as _;

use crate::tables::IMPORTED_KEYS;
use crate::tests::{NOW, key_spec};
use crate::{ExternalKey, IssuedKey, KeyError, Registry};

pub(crate) const OLD: u8 = 1;
pub(crate) const NEW: u8 = 2;
const DAY: Duration = Duration::from_secs(86_400);

pub(crate) fn issuing(peppers: &[u8]) -> IssueSettings {
    let peppers: Vec<_> = peppers.iter().map(|byte| vec![*byte; 32]).collect();
    IssueSettings { prefix: "tg".into(), peppers: Arc::new(Peppers::new(&peppers)) }
}

pub(crate) fn registry() -> Arc<Registry> {
    Registry::in_memory(Arc::new(ManualClock::default()))
}

fn create(registry: &Registry, peppers: &[u8]) -> IssuedKey {
    registry.create_key(&issuing(peppers), key_spec("acme"), NOW).block_on().unwrap()
}

pub(crate) fn rotate(
    registry: &Registry,
    id: &str,
    overlap: Duration,
) -> Result<IssuedKey, KeyError> {
    registry.rotate_key(&issuing(&[NEW, OLD]), id, overlap, None, NOW).block_on()
}

/// Whether a process with these peppers accepts the key.
pub(crate) fn accepts(registry: &Arc<Registry>, peppers: &[u8], text: &str) -> bool {
    let settings = ApiKeySettings {
        provider: "keys".into(),
        prefix: "tg".into(),
        peppers: issuing(peppers).peppers,
        staleness_max: None,
        is_revoked_unknown: false,
    };
    let keys = ApiKeys::new(settings, Arc::clone(registry) as _);
    matches!(keys.identify(text, &AuthRequest::default(), NOW).result, AuthnResult::Verified(_))
}

/// Uses a key on a node with these peppers, which then saves its hashes.
pub(crate) fn use_key(registry: &Arc<Registry>, peppers: &[u8], text: &str) {
    assert!(accepts(registry, peppers, text), "{peppers:?}");
    registry.save_rehashes().block_on();
}

#[test]
fn used_key_works_under_either_pepper() {
    let registry = registry();
    let secret = ExternalSecret::Text("from-elsewhere".into());
    let imported = ExternalKey { secret, spec: key_spec("acme") };
    registry.import_keys(&issuing(&[OLD]), &[imported], NOW).block_on().unwrap();
    for text in [&create(&registry, &[OLD]).text, "from-elsewhere"] {
        assert!(!accepts(&registry, &[NEW], text));
        use_key(&registry, &[NEW, OLD], text);
        // A member that still has the old file must not undo the move.
        use_key(&registry, &[OLD], text);
        use_key(&registry, &[NEW], text);
        assert!(!accepts(&registry, &[OLD], text), "the removed pepper's hash is deleted");
        assert!(accepts(&registry, &[NEW], text));
    }
    assert_eq!(IMPORTED_KEYS.count(&registry), 1);
}

#[test]
fn moved_key_rotates_like_any_other() {
    let registry = registry();
    let first = create(&registry, &[OLD]);
    use_key(&registry, &[NEW, OLD], &first.text);
    let second = rotate(&registry, &first.key.id, DAY).unwrap();
    assert_eq!(second.key.distinct_secrets().count(), 2);
    assert!(accepts(&registry, &[NEW], &first.text) && accepts(&registry, &[NEW], &second.text));
    assert!(matches!(rotate(&registry, &first.key.id, DAY), Err(KeyError::Rotating(..))));
}

#[test]
fn late_rehash_revives_no_secret() {
    let registry = registry();
    let first = create(&registry, &[OLD]);
    assert!(accepts(&registry, &[NEW, OLD], &first.text));
    let second = rotate(&registry, &first.key.id, Duration::ZERO).unwrap();
    registry.save_rehashes().block_on();
    assert!(!accepts(&registry, &[NEW, OLD], &first.text));
    assert!(accepts(&registry, &[NEW], &second.text));
}

#[test]
fn key_without_pepper_needs_none_later() {
    let registry = registry();
    let issued = create(&registry, &[]);
    use_key(&registry, &[NEW], &issued.text);
    assert_eq!(registry.get_key(&issued.key.id).unwrap().needed_peppers(NOW).len(), 0);
    assert!(accepts(&registry, &[], &issued.text));
}
