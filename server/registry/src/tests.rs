//! Keys and revocations, from what operators do to what requests find.

use std::path::Path;
use std::sync::atomic::AtomicBool;

use futures_util::future::BoxFuture;
use tollgate_auth::jwt::{Issued as Token, Revocations as _};
use tollgate_auth::minted::Minted;
use tollgate_auth::{
    ApiKeySettings, ApiKeys, Invalid, KeyStatus, Number, Peppers, Tried, Unavailable,
};
use tollgate_config::Issuing;
use tollgate_core::time::{ManualClock, Wall};
use tollgate_runtime::clock::SystemClock;
use tollgate_testing::done::Done as _;

use super::keys::Imported;
use super::*;

const NOW: Wall = Wall::from_nanos(1_700_000_000_000_000_000);

fn issuing() -> Issuing {
    let peppers = Arc::new(Peppers::new(&[vec![7; 32]]));
    Issuing { prefix: "acme_live".into(), peppers }
}

fn wanted(client: &str) -> Wanted {
    let numbers = vec![Number { limit: "plan".into(), hits: 5, per: Duration::from_secs(60) }];
    Wanted { client: client.into(), tier: Some("pro".into()), numbers, ..Wanted::default() }
}

fn registry() -> Arc<Registry> {
    Registry::in_memory(Arc::new(ManualClock::default()))
}

fn judge(registry: &Arc<Registry>, text: &str, now: Wall) -> Tried {
    let settings = ApiKeySettings {
        provider: "keys".into(),
        peppers: issuing().peppers,
        staleness_max: Some(Duration::from_secs(10)),
        is_revoked_unknown: false,
    };
    ApiKeys::new(settings, Arc::clone(registry) as _).identify(text, now).tried
}

fn status(registry: &Registry, id: &str, status: KeyStatus) -> Result<(), KeyError> {
    let change = Change { status: Some(status), ..Change::default() };
    registry.change_key(id, change).done().map(drop)
}

#[test]
fn a_key_counts_from_its_answer_on_and_no_more_when_it_is_taken_back() {
    let registry = registry();
    let Issued { key, text } = registry.create_key(&issuing(), wanted("acme"), NOW).done().unwrap();
    assert!(text.starts_with("acme_live_") && Minted::read(&text).unwrap().id == &*key.id);
    let Tried::Known(identity) = judge(&registry, &text, NOW) else { panic!("it is right") };
    assert_eq!(identity.client.as_deref(), Some("acme"));
    assert_eq!(identity.numbers, key.numbers);
    for (next, due) in [
        (KeyStatus::Suspended, Some("suspended_key")),
        (KeyStatus::Active, None),
        (KeyStatus::Revoked, Some("revoked_key")),
    ] {
        status(&registry, &key.id, next).unwrap();
        let told = judge(&registry, &text, NOW);
        match due {
            Some(reason) => assert_eq!(told, Tried::Invalid(Invalid::Suspended(reason))),
            None => assert!(matches!(told, Tried::Known(_))),
        }
    }
    let back = status(&registry, &key.id, KeyStatus::Active);
    assert!(matches!(back, Err(KeyError::Revoked(_))), "{back:?}");
    registry.forget_key(&key.id).done().unwrap();
    let unknown = Tried::Invalid(Invalid::Key("unknown_key"));
    assert_eq!(judge(&registry, &text, NOW), unknown);
    assert!(matches!(registry.forget_key(&key.id).done(), Err(KeyError::Unknown(_))));
    assert_eq!(registry.key_count(), 0);
}

#[test]
fn a_new_secret_takes_the_place_of_the_one_before_in_its_time() {
    let registry = registry();
    let issuing = issuing();
    let Issued { key, text: first } =
        registry.create_key(&issuing, wanted("acme"), NOW).done().unwrap();
    let hour = Duration::from_secs(3_600);
    let rotate =
        |overlap, now| registry.rotate_key(&issuing, &key.id, overlap, now).done().unwrap().text;
    let second = rotate(hour, NOW);
    let is_known = |text: &str, now| matches!(judge(&registry, text, now), Tried::Known(_));
    assert!(is_known(&first, NOW) && is_known(&second, NOW));
    assert!(!is_known(&first, NOW.plus(hour)) && is_known(&second, NOW.plus(hour)));
    // Its owner may show either: none of them is ended by one more.
    let again = registry.rotate_key(&issuing, &key.id, hour, NOW).done();
    assert!(matches!(again, Err(KeyError::Rotating(_))));
    let third = rotate(hour, NOW.plus(hour));
    assert!(is_known(&second, NOW.plus(hour)) && is_known(&third, NOW.plus(hour)));
    let last = rotate(Duration::ZERO, NOW.plus(hour));
    let later = NOW.plus(hour);
    assert!(!is_known(&second, later) && !is_known(&third, later) && is_known(&last, later));
}

