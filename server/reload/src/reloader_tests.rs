//! Tests of the reloader with real files and a manual clock.

use std::fs;
use std::time::Duration;

use tollgate_core::key::KeySecret;
use tollgate_core::store::ShardBounds;
use tollgate_core::time::{ManualClock, Wall};
use tollgate_service::decide::Decider;
use tollgate_service::snapshot::ActiveConfig;

use super::*;
use crate::StatusSnapshot;

const SECRET: KeySecret = KeySecret::new([3; 16]);
const GOOD: &str =
    "domain: d\ndescriptors: [{key: a, rate_limit: {unit: day, requests_per_unit: 5}}]";
const BETTER: &str = "domain: d\ndescriptors: [{key: a}, {key: b}]";
const BAD: &str = "domain: bad\ndescriptors: [{key: a, rate_limit: {unit: fortnight}}]";

struct Fixture {
    dir: tempfile::TempDir,
    reloader: Reloader,
    decider: Arc<Decider>,
    access: Arc<AccessControl>,
    clock: Arc<ManualClock>,
    status: ConfigStatus,
}

impl Fixture {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("limits")).unwrap();
        fs::write(dir.path().join("limits/a.yaml"), GOOD).unwrap();
        let file = dir.path().join("tollgate.yaml");
        fs::write(&file, "ratelimit_files: [limits]").unwrap();
        let LoadedConfig { config, domains, origin, .. } = load::load(&file).unwrap();
        let clock = Arc::new(ManualClock::starting_at(Wall::from_nanos(1_000)));
        let active = ActiveConfig::unloaded(config.responses.clone(), &SECRET);
        let bounds = ShardBounds { keys_max: 1_000, bytes_max: 1 << 20 };
        let decider = Arc::new(Decider::new(active, SECRET, bounds, Arc::clone(&clock) as _));
        let publisher =
            origin.start_publisher(&decider, &config, domains, &SharedAuthState::none());
        let access = Arc::new(AccessControl::empty(Arc::clone(&clock) as _));
        let status = ConfigStatus::new("tollgate.yaml", origin.content.hash(), clock.wall());
        let reloader = Reloader::new(ReloadContext {
            source: origin.source,
            config,
            process: Process {
                components: &[Component::Authorizer],
                role: Role::Node,
                member: None,
                warnings: Vec::new(),
                inspect_host: |_| Vec::new(),
            },
            content: origin.is_stable.then_some(origin.content),
            refused: None,
            publisher,
            access: Arc::clone(&access),
            sources: SharedAuthState::none(),
            decider: Arc::clone(&decider),
            clock: Arc::clone(&clock) as _,
            status: status.clone(),
        });
        Self { dir, reloader, decider, access, clock, status }
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.dir.path().join(name), text).unwrap();
    }

    fn reload(&mut self) -> Arc<StatusSnapshot> {
        self.clock.advance(Duration::from_nanos(1_000));
        assert_eq!(self.reloader.reload(), ReloadOutcome::Stable);
        self.status.snapshot()
    }

    fn active(&self) -> Arc<ActiveConfig> {
        Arc::clone(&self.decider.active())
    }
}

#[test]
fn the_same_content_replaces_nothing() {
    let mut fixture = Fixture::new();
    let (active, status) = (fixture.active(), fixture.status.snapshot());
    fixture.write("limits/a.yaml", GOOD);
    fixture.write("limits/.a.yaml.swp", BAD);
    assert_eq!(*fixture.reload(), *status);
    assert!(Arc::ptr_eq(&fixture.active(), &active));
}

