//! Tests of the variables for the data directory and the cluster.

use tollgate_raft::durable::Durability;

use super::*;
use crate::Report;

const THREE: &str = "a=host-a:7600, b=host-b:7600,c=10.0.0.3:7601";

/// Reads these variables. A later entry replaces an earlier one.
fn config(set: &[(&str, &str)]) -> Result<Config, Report> {
    let env = |name: &str| Some(set.iter().rfind(|(key, _)| *key == name)?.1.to_owned());
    crate::environment::read(env).map(|settings| settings.config)
}

/// The same for the member `b` of a valid cluster.
fn member(changes: &[(&str, &str)]) -> Result<Config, Report> {
    let dir = tempfile::tempdir().unwrap();
    let secret = dir.path().join("secret");
    std::fs::write(&secret, "0123456789abcdef0123456789abcdef").unwrap();
    let valid = [
        ("REDIS_URL", "redis:6379"),
        (MEMBERS, THREE),
        (NODE, "b"),
        (SECRET_FILE, secret.to_str().unwrap()),
        (DATA_DIR, "/data"),
    ];
    config(&[&valid, changes].concat())
}

fn faulty(result: Result<Config, Report>) -> Vec<String> {
    result.unwrap_err().issues().iter().map(|issue| issue.source.to_string()).collect()
}

#[test]
fn variables_describe_a_cluster() {
    let config = member(&[(DURABILITY, "disk")]).unwrap();
    assert_eq!(config.warnings, []);
    let cluster = config.cluster.unwrap();
    let (name, own) = cluster.local_member(None).unwrap();
    assert_eq!((name, &*own.address), ("b", "host-b:7600"));
    assert_eq!(cluster.members.len(), 3);
    assert_eq!(cluster.secret.as_bytes(), b"0123456789abcdef0123456789abcdef");
    let data = cluster.data.unwrap();
    assert_eq!((&*data.dir, data.durability), (Path::new("/data"), Durability::Disk));
}

#[test]
fn named_store_needs_both_choices() {
    let single = (SINGLE_REPLICA, "true");
    let dir = (DATA_DIR, "/data");
    for name in ["REDIS_URL", "REDIS_PERSECOND_URL", "MEMCACHE_SRV", "BACKEND_TYPE"] {
        let store = (name, "x");
        let help = config(&[store]).unwrap_err().to_string();
        for variable in [MEMBERS, NODE, SECRET, SINGLE_REPLICA, DATA_DIR] {
            assert!(help.contains(variable), "{help}");
        }
        assert_eq!(faulty(config(&[store, single])), [name]);
        assert_eq!(faulty(config(&[store, dir, (SINGLE_REPLICA, "false")])), [name]);
        let node = config(&[store, single, dir]).unwrap().node;
        assert_eq!(node.data.as_deref(), Some(Path::new("/data")));
    }
    assert_eq!(faulty(member(&[(DATA_DIR, "")])), ["REDIS_URL"]);
    assert!(config(&[("REDIS_URL", ""), ("CACHE_KEY_PREFIX", "x")]).is_ok());
}

#[test]
fn errors_name_their_variable() {
    for (name, value) in [
        (MEMBERS, "a=host-a:7600,b=host-b:7600"),
        (MEMBERS, "a=host-a:7600,b=host-b:7600,c=host-c"),
        (MEMBERS, "a=host-a:7600,b=host-b:7600,b=host-c:7600"),
        (MEMBERS, "host-a:7600"),
        (NODE, "d"),
        (NODE, ""),
        (SECRET_FILE, "/no/such/file"),
        (DURABILITY, "always"),
        (SINGLE_REPLICA, "true"),
    ] {
        assert_eq!(faulty(member(&[(name, value)])), [name], "{value}");
    }
    assert_eq!(faulty(member(&[(SECRET_FILE, "")])), [SECRET]);
    assert_eq!(faulty(config(&[(NODE, "a")])), [NODE]);
}

#[test]
fn hidden_limits_are_not_skipped_silently() {
    let root = tempfile::tempdir().unwrap();
    std::fs::create_dir(root.path().join("config")).unwrap();
    std::fs::write(root.path().join("config/.gitkeep"), "").unwrap();
    let root_variable = ("RUNTIME_ROOT", root.path().to_str().unwrap());
    assert!(config(&[root_variable]).is_ok());
    std::fs::write(root.path().join("config/.api.yaml"), "domain: api").unwrap();
    assert_eq!(faulty(config(&[root_variable])), ["RUNTIME_IGNOREDOTFILES"]);
    assert!(config(&[root_variable, ("RUNTIME_IGNOREDOTFILES", "true")]).is_ok());
}
