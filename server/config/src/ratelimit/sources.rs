//! Expands a list of files and directories into the files to load.
//!
//! Beside paths it knows the layout of envoyproxy/ratelimit, where the folder of files is a prefix:
//! of what lies below `RUNTIME_ROOT/RUNTIME_SUBDIRECTORY`, every file counts whose path there, with
//! dots for slashes, begins with `config.` (`sendEvent` in its file_provider.go, and goruntime's
//! loader). So `config/a.yaml`, `config/team/a.yaml`, `config.yaml` and `config.d/a.yaml` all do.
//! Such a source is the path of the folder and `.*`, or `/*` where only what is in it counts.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::report::{Issue, Issues};

/// Maximum files per directory: far more than anyone mounts, and a bound on a directory named by
/// mistake.
const FILES_MAX: usize = 1_000;

/// Maximum directories, nested or siblings, for the same reason.
const DIRS_MAX: usize = 1_000;

/// The files in order. What cannot be listed is added to `issues`.
pub(super) fn files(sources: &[PathBuf], issues: &mut Issues) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for source in sources {
        let listed = match layout(source) {
            Some(layout) => layout.files(),
            None if source.is_dir() => list(source, ""),
            None => Ok(vec![source.clone()]),
        };
        match listed {
            Ok(mut listed) => files.append(&mut listed),
            Err(message) => {
                issues.push(Issue::with_file(&source.display().to_string(), message));
            }
        }
    }
    files
}

/// The source that denotes the reference's layout around a directory.
pub fn runtime_source(dir: PathBuf, with_siblings: bool) -> PathBuf {
    let mut source = dir.into_os_string();
    source.push(if with_siblings { ".*" } else { "/*" });
    source.into()
}

/// The directories of `source` whose files are all loaded; the first may not exist.
pub fn dirs(source: &Path) -> Vec<PathBuf> {
    layout(source).map_or_else(|| vec![source.to_owned()], |layout| layout.dirs())
}

/// A YAML file in the directories of `source` that is skipped because its name starts with a dot.
pub(crate) fn hidden_file(source: &Path) -> Option<PathBuf> {
    for dir in dirs(source) {
        for entry in fs::read_dir(dir).into_iter().flatten().flatten().take(FILES_MAX) {
            let path = entry.path();
            let is_yaml = path.extension().is_some_and(|it| it == "yaml" || it == "yml");
            if is_yaml && !is_included(&entry.file_name(), "") && path.is_file() {
                return Some(path);
            }
        }
    }
    None
}

/// Whether `name` matches the last component of a source, which may end in `*`.
pub fn matches_name(pattern: &OsStr, name: &OsStr) -> bool {
    let prefix = pattern.as_encoded_bytes().strip_suffix(b"*");
    pattern == name || prefix.is_some_and(|prefix| name.as_encoded_bytes().starts_with(prefix))
}

/// The reference's layout.
struct RuntimeLayout {
    /// The folder of files.
    dir: PathBuf,
    /// The parent directory and name prefix of siblings that are loaded too.
    siblings: Option<(PathBuf, String)>,
}

/// Parses `source` as a layout, unless it is an existing path.
fn layout(source: &Path) -> Option<RuntimeLayout> {
    let (parent, name) = (source.parent()?, source.file_name()?.to_str()?);
    let prefix = name.strip_suffix('*').filter(|_| !source.exists())?;
    Some(match prefix.strip_suffix('.') {
        None => RuntimeLayout { dir: parent.to_owned(), siblings: None },
        Some(name) => RuntimeLayout {
            dir: parent.join(name),
            siblings: Some((parent.to_owned(), prefix.to_owned())),
        },
    })
}

impl RuntimeLayout {
    /// The files, by directory and name. A missing directory is returned itself, so that reading it
    /// reports why.
    fn files(&self) -> Result<Vec<PathBuf>, String> {
        let mut files = Vec::new();
        for dir in self.dirs().iter().filter(|dir| dir.is_dir()) {
            files.append(&mut list(dir, "")?);
            if files.len() > FILES_MAX {
                return Err(too_many());
            }
        }
        if let Some((parent, prefix)) = &self.siblings {
            // Access to a directory does not imply permission to list its parent.
            files.append(&mut list(parent, prefix).unwrap_or_default());
        }
        if files.is_empty() && !self.dir.is_dir() {
            files.push(self.dir.clone());
        }
        Ok(files)
    }

    /// The main directory, which may be a symlink, and its subdirectories and siblings, which may
    /// not, as in the reference: links could form cycles.
    fn dirs(&self) -> Vec<PathBuf> {
        let mut dirs = vec![self.dir.clone()];
        if let Some((parent, prefix)) = &self.siblings {
            dirs.append(&mut subdirs(parent, prefix));
        }
        let mut next = 0;
        while let Some(dir) = dirs.get(next).filter(|_| dirs.len() < DIRS_MAX) {
            let mut inner = subdirs(dir, "");
            dirs.append(&mut inner);
            next += 1;
        }
        dirs
    }
}