#[test]
fn keys_of_others_are_taken_over_once_and_go_with_their_last_secret() {
    let registry = registry();
    let issuing = issuing();
    let foreign = |text: &str| Foreign { text: text.to_owned(), wanted: wanted("acme") };
    let keys = [foreign("sk-first-key"), foreign("sk-second-key"), foreign("sk-first-key")];
    let unsafe_one = registry.import_keys(&Issuing::default(), &keys, NOW).done();
    assert!(matches!(unsafe_one, Err(KeyError::NoPepper)));
    let imported = |made: &[usize], known| {
        let made = made.iter().map(|count| ("acme".into(), *count)).collect();
        Imported { made, known }
    };
    assert_eq!(registry.preview_import(&issuing, &keys).unwrap(), imported(&[2], 1));
    let import = || registry.import_keys(&issuing, &keys, NOW).done().unwrap();
    assert_eq!(import(), imported(&[2], 1));
    assert_eq!(import(), imported(&[], 3));
    let Tried::Known(_) = judge(&registry, "sk-first-key", NOW) else { panic!("it is right") };
    let (all, _) = registry.list_keys(None, 10, |_| true);
    for key in &all {
        let rotated = registry.rotate_key(&issuing, &key.id, Duration::ZERO, NOW).done().unwrap();
        assert!(matches!(judge(&registry, &rotated.text, NOW), Tried::Known(_)));
    }
    let gone = judge(&registry, "sk-first-key", NOW);
    assert_eq!(gone, Tried::Invalid(Invalid::Key("unknown_key")));
    assert!(!registry.has_imported());
}

#[test]
fn keys_are_listed_in_pages_of_those_that_fit() {
    let registry = registry();
    for number in 0..10 {
        let client = if number % 2 == 0 { "even" } else { "odd" };
        registry.create_key(&issuing(), wanted(client), NOW).done().unwrap();
    }
    let (mut after, mut seen) = (None, Vec::new());
    loop {
        let (page, has_more) =
            registry.list_keys(after.as_deref(), 2, |key| &*key.client == "even");
        seen.extend(page.iter().map(|key| key.id.clone()));
        after = page.last().map(|key| key.id.to_string());
        if !has_more {
            break;
        }
    }
    let mut due = seen.clone();
    due.sort();
    due.dedup();
    assert_eq!((seen.len(), &seen), (5, &due));
}

/// J21: a token is known by what its issuer signed, whatever its text is.
#[test]
fn tokens_are_taken_back_one_by_one_or_all_of_a_user() {
    let registry = registry();
    let token = Token { issuer: "idp", id: Some("t1"), user: Some("ann"), at: Some(NOW) };
    let other = Token { id: Some("t2"), ..token };
    let revoke = |subject| {
        registry.revoke(Revoked::new("idp".into(), subject, NOW, None), NOW).done().unwrap()
    };
    assert!(!registry.is_revoked(token));
    let one = revoke(Subject::Token("t1".into()));
    assert!(registry.is_revoked(token) && !registry.is_revoked(other));
    assert!(!registry.is_revoked(Token { issuer: "other", ..token }));
    let later = NOW.plus(Duration::from_secs(1));
    let of_ann = |issued_before| Subject::User { user: "ann".into(), issued_before };
    revoke(of_ann(later));
    assert!(registry.is_revoked(other) && !registry.is_revoked(Token { at: Some(later), ..other }));
    assert!(registry.is_revoked(Token { at: None, ..other }), "nobody knows how old it is");
    let kept = revoke(of_ann(NOW));
    assert_eq!(kept.subject, of_ann(later), "the latest moment counts");
    let soon = Some(later);
    let again = Revoked::new("idp".into(), of_ann(NOW), NOW, soon);
    let again = registry.revoke(again, NOW).done().unwrap();
    assert_eq!((again.subject, again.until), (of_ann(later), None), "and the longest time");
    assert_eq!(registry.unrevoke(&kept.id).done(), Ok(Some(kept)));
    registry.unrevoke(&one.id).done().unwrap().unwrap();
    assert!(!registry.is_revoked(token));
    for gone in [&*one.id, "", "0", "ä", "zz", &"0".repeat(64)] {
        assert_eq!(registry.unrevoke(gone).done(), Ok(None), "{gone}");
    }
}

