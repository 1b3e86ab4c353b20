//! Tests of the endpoints for blocks.

use std::time::Duration;

use serde_json::{Value, json};
use tollgate_service::authorize::{SharedAuthState, testing};

use super::*;
use crate::fixture::Fixture;
use crate::fixture::direct::{handle, with_query};

fn body<T: serde::de::DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

fn create(fixture: &Fixture, request: Value) -> ApiResult<BlockCreated> {
    handle(fixture.api.blocks(), op::CreateBlock { dry_run: false, body: body(request) })
}

fn listed(fixture: &Fixture, query: &str) -> Vec<String> {
    let blocks = handle(fixture.api.blocks(), with_query::<op::ListBlocks>(query)).unwrap().blocks;
    let mut targets: Vec<_> = blocks.into_iter().filter_map(|it| it.ip.or(it.user)).collect();
    targets.sort_unstable();
    targets
}

#[test]
fn invalid_blocks_are_refused() {
    let fixture = Fixture::new();
    let file = "listeners: {edge: {address: ':8000', trusted_proxies: [10.1.0.0/16], client_address_from: x_forwarded_for}}
authorization: {trusted_proxies: [10.3.0.0/16]}
routes: [{id: a, auth: none, direct_response: {}}]";
    testing::load(&fixture.decider, &SharedAuthState::none(), file);
    for request in [
        json!({"reason": "r"}),
        json!({"ip": "192.0.2.1"}),
        json!({"ip": "192.0.2.1", "user": "ann", "reason": "r"}),
        json!({"ip": "192.0.2.1", "issuer": "i", "reason": "r"}),
        json!({"ip": "192.0.2.1/33", "reason": "r"}),
        json!({"user": "a\nb", "reason": "r"}),
        json!({"user": "ann", "reason": "r", "expires_seconds": 1_800_000_000}),
        json!({"ip": "10.0.0.0/8", "reason": "r"}),
        json!({"ip": "::ffff:10.1.2.3", "reason": "r"}),
        json!({"ip": "10.3.0.1", "reason": "r"}),
    ] {
        assert!(create(&fixture, request.clone()).is_err(), "{request}");
    }
    assert!(listed(&fixture, "").is_empty());
    assert!(create(&fixture, json!({"ip": "10.2.0.0/16", "reason": "r"})).is_ok());
}

#[test]
fn import_keeps_longer_blocks_and_reports_bad_entries() {
    let fixture = Fixture::new();
    create(&fixture, json!({"ip": "192.0.2.1", "reason": "by hand"})).unwrap();
    let targets = ["192.0.2.1", "nonsense", "user:ann", "2001:db8::/32", "user:ann"];
    let request = json!({"targets": targets, "reason": "list", "expires_seconds": 60});
    let imported =
        handle(fixture.api.blocks(), op::ImportBlocks { dry_run: false, body: body(request) })
            .unwrap();
    assert_eq!(imported.imported, 3);
    assert_eq!(imported.refused.iter().map(|it| it.index).collect::<Vec<_>>(), [1]);
    assert_eq!(listed(&fixture, ""), ["192.0.2.1/32", "2001:db8::/32", "ann"]);
    fixture.clock.advance(Duration::from_secs(60));
    assert_eq!(listed(&fixture, ""), ["192.0.2.1/32"]);
}

#[test]
fn delete_names_a_block_that_still_covers_the_address() {
    let fixture = Fixture::new();
    let wide = create(&fixture, json!({"ip": "192.0.2.0/24", "reason": "r"})).unwrap().block.id;
    create(&fixture, json!({"ip": "192.0.2.7", "reason": "r"})).unwrap();
    assert_eq!(listed(&fixture, "ip=192.0.2.8"), ["192.0.2.0/24"]);
    let delete = || {
        handle(
            fixture.api.blocks(),
            op::DeleteBlocks { dry_run: false, body: body(json!({"ip": "192.0.2.7"})) },
        )
    };
    assert!(delete().unwrap().warnings[0].contains(&wide));
    assert!(delete().unwrap_err().message.contains(&wide));
}

#[test]
fn pages_list_each_block_once() {
    let fixture = Fixture::new();
    for user in 0..7 {
        create(&fixture, json!({"user": user.to_string(), "reason": "r"})).unwrap();
    }
    let (mut ids, mut after) = (Vec::new(), Some(String::new()));
    while let Some(id) = after {
        let page = handle(
            fixture.api.blocks(),
            with_query::<op::ListBlocks>(&format!("limit=3&after={id}")),
        )
        .unwrap();
        ids.extend(page.blocks.into_iter().map(|row| row.id));
        after = page.next;
    }
    assert!(ids.len() == 7 && ids.is_sorted_by(|one, other| one < other), "{ids:?}");
}
