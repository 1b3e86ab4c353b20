//! Tests valid and invalid API keys, and that refusals leak nothing.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;
use tollgate_core::error_code::ErrorCode;

use super::*;
use crate::reasons;
use crate::{KeyQuota, QuotaOverride, minted};

/// Simulated cost of a clock read and of a key read, in nanoseconds.
const CLOCK_READ_NANOS: u64 = 10;
const KEY_READ_NANOS: u64 = 1_500;

/// Keys in a map, by ID.
#[derive(Default)]
struct FakeStore {
    keys: Mutex<HashMap<String, ApiKey>>,
    age: Mutex<Option<Duration>>,
    nanos: AtomicU64,
    uses: Mutex<Vec<Minute>>,
}

impl ApiKeyStore for FakeStore {
    fn now(&self) -> Monotonic {
        Monotonic::from_nanos(self.nanos.fetch_add(CLOCK_READ_NANOS, Relaxed))
    }

    fn find(&self, id: &str) -> Option<Arc<CachedKey>> {
        let key = self.keys.lock().get(id).cloned()?;
        self.nanos.fetch_add(KEY_READ_NANOS, Relaxed);
        Some(Arc::new(CachedKey::new(key)))
    }

    fn note_use(&self, _: &str, minute: Minute) {
        self.uses.lock().push(minute);
    }

    fn find_imported(&self, origin: SecretOrigin, hash: &SecretHash) -> Option<Arc<CachedKey>> {
        let keys = self.keys.lock();
        let has = |key: &&ApiKey| {
            key.secrets.iter().any(|secret| secret.origin == origin && secret.hash.ct_eq(hash))
        };
        keys.values().find(has).cloned().map(CachedKey::new).map(Arc::new)
    }

    fn has_imported(&self, origin: SecretOrigin) -> bool {
        self.keys.lock().values().any(|key| key.secrets.iter().any(|it| it.origin == origin))
    }

    fn age(&self, _: Monotonic) -> Option<Duration> {
        *self.age.lock()
    }
}

struct Fixture {
    store: Arc<FakeStore>,
    peppers: Arc<Peppers>,
    keys: ApiKeys,
}

const NOW: Wall = Wall::from_nanos(1_000_000_000_000);

fn fixture() -> Fixture {
    let store = Arc::new(FakeStore::default());
    *store.age.lock() = Some(Duration::ZERO);
    let peppers = Arc::new(Peppers::new(&[vec![7; 32]]));
    let settings = ApiKeySettings {
        provider: "keys".into(),
        prefix: "tg".into(),
        peppers: Arc::clone(&peppers),
        staleness_max: Some(Duration::from_secs(10)),
        is_revoked_unknown: false,
    };
    let keys = ApiKeys::new(settings, Arc::clone(&store) as _);
    Fixture { store, peppers, keys }
}

impl Fixture {
    /// Stores a key and returns its text.
    fn add(&self, edit: impl FnOnce(&mut ApiKey)) -> String {
        let text = minted::mint("tg").unwrap();
        let minted = MintedToken::parse(&text).unwrap();
        let hash = self.peppers.hash(minted.secret.as_bytes());
        let secret = KeySecret { hash, origin: SecretOrigin::Minted, created: NOW, until: None };
        let mut key = ApiKey {
            id: minted.id.into(),
            client: "acme".into(),
            secrets: vec![secret],
            ..ApiKey::default()
        };
        edit(&mut key);
        self.store.keys.lock().insert(minted.id.to_owned(), key);
        text
    }

    fn verify(&self, text: &str) -> AuthnResult {
        self.keys.identify(text, &AuthRequest::default(), NOW).result
    }
}

fn refused(reason: ErrorCode) -> AuthnResult {
    AuthnResult::Invalid(CredentialError::Key(reason))
}

fn suspended(reason: ErrorCode) -> AuthnResult {
    AuthnResult::Invalid(CredentialError::Suspended(reason))
}

/// Replaces a key's secret, and corrects its checksum.
fn with_another_secret(text: &str) -> String {
    minted::mint_with_id("tg", MintedToken::parse(text).unwrap().id).unwrap()
}