/// Sorted subdirectories whose names start with `prefix`, except hidden ones and symlinks. An
/// unreadable directory has none; loading its files reports that.
fn subdirs(dir: &Path, prefix: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().filter_map(Result::ok);
    let counts = |entry: &fs::DirEntry| {
        is_included(&entry.file_name(), prefix) && entry.file_type().is_ok_and(|kind| kind.is_dir())
    };
    let dirs = entries.filter(counts).take(DIRS_MAX).map(|entry| entry.path());
    let mut dirs: Vec<_> = dirs.collect();
    dirs.sort();
    dirs
}

fn is_included(name: &OsStr, prefix: &str) -> bool {
    let name = name.as_encoded_bytes();
    !name.starts_with(b".") && name.starts_with(prefix.as_bytes())
}

fn too_many() -> String {
    format!("the directory has more than the maximum of {FILES_MAX} files")
}

/// The files of a folder whose names begin with `prefix`, by name.
fn list(dir: &Path, prefix: &str) -> Result<Vec<PathBuf>, String> {
    let unreadable = |error: io::Error| format!("cannot read the directory: {error}");
    let mut files = Vec::new();
    for entry in fs::read_dir(dir).map_err(unreadable)? {
        let name = entry.map_err(unreadable)?.file_name();
        if !is_included(&name, prefix) {
            continue;
        }
        let path = dir.join(name);
        // Include a dangling symlink, so that reading it reports the error.
        if path.metadata().map_or(true, |metadata| metadata.is_file()) {
            files.push(path);
        }
        if files.len() > FILES_MAX {
            return Err(too_many());
        }
    }
    files.sort();
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(dir: &Path) -> Vec<String> {
        let mut issues = Issues::default();
        let files = files(&[dir.to_owned()], &mut issues);
        assert_eq!(issues.as_slice(), []);
        let name = |path: &PathBuf| path.file_name().unwrap().to_str().unwrap().to_owned();
        files.iter().map(name).collect()
    }

    #[test]
    fn directory_lists_visible_files_sorted() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["b.yaml", "a.txt", "c", ".hidden.yaml"] {
            fs::write(dir.path().join(name), "").unwrap();
        }
        fs::create_dir(dir.path().join("inner")).unwrap();
        fs::write(dir.path().join("inner").join("d.yaml"), "").unwrap();
        assert_eq!(names(dir.path()), ["a.txt", "b.yaml", "c"]);
    }

    /// The paths of the files in the reference's layout around `config`.
    fn paths(root: &Path, with_siblings: bool) -> Vec<String> {
        let mut issues = Issues::default();
        let files = files(&[runtime_source(root.join("config"), with_siblings)], &mut issues);
        assert_eq!(issues.as_slice(), []);
        files.iter().map(|path| path.strip_prefix(root).unwrap().display().to_string()).collect()
    }

    #[test]
    fn runtime_layout_matches_by_prefix() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        assert_eq!(paths(root, true), ["config"]);
        fs::write(root.join("config.yml"), "").unwrap();
        assert_eq!(paths(root, true), ["config.yml"]);
        for path in [
            "config/b.yaml",
            "config/a/team/c.yaml",
            "config/.git/d.yaml",
            "config.d/e.yaml",
            "configs/f.yaml",
            "other.yaml",
        ] {
            fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
            fs::write(root.join(path), "").unwrap();
        }
        let inside = ["config/b.yaml", "config/a/team/c.yaml"];
        assert_eq!(paths(root, false), inside);
        let all = ["config/b.yaml", "config.d/e.yaml", "config/a/team/c.yaml", "config.yml"];
        assert_eq!(paths(root, true), all);
    }

    #[cfg(unix)]
    #[test]
    fn symlink_cycles_are_not_followed() {
        use std::os::unix::fs::symlink;

        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        fs::create_dir(root.join("release")).unwrap();
        fs::write(root.join("release/a.yaml"), "").unwrap();
        symlink("release", root.join("config")).unwrap();
        symlink(".", root.join("release/self")).unwrap();
        symlink("release", root.join("config.old")).unwrap();
        assert_eq!(paths(root, true), ["config/a.yaml"]);
    }

    #[cfg(unix)]
    #[test]
    fn kubernetes_mount_links_are_followed_once() {
        use std::os::unix::fs::symlink;

        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("..2026_07_01");
        fs::create_dir(&data).unwrap();
        fs::write(data.join("x.yaml"), "").unwrap();
        symlink("..2026_07_01", dir.path().join("..data")).unwrap();
        symlink("..data/x.yaml", dir.path().join("x.yaml")).unwrap();
        assert_eq!(names(dir.path()), ["x.yaml"]);
        symlink("nowhere", dir.path().join("broken.yaml")).unwrap();
        assert_eq!(names(dir.path()), ["broken.yaml", "x.yaml"]);
    }

    #[test]
    fn too_many_files_are_rejected() {
        let dir = tempfile::tempdir().unwrap();
        for number in 0..=FILES_MAX {
            fs::write(dir.path().join(number.to_string()), "").unwrap();
        }
        assert_eq!(list(dir.path(), "").unwrap_err(), too_many());
    }
}