#[test]
fn vanished_file_opens_no_route() {
    const GUARD: &str = "routes: [{id: admin, match: {path: /admin/*}, auth: deny}]";

    let mut fixture = Fixture::new();
    let dir = fixture.dir.path().to_owned();
    fixture.write("team-a.yaml", GUARD);
    fixture.write("team-b.yaml", "routes: [{id: docs, match: {path: /docs}, auth: none}]");
    fixture.write("team-c.yaml", "{}");
    fixture.write(
        "tollgate.yaml",
        "include: [team-*.yaml]\nauthorization: {path_suffixes: true}\nroutes: [{id: site, auth: none}]",
    );
    assert_eq!(fixture.reload().error, None);
    fs::remove_file(dir.join("team-b.yaml")).unwrap();
    fs::rename(dir.join("team-a.yaml"), dir.join("team-d.yaml")).unwrap();
    assert_eq!(fixture.reload().error, None);

    let start = || {
        let config = Config::load(&dir.join("tollgate.yaml")).unwrap();
        let decider = Fixture::new().decider;
        ChangeRules::start(&config, &"tollgate.yaml", Some(dir.clone()), &decider).map(drop)
    };
    start().unwrap();
    fs::remove_file(dir.join("team-d.yaml")).unwrap();
    let refused = fixture.reload().error.clone().unwrap().report;
    assert!(refused.contains("team-d.yaml") && refused.contains("`admin`"), "{refused}");
    assert_eq!(start().unwrap_err().to_string(), refused);

    fixture.write("team-d.yaml", "routes: []");
    assert_eq!(fixture.reload().error, None);
    start().unwrap();
    fs::remove_file(dir.join("team-d.yaml")).unwrap();
    assert_eq!(fixture.reload().error, None);
    start().unwrap();
}

#[test]
fn emptied_files_change_nothing() {
    const CONFIG: &str = "ratelimit_files: [limits]
providers:
  a: {jwt: {issuer: a, audiences: ['${file:aud}'], algorithms: [HS256], keys: {secret: '${file:key}'}}}";

    let mut fixture = Fixture::new();
    let key = "0123456789abcdef".repeat(4);
    let files = [("tollgate.yaml", CONFIG), ("limits/a.yaml", GOOD), ("aud", "a"), ("key", &key)];
    files.iter().for_each(|(name, text)| fixture.write(name, text));
    assert_eq!(fixture.reload().error, None);
    let active = fixture.active();
    for (name, content) in files {
        let blanks = ["", &" ".repeat(64), &"\0".repeat(64), "\u{feff}\r\n", "null\n"];
        let yaml = ["# a\n", "---\n", "---\n# a\n...\n", "~"].into_iter();
        for empty in yaml.filter(|_| name.ends_with("yaml")).chain(blanks) {
            fixture.write(name, empty);
            assert!(fixture.reload().error.is_some(), "{name}: {empty:?}");
            fixture.write(name, content);
            assert_eq!(fixture.reload().error, None);
        }
    }
    assert!(Arc::ptr_eq(&fixture.active(), &active));
    fixture.write("tollgate.yaml", "{}");
    assert_eq!(fixture.reload().error, None);
}

#[test]
fn valid_content_becomes_active() {
    let mut fixture = Fixture::new();
    let before = fixture.status.snapshot();
    fixture.write("limits/b.yaml", "domain: e");
    let after = fixture.reload();
    assert_eq!((after.loads_ok, after.loads_failed), (2, 0));
    assert_eq!(after.loaded_at, Some(Wall::from_nanos(2_000)));
    assert_ne!(after.hash, before.hash);
    let domains: Vec<_> =
        fixture.active().limits.domains().map(|domain| domain.name().to_string()).collect();
    assert_eq!(domains, ["d", "e"]);
}

#[test]
fn pending_restart_stays_in_the_status() {
    let mut fixture = Fixture::new();
    let mut is_pending = |file, text| {
        fixture.write(file, text);
        fixture.reload().warnings.iter().any(|it| it.contains("`counter_store.max_counters`"))
    };
    assert!(is_pending(
        "tollgate.yaml",
        "ratelimit_files: [limits]\ncounter_store: {max_counters: 5000}"
    ));
    assert!(is_pending("limits/a.yaml", BETTER));
    assert!(!is_pending("tollgate.yaml", "ratelimit_files: [limits]"));
}

