//! Tests of `else`, `rollover`, `thresholds` and `max_values`.

use crate::Config;

fn parse(limits: &str, entry: &str) -> Result<Config, String> {
    let text = format!(
        "node: {{data_dir: data}}
providers: {{keys: {{api_key: {{}}}}}}
limits: {{credits: {{by: [client], limit: 0, window: never}}, {limits}}}
routes: [{{id: api, auth: keys, limits: [{entry}]}}]"
    );
    Config::parse("a.yaml", &text, "".as_ref()).map_err(|report| report.to_string())
}

#[test]
fn empty_else_warns() {
    let config = parse("a: {by: [client], limit: 9, window: day}", "{name: a, else: ''}").unwrap();
    assert!(config.warnings.iter().any(|it| it.path.ends_with(".else")), "{:?}", config.warnings);
}

#[test]
fn ineffective_keys_are_refused() {
    for (keys, fault) in [
        ("by: [client], rate: 1/s, rollover: 5", "calendar window"),
        ("by: [client], concurrent: 1, thresholds: [5]", "calendar window"),
        ("by: [ip], limit: 9, window: day, rollover: 5", "durable"),
        ("by: [ip, client], limit: 9, window: day, max_values: 5", "durable"),
        ("by: [client], limit: 9, window: day, max_values: 5", "two keys"),
        ("by: [client], limit: 9, window: never, rollover: 5", "no window"),
        ("by: [client], limit: 9, window: day, rollover: 5, mode: leased", "mode: exact"),
        ("by: [client], limit: 9, window: day, rollover: 0", "positive"),
        ("by: [client], limit: 9, window: day, thresholds: [101%]", "100%"),
        ("by: [client], limit: 9, window: day, thresholds: [5, 5]", "twice"),
    ] {
        let report = parse(&format!("a: {{{keys}}}"), "a").unwrap_err();
        assert!(report.contains(fault), "{keys}: {report}");
    }
}

#[test]
fn pair_needs_the_same_counting() {
    for (keys, entry, fault) in [
        ("by: [user], rate: 1/s", "{name: a, else: credits}", "same `by`"),
        ("rate: 1/s", "{name: a, else: credits}", "requires a `by`"),
        ("by: [client], concurrent: 1", "{name: credits, else: a}", "`concurrent`"),
        ("by: [client], rate: 1/s, shadow: true", "{name: a, else: credits}", "`shadow`"),
        ("by: [client], rate: 1/s, when: 'true'", "{name: credits, else: a}", "`when`"),
        ("by: [client], rate: 1/s", "{name: a, else: a}", "twice"),
        ("by: [client], rate: 1/s", "{name: a, else: credits}, credits", "twice"),
        ("by: [client], rate: 1/s", "{name: a, else: credit}", "unknown limit"),
    ] {
        let report = parse(&format!("a: {{{keys}}}"), entry).unwrap_err();
        assert!(report.contains(fault), "{keys}: {report}");
    }
}

#[test]
fn bounded_value_is_durable() {
    let keys = "by: [client, model], limit: 9, window: month, metered: true, max_values: 20";
    let config = parse(&format!("a: {{{keys}}}"), "{name: a, values: {model: 'body:/model'}}");
    let config = config.unwrap();
    assert!(config.unbounded_limits().is_empty());
    let quota = config.authorization.named[0].quota.unwrap();
    assert_eq!((quota.is_durable(), quota.values_max), (true, 20));
}
