//! Replays small logs.

use std::io::Cursor;
use std::path::Path;

use serde_json::{Value, json};
use tollgate_config::Config;

use super::*;

fn config(text: &str) -> Rc<OfflineConfig> {
    OfflineConfig::new(Config::parse("tollgate.yaml", text, Path::new("")).unwrap()).unwrap()
}

fn replay(file: &str, against: Option<&str>, log: String) -> Report {
    let replay = Replay {
        config: config(file),
        against: against.map(config),
        clients: Clients::default(),
        host: None,
        fields: Vec::new(),
        top: 10,
    };
    let log = Source { name: "a.log".into(), stream: Box::new(Cursor::new(log)) };
    replay.run(vec![log], &mut |_| ()).unwrap()
}

fn combined(address: &str, second: u32, status: u16) -> String {
    format!(
        "{address} - - [01/Jan/2026:00:00:{second:02} +0000] \"GET /a HTTP/1.1\" {status} 1 \"-\" \"-\"\n"
    )
}

/// A line of Tollgate's own log.
fn own(millis: u64, fields: &Value) -> String {
    let mut line = json!({
        "time_ms": 1_767_225_600_000 + millis, "request_id": "r", "client": "192.0.2.1",
        "method": "GET", "host": "a", "path": "/", "status": 200, "route": "api", "tries": 1,
        "bytes_out": 0, "total_ms": 5,
    });
    line.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    format!("{line}\n")
}

fn by_address(rate: u32) -> String {
    format!(
        "limits: {{ip: {{by: [ip], limit: {rate}, window: 1m}}}}\nroutes: [{{id: api, auth: none, limits: [ip]}}]"
    )
}

#[test]
fn needed_numbers_spare_their_share() {
    let visits = |visitor: u32| if visitor < 3 { 9 - visitor } else { 1 };
    let log =
        (0..200).map(|it| combined(&format!("10.{it}.0.1"), 0, 200).repeat(visits(it) as usize));
    let report = replay(&by_address(5), Some(&by_address(8)), log.collect());
    let limit = &report.limits[0];
    assert_eq!((limit.denied, limit.denied_callers, limit.callers), (4 + 3 + 2, 3, 200));
    assert_eq!((limit.needed.deny_1_percent, limit.needed.deny_none), (Some(7), Some(9)));
    assert_eq!((&*limit.top[0].caller, limit.top[0].peak), ("ip=10.0.0.1", 9));
    let changes = report.changes.unwrap();
    assert_eq!(
        (changes.counts.newly_denied, changes.counts.newly_allowed, changes.callers),
        (8, 0, 3)
    );
    assert_eq!(
        (&*changes.outcomes[0].before, &*changes.outcomes[0].after),
        ("api: allowed", "api: 429 limit ip")
    );
    assert!(!report.warnings.concat().contains("proxy"), "{:?}", report.warnings);
}

#[test]
fn limits_without_their_input_are_named() {
    let file = "
providers: {keys: {api_key: {}}}
limits:
  client: {by: [client], rate: 1/h}
  tenant: {by: ['header:x-tenant'], rate: 1/h}
  slots: {concurrent: 1}
  failures: {by: [ip], limit: 2, window: 1m}
routes:
  - {id: api, auth: keys, scopes: [read], allow: \"'admin' in identity.roles\",
     limits: [client, tenant, slots, {name: failures, cost: 'response.status == 404 ? 1 : 0'}]}";
    let log = [200, 401, 404, 200, 404, 200].map(|status| combined("192.0.2.1", 0, status));
    let report = replay(file, None, log.concat());
    let unevaluated =
        Vec::from_iter(report.unevaluated.iter().map(|it| (&*it.limit, &*it.missing, it.left_out)));
    assert_eq!(
        unevaluated,
        [("client", "callers", 5), ("slots", "durations", 5), ("tenant", "request headers", 5)]
    );
    assert_eq!(json!(report.reasons), json!({"limit": 1, "nothing_shown": 1}));
    assert_eq!(report.limits[0].needed.deny_none, Some(3));
}

#[test]
fn own_log_supplies_values_and_costs() {
    let file = "
limits: {tokens: {by: [account], limit: 100, window: 1h}}
routes: [{id: api, auth: none, limits: [{name: tokens, values: {account: 'body:/name'},
          cost: usage.total, usage: openai_chat, reserve: 10}]}]";
    let line = |millis, account: &str| {
        let limits = format!("tokens account={account} held=10");
        own(
            millis,
            &json!({"method": "POST", "limits": limits, "settled": "tokens cost=95 basis=response"}),
        )
    };
    let report = replay(file, None, [line(0, "ann"), line(10, "bob"), line(20, "ann")].concat());
    let (limit, differences) = (&report.limits[0], report.differs_from_log.as_ref().unwrap());
    assert_eq!((limit.denied, &*limit.top[0].caller, limit.top[0].peak), (1, "account=ann", 190));
    assert_eq!((report.unevaluated[0].as_logged, &*differences.first[0]), (3, "a.log:3"));
}

