//! A service's endpoints, as lookups answer, fail and hang.

use std::sync::mpsc;

use parking_lot::Mutex;
use tokio::time::timeout;
use tollgate_runtime::dns::LookupError;

use super::*;

type Answer = Result<Vec<SocketAddr>, LookupError>;

fn found(host: u8) -> Answer {
    Ok(vec![([10, 0, 0, host], 0).into()])
}

fn addresses(service: &Service) -> Vec<String> {
    service.members().endpoints.iter().map(|one| one.addr.address.to_string()).collect()
}

/// Runs discovery until the service has the `expected` endpoints.
async fn discover(
    service: &Service,
    on_not_found: OnNotFound,
    find_name: impl Fn(&str) -> Arc<Name>,
    expected: &[&str],
) {
    let reached = async {
        while addresses(service) != expected {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        () = refresh_with(service, on_not_found, find_name) => panic!("discovery ended"),
        result = timeout(Duration::from_secs(20), reached) => {
            assert!(result.is_ok(), "expected {expected:?}, found {:?}", addresses(service));
        }
    }
}

#[tokio::test]
async fn hung_name_delays_no_other() {
    let (_release, blocked) = mpsc::channel::<Answer>();
    let blocked = Mutex::new(blocked);
    let hung = Name::with_query(move || blocked.lock().recv().unwrap_or_else(|_| found(9)));
    let find_name = |host: &str| match host {
        "hung" => Arc::clone(&hung),
        _ => Name::with_query(|| found(1)),
    };
    let service = Service::new("shop", ["hung:80".into(), "quick:80".into(), "[::1]:80".into()]);
    discover(&service, OnNotFound::Forget, find_name, &["10.0.0.1:80", "[::1]:80"]).await;
}

#[tokio::test]
async fn only_deleted_upstream_names_lose_addresses() {
    let answer = Arc::new(Mutex::new(found(1)));
    let name = Name::with_query({
        let answer = Arc::clone(&answer);
        move || answer.lock().clone()
    });
    for (next, on_not_found, expected) in [
        (found(1), OnNotFound::Forget, &["10.0.0.1:80"][..]),
        (Err(LookupError::Failed("SERVFAIL".into())), OnNotFound::Forget, &["10.0.0.1:80"]),
        (Err(LookupError::NotFound), OnNotFound::Keep, &["10.0.0.1:80"]),
        (Err(LookupError::NotFound), OnNotFound::Forget, &[]),
        (found(2), OnNotFound::Forget, &["10.0.0.2:80"]),
    ] {
        *answer.lock() = next;
        // The first may join the lookup that the previous round started.
        drop((name.lookup().await, name.lookup().await));
        // A new service and a new task, as after a reload.
        let service = Service::new("shop", ["shop:80".into()]);
        discover(&service, on_not_found, |_| Arc::clone(&name), expected).await;
    }
}
