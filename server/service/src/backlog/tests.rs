//! A backlog outlasts an outage and a restart.

use std::sync::Arc;

use tollgate_core::command::{FinalCost, HoldAction};
use tollgate_core::descriptor::Request;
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

#[tokio::test(start_paused = true)]
async fn ends_outlast_an_outage_and_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("costs");
    let end = |number| HoldUpdate {
        id: ReservationId::from_halves(number, 0),
        action: HoldAction::Settle(vec![FinalCost::measured("tokens", number)]),
    };
    let new = || Arc::new(Backlog::default());
    let first = new();
    let outage = Ledger::default();
    first.push_refund("receipt".to_owned());
    let bill = first.open_bill(None).tag().id;
    let request = Request { domain: "tollgate", descriptors: &[], hits_addend: 600 };
    first.open_cost(&request).close();
    let cost_bill = first.open_cost(&request).tag().id;
    (0..2_000).for_each(|number| first.push(end(number)));
    timeout(Duration::from_secs(60), first.run(Some(&file), &outage)).await.unwrap_err();
    first.stop(Some(&file), &outage).await;

    let ledger = Ledger { is_up: true, ..Ledger::default() };
    timeout(Duration::from_secs(60), new().run(Some(&file), &ledger)).await.unwrap_err();
    let receipt = RedeemRequest { receipt: "receipt".into(), ..RedeemRequest::default() };
    assert_eq!(*ledger.refunds.lock(), [receipt, void_request(&[bill])]);
    assert_eq!(*ledger.ends.lock(), Vec::from_iter((0..2_000).map(end)));
    let costs = Vec::from_iter(ledger.costs.lock().iter().map(|it| (bill_of(it), it.hits_addend)));
    assert_eq!(costs, [(Some(cost_bill), 600)]);
    assert!(!file.exists());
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
