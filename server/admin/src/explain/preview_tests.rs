//! A preview equals the following decision and spends nothing, for generated rules and requests on
//! a manual clock.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tollgate_admin_api::role::{ListenerPermissions, Permission};
use tollgate_config::{Domains, ResponseOptions};
use tollgate_core::bucket::Bucket;
use tollgate_core::decision::Code;
use tollgate_core::descriptor::{Charge, Descriptor, Entry, Override, Request};
use tollgate_core::key::{Key, KeySecret};
use tollgate_core::limit::{
    Algorithm, Bound, ColdStartMode, Limit, NAMED_DOMAIN, NAMED_KEY, NamedLimitRef, Node, Options,
    Penalty, Quota, Rules, Unit, Window,
};
use tollgate_core::replica::Totals;
use tollgate_core::reservation::ReservationId;
use tollgate_core::store::ShardBounds;
use tollgate_core::time::{Clock, ManualClock, NANOS_PER_SECOND, Wall};
use tollgate_service::decide::testing::{LedgerKind, on_both};
use tollgate_service::decide::{CallOptions, Credential, Decider};
use tollgate_service::snapshot::ActiveConfig;
use tollgate_testing::block_on::BlockOn as _;

use crate::fixture::unrelated_access;

const RULE_SETS: u64 = 50;
const REQUESTS: usize = 200;
const SECRET: KeySecret = KeySecret::new([9; 16]);
const LARGE: ShardBounds = ShardBounds { keys_max: 1_000_000, bytes_max: 1 << 30 };
const KEYS: [&str; 3] = ["a", "b", "c"];
const VALUES: [&str; 5] = ["x", "xy", "xz", "y", ""];

fn preview_matches_decision_without_spending(on: LedgerKind) {
    let mut coverage = Coverage::default();
    for seed in 0..RULE_SETS {
        let mut rng = Rng(seed);
        let wall = Wall::from_nanos(1_700_000_003 * NANOS_PER_SECOND);
        let clock = Arc::new(ManualClock::starting_at(wall));
        let active = ActiveConfig::new(domains(&mut rng), ResponseOptions::default(), &SECRET);
        let decider = on.decider(active, SECRET, LARGE, Arc::clone(&clock) as Arc<dyn Clock>);
        let mut open = Vec::new();
        for number in 0..REQUESTS {
            clock.advance(Duration::from_millis(rng.below(150)));
            let case = format!("seed {seed}, request {number}");
            coverage.held += reserve_or_settle(&decider, &mut rng, &mut open);
            coverage.add(assert_agreement(&decider, &mut rng, &case));
        }
    }
    // The test is only meaningful if requests match rules.
    let Coverage { counted, denied, denied_atomic, shadowed, held } = coverage;
    assert!(counted > 4_000 && denied > 1_500, "{coverage:?}");
    assert!(denied_atomic > 800 && shadowed > 300 && held > 300, "{coverage:?}");
}

/// How many requests were of which kind.
#[derive(Clone, Copy, Debug, Default)]
struct Coverage {
    /// Some limit counted.
    counted: u32,
    /// Over.
    denied: u32,
    /// Over in a domain that charges all or none, with several limits.
    denied_atomic: u32,
    /// A shadowed limit had nothing left.
    shadowed: u32,
    /// Reservations held hits during the request.
    held: u32,
}

impl Coverage {
    fn add(&mut self, other: Self) {
        self.counted += other.counted;
        self.denied += other.denied;
        self.denied_atomic += other.denied_atomic;
        self.shadowed += other.shadowed;
        self.held += other.held;
    }
}

/// Now and then makes a reservation, commits one, or lets one be; how many were made.
fn reserve_or_settle(decider: &Decider, rng: &mut Rng, open: &mut Vec<ReservationId>) -> u32 {
    match rng.below(10) {
        0 | 1 => {
            let owned = OwnedRequest::new(rng);
            let entries: Vec<Vec<Entry<'_>>> = owned.entries();
            let descriptors: Vec<_> = owned.descriptors(&entries);
            let (domain, hits_addend) = (owned.domain, owned.hits_addend);
            let request = Request { domain, descriptors: &descriptors, hits_addend };
            let hold_for = Duration::from_secs(1 + rng.below(20));
            let active = decider.active();
            let reserved = decider
                .reserve(&active, &request, hold_for, CallOptions::default())
                .block_on()
                .unwrap();
            let counts = !reserved.checked.plan.operations.is_empty();
            open.extend(reserved.id);
            u32::from(counts && reserved.id.is_some())
        }
        2 => {
            // Committing an expired one fails, which is fine here.
            drop(
                open.pop()
                    .map(|id| decider.commit(id, rng.below(4), CallOptions::default()).block_on()),
            );
            0
        }
        _ => 0,
    }
}