#[test]
fn trusted_proxy_reveals_its_visitors() {
    let line =
        |visitor| combined("10.0.0.1", 0, 200).replace('\n', &format!(" \"{visitor}.0.2.1\"\n"));
    let log = || (20..120).map(line).collect();
    let report = replay(&by_address(5), None, log());
    assert_eq!(report.denied, 95);
    assert!(report.warnings.concat().contains("100% of the requests come from 10.0.0.1"));
    let file = by_address(5)
        + "\nlisteners: {edge: {address: ':8000', trusted_proxies: [10.0.0.0/8], client_address_from: x_forwarded_for}}";
    assert_eq!(replay(&file, None, log()).limits[0].callers, 100);
}

#[test]
fn page_keeps_logged_text_as_text() {
    let file = "providers: {keys: {api_key: {}}}\nlimits: {c: {by: [client], rate: 1/h}}
routes: [{id: api, auth: keys, limits: [c]}]";
    let log = own(0, &json!({"client_id": "</td><script>x</script>", "key_id": "k"})).repeat(2);
    let page = html(&replay(file, Some(&by_address(5)), log), "<title>");
    assert_eq!(page.matches("&#60;script&#62;").count(), 2, "{page}");
    assert!(!page.contains("<script") && !page.contains("of <title>"), "{page}");
}

#[test]
fn denied_requests_get_the_callers_last_response() {
    let file = "
limits: {slots: {by: [ip], concurrent: 2}, failures: {by: [ip], limit: 99, window: 1h}}
routes: [{id: api, auth: none, limits: [slots, {name: failures, cost: 'response.status == 401 ? 1 : 0'}]}]";
    let served = json!({"status": 401, "total_ms": 1_000});
    let denied = json!({"status": 429, "total_ms": 0.3, "tries": 0, "reason": "limit",
                        "denial_reason": "limit"});
    let log = (0..20).map(|at| own(at, if at < 2 { &served } else { &denied }));
    let report = replay(file, None, log.collect());
    let needed = Vec::from_iter(report.limits.iter().map(|limit| limit.needed.deny_none));
    assert_eq!(needed, [Some(20), Some(20)]);
    assert!(report.warnings.concat().contains("18 denied requests had no response"));
}

#[test]
fn needed_number_covers_open_costs() {
    let file = |limit: u64, reserve: u64| {
        format!(
            "limits: {{v: {{limit: {limit}, window: 1m}}}}
routes: [{{id: api, auth: none, limits: [{{name: v, reserve: {reserve},
                                        cost: 'response.status == 404 ? 1 : 0'}}]}}]"
        )
    };
    let line = |millis, status: u16| own(millis, &json!({"status": status, "total_ms": 500}));
    for (reserve, log) in [
        (4, [line(0, 404), line(1_000, 404), line(2_000, 404)].concat()),
        (1, [line(59_900, 404), line(61_000, 200)].concat()),
        (1, [line(0, 200), line(1, 200), line(2, 200)].concat()),
    ] {
        let needed = replay(&file(1, reserve), None, log.clone()).limits[0].needed.deny_none;
        let denied = |limit| replay(&file(limit, reserve), None, log.clone()).denied;
        assert_eq!(denied(needed.unwrap()), 0, "{log}");
        assert_ne!(denied(needed.unwrap() - 1), 0, "{log}");
    }
}

#[test]
fn comparison_sees_other_credentials() {
    let file =
        |provider: &str| format!("providers: {{p: {provider}}}\nroutes: [{{id: api, auth: p}}]");
    let (keys, tokens) =
        (file("{api_key: {}}"), file("{jwt: {issuer: 'https://a', audiences: [a]}}"));
    let newly_denied = |new: &str, old, fields| {
        replay(new, Some(old), own(0, &fields)).changes.unwrap().counts.newly_denied
    };
    assert_eq!(newly_denied(&tokens, &keys, json!({"client_id": "a", "key_id": "k"})), 1);
    assert_eq!(newly_denied(&keys, &tokens, json!({"client_id": "a"})), 1);
    // Nobody has looked at the credentials of this request.
    let early = json!({"status": 429, "tries": 0, "reason": "limit", "denial_reason": "limit"});
    assert_eq!(replay(&keys, None, own(0, &early)).denied, 0);
}

#[test]
fn comparison_names_the_limits_left_out_of_the_old_file() {
    let old = by_address(5).replace("[ip], limit", "['header:x-tenant'], limit");
    let report = replay(&by_address(5), Some(&old), combined("192.0.2.1", 0, 200));
    assert!(report.warnings.concat().contains("`ip` of `--against` was left out"));
}

#[test]
fn needed_number_starts_no_penalty() {
    let file = |limit: u64| {
        format!(
            "limits: {{v: {{by: [ip], limit: {limit}, window: 1s, penalty: {{min: 1m}}}}}}
routes: [{{id: api, auth: none, limits: [{{name: v, cost: 'response.status == 200 ? 3 : 0'}}]}}]"
        )
    };
    let log = [0, 100, 5_000].map(|millis| own(millis, &json!({}))).concat();
    let needed = replay(&file(1), None, log.clone()).limits[0].needed.deny_none.unwrap();
    assert_eq!((needed, replay(&file(needed), None, log).denied), (6, 0));
}

#[test]
fn wait_for_a_slot_holds_none() {
    let file =
        "limits: {c: {concurrent: 1, wait: 1s}}\nroutes: [{id: api, auth: none, limits: [c]}]";
    let line = |at: u64| own(at, &json!({"total_ms": 300 * (at + 1), "slot_wait_ms": 300 * at}));
    assert_eq!(replay(file, None, (0..4).map(line).collect()).denied, 0);
}