#[test]
fn valid_key_identifies_its_client() {
    let fixture = fixture();
    let number =
        QuotaOverride { limit: "plan".into(), quota: KeyQuota::rate(7, Duration::from_secs(60)) };
    let text = fixture.add(|key| {
        key.tier = Some("pro".into());
        key.overrides = vec![number.clone()];
    });
    let AuthnResult::Verified(identity) = fixture.verify(&text) else { panic!("it is right") };
    assert_eq!((&*identity.provider, identity.client.as_deref()), ("keys", Some("acme")));
    assert_eq!((identity.tier.as_deref(), &*identity.overrides), (Some("pro"), &[number][..]));
    assert!(!identity.is_anonymous);
}

/// A1: timing leaks nothing.
#[test]
fn refusal_takes_constant_time() {
    let fixture = fixture();
    let unknown = minted::mint("tg").unwrap();
    let wrong = with_another_secret(&fixture.add(|_| {}));
    let nanos = |text: &str| {
        let started = fixture.store.nanos.load(Relaxed);
        assert_eq!(fixture.verify(text), refused(reasons::UNKNOWN_KEY));
        fixture.store.nanos.load(Relaxed) - started
    };
    let (unknown, wrong) = (nanos(&unknown), nanos(&wrong));
    assert!(unknown.abs_diff(wrong) <= CLOCK_READ_NANOS, "{unknown} ns, {wrong} ns");
    assert!(unknown > KEY_READ_NANOS);
}

/// A1: a wrong secret reveals neither a key's existence nor its status.
#[test]
fn wrong_secrets_get_identical_refusals() {
    let fixture = fixture();
    let unknown = minted::mint("tg").unwrap();
    let active = fixture.add(|_| {});
    let revoked = fixture.add(|key| key.status = KeyStatus::Revoked);
    let paused = fixture.add(|key| key.status = KeyStatus::Suspended);
    let expired = fixture.add(|key| key.expires = Some(NOW));
    let own = [&active, &revoked, &paused, &expired].map(|text| with_another_secret(text));
    let actual: Vec<_> = own
        .iter()
        .chain([&unknown])
        .map(|text| fixture.keys.identify(text, &AuthRequest::default(), NOW))
        .collect();
    let expected = KeyLookup { result: refused(reasons::UNKNOWN_KEY), is_foreign: false };
    assert!(actual.iter().all(|lookup| *lookup == expected), "{actual:?}");
}

#[test]
fn only_owner_learns_key_status() {
    let fixture = fixture();
    let revoked = fixture.add(|key| key.status = KeyStatus::Revoked);
    let paused = fixture.add(|key| key.status = KeyStatus::Suspended);
    let expiring = fixture.add(|key| key.expires = Some(NOW.plus(Duration::from_secs(1))));
    let expired = fixture.add(|key| key.expires = Some(NOW));
    assert_eq!(fixture.verify(&revoked), suspended(reasons::REVOKED_KEY));
    assert_eq!(fixture.verify(&paused), suspended(reasons::SUSPENDED_KEY));
    assert_eq!(fixture.verify(&expired), refused(reasons::EXPIRED_KEY));
    assert!(matches!(fixture.verify(&expiring), AuthnResult::Verified(_)));
    let settings = ApiKeySettings { is_revoked_unknown: true, ..fixture.keys.settings.clone() };
    let strict = ApiKeys::new(settings, Arc::clone(&fixture.store) as _);
    assert_eq!(
        strict.identify(&revoked, &AuthRequest::default(), NOW).result,
        refused(reasons::REVOKED_KEY_UNAUTHENTICATED)
    );
}

#[test]
fn both_secrets_work_during_rotation() {
    let fixture = fixture();
    let before = fixture.add(|_| {});
    let after = with_another_secret(&before);
    let id = MintedToken::parse(&before).unwrap().id.to_owned();
    let hash = fixture.peppers.hash(MintedToken::parse(&after).unwrap().secret.as_bytes());
    let until = |secret: &mut KeySecret, until| secret.until = Some(until);
    {
        let mut keys = fixture.store.keys.lock();
        let secrets = &mut keys.get_mut(&id).unwrap().secrets;
        until(&mut secrets[0], NOW.plus(Duration::from_nanos(1)));
        secrets
            .insert(0, KeySecret { hash, origin: SecretOrigin::Minted, created: NOW, until: None });
    }
    assert!(matches!(fixture.verify(&before), AuthnResult::Verified(_)));
    assert!(matches!(fixture.verify(&after), AuthnResult::Verified(_)));
    until(&mut fixture.store.keys.lock().get_mut(&id).unwrap().secrets[1], NOW);
    assert_eq!(fixture.verify(&before), refused(reasons::UNKNOWN_KEY), "its time is over");
    assert!(matches!(fixture.verify(&after), AuthnResult::Verified(_)));
}