#[test]
fn revocations_go_when_no_such_token_is_left() {
    let registry = registry();
    let revoke = |number: u32, now| {
        let subject = Subject::Token(number.to_string());
        let until = Some(NOW.plus(Duration::from_secs(60)));
        let revoked = Revoked::new("idp".into(), subject, now, until);
        registry.revoke(revoked, now).done().unwrap();
    };
    (0..500).for_each(|number| revoke(number, NOW));
    assert_eq!(registry.revocations(1_000, |_| true).len(), 500);
    // Providers may let a token count some minutes longer.
    let after = NOW.plus(Duration::from_secs(61 + 600));
    (500..600).for_each(|number| revoke(number, after));
    let left = registry.revocations(1_000, |revoked| revoked.created == NOW).len();
    assert!(left < 100, "{left} are left");
}

#[test]
fn what_cannot_be_read_counts_for_nobody() {
    let registry = registry();
    let Issued { key, text } = registry.create_key(&issuing(), wanted("a"), NOW).done().unwrap();
    let write = Write {
        key: place::api_key(&key.id),
        value: Some(vec![0xff; 9].into()),
        expects: tollgate_raft::meta::Expects::Anything,
    };
    registry.write(vec![write]).done().unwrap();
    let unknown = Tried::Invalid(Invalid::Key("unknown_key"));
    assert_eq!(judge(&registry, &text, NOW), unknown);
}

#[test]
fn without_a_group_nothing_is_known_and_nothing_is_taken() {
    let none = Registry::none();
    let text = tollgate_auth::minted::mint("tg").unwrap();
    assert_eq!(judge(&none, &text, NOW), Tried::Unavailable(Unavailable("stale_keys")));
    let made = none.create_key(&issuing(), wanted("acme"), NOW).done();
    assert!(matches!(made, Err(KeyError::NotWritten(NotWritten::Unheard))));
}

/// Records of a node that its cluster removes at some time.
struct Left(Memory, Arc<AtomicBool>);

impl Kept for Left {
    fn records(&self) -> Records {
        self.0.records()
    }

    fn age(&self) -> Option<Duration> {
        self.0.age()
    }

    fn is_removed(&self) -> bool {
        self.1.load(Ordering::Relaxed)
    }

    fn write(&self, writes: Vec<Write>) -> BoxFuture<'_, Result<u64, NotWritten>> {
        self.0.write(writes)
    }
}

impl Registry {
    /// One in memory, of a member until `removed` says that it is none any more.
    pub(crate) fn of_member(removed: &Arc<AtomicBool>) -> Arc<Self> {
        let registry = Self::new(Arc::new(ManualClock::default()), false);
        registry.join(Left(Memory::new(registry.watchers()()), Arc::clone(removed)));
        registry.note_age();
        Arc::new(registry)
    }
}

#[test]
fn no_key_counts_on_a_node_that_was_removed_however_old_keys_may_be() {
    let removed = Arc::<AtomicBool>::default();
    let registry = Registry::of_member(&removed);
    let Issued { text, .. } = registry.create_key(&issuing(), wanted("acme"), NOW).done().unwrap();
    let settings = ApiKeySettings {
        provider: "keys".into(),
        peppers: issuing().peppers,
        staleness_max: None,
        is_revoked_unknown: false,
    };
    let keys = ApiKeys::new(settings, Arc::clone(&registry) as _);
    assert!(matches!(keys.identify(&text, NOW).tried, Tried::Known(_)));
    removed.store(true, Ordering::Relaxed);
    assert_eq!(keys.identify(&text, NOW).tried, Tried::Unavailable(Unavailable("stale_keys")));
}