/// The options of a caller that may refund and override named limits.
fn permitted() -> CallOptions {
    let public = [Permission::Refund, Permission::InlineLimits].into_iter().collect();
    let listener = ListenerPermissions { listener: "decide", public };
    let credential =
        Credential { access: Arc::new(unrelated_access()), listener, authorization: None };
    CallOptions { credential: Some(Box::new(credential)), ..CallOptions::default() }
}

fn assert_agreement(decider: &Decider, rng: &mut Rng, case: &str) -> Coverage {
    let owned = OwnedRequest::new(rng);
    let entries: Vec<Vec<Entry<'_>>> = owned.entries();
    let descriptors: Vec<_> = owned.descriptors(&entries);
    let request =
        Request { domain: owned.domain, descriptors: &descriptors, hits_addend: owned.hits_addend };
    let active = decider.active();
    // A replica counts a preview among its calls.
    let state = || (Totals { calls: 0, ..decider.totals() }, buckets(decider));
    let before = state();
    let previewed = decider.preview(&active, &request, CallOptions::default()).block_on().unwrap();
    assert_eq!(state(), before, "{case}: a preview left a trace");
    let checked = decider.check(&active, &request, permitted()).block_on().unwrap();
    // All of it: codes, what remains, when it resets, which limit is reported.
    assert_eq!(previewed.decision, checked.decision, "{case}: {request:?}");
    let operations = &checked.plan.operations;
    let is_denied = checked.decision.overall == Code::OverLimit;
    let is_atomic = checked.plan.domain.is_some_and(|domain| domain.options.atomic);
    let is_shadow = |limit: &Limit| limit.shadow;
    let spent = previewed.current.iter().map(|found| found.remaining == 0);
    let shadowed = operations.iter().zip(spent);
    let shadowed = shadowed.filter(|(o, spent)| *spent && o.limit.is_some_and(is_shadow)).count();
    Coverage {
        counted: u32::from(!operations.is_empty()),
        denied: u32::from(is_denied),
        denied_atomic: u32::from(is_denied && is_atomic && operations.len() > 1),
        shadowed: u32::from(shadowed > 0),
        held: 0,
    }
}

/// Everything that the ledger holds.
fn buckets(decider: &Decider) -> BTreeMap<Key, (Bucket, u8)> {
    let mut all = BTreeMap::new();
    decider.ledger().own().visit(decider.now(), &Default::default(), |slot, _| {
        all.insert(slot.key, (slot.bucket.clone(), slot.fill));
    });
    all
}

/// A request's owned parts.
struct OwnedRequest {
    domain: &'static str,
    hits_addend: u64,
    descriptors: Vec<(Pairs, Option<Override>, Option<Charge>)>,
}

type Pairs = Vec<(&'static str, &'static str)>;

impl OwnedRequest {
    fn new(rng: &mut Rng) -> Self {
        let descriptor = |rng: &mut Rng| {
            let pair = |rng: &mut Rng| (rng.pick(KEYS), rng.pick(VALUES));
            let length = 1 + rng.below(3).min(rng.below(3));
            let entries = (0..length).map(|_| pair(rng)).collect();
            let inline =
                Override::PerUnit { requests_per_unit: 2, window: Window::from_unit(Unit::Minute) };
            let charge = match rng.below(8) {
                0 => Some(Charge::Hits(0)),
                1 => Some(Charge::Refund(1)),
                2 => Some(Charge::Hits(3)),
                _ => None,
            };
            (entries, (rng.below(10) == 0).then_some(inline), charge)
        };
        let count = 1 + rng.below(4);
        Self {
            domain: rng.pick(["each", "all", "all", NAMED_DOMAIN, "unknown"]),
            hits_addend: rng.below(3),
            descriptors: (0..count).map(|_| descriptor(rng)).collect(),
        }
    }