#[test]
fn imported_key_is_found_by_hash() {
    let fixture = fixture();
    assert!(
        fixture.keys.identify("sk-1234567890", &AuthRequest::default(), NOW).is_foreign,
        "nobody here knows such"
    );
    let own = fixture.add(|_| {});
    let hash = fixture.peppers.hash(b"sk-1234567890");
    let secret = KeySecret { hash, origin: SecretOrigin::ImportedText, created: NOW, until: None };
    fixture.add(|key| key.secrets = vec![secret]);
    assert!(matches!(fixture.verify("sk-1234567890"), AuthnResult::Verified(_)));
    assert!(matches!(fixture.verify(&own), AuthnResult::Verified(_)));
    let other = fixture.keys.identify("sk-1234567891", &AuthRequest::default(), NOW);
    assert_eq!(other, KeyLookup { result: refused(reasons::UNKNOWN_KEY), is_foreign: true });
    assert_eq!(fixture.verify(&"k".repeat(TEXT_BYTES_MAX + 1)), refused(reasons::KEY_TOO_LONG));
}

/// A3: a node that may have missed a revocation accepts no key.
#[test]
fn stale_store_reports_unavailable() {
    let fixture = fixture();
    let text = fixture.add(|_| {});
    for (age, is_fresh) in [
        (Some(Duration::from_secs(10)), true),
        (Some(Duration::from_millis(10_001)), false),
        (None, false),
    ] {
        *fixture.store.age.lock() = age;
        let actual = fixture.verify(&text);
        assert_eq!(matches!(actual, AuthnResult::Verified(_)), is_fresh, "{age:?}");
        assert_eq!(actual == AuthnResult::Unavailable(Unavailable(reasons::STALE_KEYS)), !is_fresh);
    }
    let settings = ApiKeySettings { staleness_max: None, ..fixture.keys.settings.clone() };
    let lenient = ApiKeys::new(settings, Arc::clone(&fixture.store) as _);
    assert!(matches!(
        lenient.identify(&text, &AuthRequest::default(), NOW).result,
        AuthnResult::Verified(_)
    ));
}

#[test]
fn networks_need_a_known_address() {
    let fixture = fixture();
    let networks = ["192.0.2.0/24", "2001:db8::/32"].map(|text| text.parse().unwrap());
    let text = fixture.add(|key| key.allow_from = networks.into());
    for (source, is_allowed) in [
        ("192.0.2.7", true),
        ("::ffff:192.0.2.7", true),
        ("2001:db8::1", true),
        ("192.0.3.7", false),
        ("", false),
    ] {
        let request = AuthRequest { source: source.parse().ok(), ..AuthRequest::default() };
        let result = fixture.keys.identify(&text, &request, NOW).result;
        let outside = AuthnResult::Invalid(CredentialError::Suspended(reasons::KEY_NETWORK));
        assert_eq!(matches!(result, AuthnResult::Verified(_)), is_allowed, "{source}");
        assert_eq!(result == outside, !is_allowed, "{source}");
    }
    assert_eq!(fixture.store.uses.lock().len(), 3);
}

#[test]
fn only_accepted_requests_are_uses() {
    let fixture = fixture();
    let text = fixture.add(|_| {});
    let context = vec![(crate::PREVIEW_KEY, "true")];
    let preview = AuthRequest { context, ..AuthRequest::default() };
    let explained = fixture.keys.identify(&text, &preview, NOW).result;
    assert!(matches!(explained, AuthnResult::Verified(_)));
    fixture.verify(&fixture.add(|key| key.status = KeyStatus::Suspended));
    fixture.verify(&fixture.add(|key| key.expires = Some(NOW)));
    fixture.verify(&fixture.add(|key| key.secrets[0].hash = SecretHash::NONE));
    assert_eq!(*fixture.store.uses.lock(), []);
    fixture.verify(&text);
    assert_eq!(*fixture.store.uses.lock(), [Minute(16)]);
}
