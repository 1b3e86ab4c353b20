//! Members that crash during a bootstrap, on a simulated network.

use std::time::Duration;

use super::Phase;
use super::cluster_tests::others;
use super::fixture::{NAMES, advance, options, simulate, wait_until};

const MS: Duration = Duration::from_millis(1);

#[test]
fn bootstrap_survives_its_first_member_at_every_step() {
    for delay in (0..240).step_by(10) {
        simulate(67, options, |nodes| async move {
            nodes.set_round_trip(MS * 20);
            let has_groups = |it| nodes.phase(it).is_some() && nodes.node(it).group(0).is_some();
            wait_until("a bootstrap", || NAMES.into_iter().all(has_groups)).await;
            advance(MS * delay).await;
            println!("the first member crashes after {delay} ms");
            nodes.crash("a");
            advance(MS * 100).await;
            if others("a").iter().any(|name| !nodes.group(name, 0).is_empty()) {
                nodes.wait_members(&others("a")).await;
            }
            nodes.bounce("a");
            nodes.wait_members(&NAMES).await;
        });
    }
}

#[test]
fn bootstrap_starts_over_without_an_invited_member() {
    for downtime in [0, 15_000] {
        simulate(68, options, |nodes| async move {
            nodes.set_round_trip(MS * 40);
            wait_until("an invitation", || nodes.phase("c") == Some(Phase::Bootstrapped)).await;
            let first_id = nodes.node("a").id();
            // This drops the response, which is still on its way.
            turmoil::partition("a", "c");
            nodes.crash("c");
            advance(MS * downtime).await;
            turmoil::repair("a", "c");
            nodes.bounce("c");
            wait_until("a cluster", || {
                assert!(!matches!(nodes.phase("a"), Some(Phase::Refused(_))), "the node exits");
                NAMES.iter().all(|name| nodes.phase(name) == Some(Phase::Member))
            })
            .await;
            assert_ne!(nodes.node("a").id(), first_id);
        });
    }
}
