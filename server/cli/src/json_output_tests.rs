//! Pins the fields that `-o json` prints, which are API. Fields may be added; removing or renaming
//! one breaks consumers.

use serde::Serialize;
use serde_json::Value;
use tollgate_admin_api::view::{
    AcmeView, ConfigView, CounterRow, Counters, EntryView, Explained, ExplainedCounter,
    ExplainedDescriptor, ExplainedRequest, HeaderView, HoldRow, HoldState, IdentityView,
    LedgerView, LimitRow, Limits, ListenerView, MetCounter, ProviderSays, ReservationRow,
    Reservations, ReservationsReleased, Reset, Revoked, RouteMismatchView, ServerView, Status,
    Step, TlsView, TokenCreated, TokenRow, Tokens, Whoami,
};

use super::check::{self, FileView, IssueView};
use super::environment::{self, VariableView};
use super::version::Version;

/// The path of every field, `[]` for the items of a list.
pub(super) fn fields(value: &impl Serialize) -> String {
    fn add(value: &Value, path: &str, found: &mut Vec<String>) {
        match value {
            Value::Object(fields) => fields.iter().for_each(|(name, value)| {
                let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
                found.push(path.clone());
                add(value, &path, found);
            }),
            Value::Array(items) => {
                items.iter().for_each(|item| add(item, &format!("{path}[]"), found));
            }
            _ => {}
        }
    }
    let mut found = Vec::new();
    add(&serde_json::to_value(value).unwrap(), "", &mut found);
    found.join(" ")
}

pub(super) fn text() -> String {
    "x".to_owned()
}

pub(super) fn some() -> Option<String> {
    Some(text())
}

pub(super) fn limit() -> LimitRow {
    LimitRow {
        mode: None,
        overdraft: false,
        domain: text(),
        path: text(),
        name: some(),
        algorithm: some(),
        limit: Some(1),
        window_seconds: Some(1.0),
        unit: some(),
        burst: Some(1),
        penalty_min_seconds: None,
        penalty_max_seconds: Some(1.0),
        shadow: true,
        quota_mode: true,
        unlimited: true,
        named: some(),
        on_unavailable: some(),
        cold_start: some(),
        wait_seconds: None,
        window: None,
        time_zone: None,
        metered: false,
    }
}

/// Without the fields of its limit, which have a test of their own.
fn counter() -> CounterRow {
    CounterRow {
        requests: 0,
        debt: 0,
        key: text(),
        label: text(),
        domain: some(),
        entries: Some(vec![entry()]),
        hits: Some(1),
        remaining: Some(1),
        held: 1,
        reservations: some().into_iter().collect(),
        reset_after_seconds: Some(1.0),
        ..CounterRow::default()
    }
}

fn entry() -> EntryView {
    EntryView { key: text(), value: text() }
}

fn issue() -> IssueView {
    let (source, path, message, help) = (text(), text(), text(), some());
    IssueView { source, line: 1, column: 1, path, message, help }
}

#[test]
fn limits_have_their_fields() {
    let expected = "limits limits[].algorithm limits[].burst limits[].cold_start limits[].domain limits[].limit \
                    limits[].name limits[].named limits[].on_unavailable limits[].path \
                    limits[].penalty_max_seconds limits[].quota_mode limits[].shadow limits[].unit limits[].unlimited \
                    limits[].window_seconds";
    assert_eq!(fields(&Limits { limits: vec![limit()], warnings: Vec::new() }), expected);
}

#[test]
fn counters_have_their_fields() {
    let own = "domain entries entries[].key entries[].value fill_percent held hits key label leased \
               limit remaining reservations reset_after_seconds stranded";
    assert_eq!(fields(&counter()), own);
    let under = |path: &str| {
        let own = own.split(' ').map(|field| format!("{path}.{field}"));
        own.collect::<Vec<_>>().join(" ")
    };
    assert_eq!(
        fields(&Reset { reset: counter(), ..Reset::default() }),
        format!("reset {}", under("reset"))
    );
    let page = Counters { counters: vec![counter()], next: some(), ..Counters::default() };
    assert_eq!(fields(&page), format!("counters {} next", under("counters[]")));
    let nested = CounterRow { limit: Some(limit()), ..counter() };
    assert!(fields(&nested).contains(" limit limit.algorithm limit.burst "));
}

#[test]
fn reservations_have_their_fields() {
    let hold = HoldRow { key: text(), label: text(), hits: 1, concurrent: false };
    let row = || ReservationRow {
        request: false,
        id: text(),
        ends_after_seconds: 1.0,
        address: some(),
        holds: vec![hold.clone()],
    };
    let own = ["address", "ends_after_seconds", "holds", "holds[].hits", "holds[].key"];
    let own = || own.into_iter().chain(["holds[].label", "id"]);
    let under =
        |path: &str| own().map(|field| format!("{path}.{field}")).collect::<Vec<_>>().join(" ");
    let page = Reservations { reservations: vec![row()], next: some() };
    assert_eq!(fields(&page), format!("next reservations {}", under("reservations[]")));
    let released =
        ReservationsReleased { released: vec![row()], dry_run: true, more: true, warnings: vec![] };
    assert_eq!(fields(&released), format!("dry_run more released {}", under("released[]")));
    let reset = Reset { reset: counter(), dry_run: true, released: vec![row()], more: false };
    assert!(fields(&reset).starts_with(&format!("dry_run released {}", under("released[]"))));
}

