//! Which folders are watched, and which changes in them matter.

use notify::event::{CreateKind, ModifyKind, RenameMode};

use super::*;

fn names(file: &str, listed: &[&Path]) -> Names {
    let listed: Vec<_> = listed.iter().map(|path| (*path).to_owned()).collect();
    Scope::of(Some(Path::new(file)), &listed).names()
}

fn event(kind: EventKind, path: impl AsRef<Path>) -> Event {
    Event::new(kind).add_path(path.as_ref().to_owned())
}

#[test]
fn only_what_the_configuration_consists_of_matters() {
    let folder = tempfile::tempdir().unwrap();
    let names = names("etc/tollgate.yaml", &[folder.path(), Path::new("etc/more.yaml")]);
    let created = |path: &Path| names.concern(&event(EventKind::Create(CreateKind::File), path));
    let own = folder.path().file_name().unwrap();
    for (path, expected) in [
        (Path::new("etc/tollgate.yaml"), true),
        (Path::new("etc/more.yaml"), true),
        (Path::new("etc/other.yaml"), false),
        (Path::new("etc/..data"), true),
        (Path::new("etc/.tollgate.yaml.swp"), false),
        (&folder.path().join("any.yaml"), true),
        (&folder.path().join(".any.yaml.swp"), false),
        (&folder.path().with_file_name(own), true),
    ] {
        assert_eq!(created(path), expected, "{}", path.display());
    }
}

/// Events of a folder that is watched by a relative path begin with the process's own folder.
#[test]
fn a_folder_counts_by_any_way_that_leads_there() {
    let here = std::env::current_dir().unwrap();
    for folder in ["src", "./src", "src/../src"].map(Path::new) {
        let names = names("tollgate.yaml", &[folder]);
        let path = here.join(folder).join("any.yaml");
        let created = event(EventKind::Create(CreateKind::File), &path);
        assert!(names.concern(&created), "{}", path.display());
    }
}

#[test]
fn reading_does_not_matter_and_lost_events_do() {
    let names = names("tollgate.yaml", &[]);
    let concern = |kind| names.concern(&event(kind, "./tollgate.yaml"));
    assert!(!concern(EventKind::Access(AccessKind::Open(AccessMode::Any))));
    assert!(!concern(EventKind::Access(AccessKind::Close(AccessMode::Read))));
    assert!(concern(EventKind::Access(AccessKind::Close(AccessMode::Write))));
    assert!(concern(EventKind::Modify(ModifyKind::Name(RenameMode::To))));
    assert!(names.concern(&Event::new(EventKind::Other)));
}

#[cfg(unix)]
#[test]
fn a_folder_in_the_place_of_another_is_another_scope() {
    let root = tempfile::tempdir().unwrap();
    let [limits, old] = ["limits", "old"].map(|name| root.path().join(name));
    fs::create_dir(&limits).unwrap();
    let listed = [limits.clone()];
    let scope = || Scope::of(Some(Path::new("tollgate.yaml")), &listed);
    let before = scope();
    assert_eq!(scope(), before);
    fs::rename(&limits, &old).unwrap();
    fs::create_dir(&limits).unwrap();
    assert_ne!(scope(), before);
}

#[cfg(unix)]
#[test]
fn the_folder_of_every_link_on_the_way_is_watched() {
    use std::os::unix::fs::symlink;

    let root = tempfile::tempdir().unwrap();
    let root = root.path().canonicalize().unwrap();
    fs::create_dir_all(root.join("releases/1/config")).unwrap();
    fs::write(root.join("releases/1/config/t.yaml"), "").unwrap();
    symlink("releases/1", root.join("current")).unwrap();
    let scope = Scope::of(Some(&root.join("current/config/t.yaml")), &[]);
    let folders: Vec<_> = scope.folders.iter().map(|(folder, _)| folder.clone()).collect();
    let expected = [".", "current/config", "releases/1/config"].map(|name| root.join(name));
    assert_eq!(folders, expected);
    assert!(scope.names().concerns(&root.join("current")));
}

#[cfg(unix)]
#[test]
fn what_is_not_there_yet_is_watched_from_above() {
    use std::os::unix::fs::symlink;

    let root = tempfile::tempdir().unwrap();
    let root = root.path().canonicalize().unwrap();
    let listed = [ratelimit::runtime(root.join("current/ratelimit/config"), true)];
    let watched = |scope: &Scope| -> Vec<_> {
        scope.folders.iter().map(|(folder, _)| folder.clone()).collect()
    };
    let before = Scope::of(None, &listed);
    assert_eq!(watched(&before), std::slice::from_ref(&root));
    assert!(before.names().concerns(&root.join("current")));
    assert!(!before.names().concerns(&root.join("other")));

    symlink("release", root.join("current")).unwrap();
    let linked = Scope::of(None, &listed);
    assert_eq!(watched(&linked), std::slice::from_ref(&root));
    assert!(linked.names().concerns(&root.join("release")));

    fs::create_dir_all(root.join("release/ratelimit")).unwrap();
    let after = Scope::of(None, &listed);
    let expected = [root.clone(), root.join("current/ratelimit"), root.join("release/ratelimit")];
    assert_eq!(watched(&after), expected);
    for (name, expected) in [("config", true), ("config.yml", true), ("configs", false)] {
        let path = root.join("current/ratelimit").join(name);
        assert_eq!(after.names().concerns(&path), expected, "{name}");
    }
}

#[cfg(unix)]
#[test]
fn every_file_below_the_environment_s_folder_matters() {
    let root = tempfile::tempdir().unwrap();
    fs::create_dir_all(root.path().join("config/team")).unwrap();
    let listed = [ratelimit::runtime(root.path().join("config"), true)];
    let names = Scope::of(None, &listed).names();
    for path in ["config/a.yaml", "config/team/a.yaml", "config.d"] {
        assert!(names.concerns(&root.path().join(path)), "{path}");
    }
    assert!(!names.concerns(&root.path().join("a.yaml")));
}
