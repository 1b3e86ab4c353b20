//! Keys as they are shown: right ones, wrong ones, and what nobody may learn from the answers.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;

use super::*;
use crate::{Number, minted};

/// What a look at the clock takes, and to read a key that is there, in nanoseconds.
const LOOK: u64 = 10;
const READ: u64 = 1_500;

/// Keys in a map, by ID.
#[derive(Default)]
struct InAMap {
    keys: Mutex<HashMap<String, ApiKey>>,
    age: Mutex<Option<Duration>>,
    nanos: AtomicU64,
}

impl KnownKeys for InAMap {
    fn now(&self) -> Monotonic {
        Monotonic::from_nanos(self.nanos.fetch_add(LOOK, Relaxed))
    }

    fn find(&self, id: &str) -> Option<Arc<KnownKey>> {
        let key = self.keys.lock().get(id).cloned()?;
        self.nanos.fetch_add(READ, Relaxed);
        Some(Arc::new(KnownKey::new(key)))
    }

    fn find_imported(&self, sealed: &Sealed) -> Option<Arc<KnownKey>> {
        let keys = self.keys.lock();
        let has = |key: &&ApiKey| {
            key.secrets.iter().any(|secret| secret.is_imported && secret.sealed.is(sealed))
        };
        keys.values().find(has).cloned().map(KnownKey::new).map(Arc::new)
    }

    fn has_imported(&self) -> bool {
        self.keys.lock().values().any(|key| key.secrets.iter().any(|secret| secret.is_imported))
    }

    fn age(&self, _: Monotonic) -> Option<Duration> {
        *self.age.lock()
    }
}

struct World {
    known: Arc<InAMap>,
    peppers: Arc<Peppers>,
    keys: ApiKeys,
}

const NOW: Wall = Wall::from_nanos(1_000_000_000_000);

fn world() -> World {
    let known = Arc::new(InAMap::default());
    *known.age.lock() = Some(Duration::ZERO);
    let peppers = Arc::new(Peppers::new(&[vec![7; 32]]));
    let settings = ApiKeySettings {
        provider: "keys".into(),
        peppers: Arc::clone(&peppers),
        staleness_max: Some(Duration::from_secs(10)),
        is_revoked_unknown: false,
    };
    let keys = ApiKeys::new(settings, Arc::clone(&known) as _);
    World { known, peppers, keys }
}

impl World {
    /// Keeps a key, and gives its text.
    fn add(&self, edit: impl FnOnce(&mut ApiKey)) -> String {
        let text = minted::mint("tg").unwrap();
        let minted = Minted::read(&text).unwrap();
        let sealed = self.peppers.seal(minted.secret.as_bytes());
        let secret = KeySecret { sealed, is_imported: false, created: NOW, until: None };
        let mut key = ApiKey {
            id: minted.id.into(),
            client: "acme".into(),
            secrets: vec![secret],
            ..ApiKey::default()
        };
        edit(&mut key);
        self.known.keys.lock().insert(minted.id.to_owned(), key);
        text
    }

    fn tried(&self, text: &str) -> Tried {
        self.keys.identify(text, NOW).tried
    }
}

fn refused(reason: &'static str) -> Tried {
    Tried::Invalid(Invalid::Key(reason))
}

fn suspended(reason: &'static str) -> Tried {
    Tried::Invalid(Invalid::Suspended(reason))
}

/// The same text with another secret, whose check is right.
fn with_another_secret(text: &str) -> String {
    minted::mint_of("tg", Minted::read(text).unwrap().id).unwrap()
}

#[test]
fn whoever_shows_a_key_is_its_client() {
    let world = world();
    let number = Number { limit: "plan".into(), hits: 7, per: Duration::from_secs(60) };
    let text = world.add(|key| {
        key.tier = Some("pro".into());
        key.numbers = vec![number.clone()];
    });
    let Tried::Known(identity) = world.tried(&text) else { panic!("it is right") };
    assert_eq!((&*identity.provider, identity.client.as_deref()), ("keys", Some("acme")));
    assert_eq!((identity.tier.as_deref(), &*identity.numbers), (Some("pro"), &[number][..]));
    assert!(!identity.is_anonymous);
}

/// A1: nor from the time that it takes.
#[test]
fn a_refusal_takes_the_same_time_whatever_there_is() {
    let world = world();
    let unknown = minted::mint("tg").unwrap();
    let wrong = with_another_secret(&world.add(|_| {}));
    let nanos = |text: &str| {
        let begun = world.known.nanos.load(Relaxed);
        assert_eq!(world.tried(text), refused("unknown_key"));
        world.known.nanos.load(Relaxed) - begun
    };
    let (unknown, wrong) = (nanos(&unknown), nanos(&wrong));
    assert!(unknown.abs_diff(wrong) <= LOOK, "{unknown} ns, {wrong} ns");
    assert!(unknown > READ);
}

