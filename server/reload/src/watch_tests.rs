//! Tests of which directories are watched and which events match.

use super::*;

fn filter(file: &str, listed: &[&Path]) -> EventFilter {
    let listed: Vec<_> = listed.iter().map(|path| (*path).to_owned()).collect();
    Scope::new(Some(Path::new(file)), &listed).filter()
}

#[test]
fn only_config_paths_match() {
    let dir = tempfile::tempdir().unwrap();
    let filter = filter("etc/tollgate.yaml", &[dir.path(), Path::new("etc/more.yaml")]);
    let own = dir.path().file_name().unwrap();
    for (path, expected) in [
        (Path::new("etc/tollgate.yaml"), true),
        (Path::new("etc/more.yaml"), true),
        (Path::new("etc/other.yaml"), false),
        (Path::new("etc/..data"), true),
        (Path::new("etc/.tollgate.yaml.swp"), false),
        (&dir.path().join("any.yaml"), true),
        (&dir.path().join(".any.yaml.swp"), false),
        (&dir.path().with_file_name(own), true),
    ] {
        assert_eq!(filter.matches_path(path), expected, "{}", path.display());
    }
}

/// Events for a relative watch path are prefixed with the working directory.
#[test]
fn relative_directory_paths_match() {
    let here = std::env::current_dir().unwrap();
    for dir in ["src", "./src", "src/../src"].map(Path::new) {
        let filter = filter("tollgate.yaml", &[dir]);
        let path = here.join(dir).join("any.yaml");
        assert!(filter.matches_path(&path), "{}", path.display());
    }
}

#[cfg(unix)]
#[test]
fn replaced_directory_changes_the_scope() {
    let root = tempfile::tempdir().unwrap();
    let [limits, old] = ["limits", "old"].map(|name| root.path().join(name));
    fs::create_dir(&limits).unwrap();
    let listed = [limits.clone()];
    let scope = || Scope::new(Some(Path::new("tollgate.yaml")), &listed);
    let before = scope();
    assert_eq!(scope(), before);
    fs::rename(&limits, &old).unwrap();
    fs::create_dir(&limits).unwrap();
    assert_ne!(scope(), before);
}

#[cfg(unix)]
#[test]
fn watches_parent_of_every_symlink() {
    use std::os::unix::fs::symlink;

    let root = tempfile::tempdir().unwrap();
    let root = root.path().canonicalize().unwrap();
    fs::create_dir_all(root.join("releases/1/config")).unwrap();
    fs::write(root.join("releases/1/config/t.yaml"), "").unwrap();
    symlink("releases/1", root.join("current")).unwrap();
    let scope = Scope::new(Some(&root.join("current/config/t.yaml")), &[]);
    let dirs: Vec<_> = scope.dirs.iter().map(|(dir, _)| dir.clone()).collect();
    let expected = [".", "current/config", "releases/1/config"].map(|name| root.join(name));
    assert_eq!(dirs, expected);
    assert!(scope.filter().matches_path(&root.join("current")));
}

#[cfg(unix)]
#[test]
fn missing_path_watches_nearest_ancestor() {
    use std::os::unix::fs::symlink;

    let root = tempfile::tempdir().unwrap();
    let root = root.path().canonicalize().unwrap();
    let listed = [ratelimit::runtime_source(root.join("current/ratelimit/config"), true)];
    let watched =
        |scope: &Scope| -> Vec<_> { scope.dirs.iter().map(|(dir, _)| dir.clone()).collect() };
    let before = Scope::new(None, &listed);
    assert_eq!(watched(&before), std::slice::from_ref(&root));
    assert!(before.filter().matches_path(&root.join("current")));
    assert!(!before.filter().matches_path(&root.join("other")));

    symlink("release", root.join("current")).unwrap();
    let linked = Scope::new(None, &listed);
    assert_eq!(watched(&linked), std::slice::from_ref(&root));
    assert!(linked.filter().matches_path(&root.join("release")));

    fs::create_dir_all(root.join("release/ratelimit")).unwrap();
    let after = Scope::new(None, &listed);
    let expected = [root.clone(), root.join("current/ratelimit"), root.join("release/ratelimit")];
    assert_eq!(watched(&after), expected);
    for (name, expected) in [("config", true), ("config.yml", true), ("configs", false)] {
        let path = root.join("current/ratelimit").join(name);
        assert_eq!(after.filter().matches_path(&path), expected, "{name}");
    }
}

#[cfg(unix)]
#[test]
fn runtime_directory_matches_recursively() {
    let root = tempfile::tempdir().unwrap();
    fs::create_dir_all(root.path().join("config/team")).unwrap();
    let listed = [ratelimit::runtime_source(root.path().join("config"), true)];
    let filter = Scope::new(None, &listed).filter();
    for path in ["config/a.yaml", "config/team/a.yaml", "config.d"] {
        assert!(filter.matches_path(&root.path().join(path)), "{path}");
    }
    assert!(!filter.matches_path(&root.path().join("a.yaml")));
}
