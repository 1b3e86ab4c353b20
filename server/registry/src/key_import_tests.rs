//! Tests of keys that are imported as their SHA-256.

use std::time::Duration;

use tollgate_auth::{ApiKeyStore as _, KeyDigest, KeyStatus};
use tollgate_testing::block_on::BlockOn as _;

use super::*;
use crate::KeyUpdate;
use crate::rehashes::tests::{NEW, OLD, accepts, issuing, registry, rotate, use_key};
use crate::tests::{NOW, key_spec};

const KEY: &str = "sk_from_elsewhere";

fn as_text() -> ExternalSecret {
    ExternalSecret::Text(KEY.to_owned())
}

fn as_digest() -> ExternalSecret {
    ExternalSecret::Sha256(KeyDigest::of(KEY))
}

/// Returns the number of new keys.
fn import(registry: &Registry, peppers: &[u8], secret: ExternalSecret) -> usize {
    let keys = [ExternalKey { secret, spec: key_spec("acme") }];
    registry.import_keys(&issuing(peppers), &keys, NOW).block_on().unwrap().count()
}

fn id(registry: &Registry) -> Box<str> {
    registry.key_with_secret(&issuing(&[NEW, OLD]), &as_digest()).unwrap().id
}

#[test]
fn only_the_key_and_its_pepper_are_accepted() {
    let registry = registry();
    assert_eq!(import(&registry, &[OLD], as_digest()), 1);
    assert!(accepts(&registry, &[OLD], KEY));
    assert!(!accepts(&registry, &[NEW], KEY));
    assert!(!accepts(&registry, &[], KEY));
    assert!(!accepts(&registry, &[OLD], &KeyDigest::of(KEY).to_base64()));
}

#[test]
fn key_is_found_in_either_form() {
    for first in [as_text(), as_digest()] {
        let registry = registry();
        assert_eq!(import(&registry, &[OLD], first.clone()), 1);
        for second in [as_text(), as_digest()] {
            assert_eq!(import(&registry, &[NEW, OLD], second), 0, "{first:?}");
        }
        let has_digests = registry.has_imported(SecretOrigin::ImportedSha256);
        assert_eq!(has_digests, first == as_digest());
    }
}

#[test]
fn second_import_revives_no_secret() {
    for secret in [as_text(), as_digest()] {
        let registry = registry();
        import(&registry, &[OLD], secret.clone());
        let rotated = rotate(&registry, &id(&registry), Duration::ZERO).unwrap();
        assert_eq!(import(&registry, &[NEW, OLD], secret.clone()), 0);
        assert!(!accepts(&registry, &[NEW, OLD], KEY));
        assert!(accepts(&registry, &[NEW, OLD], &rotated.text));
        assert!(!registry.has_imported(secret.origin()));
    }
}

#[test]
fn revoked_key_stays_revoked_until_it_is_deleted() {
    let registry = registry();
    import(&registry, &[OLD], as_digest());
    let revocation = KeyUpdate { status: Some(KeyStatus::Revoked), ..KeyUpdate::default() };
    registry.change_key(&id(&registry), revocation).block_on().unwrap();
    assert_eq!(import(&registry, &[OLD], as_text()), 0);
    assert!(!accepts(&registry, &[OLD], KEY));
    registry.delete_key(&id(&registry)).block_on().unwrap();
    assert!(!registry.has_imported(SecretOrigin::ImportedSha256));
    assert_eq!(import(&registry, &[OLD], as_digest()), 1);
    assert!(accepts(&registry, &[OLD], KEY));
}

#[test]
fn used_key_moves_to_the_next_pepper() {
    let registry = registry();
    import(&registry, &[OLD], as_digest());
    use_key(&registry, &[NEW, OLD], KEY);
    use_key(&registry, &[NEW], KEY);
    assert!(!accepts(&registry, &[OLD], KEY));
    assert_eq!(import(&registry, &[NEW], as_digest()), 0);
    assert_eq!(import(&registry, &[NEW], as_text()), 0);
}

/// Asserts that an import under the new pepper alone is refused because of the stored key.
fn assert_refused(registry: &Registry, secret: ExternalSecret) {
    let keys = [ExternalKey { secret, spec: key_spec("acme") }];
    let settings = issuing(&[NEW]);
    let written = registry.import_keys(&settings, &keys, NOW).block_on();
    for result in [registry.preview_import(&settings, &keys), written] {
        let Err(KeyError::PepperRemoved { id: named, .. }) = result else { panic!("{result:?}") };
        assert_eq!(named, id(registry));
    }
}

#[test]
fn removed_pepper_revives_no_revoked_key() {
    for first in [as_text(), as_digest()] {
        let registry = registry();
        import(&registry, &[OLD], first);
        let revocation = KeyUpdate { status: Some(KeyStatus::Revoked), ..KeyUpdate::default() };
        registry.change_key(&id(&registry), revocation).block_on().unwrap();
        // Other clients are not affected. Their keys put records of both peppers in the tables.
        let others = [
            ExternalSecret::Text("sk_of_another".to_owned()),
            ExternalSecret::Sha256(KeyDigest::of("sk_of_a_third")),
        ];
        let others = others.map(|secret| ExternalKey { secret, spec: key_spec("other") });
        let imported = registry.import_keys(&issuing(&[NEW]), &others, NOW).block_on();
        assert_eq!(imported.unwrap().count(), 2);
        assert_refused(&registry, as_text());
        assert_refused(&registry, as_digest());
        assert!(!accepts(&registry, &[NEW], KEY));
        assert_eq!(import(&registry, &[NEW, OLD], as_digest()), 0);
        registry.delete_key(&id(&registry)).block_on().unwrap();
        assert_eq!(import(&registry, &[NEW], as_digest()), 1);
    }
}

#[test]
fn moved_key_refuses_only_the_form_that_cannot_be_compared() {
    let registry = registry();
    import(&registry, &[OLD], as_text());
    use_key(&registry, &[NEW, OLD], KEY);
    assert_refused(&registry, as_digest());
    assert_eq!(import(&registry, &[NEW], ExternalSecret::Text("sk_another".to_owned())), 1);
}