#[test]
fn closing_that_needs_restart_is_rejected() {
    let mut fixture = Fixture::new();
    let open = "listeners: {grpc: {address: '192.0.2.1:8081', anonymous: true}}";
    fixture.reloader.node.config = Config::parse("a.yaml", open, "".as_ref()).unwrap();
    for (closed, is_rejected) in [
        ("'127.0.0.1:8081'", true),
        ("off", true),
        ("'192.0.2.1:8081', allow_from: [10.0.0.0/8]", false),
    ] {
        fixture.write("tollgate.yaml", &format!("listeners: {{grpc: {{address: {closed}}}}}"));
        assert_eq!(fixture.reload().error.is_some(), is_rejected, "{closed}");
        assert_eq!(fixture.reloader.warned, [""; 0]);
    }
}

#[test]
fn only_valid_reloads_change_roles() {
    let files = tollgate_listen::tls::test_certs::TestCerts::new();
    let mut fixture = Fixture::new();
    let config_with = |roles: &str| {
        let path = |name| files.path(name).display().to_string();
        let (cert, key, ca) = (path("node.crt"), path("node.key"), path("ca.pem"));
        format!(
            "ratelimit_files: [limits]\nlisteners: {{admin: {{\
             tls: {{cert: '{cert}', key: '{key}', client_ca: '{ca}'}}, roles: [{roles}]}}}}"
        )
    };
    fixture.reloader.node.config =
        Config::parse("a.yaml", &config_with(""), fixture.dir.path()).unwrap();
    let names = [tollgate_listen::tls::San::parse("ops.test").unwrap()];
    let identity = tollgate_registry::access::PeerIdentity::Names(names.into());
    assert!(!fixture.access.has_role(&identity));
    for (roles, has_role) in [
        ("{san: ops.test, role: operator}", true),
        ("{san: ops.test, role: emperor}", true),
        ("{san: other.test, role: operator}", false),
    ] {
        fixture.write("tollgate.yaml", &config_with(roles));
        let status = fixture.reload();
        assert_eq!(fixture.access.has_role(&identity), has_role, "{roles}: {status:?}");
        assert_eq!(status.error.is_some(), roles.contains("emperor"), "{status:?}");
    }
}

#[test]
fn one_invalid_file_keeps_active_config() {
    let mut fixture = Fixture::new();
    let (active, before) = (fixture.active(), fixture.status.snapshot());
    fixture.write("limits/a.yaml", BETTER);
    fixture.write("limits/b.yaml", BAD);
    for _ in 0..3 {
        let after = fixture.reload();
        assert_eq!((after.loads_ok, after.loads_failed, after.hash), (1, 1, before.hash));
        let error = after.error.as_ref().unwrap();
        assert_eq!(error.at, Wall::from_nanos(2_000));
        assert!(error.report.contains("b.yaml:2:43: "), "{}", error.report);
        assert!(Arc::ptr_eq(&fixture.active(), &active));
    }
    // A different error counts as another failed load.
    fixture.write("limits/b.yaml", "domain: ''");
    assert_eq!(fixture.reload().loads_failed, 2);
    fixture.write("limits/b.yaml", "domain: e");
    let after = fixture.reload();
    assert_eq!((after.loads_ok, after.loads_failed, &after.error), (2, 2, &None));
}

#[test]
fn reverting_invalid_edit_clears_error() {
    let mut fixture = Fixture::new();
    let active = fixture.active();
    fixture.write("limits/a.yaml", BAD);
    assert!(fixture.reload().error.is_some());
    fixture.write("limits/a.yaml", GOOD);
    let after = fixture.reload();
    assert_eq!((after.loads_ok, after.loads_failed, &after.error), (1, 1, &None));
    assert!(Arc::ptr_eq(&fixture.active(), &active));
    assert!(!fixture.reloader.is_behind());
}

#[test]
fn loads_once_missing_file_appears() {
    let mut fixture = Fixture::new();
    fixture.write("tollgate.yaml", "ratelimit_files: [limits, more.yaml]");
    let refused = fixture.reload();
    assert!(refused.error.as_ref().unwrap().report.contains("more.yaml"), "{refused:?}");
    fixture.write("more.yaml", "domain: more");
    assert_eq!(fixture.reload().loads_ok, 2);
    assert_eq!(fixture.reloader.listed().len(), 2);
}

#[test]
fn unstable_content_is_read_again() {
    let mut fixture = Fixture::new();
    fixture.reloader.active = None;
    let after = fixture.reload();
    assert_eq!(after.loads_ok, 2);
    assert!(fixture.reloader.active.is_some());
}