    fn entries(&self) -> Vec<Vec<Entry<'_>>> {
        let named = (self.domain == NAMED_DOMAIN).then_some((NAMED_KEY, "shared"));
        let all = |entries: &Pairs| {
            let all = named.into_iter().chain(entries.iter().copied());
            all.map(|(key, value)| Entry { key, value }).collect()
        };
        self.descriptors.iter().map(|(entries, ..)| all(entries)).collect()
    }

    fn descriptors<'a>(&self, entries: &'a [Vec<Entry<'a>>]) -> Vec<Descriptor<'a>> {
        let parts = entries.iter().zip(&self.descriptors);
        parts
            .map(|(entries, (_, limit_override, charge))| Descriptor {
                entries,
                limit_override: *limit_override,
                charge: *charge,
            })
            .collect()
    }
}

/// Two domains of generated rules, one charging each limit by itself and one all or none, and the
/// domain of a named limit that both count in.
fn domains(rng: &mut Rng) -> Domains {
    let atomic = Options { atomic: true, headers: None };
    let mut named = Rules::default();
    let mut leaf = node(NAMED_KEY, "shared", Vec::new());
    let shared = vec![Limit::new(Bound::Limited(quota(rng)), "tollgate.limit_shared.a".into())];
    leaf.rules.add(node("a", "", shared)).unwrap();
    named.add(leaf).unwrap();
    vec![
        ("each".into(), rules(rng, 3), Options::default()),
        ("all".into(), rules(rng, 3), atomic),
        (NAMED_DOMAIN.into(), named, atomic),
    ]
}

fn rules(rng: &mut Rng, depth: u64) -> Rules {
    let mut rules = Rules::default();
    for _ in 0..3 + rng.below(4) {
        let (key, value) = (rng.pick(KEYS), rng.pick(["", "x", "x*", "*", "y"]));
        let count = rng.below(4);
        let limits = (0..count).map(|_| limit(rng, key)).collect();
        let mut node = node(key, value, limits);
        node.share_threshold = value.contains('*') && rng.below(2) == 0;
        if depth > 1 {
            node.rules = self::rules(rng, depth - 1);
        }
        // A duplicate is refused, and the level stays as it was.
        drop(rules.add(node));
    }
    rules
}

fn node(key: &str, value: &str, limits: Vec<Limit>) -> Node {
    Node { key: key.into(), value: value.into(), limits: limits.into(), ..Node::default() }
}

fn limit(rng: &mut Rng, key: &str) -> Limit {
    let bound = match rng.below(12) {
        0 => Bound::Unlimited,
        _ => Bound::Limited(quota(rng)),
    };
    let names = ["one", "two", "three"];
    let named = NamedLimitRef { name: "shared".into(), by: Box::new(["a".into()]) };
    let is_named = key == "a" && rng.below(4) == 0;
    Limit {
        name: Some(rng.pick(names).into()),
        shadow: rng.below(5) == 0,
        quota_mode: rng.below(5) == 0,
        replaces: (rng.below(10) == 0).then(|| rng.pick(names).into()).into_iter().collect(),
        named: is_named.then_some(named),
        ..Limit::new(bound, "path".into())
    }
}

fn quota(rng: &mut Rng) -> Quota {
    let algorithm = match rng.below(4) {
        0 => Algorithm::SlidingWindow,
        1 => Algorithm::TokenBucket { burst: 2 },
        _ => Algorithm::FixedWindow,
    };
    let seconds = rng.pick([1, 2, 10, 60]);
    let window = Window::from_duration(Duration::from_secs(seconds)).unwrap();
    let limit = rng.below(6);
    Quota {
        algorithm,
        counts_refused: rng.below(2) == 0,
        penalty: (rng.below(4) == 0).then_some(Penalty::back_off(Duration::from_secs(30))),
        cold_start: rng.pick([ColdStartMode::Fresh, ColdStartMode::Spent]),
        ..Quota::per_window(limit, window)
    }
}

/// SplitMix64: small, and the same everywhere.
struct Rng(u64);

impl Rng {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % bound
    }

    fn pick<T: Copy, const N: usize>(&mut self, all: [T; N]) -> T {
        all[usize::try_from(self.below(N as u64)).unwrap()]
    }
}

on_both!(preview_matches_decision_without_spending);
