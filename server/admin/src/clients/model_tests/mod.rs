//! Seeded histories of one client, whose statuses and books must agree with a plain reference.

mod credits;
mod product;
mod reference;

use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::{RngSeed, TestRunner};

use self::product::{Defect, Files, Product};
use self::reference::{Ending, File, Kind, Reference};

/// One of this many histories runs on a single node's files, and the others on a replica.
const SINGLE_NODE_EVERY: u64 = 50;

#[derive(Clone, Copy, Debug)]
enum Step {
    /// A request with a fixed cost has this ending at once.
    Start(Kind, Ending),
    End(usize, Ending),
    TopUp {
        id: u64,
        amount: u64,
        /// The days after which the credits expire.
        lifetime: Option<u64>,
    },
    ChangeTier,
    Reload(File),
    /// An outage of the holder, for so many days.
    Wait(u64),
    Restart {
        is_crash: bool,
    },
}

/// A third of the histories charge both limits, and the others overflow.
fn first_file(seed: u64) -> File {
    File { overflows: !seed.is_multiple_of(3), ..File::default() }
}

fn history(seed: u64) -> Vec<Step> {
    let others = select(
        &[Ending::NotSent, Ending::UpstreamFails, Ending::ClientLeaves, Ending::NoValues][..],
    );
    let ending = prop_oneof![1 => (0..30_u64).prop_map(Ending::Complete), 2 => others];
    let kind = select(&[Kind::Fixed, Kind::Response, Kind::Usage][..]);
    let file = any::<[bool; 2]>().prop_map(move |[is_renamed, is_strict]| File {
        is_renamed,
        is_strict,
        ..first_file(seed)
    });
    let step = prop_oneof![
        9 => (kind, ending.clone()).prop_map(|(kind, ending)| Step::Start(kind, ending)),
        5 => (0..4_usize, ending).prop_map(|(index, ending)| Step::End(index, ending)),
        3 => (0..6_u64, 1..3_u64, select(&[None, None, Some(1), Some(4), Some(40)][..]))
            .prop_map(|(id, size, lifetime)| Step::TopUp { id, amount: 25 * size, lifetime }),
        2 => Just(Step::ChangeTier),
        2 => file.prop_map(Step::Reload),
        2 => select(&[0, 1, 3, 6, 31][..]).prop_map(Step::Wait),
        1 => any::<bool>().prop_map(|is_crash| Step::Restart { is_crash }),
    ];
    let config = ProptestConfig { rng_seed: RngSeed::Fixed(seed), ..Default::default() };
    vec(step, 10..35).new_tree(&mut TestRunner::new(config)).unwrap().current()
}

fn run(seed: u64, files: &Files, defect: Option<Defect>) -> Result<(), TestCaseError> {
    let mut reference = Reference::default();
    reference.billing_day = [1, 2, 3, 5, 8, 30, 31][seed as usize % 7];
    let is_single = seed.is_multiple_of(SINGLE_NODE_EVERY);
    let mut product = Product::new(files, reference.billing_day, is_single, defect);
    reference.file = first_file(seed);
    product.reload(reference.file);
    for (number, step) in history(seed).into_iter().enumerate() {
        let mut end = None;
        product.advance(Duration::from_millis(1));
        reference.is_disturbed |= !matches!(step, Step::Start(..) | Step::TopUp { .. });
        match step {
            Step::End(..) | Step::Wait(_) if reference.may_follow_upgrade() => {}
            Step::Start(kind, ending) => {
                let status = product.start(kind);
                prop_assert!(reference.start(kind, status), "step {}: {}", number, status);
                end = (kind == Kind::Fixed && status == 200).then_some((0, ending));
            }
            Step::End(index, ending) => end = Some((index, ending)),
            Step::TopUp { id, amount, lifetime } => {
                let expires = lifetime.map(|days| reference.day + days);
                prop_assert_eq!(
                    product.top_up(id, amount, expires),
                    reference.top_up(id, amount, expires),
                    "step {}",
                    number
                );
            }
            Step::ChangeTier => {
                reference.is_pro = !reference.is_pro;
                product.set_tier(reference.is_pro);
            }
            Step::Reload(file) => {
                reference.file = file;
                product.reload(file);
            }
            Step::Wait(days) => {
                reference.wait(days);
                product.wait(days);
            }
            Step::Restart { is_crash } => product.restart(is_crash),
        }
        if let (Some((back, ending)), count @ 1..) = (end, reference.running.len()) {
            reference.end(count - 1 - back % count, ending);
            product.end(count - 1 - back % count, ending);
        }
    }
    // Only a counter has a balance to export.
    prop_assert_eq!(product.top_up(9, 1, None), reference.top_up(9, 1, None));
    prop_assert_eq!(product.books(), reference.books());
    Ok(())
}

#[test]
fn books_agree_with_the_reference() {
    let files = Files::new(None);
    for seed in 0..10_000 {
        run(seed, &files, None)
            .unwrap_or_else(|error| panic!("seed {seed}: {error}\n{:?}", history(seed)));
    }
}

#[test]
fn reference_finds_planted_defects() {
    for defect in [Defect::PriceOfTheEnd, Defect::RenameLosesCredits, Defect::NoRollover] {
        let files = Files::new(Some(defect));
        let found = (0..200).find(|seed| run(*seed, &files, Some(defect)).is_err());
        run(found.expect("a history that shows the defect"), &Files::new(None), None).unwrap();
    }
}

#[test]
fn export_is_complete_or_fails() {
    let files = Files::new(None);
    let mut product = Product::new(&files, 1, false, None);
    assert!(product.top_up(1, 1_000, None).is_some());
    product.set_tier(true);
    // A request of three hits on each day from 1 January to 11 March.
    for _ in 0..70 {
        assert_eq!(product.start(Kind::Fixed), 200);
        product.end(0, Ending::Complete(0));
        product.wait(1);
    }
    assert_eq!(product.exported("period=all"), Ok(3 * 70));
    assert_eq!(product.exported("by=day&period=2027-02"), Ok(3 * 28));
    assert_eq!(product.exported("by=day&period=kept"), Ok(3 * 63));
    for period in ["all", "2027-01", "2027-01-07"] {
        let error = product.exported(&format!("by=day&period={period}")).unwrap_err();
        assert!(error.contains("from 2027-01-08 on"), "{error}");
    }
    assert!(product.exported("period=2026-01").is_err());
}
