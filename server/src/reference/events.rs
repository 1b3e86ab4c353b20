//! Generates `docs/reference/events.md`.

use tollgate_registry::access::AuthnError;
use tollgate_registry::audit::Action;
use tollgate_runtime::event::{Event, Level, Topic};
use tollgate_testing::generated::assert_current;
use tollgate_testing::markdown::table;

use super::{code_span, fill};

const CRATES: &[&[Event]] = &[
    crate::events::ALL,
    tollgate_acme::events::ALL,
    tollgate_admin::events::ALL,
    tollgate_auth::events::ALL,
    tollgate_cluster::events::ALL,
    tollgate_edge::events::ALL,
    tollgate_edge_host::events::ALL,
    tollgate_listen::events::ALL,
    tollgate_nodes::events::ALL,
    tollgate_otlp::events::ALL,
    tollgate_raft::events::ALL,
    tollgate_registry::events::ALL,
    tollgate_reload::events::ALL,
    tollgate_runtime::events::ALL,
    tollgate_service::events::ALL,
    tollgate_telemetry::events::ALL,
];

#[test]
fn generated_file_is_current() {
    let mut events = CRATES.concat();
    events.sort_by_key(|event| event.name);
    for pair in events.windows(2) {
        assert_ne!(pair[0].name, pair[1].name, "declare a shared event once, in `runtime`");
    }
    events.sort_by_key(|event| event.topic);
    let topics = events.chunk_by(|one, next| one.topic == next.topic).map(|events| {
        let head = ["event", "level", "meaning", "action", "fields"];
        format!("## {}\n\n{}", title(events[0].topic), table(head, events.iter().map(row)))
    });
    let actions = Action::ALL.map(|action| {
        let [meaning, check] = split(action.description(), "If unknown:");
        [code_span(action.name()), meaning, check]
    });
    let reasons =
        AuthnError::CODES.iter().map(|code| [code_span(code.name()), code.cause().into()]);
    let mut parts = vec![
        ("topics", topics.collect::<Vec<_>>().join("\n")),
        ("audit actions", table(["`action`", "meaning", "if the outcome is unknown"], actions)),
        ("auth_failed reasons", table(["`reason`", "cause"], reasons)),
    ];
    parts.extend(events.iter().filter_map(|event| Some((event.name, section(event)?))));
    assert_current("docs/reference/events.md", &fill(include_str!("events.template"), &parts));
}

fn title(topic: Topic) -> &'static str {
    match topic {
        Topic::Lifecycle => "Startup and shutdown",
        Topic::Configuration => "Configuration and xDS",
        Topic::Listeners => "Listeners and TLS",
        Topic::Limits => "Limits and agents",
        Topic::Authorization => "Authorization",
        Topic::Administration => "Administration",
        Topic::Edge => "Edge and rollouts",
        Topic::Cluster => "Cluster",
        Topic::Telemetry => "Telemetry",
    }
}

fn row(event: &Event) -> [String; 5] {
    let Event { name, level, minor_level, fields, description, .. } = *event;
    let [summary, _] = split(description, "\n\n");
    let [meaning, action] = split(&summary.replace('\n', ""), "Action:");
    assert!(level > Level::WARN || !action.is_empty(), "add `Action: REMEDY` to `{name}`");
    let levels = minor_level.map_or(level.to_string(), |minor| format!("{level}, {minor}"));
    let fields: Vec<_> = fields.iter().copied().map(code_span).collect();
    [code_span(name), levels.to_lowercase(), meaning, action, fields.join(", ")]
}

/// The paragraphs after the first, which describe every field.
fn section(event: &Event) -> Option<String> {
    let (_, text) = event.description.split_once("\n\n ")?;
    for field in event.fields {
        assert!(text.contains(&code_span(field)), "describe `{field}` of `{}`", event.name);
    }
    Some(text.replace("\n ", "\n"))
}

fn split(text: &str, marker: &str) -> [String; 2] {
    let (before, after) = text.split_once(marker).unwrap_or((text, ""));
    [before, after].map(|part| part.trim().to_owned())
}
