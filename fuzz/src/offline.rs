//! Access logs for `tollgate replay`, and files of tests for `tollgate test`.

use std::collections::BTreeSet;
use std::io::Cursor;
use std::path::Path;
use std::rc::Rc;

use tollgate_config::Config;
use tollgate_offline::log::{LogReader, Source};
use tollgate_offline::replay::{Replay, html};
use tollgate_offline::suite::{Suite, junit};
use tollgate_offline::{Clients, OfflineConfig};

/// Tests with more requests are only loaded.
const REQUESTS_MAX: u64 = 200;

const FILE: &str = "
node: {data_dir: data}
listeners: {edge: {address: ':8000', trusted_proxies: [10.0.0.0/8], client_address_from: x_forwarded_for}}
upstreams: {shop: {endpoints: ['127.0.0.1:1']}}
providers: {keys: {api_key: {}}}
tiers: {pro: {plan: 5/min}}
limits:
  plan: {by: [client], rate: 2/min}
  visitor: {by: [ip], limit: 3, window: 1m, algorithm: sliding_window, penalty: {min: 1h}}
  tenant: {by: ['header:x-tenant'], limit: 3, window: month}
  slots: {concurrent: 1, wait: 2s}
  tokens: {limit: 100, window: 1h}
authorization: {path_suffixes: false}
routes:
  - {id: api, auth: keys, limits: [plan, tenant], upstream: shop}
  - {id: open, match: {path: /open/*}, auth: none, limits: [visitor, slots]}
  - {id: chat, match: {path: /chat}, auth: none, upstream: shop,
     limits: [{name: tokens, cost: usage.total, usage: openai_chat, reserve: 10}]}
";

#[expect(clippy::expect_used, reason = "constant text")]
fn load() -> Rc<OfflineConfig> {
    let config = Config::parse("tollgate.yaml", FILE, Path::new("")).expect("the file is valid");
    OfflineConfig::new(config).expect("it names no other file")
}

thread_local! {
    static CONFIG: Rc<OfflineConfig> = load();
}

/// Any bytes as an access log.
///
/// # Panics
/// If requests are out of order, a line is not accounted for, or its text becomes markup.
pub fn access_log(data: &[u8]) {
    let source =
        || vec![Source { name: "a.log".into(), stream: Box::new(Cursor::new(data.to_vec())) }];
    let Ok(mut reader) = LogReader::new(source(), &[]) else { return };
    let mut times = Vec::new();
    while let Ok(Some((entry, _))) = reader.next_entry() {
        assert!(
            entry.target.starts_with('/') && entry.target.bytes().all(|it| it.is_ascii_graphic())
        );
        times.push(entry.time);
    }
    assert!(times.is_sorted());
    let config = CONFIG.with(Rc::clone);
    let against = Some(Rc::clone(&config));
    let replay = Replay {
        config,
        against,
        clients: Clients::default(),
        host: None,
        fields: Vec::new(),
        top: 5,
    };
    let Ok(report) = replay.run(source(), &mut |_| ()) else { return };
    let skipped: u64 = report.skipped.iter().map(|it| it.lines).sum();
    assert_eq!(report.requests + skipped, report.lines);
    assert!(report.changes.iter().all(|it| it.callers == 0), "a file differs from itself");
    assert!(!html(&report, "title").contains("<script"));
}

/// Any text as a file of tests.
///
/// # Panics
/// If an error is not one line, two runs differ, or a name becomes markup.
pub fn test_file(data: &[u8]) {
    let (config, text) = (CONFIG.with(Rc::clone), String::from_utf8_lossy(data));
    match Suite::parse(&config, "t.yaml", &text) {
        Ok(suite) if suite.request_count() <= REQUESTS_MAX => {
            let results = suite.run("", &mut BTreeSet::new());
            assert_eq!(junit(&results).matches("<testcase").count(), results.len());
            let again = suite.run("", &mut BTreeSet::new());
            let lines = |it: &tollgate_offline::suite::TestResult| {
                Vec::from_iter(it.failures.iter().map(|it| it.line))
            };
            assert!(results.iter().map(lines).eq(again.iter().map(lines)));
        }
        Ok(_) => {}
        Err(report) => {
            assert!(
                report.issues().iter().all(|it| !it.to_line().contains(char::is_control)),
                "{report}"
            );
        }
    }
}
