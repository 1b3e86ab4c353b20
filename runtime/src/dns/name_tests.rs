//! Names whose lookups the test answers, fails or leaves hanging.

use std::sync::mpsc;

use futures_util::FutureExt as _;
use tokio::net::TcpListener;

use super::OnNotFound::{Forget, Keep};
use super::*;

const TIMEOUT: Duration = Duration::from_secs(20);

/// A name whose every query blocks until it takes one answer from the channel.
fn name() -> (Arc<Name>, mpsc::Sender<Answer>) {
    let (sender, answers) = mpsc::channel();
    let answers = Mutex::new(answers);
    (Name::with_query(move || answers.lock().recv().unwrap_or_else(|_| Err(servfail()))), sender)
}

fn servfail() -> LookupError {
    LookupError::Failed("SERVFAIL".into())
}

fn loopback(hosts: &[u8]) -> Answer {
    Ok(hosts.iter().map(|host| ([127, 0, 0, *host], 0).into()).collect())
}

#[tokio::test]
async fn only_definite_answers_remove_addresses() {
    let ((name, server), not_found) = (name(), || Err(LookupError::NotFound));
    for (answers, forgetting, keeping) in [
        (vec![Err(servfail())], Err(servfail()), Err(servfail())),
        (vec![loopback(&[1, 2, 1])], loopback(&[1, 2]), loopback(&[1, 2])),
        (vec![Err(servfail())], loopback(&[1, 2]), loopback(&[1, 2])),
        (vec![not_found(), loopback(&[3, 2])], loopback(&[2, 3]), loopback(&[2, 3])),
        (vec![not_found(), not_found()], not_found(), loopback(&[2, 3])),
        // An outage does not bring a deleted name back.
        (vec![Err(servfail())], not_found(), loopback(&[2, 3])),
        (vec![loopback(&[4])], loopback(&[4]), loopback(&[4])),
        (vec![loopback(&[])], not_found(), loopback(&[4])),
    ] {
        answers.iter().for_each(|answer| server.send(answer.clone()).unwrap());
        drop(timeout(TIMEOUT, name.lookup()).await.unwrap());
        let known = (name.addresses(0, Forget), name.addresses(0, Keep));
        assert_eq!(known, (forgetting, keeping), "{answers:?}");
    }
}

#[tokio::test]
async fn abandoned_lookups_share_one_kept_answer() {
    let (name, server) = name();
    for _ in 0..2 * THREADS_MAX {
        assert_eq!(name.lookup().now_or_never(), None);
    }
    assert_eq!(Arc::strong_count(&name), 2, "one thread holds the name");
    let other = Name::with_query(|| loopback(&[2]));
    assert_eq!(timeout(TIMEOUT, other.resolve(0)).await.unwrap(), loopback(&[2]));

    server.send(loopback(&[1])).unwrap();
    let mut changes = name.record.subscribe();
    drop(timeout(TIMEOUT, changes.wait_for(|record| !record.is_in_flight)).await.unwrap());
    assert_eq!(name.addresses(0, Forget), loopback(&[1]));
}

#[tokio::test]
async fn hung_lookup_serves_known_addresses() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (port, (name, server)) = (listener.local_addr().unwrap().port(), name());
    server.send(loopback(&[2, 3, 1])).unwrap();
    for _ in 0..2 {
        let stream = timeout(TIMEOUT, name.connect(port, Forget)).await.unwrap().unwrap();
        assert_eq!(stream.peer_addr().unwrap(), listener.local_addr().unwrap());
    }
    // The address that works is now the first.
    assert_eq!(timeout(TIMEOUT, name.resolve(0)).await.unwrap(), loopback(&[1, 2, 3]));
}

#[tokio::test]
async fn dead_known_address_awaits_slow_answer() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (port, (name, server)) = (listener.local_addr().unwrap().port(), name());
    name.finish(loopback(&[2]));
    let mut connecting = pin!(name.connect(port, Forget));
    assert!(timeout(2 * STALE_AFTER, &mut connecting).await.is_err());
    server.send(loopback(&[1])).unwrap();
    timeout(TIMEOUT, connecting).await.unwrap().unwrap();
}

#[test]
fn cache_evicts_only_idle_names() {
    let mut cache = Cache { names: BTreeMap::new(), uses: 0 };
    let held = cache.find_or_insert("held");
    (0..=IDLE_NAMES_MAX).for_each(|number| drop(cache.find_or_insert(&number.to_string())));
    assert!(Arc::ptr_eq(&held, &cache.find_or_insert("held")));
    assert_eq!((cache.names.len(), cache.names.contains_key("0")), (IDLE_NAMES_MAX + 1, false));
}