#[test]
fn changing_included_files_are_never_mixed() {
    let fixture = Fixture::new();
    let file = fixture.dir.path().join("tollgate.yaml");
    fixture.write("a.yaml", "{}");
    for (text, expected) in [("{}", false), ("include: [a.yaml]", true)] {
        fixture.write("tollgate.yaml", text);
        let mut loaded = load::load(&file).unwrap();
        assert!(!loaded.may_be_mixed());
        loaded.origin.is_stable = false;
        assert_eq!(loaded.may_be_mixed(), expected, "{text}");
    }
    let before = ContentHash::from_files(Some(&file), &[]);
    fixture.write("a.yaml", "routes: []");
    assert!(!ContentHash::from_files(Some(&file), &[]).is_same_config(before));
}

#[test]
fn restart_keys_warn_and_rest_applies() {
    let mut fixture = Fixture::new();
    fixture
        .write("tollgate.yaml", "node: {workers: 7}\nlimits: {x: {by: [], limit: 1, window: 1s}}");
    fixture.reload();
    assert_eq!(fixture.reloader.warned, ["node.workers"]);
    assert!(fixture.active().limits.domain("tollgate").is_some());
    fixture.write("tollgate.yaml", "ratelimit_files: [limits]");
    fixture.reload();
    assert_eq!(fixture.reloader.warned, [""; 0]);
}

#[test]
fn fifo_is_refused_without_blocking() {
    let mut fixture = Fixture::new();
    fixture.write("tollgate.yaml", "ratelimit_files: [limits/a.yaml]");
    fixture.reload();
    let listed = fixture.dir.path().join("limits/a.yaml");
    fs::remove_file(&listed).unwrap();
    assert!(std::process::Command::new("mkfifo").arg(&listed).status().unwrap().success());
    let active = fixture.active();
    let refused = fixture.reload();
    assert!(refused.error.as_ref().unwrap().report.contains("a.yaml"), "{refused:?}");
    assert!(Arc::ptr_eq(&fixture.active(), &active));
}

#[test]
fn recovers_from_failed_first_load() {
    let mut fixture = Fixture::new();
    fixture.write("limits/a.yaml", BAD);
    let config = fixture.reloader.node.config.clone();
    let loaded = LoadedConfig::environment(config.clone(), tollgate_config::HealthPolicy::Always);
    let origin = loaded.origin;
    assert!(!origin.is_loaded() && loaded.domains.is_empty());
    fixture.decider.replace(ActiveConfig::unloaded(config.responses.clone(), &SECRET));
    let publisher =
        origin.start_publisher(&fixture.decider, &config, loaded.domains, &SharedAuthState::none());
    fixture.status = origin.report_load(&publisher, &*fixture.clock);
    fixture.reloader = Reloader::new(ReloadContext {
        config,
        process: Process {
            components: &[Component::Authorizer],
            role: Role::Node,
            member: None,
            warnings: Vec::new(),
            inspect_host: |_| Vec::new(),
        },
        content: None,
        refused: origin.failure.map(|report| (origin.content, report.to_string())),
        source: origin.source,
        publisher,
        access: Arc::clone(&fixture.access),
        sources: SharedAuthState::none(),
        decider: Arc::clone(&fixture.decider),
        clock: Arc::clone(&fixture.clock) as _,
        status: fixture.status.clone(),
    });

    let status = fixture.reload();
    assert_eq!((status.loads_ok, status.loads_failed, status.loaded_at), (0, 1, None));
    assert_eq!(status.source, "environment");
    assert!(status.error.is_some() && !fixture.active().is_loaded());

    fixture.write("limits/a.yaml", GOOD);
    let status = fixture.reload();
    assert_eq!((status.loads_ok, status.loads_failed, &status.error), (1, 1, &None));
    assert!(status.loaded_at.is_some() && fixture.active().is_loaded());
    assert_eq!(fixture.active().limits.domains().len(), 1);

    fixture.write("limits/a.yaml", BAD);
    assert_eq!(fixture.reload().loads_failed, 2);
    assert!(fixture.active().is_loaded());
}
