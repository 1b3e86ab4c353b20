//! A backlog outlasts an outage, a restart and a kill.

use std::fs;
use std::path::Path;

use tollgate_core::bill::BillTag;
use tollgate_core::command::{FinalCost, HoldAction};
use tollgate_core::descriptor::{Descriptor, Entry, Request};
use tollgate_core::key::ReservationId;

use super::*;

#[derive(Default)]
struct Ledger {
    is_up: bool,
    ends: Mutex<Vec<HoldUpdate>>,
    refunds: Mutex<Vec<RedeemRequest>>,
    costs: Mutex<Vec<DecideRequest>>,
}

impl Sender for Ledger {
    async fn update_holds(&self, ends: Vec<HoldUpdate>) -> Vec<UpdateResult> {
        self.ends.lock().extend_from_slice(&ends);
        vec![UpdateResult::Applied(Vec::new()); if self.is_up { ends.len() } else { 0 }]
    }

    async fn redeem(&self, request: &RedeemRequest) -> RedeemResponse {
        self.refunds.lock().push(request.clone());
        RedeemResponse { refunded: self.is_up, is_pending: !self.is_up }
    }

    async fn charge(&self, cost: &DecideRequest) -> Result<(), DecideError> {
        self.costs.lock().push(cost.clone());
        if self.is_up { Ok(()) } else { Err(DecideError::NoNode) }
    }
}

fn backlog_in(dir: &Path) -> Arc<Backlog> {
    let backlog = Arc::new(Backlog::default());
    backlog.save_at(vec![dir.join("costs")]);
    backlog
}

async fn run_for_a_minute(backlog: &Arc<Backlog>, ledger: &Ledger) {
    timeout(Duration::from_secs(60), backlog.run(ledger)).await.unwrap_err();
}

/// Adds a cost of this client, and returns its bill.
fn add_cost(backlog: &Backlog, client: &str, hits_addend: u64) -> BillId {
    let entries = [Entry { key: "client", value: client }];
    let descriptors = [Descriptor { entries: &entries, limit_override: None, charge: None }];
    let request = Request { domain: "tollgate", descriptors: &descriptors, hits_addend };
    backlog.open_cost(&request, Default::default()).tag().id
}

fn end(number: u64) -> HoldUpdate {
    HoldUpdate {
        id: ReservationId::from_halves(number, 0),
        action: HoldAction::Settle(vec![FinalCost::measured("tokens", number)]),
    }
}

