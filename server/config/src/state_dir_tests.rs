//! Which configurations share a default directory, and which find theirs again.

use std::os::unix::fs::symlink;

use super::*;

fn dirs(variables: &[(&str, &Path)]) -> StateDirs {
    StateDirs::from_variables(|name| Some(variables.iter().find(|it| it.0 == name)?.1.into()))
}

fn find(dirs: &StateDirs, file: &Path) -> DefaultDir {
    dirs.default_dir(&Config { file: Some(file.to_owned()), ..Config::empty() }).unwrap()
}

/// Takes the root as a starting node does.
fn claim(dirs: &StateDirs, file: &Path) -> PathBuf {
    let found = find(dirs, file);
    assert_eq!(found.other_owner(), None);
    fs::create_dir_all(&found.root).unwrap();
    if let Some(text) = found.owner_update() {
        fs::write(found.root.join(OWNER_FILE), text).unwrap();
    }
    found.root
}

#[test]
fn platform_variables_apply_in_order() {
    let file = Path::new("/absent/api.yaml");
    let all = [
        ("STATE_DIRECTORY", Path::new("/absent/service:/absent/second")),
        ("XDG_STATE_HOME", Path::new("/absent/state")),
        ("HOME", Path::new("/absent/home")),
    ];
    let root = |from: usize| find(&dirs(&all[from..]), file).root;
    // Another name would lose every user's data.
    let name = "api-684a74ec945ed596";
    assert_eq!(root(0), Path::new("/absent/service"));
    assert_eq!(root(1), Path::new("/absent/state/tollgate").join(name));
    assert_eq!(root(2), Path::new("/absent/home/.local/state/tollgate").join(name));
    assert_eq!(root(3), Path::new("/absent/.tollgate/api.yaml.data"));
    assert_eq!(find(&dirs(&[("HOME", Path::new("relative"))]), file).root, root(3));
}

#[test]
fn file_keeps_its_root_under_every_name() {
    let home = tempfile::tempdir().unwrap();
    let at = |path: &str| home.path().join(path);
    let dirs = dirs(&[("HOME", home.path())]);
    for release in ["releases/1", "releases/2"] {
        fs::create_dir_all(at(release)).unwrap();
    }
    symlink("releases/1", at("current")).unwrap();
    let root = claim(&dirs, &at("releases/1/t.yaml"));
    for name in ["releases/2/../1/./t.yaml", "current/../1/t.yaml", "current/t.yaml"] {
        assert_eq!(claim(&dirs, &at(name)), root, "{name}");
    }
    assert_ne!(find(&dirs, &at("releases/1/other.yaml")).root, root);
    assert_ne!(find(&dirs, &at("releases/2/t.yaml")).root, root);

    fs::remove_file(at("current")).unwrap();
    symlink("releases/2", at("current")).unwrap();
    fs::remove_dir(at("releases/1")).unwrap();
    assert_eq!(claim(&dirs, &at("current/t.yaml")), root);
}

#[test]
fn service_directory_has_one_owner() {
    let state = tempfile::tempdir().unwrap();
    let dirs = dirs(&[("STATE_DIRECTORY", state.path())]);
    for _ in 0..2 {
        assert_eq!(claim(&dirs, Path::new("/absent/a.yaml")), state.path());
    }
    let owner = Some("/absent/a.yaml".to_owned());
    assert_eq!(find(&dirs, Path::new("/absent/b.yaml")).other_owner(), owner);
    assert_eq!(dirs.default_dir(&Config::empty()).unwrap().other_owner(), owner);
}

#[test]
fn root_beside_the_file_outlasts_a_new_home() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("t.yaml");
    let root = claim(&dirs(&[]), &file);
    let with_home = dirs(&[("HOME", dir.path())]);
    // A start that was refused has stored nothing.
    assert_ne!(find(&with_home, &file).root, root);
    fs::create_dir(root.join(SINGLE_NODE_DIR)).unwrap();
    assert_eq!(claim(&with_home, &file), root);
}

#[test]
fn variables_get_a_root_per_address_and_limits() {
    let dirs = dirs(&[("HOME", Path::new("/absent"))]);
    let root = |address: &str, limits: &str| {
        let mut config = Config { ratelimit_files: vec![limits.into()], ..Config::empty() };
        config.listeners.decide = Some(address.parse().unwrap());
        dirs.default_dir(&config).unwrap().root
    };
    assert_eq!(root("[::]:1", "/a"), root("[::]:1", "/a/"));
    assert_ne!(root("[::]:1", "/a"), root("[::]:2", "/a"));
    assert_ne!(root("[::]:1", "/a"), root("[::]:1", "/b"));
}

#[test]
fn mark_has_the_name_that_the_chart_computes() {
    let dirs = dirs(&[("TOLLGATE_MARK_DIR", Path::new("/marks")), ("HOME", Path::new("/absent"))]);
    let mark = dirs.mark_of(Path::new("/var/lib/tollgate/")).unwrap();
    assert_eq!(mark, Path::new("/marks/7e4dab052b13ecd2"));
}
