//! Tests of calendar windows, credits and metering in a file.

use std::path::Path;

use crate::validate::testing::{assert_issues, errors_in, parse_in};

const NODE: &str = "node: {data_dir: data}\n";

#[test]
fn durable_limit_refuses_only_chosen_memory() {
    let cluster =
        "cluster: {secret: '${env:PATH}', durability: memory, members: {a: {address: 'a:1'}}}";
    for limit in ["window: month", "window: never", "window: 1h, metered: true"] {
        let limits = format!("limits: {{a: {{by: [client], limit: 1, {limit}}}}}\n");
        assert_issues(&errors_in(&limits), &[""; 0]);
        let errors = errors_in(&format!("{limits}node: {{data_dir: off}}"));
        assert_issues(&errors, &["limits.a: `node.data_dir: off`"]);
        let errors = errors_in(&format!("{limits}{cluster}"));
        assert!(
            errors.iter().any(|it| it.to_line().contains("`cluster.durability`")),
            "{errors:?}"
        );
    }
}

#[test]
fn inexact_or_idle_settings_are_errors() {
    for (keys, expected) in [
        ("window: month, metered: true, mode: leased", "limits.a.mode"),
        ("window: never, on_unavailable: allow", "limits.a.on_unavailable"),
        ("window: 1h, metered: true, on_unavailable: local", "limits.a.on_unavailable"),
        ("window: month, algorithm: sliding_window", "limits.a.algorithm"),
        ("window: month, time_zone: Europe/Berlln", "limits.a.time_zone: `Europe/Berlin`"),
        ("window: 1d, time_zone: UTC", "limits.a.time_zone"),
        ("window: month, week_start: sunday", "limits.a.week_start"),
        ("window: day, initial_state: exhausted", "limits.a.initial_state"),
    ] {
        let text = format!("{NODE}limits: {{a: {{by: [client], limit: 1, {keys}}}}}");
        assert_issues(&errors_in(&text), &[expected]);
    }
}

#[test]
fn chosen_keys_stay_evictable() {
    for (by, is_durable) in [("client", true), ("ip", false), ("client, 'header:x-id'", false)] {
        let text = format!("{NODE}limits: {{a: {{by: [{by}], limit: 1, window: month}}}}");
        let config = parse_in(&text, Path::new("")).unwrap();
        assert_eq!(config.authorization.named[0].quota.unwrap().is_durable(), is_durable, "{by}");
    }
}

#[test]
fn metered_limit_without_history_is_refused() {
    let file =
        |keys| format!("{NODE}limits: {{a: {{limit: 1, window: month, metered: true, {keys}}}}}");
    for keys in ["by: [ip]", "by: ['header:x-tenant']", "by: [client, 'query:model']"] {
        assert_issues(&errors_in(&file(keys)), &["limits.a.by: `metered`"]);
    }
    assert_issues(&errors_in(&file("by: [client, 'query:model'], max_values: 9")), &[""; 0]);
}

#[test]
fn webhook_needs_a_safe_url_and_a_referenced_secret() {
    for (url, expected) in
        [("http://a.example", "insecure_http"), ("https://10.0.0.1", "private_networks")]
    {
        let errors = errors_in(&format!("webhooks: {{w: {{url: '{url}', secret: whsec_abc}}}}"));
        assert_issues(
            &errors,
            &[format!("webhooks.w.url: {expected}"), "webhooks.w.secret".to_owned()],
        );
    }
}

#[test]
fn require_data_needs_a_directory() {
    assert_issues(
        &errors_in("node: {require_data: true, data_dir: off}"),
        &["node.require_data: `node.data_dir: off`"],
    );
    assert_issues(&errors_in("node: {require_data: true}"), &[""; 0]);
}