#[tokio::test(start_paused = true)]
async fn reports_outlast_an_outage_and_the_end_of_their_process() {
    for is_killed in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let first = backlog_in(dir.path());
        let outage = Ledger::default();
        first.push_refund("receipt".to_owned());
        let bill = first.open_bill(None).tag().id;
        first
            .open_cost(
                &Request { domain: "tollgate", descriptors: &[], hits_addend: 7 },
                Default::default(),
            )
            .close();
        let cost_bill = add_cost(&first, "acme", 600);
        (0..1_000).for_each(|number| first.push(end(number)));
        let later_ends = async {
            sleep(Duration::from_secs(55)).await; // tidy: virtual time
            (1_000..2_000).for_each(|number| first.push(end(number)));
        };
        tokio::join!(run_for_a_minute(&first, &outage), later_ends);
        if !is_killed {
            first.stop(&outage).await;
        }
        drop(first);

        let ledger = Ledger { is_up: true, ..Ledger::default() };
        run_for_a_minute(&backlog_in(dir.path()), &ledger).await;
        let refunds = ledger.refunds.into_inner();
        assert_eq!(refunds.len(), 2);
        assert!(refunds.iter().any(|it| it.receipt == "receipt"));
        assert!(refunds.iter().any(|it| it.bills == [bill.into()]));
        assert_eq!(ledger.ends.into_inner(), Vec::from_iter((0..2_000).map(end)));
        let [cost] = &ledger.costs.into_inner()[..] else { panic!("not one cost") };
        assert_eq!(BillTag::try_from(cost.bill.unwrap()).unwrap().id, cost_bill);
        assert_eq!(cost.hits_addend, 600);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn backlog_of_a_running_process_is_left_to_it() {
    let dir = tempfile::tempdir().unwrap();
    let old = backlog_in(dir.path());
    old.push(end(1));
    run_for_a_minute(&old, &Ledger::default()).await;
    let new = backlog_in(dir.path());
    let ledger = Ledger { is_up: true, ..Ledger::default() };
    run_for_a_minute(&new, &ledger).await;
    assert_eq!(*ledger.ends.lock(), []);
    drop(old);
    run_for_a_minute(&new, &ledger).await;
    assert_eq!(*ledger.ends.lock(), [end(1)]);
}

#[tokio::test(start_paused = true)]
async fn copies_count_once_and_damage_costs_only_its_page() {
    let dir = tempfile::tempdir().unwrap();
    let page = report::encode(&[Report::End(end(1))]);
    for (sender, name, content) in [(1, "0", &page[1..]), (1, "1", &page), (2, "0", &page)] {
        let path = dir.path().join(format!("costs.{sender:016x}")).join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
    fs::write(dir.path().join("costs.1"), "a user's file").unwrap();
    let ledger = Ledger { is_up: true, ..Ledger::default() };
    run_for_a_minute(&backlog_in(dir.path()), &ledger).await;
    assert_eq!(*ledger.ends.lock(), [end(1)]);
    assert!(dir.path().join("costs.1").exists());
}

#[test]
fn flood_of_one_caller_leaves_room_for_the_others() {
    let backlog = Backlog::default();
    let flooder = "f".repeat(1_000);
    for _ in 0..40_000 {
        add_cost(&backlog, &flooder, 1);
    }
    let kept = backlog.queue.lock().len();
    assert!((27_000..29_000).contains(&kept), "{kept}");
    add_cost(&backlog, "acme", 600);
    backlog.push_refund("receipt".to_owned());
    assert_eq!(backlog.queue.lock().len(), kept + 2);
}

#[test]
fn short_costs_are_bounded_in_number() {
    let backlog = Backlog::default();
    for number in 0..310_000 {
        add_cost(&backlog, &number.to_string(), 1);
    }
    let kept = backlog.queue.lock().len();
    assert!((299_000..300_000).contains(&kept), "{kept}");
}

#[tokio::test(start_paused = true)]
async fn full_backlogs_are_taken_over_whole() {
    let dir = tempfile::tempdir().unwrap();
    let client = "c".repeat(100_000);
    let ended = [backlog_in(dir.path()), backlog_in(dir.path())];
    let mut kept = 0;
    for backlog in &ended {
        for _ in 0..400 {
            add_cost(backlog, &client, 600);
        }
        kept += backlog.queue.lock().len();
        backlog.files.get().unwrap().lock().save(&backlog.queue, u64::MAX).unwrap();
    }
    assert!((560..600).contains(&kept), "{kept}");
    drop(ended);
    let ledger = Ledger { is_up: true, ..Ledger::default() };
    run_for_a_minute(&backlog_in(dir.path()), &ledger).await;
    assert_eq!(ledger.costs.lock().len(), kept);
}

#[test]
fn every_report_gets_a_turn_beside_the_oldest() {
    let mut queue = Queue::default();
    (0..2_000).for_each(|number| queue.push(Report::End(end(number))));
    let mut sent = std::collections::BTreeSet::new();
    for _ in 0..7 {
        let round = queue.next_round();
        assert_eq!(round[0].0, 0);
        sent.extend(round.iter().map(|(number, _)| *number));
    }
    assert_eq!(sent.len(), 2_000);
}

#[tokio::test]
async fn bill_stays_open_until_its_void_is_taken() {
    let backlog = Arc::new(Backlog::default());
    backlog.open_bill(None).close();
    drop(backlog.open_bill(None));
    assert_eq!(backlog.open_bill(None).tag().oldest, 2);
    backlog.flush(&Ledger { is_up: true, ..Ledger::default() }).await;
    assert_eq!(backlog.open_bill(None).tag().oldest, 4);
}