#[test]
fn tokens_have_their_fields() {
    let row = || TokenRow {
        id: text(),
        name: text(),
        role: some(),
        permissions: vec![text()],
        created_at: text(),
        expires_at: some(),
        is_expired: true,
    };
    let under = |path: &str| {
        let own = ["created_at", "expires_at", "id", "is_expired", "name", "permissions", "role"];
        own.map(|field| format!("{path}.{field}")).join(" ")
    };
    let tokens = Tokens { tokens: vec![row()], end_with_node: true };
    assert_eq!(fields(&tokens), format!("end_with_node tokens {}", under("tokens[]")));
    let created = TokenCreated { made: row(), token: some(), end_with_node: true, dry_run: true };
    assert_eq!(fields(&created), format!("dry_run end_with_node made {} token", under("made")));
    let revoked = Revoked { revoked: row(), dry_run: true };
    assert_eq!(fields(&revoked), format!("dry_run revoked {}", under("revoked")));
    let whoami = Whoami { who: text(), role: some(), permissions: vec![text()] };
    assert_eq!(fields(&whoami), "permissions role who");
}

#[test]
fn an_explanation_has_its_fields() {
    let step = Step { entry: entry(), rule: text(), by: text(), shared: true };
    let counter = ExplainedCounter {
        state: HoldState::default(),
        key: text(),
        limit: None,
        number: 1,
        hits: 1,
        remaining: 1,
        reset_after_seconds: 1.0,
    };
    let descriptor = ExplainedDescriptor {
        entries: vec![entry()],
        hits: 1,
        way: vec![step],
        unmatched: some(),
        outcome: text(),
        code: text(),
        remaining: Some(1),
        reset_after_seconds: Some(1.0),
        quota_mode: true,
        counters: vec![counter],
    };
    let explained = Explained {
        domain: text(),
        domain_known: true,
        atomic: true,
        overall: text(),
        shadowed: true,
        descriptors: vec![descriptor],
    };
    let expected = "atomic descriptors descriptors[].code descriptors[].counters \
                    descriptors[].counters[].hits descriptors[].counters[].key \
                    descriptors[].counters[].limit descriptors[].counters[].number \
                    descriptors[].counters[].remaining \
                    descriptors[].counters[].reset_after_seconds descriptors[].entries \
                    descriptors[].entries[].key descriptors[].entries[].value descriptors[].hits \
                    descriptors[].outcome descriptors[].quota_mode descriptors[].remaining \
                    descriptors[].reset_after_seconds descriptors[].unmatched descriptors[].way \
                    descriptors[].way[].by descriptors[].way[].entry \
                    descriptors[].way[].entry.key descriptors[].way[].entry.value \
                    descriptors[].way[].rule descriptors[].way[].shared domain domain_known \
                    overall shadowed";
    assert_eq!(fields(&explained), expected);
}

#[test]
fn an_explained_request_has_its_fields() {
    let header = HeaderView { name: text(), value: text() };
    let identity = IdentityView {
        provider: text(),
        user: some(),
        email: some(),
        client: some(),
        tier: some(),
        roles: vec![text()],
        scopes: vec![text()],
        anonymous: true,
    };
    let provider = ProviderSays { provider: text(), says: text(), reason: some(), detail: some() };
    let counter = MetCounter {
        state: HoldState::default(),
        over_by_holds: false,
        overdraft: false,
        shadow: false,
        limit: text(),
        number: 1,
        hits: 1,
        remaining: 1,
        reset_after_seconds: 1.0,
        is_over: true,
        unlimited: false,
    };
    let explained = ExplainedRequest {
        allowed: true,
        status: 1,
        result: text(),
        reason: some(),
        detail: some(),
        route: some(),
        edge: some(),
        service: None,
        legs: Vec::new(),
        changes: Vec::new(),
        providers: vec![provider],
        identity: Some(identity),
        omissions: vec![text()],
        shadow_denied: Some(true),
        limits: vec![text()],
        counters: vec![counter],
        upstream_headers: vec![header],
        block: None,
        delay_seconds: None,
        limit_uses: Vec::new(),
    };
    let expected = "allowed counters counters[].hits counters[].is_over counters[].limit \
                    counters[].number counters[].remaining counters[].reset_after_seconds \
                    detail edge identity identity.anonymous identity.client identity.email \
                    identity.provider identity.roles identity.scopes identity.tier \
                    identity.user limits omissions providers providers[].detail \
                    providers[].provider providers[].reason providers[].says reason result \
                    route shadow_denied status told told[].name told[].value";
    assert_eq!(fields(&explained), expected);
}

