//! Tests of the slot guard, under paused time.

use std::time::Duration;

use tokio::runtime::Handle;

use super::*;
use crate::Reason;
use crate::testing::Fake;

const SECOND: Duration = Duration::from_secs(1);

fn check() -> Check {
    Check::limit("jobs")
}

async fn take_only_slot(check: Check) -> (Fake, Slot) {
    let fake = Fake::new().concurrent("jobs", 1);
    let slot = Slots::new(fake.clone()).acquire(&check).await.unwrap();
    assert!(slot.allowed());
    (fake, slot)
}

/// Advances the fake's clock along with Tokio's.
async fn pass(fake: &Fake, seconds: u32) {
    for _ in 0..seconds * 10 {
        fake.advance(SECOND / 10);
        tokio::time::sleep(SECOND / 10).await; // tidy: virtual time
    }
}

fn fail(fake: &Fake, calls: usize) {
    (0..calls).for_each(|_| fake.fail_next(Error::refused(Reason::NoLeader, "")));
}

async fn is_free(fake: &Fake) -> bool {
    fake.peek(&check()).await.unwrap().allowed()
}

#[tokio::test(start_paused = true)]
async fn slot_lasts_until_dropped() {
    for check in [check(), check().hold_for(SECOND)] {
        let (fake, slot) = take_only_slot(check).await;
        pass(&fake, 100).await;
        assert!(!slot.is_lost() && !is_free(&fake).await);
        drop(slot);
        pass(&fake, 1).await;
        assert!(is_free(&fake).await);
    }
}

#[tokio::test(start_paused = true)]
async fn slot_survives_short_outage() {
    let (fake, slot) = take_only_slot(check()).await;
    fail(&fake, 15);
    pass(&fake, 60).await;
    assert!(!slot.is_lost() && !is_free(&fake).await);
}

#[tokio::test(start_paused = true)]
async fn long_outage_loses_the_slot() {
    let ((fake, slot), start) = (take_only_slot(check()).await, clock::now());
    fail(&fake, 100);
    slot.lost().await;
    assert_eq!((clock::now() - start).as_secs(), HOLD_TERM.as_secs());
}

#[tokio::test(start_paused = true)]
async fn renewal_notices_released_slot() {
    let ((fake, slot), start) = (take_only_slot(check()).await, clock::now());
    fake.commit(slot.ticket().unwrap(), 0).await.unwrap();
    slot.lost().await;
    assert_eq!((clock::now() - start).as_secs(), 5);
    assert_eq!(slot.release().await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn failed_release_is_retried() {
    let (fake, slot) = take_only_slot(check()).await;
    fail(&fake, 3);
    assert!(slot.release().await.is_err());
    pass(&fake, 4).await;
    assert!(is_free(&fake).await);
}

#[tokio::test(start_paused = true)]
async fn unguarded_slot_lasts_one_term() {
    let fake = Fake::new().concurrent("jobs", 1);
    drop(fake.reserve(&check()).await.unwrap());
    fake.advance(HOLD_TERM - SECOND);
    assert!(!is_free(&fake).await);
    fake.advance(SECOND);
    assert!(is_free(&fake).await);
}

#[tokio::test(start_paused = true)]
async fn one_task_renews_all_slots() {
    let fake = Fake::new().concurrent("jobs", 300);
    let (slots, mut guards) = (Slots::new(fake.clone()), Vec::new());
    for _ in 0..300 {
        guards.push(slots.acquire(&check()).await.unwrap());
    }
    pass(&fake, 32).await;
    assert!(!guards.iter().any(Slot::is_lost) && !is_free(&fake).await);
    assert_eq!(Handle::current().metrics().num_alive_tasks(), 1);
    drop((slots, guards));
    pass(&fake, 6).await;
    assert_eq!(Handle::current().metrics().num_alive_tasks(), 0);
}