/// Records with as many keys as there may be.
struct Full(Memory);

impl Kept for Full {
    fn records(&self) -> Records {
        self.0.records()
    }

    fn is_full_with(&self, _more: usize) -> bool {
        true
    }

    fn age(&self) -> Option<Duration> {
        self.0.age()
    }

    fn write(&self, writes: Vec<Write>) -> BoxFuture<'_, Result<u64, NotWritten>> {
        self.0.write(writes)
    }
}

#[test]
fn full_records_take_no_key_but_revocations() {
    let registry = Registry::new(Arc::new(ManualClock::default()), false);
    registry.join(Full(Memory::new(registry.watchers()())));
    let made = registry.create_key(&issuing(), wanted("acme"), NOW).done();
    assert!(matches!(made, Err(KeyError::NotWritten(NotWritten::Full))), "{made:?}");
    let foreign = Foreign { text: "somebody else's key".into(), wanted: wanted("acme") };
    let taken = registry.import_keys(&issuing(), &[foreign], NOW).done();
    assert!(matches!(taken, Err(KeyError::NotWritten(NotWritten::Full))), "{taken:?}");
    let revoked = Revoked::new("https://idp".into(), Subject::Token("one".into()), NOW, None);
    registry.revoke(revoked, NOW).done().unwrap();
    let token = Token { issuer: "https://idp", id: Some("one"), user: None, at: None };
    assert!(registry.is_revoked(token));
}

/// What a node alone has, from one start to the next.
struct Started {
    registry: Arc<Registry>,
    alone: Alone,
}

fn start(folder: Option<&Path>) -> Started {
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::start());
    let registry = Arc::new(Registry::new(Arc::clone(&clock), folder.is_some()));
    let alone = Alone::start(folder.map(Path::to_owned), None, &registry, &clock).unwrap();
    Started { registry, alone }
}

#[test]
fn a_node_alone_writes_what_an_older_version_reads_if_it_is_told_to() {
    let begin = |folder: &Path, level_max| {
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::start());
        let registry = Arc::new(Registry::new(Arc::clone(&clock), true));
        Alone::start(Some(folder.to_owned()), level_max, &registry, &clock).map(Alone::end)
    };
    let (held, free) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    begin(held.path(), Some(3)).unwrap();
    begin(free.path(), None).unwrap();
    // As a version that knows three levels.
    begin(held.path(), Some(3)).unwrap();
    let refused = format!("{:#}", begin(free.path(), Some(3)).unwrap_err());
    assert!(refused.contains("cluster.feature_level_max"), "{refused}");
}

#[test]
fn a_node_alone_keeps_its_keys_in_its_folder() {
    let folder = tempfile::tempdir().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let mut texts: Vec<String> = Vec::new();
    for round in 0..3 {
        let Started { registry, alone } = start(Some(folder.path()));
        for text in &texts {
            assert!(matches!(judge(&registry, text, NOW), Tried::Known(_)), "round {round}");
        }
        let issuing = issuing();
        let made = registry.create_key(&issuing, wanted("acme"), NOW);
        texts.push(runtime.block_on(made).unwrap().text);
        alone.end();
    }
    let Started { registry, alone } = start(None);
    assert_eq!(registry.key_count(), 0);
    alone.end();
}

#[test]
fn an_orderly_end_leaves_no_long_log() {
    let folder = tempfile::tempdir().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let Started { registry, alone } = start(Some(folder.path()));
    for batch in 0..2 {
        let write = |number| Write {
            key: vec![b'x', batch, number].into(),
            value: Some(vec![7; 4_000].into()),
            expects: tollgate_raft::meta::Expects::Absent,
        };
        runtime.block_on(registry.write((0..250).map(write).collect())).unwrap();
    }
    let states = || {
        let files = folder.path().join("groups/0").read_dir().unwrap();
        let is_state = |name: std::ffi::OsString| name.to_string_lossy().ends_with(".snapshot");
        files.filter(|file| is_state(file.as_ref().unwrap().file_name())).count()
    };
    assert_eq!(states(), 0);
    alone.end();
    assert_eq!(states(), 1);
    // It has a hold on the folder.
    drop(registry);
    let Started { registry, alone } = start(Some(folder.path()));
    assert_eq!(registry.records().len(), 500);
    alone.end();
}