fn tls() -> TlsView {
    let (hosts, missing_hosts) = (vec![text()], vec![text()]);
    let acme = AcmeView { hosts, missing_hosts, renew_at: some(), error: some(), retry_at: some() };
    TlsView { not_after: text(), is_expired: true, refused: some(), acme: Some(acme) }
}

const STATUS_FIELDS: &str = "\
    config config.domains config.failed_at config.failure config.hash config.limits \
    config.loaded_at config.loads_failed config.loads_ok config.server config.server.connected \
    config.server.failure config.server.since config.source config.warnings draining ledger \
    ledger.bytes ledger.bytes_max ledger.durable ledger.durable_bytes ledger.durable_max \
    ledger.evicted ledger.evicted_over_limit ledger.expired ledger.keys ledger.keys_max \
    ledger.refused listeners listeners[].address listeners[].connections \
    listeners[].connections_max listeners[].name listeners[].tls listeners[].tls.acme \
    listeners[].tls.acme.error listeners[].tls.acme.hosts listeners[].tls.acme.missing_hosts \
    listeners[].tls.acme.renew_at listeners[].tls.acme.retry_at listeners[].tls.is_expired \
    listeners[].tls.not_after listeners[].tls.refused peer_certificate peer_certificate.acme \
    peer_certificate.acme.error peer_certificate.acme.hosts peer_certificate.acme.missing_hosts \
    peer_certificate.acme.renew_at peer_certificate.acme.retry_at peer_certificate.is_expired \
    peer_certificate.not_after peer_certificate.refused pid ready route_mismatches \
    route_mismatches[].edge route_mismatches[].last_at route_mismatches[].requests \
    route_mismatches[].route troubles uptime_seconds version";

#[test]
fn a_status_has_its_fields() {
    let listener = ListenerView {
        name: text(),
        address: text(),
        connections: 1,
        connections_max: Some(1),
        tls: Some(tls()),
    };
    let config = ConfigView {
        source: text(),
        hash: text(),
        loaded_at: some(),
        loads_ok: 1,
        loads_failed: 1,
        failed_at: some(),
        failure: some(),
        warnings: vec![text()],
        domains: 1,
        limits: 1,
        server: Some(ServerView { connected: true, since: some(), failure: some() }),
    };
    let ledger = LedgerView {
        keys: 1,
        keys_max: 1,
        bytes: 1,
        bytes_max: 1,
        expired: 1,
        evicted: 1,
        evicted_over_limit: 1,
        refused: 1,
        durable: 1,
        durable_max: 1,
        durable_bytes: 1,
    };
    let mismatch = RouteMismatchView { edge: text(), route: text(), requests: 1, last_at: text() };
    let status = Status {
        version: text(),
        pid: 1,
        uptime_seconds: 1.0,
        ready: true,
        draining: true,
        troubles: vec![text()],
        listeners: vec![listener],
        peer_certificate: Some(tls()),
        config,
        route_mismatches: vec![mismatch],
        failing_services: Vec::new(),
        edges: Vec::new(),
        agent_nodes: Vec::new(),
        members: Vec::new(),
        nodes: Vec::new(),
        ledger,
    };
    assert_eq!(fields(&status), STATUS_FIELDS);
}

#[test]
fn local_reports_have_their_fields() {
    let file = FileView {
        path: text(),
        ok: true,
        kind: some(),
        domains: Some(1),
        limits: Some(1),
        summary: some(),
        notes: vec![issue()],
        issues: Vec::new(),
        omitted: 1,
    };
    let expected = "files files[].domains files[].issues files[].kind files[].limits \
                    files[].notes files[].notes[].column files[].notes[].help \
                    files[].notes[].line files[].notes[].message files[].notes[].path \
                    files[].notes[].source files[].ok files[].omitted files[].path \
                    files[].summary";
    assert_eq!(fields(&check::CheckReport { files: vec![file] }), expected);
    let variable = VariableView { name: text(), value: some(), effect: text(), how: text() };
    let (variables, notes) = (vec![variable], vec![issue()]);
    let environment = environment::EnvironmentReport { variables, issues: Vec::new(), notes };
    let expected = "issues notes notes[].column notes[].help notes[].line notes[].message \
                    notes[].path notes[].source variables variables[].effect variables[].how \
                    variables[].name variables[].value";
    assert_eq!(fields(&environment), expected);
    let (name, version, architecture, system) = (text(), text(), text(), text());
    let version =
        Version { name, version, architecture, system, commit: Some(text()), feature_level: 1 };
    assert_eq!(fields(&version), "architecture commit feature_level name system version");
}

#[path = "json_cluster_tests.rs"]
mod cluster;