/// A1: with a wrong secret, nobody learns which keys there are, nor what became of them.
#[test]
fn a_wrong_secret_is_told_the_same_whatever_there_is() {
    let world = world();
    let unknown = minted::mint("tg").unwrap();
    let active = world.add(|_| {});
    let revoked = world.add(|key| key.status = KeyStatus::Revoked);
    let paused = world.add(|key| key.status = KeyStatus::Suspended);
    let expired = world.add(|key| key.expires = Some(NOW));
    let own = [&active, &revoked, &paused, &expired].map(|text| with_another_secret(text));
    let told: Vec<_> =
        own.iter().chain([&unknown]).map(|text| world.keys.identify(text, NOW)).collect();
    let due = Looked { tried: refused("unknown_key"), is_foreign: false };
    assert!(told.iter().all(|looked| *looked == due), "{told:?}");
}

#[test]
fn only_the_owner_is_told_what_became_of_a_key() {
    let world = world();
    let revoked = world.add(|key| key.status = KeyStatus::Revoked);
    let paused = world.add(|key| key.status = KeyStatus::Suspended);
    let ending = world.add(|key| key.expires = Some(NOW.plus(Duration::from_secs(1))));
    let expired = world.add(|key| key.expires = Some(NOW));
    assert_eq!(world.tried(&revoked), suspended("revoked_key"));
    assert_eq!(world.tried(&paused), suspended("suspended_key"));
    assert_eq!(world.tried(&expired), refused("expired_key"));
    assert!(matches!(world.tried(&ending), Tried::Known(_)));
    let settings = ApiKeySettings { is_revoked_unknown: true, ..world.keys.settings.clone() };
    let strict = ApiKeys::new(settings, Arc::clone(&world.known) as _);
    assert_eq!(strict.identify(&revoked, NOW).tried, refused("revoked_key"));
}

#[test]
fn two_secrets_count_while_one_takes_the_other_s_place() {
    let world = world();
    let before = world.add(|_| {});
    let after = with_another_secret(&before);
    let id = Minted::read(&before).unwrap().id.to_owned();
    let sealed = world.peppers.seal(Minted::read(&after).unwrap().secret.as_bytes());
    let until = |secret: &mut KeySecret, until| secret.until = Some(until);
    {
        let mut keys = world.known.keys.lock();
        let secrets = &mut keys.get_mut(&id).unwrap().secrets;
        until(&mut secrets[0], NOW.plus(Duration::from_nanos(1)));
        secrets.insert(0, KeySecret { sealed, is_imported: false, created: NOW, until: None });
    }
    assert!(matches!(world.tried(&before), Tried::Known(_)));
    assert!(matches!(world.tried(&after), Tried::Known(_)));
    until(&mut world.known.keys.lock().get_mut(&id).unwrap().secrets[1], NOW);
    assert_eq!(world.tried(&before), refused("unknown_key"), "its time is over");
    assert!(matches!(world.tried(&after), Tried::Known(_)));
}

#[test]
fn a_text_that_was_made_elsewhere_is_found_by_what_is_kept_of_it() {
    let world = world();
    assert!(world.keys.identify("sk-1234567890", NOW).is_foreign, "nobody here knows such");
    let own = world.add(|_| {});
    let sealed = world.peppers.seal(b"sk-1234567890");
    let secret = KeySecret { sealed, is_imported: true, created: NOW, until: None };
    world.add(|key| key.secrets = vec![secret]);
    assert!(matches!(world.tried("sk-1234567890"), Tried::Known(_)));
    assert!(matches!(world.tried(&own), Tried::Known(_)));
    let other = world.keys.identify("sk-1234567891", NOW);
    assert_eq!(other, Looked { tried: refused("unknown_key"), is_foreign: true });
    assert_eq!(world.tried(&"k".repeat(TEXT_BYTES_MAX + 1)), refused("long"));
}

/// A3: a node that may not have heard of a revocation does not say that a key counts.
#[test]
fn what_may_be_too_old_says_nothing() {
    let world = world();
    let text = world.add(|_| {});
    for (age, is_told) in [
        (Some(Duration::from_secs(10)), true),
        (Some(Duration::from_millis(10_001)), false),
        (None, false),
    ] {
        *world.known.age.lock() = age;
        let told = world.tried(&text);
        assert_eq!(matches!(told, Tried::Known(_)), is_told, "{age:?}");
        assert_eq!(told == Tried::Unavailable(Unavailable("stale_keys")), !is_told);
    }
    let settings = ApiKeySettings { staleness_max: None, ..world.keys.settings.clone() };
    let lenient = ApiKeys::new(settings, Arc::clone(&world.known) as _);
    assert!(matches!(lenient.identify(&text, NOW).tried, Tried::Known(_)));
}
