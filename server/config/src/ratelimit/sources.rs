//! Which files a list of files and folders stands for.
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

/// Files of one folder: far beyond what anyone mounts, and it bounds what a folder named by mistake
/// makes us read.
const FILES_MAX: usize = 1_000;

/// Folders inside each other and beside each other, likewise.
const FOLDERS_MAX: usize = 1_000;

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

/// The source that is the reference's layout around `folder`.
pub fn runtime(folder: PathBuf, with_siblings: bool) -> PathBuf {
    let mut source = folder.into_os_string();
    source.push(if with_siblings { ".*" } else { "/*" });
    source.into()
}

/// Folders of `source` of which every file counts; the first need not be there.
pub fn folders(source: &Path) -> Vec<PathBuf> {
    layout(source).map_or_else(|| vec![source.to_owned()], |layout| layout.folders())
}

/// Whether `name` is that of `known`, the last part of a source, or of one that it stands for.
pub fn is_named(known: &OsStr, name: &OsStr) -> bool {
    let prefix = known.as_encoded_bytes().strip_suffix(b"*");
    known == name || prefix.is_some_and(|prefix| name.as_encoded_bytes().starts_with(prefix))
}

/// The reference's layout.
struct Layout {
    /// The folder of files.
    folder: PathBuf,
    /// Where else files and folders count, and how their names begin there.
    siblings: Option<(PathBuf, String)>,
}

/// The layout that `source` is, if it is one and no path that exists.
fn layout(source: &Path) -> Option<Layout> {
    let (parent, name) = (source.parent()?, source.file_name()?.to_str()?);
    let prefix = name.strip_suffix('*').filter(|_| !source.exists())?;
    Some(match prefix.strip_suffix('.') {
        None => Layout { folder: parent.to_owned(), siblings: None },
        Some(name) => Layout {
            folder: parent.join(name),
            siblings: Some((parent.to_owned(), prefix.to_owned())),
        },
    })
}

impl Layout {
    /// By folder and name; the folder itself where there is none, so that reading it says why.
    fn files(&self) -> Result<Vec<PathBuf>, String> {
        let mut files = Vec::new();
        for folder in self.folders().iter().filter(|folder| folder.is_dir()) {
            files.append(&mut list(folder, "")?);
            if files.len() > FILES_MAX {
                return Err(too_many());
            }
        }
        if let Some((parent, prefix)) = &self.siblings {
            // Who may open a folder need not be allowed to list the one that it lies in.
            files.append(&mut list(parent, prefix).unwrap_or_default());
        }
        if files.is_empty() && !self.folder.is_dir() {
            files.push(self.folder.clone());
        }
        Ok(files)
    }

    /// The folder of files, which may be a link, and those in it and beside it, which may not, as
    /// for the reference: links could lead in circles.
    fn folders(&self) -> Vec<PathBuf> {
        let mut folders = vec![self.folder.clone()];
        if let Some((parent, prefix)) = &self.siblings {
            folders.append(&mut inner_folders(parent, prefix));
        }
        let mut next = 0;
        while let Some(folder) = folders.get(next).filter(|_| folders.len() < FOLDERS_MAX) {
            let mut inner = inner_folders(folder, "");
            folders.append(&mut inner);
            next += 1;
        }
        folders
    }
}

/// The folders in `folder` whose names begin with `prefix`, by name, but hidden ones and links. One
/// that cannot be read has none: whoever loads its files says so.
fn inner_folders(folder: &Path, prefix: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().filter_map(Result::ok);
    let counts = |entry: &fs::DirEntry| {
        is_counted(&entry.file_name(), prefix) && entry.file_type().is_ok_and(|kind| kind.is_dir())
    };
    let folders = entries.filter(counts).take(FOLDERS_MAX).map(|entry| entry.path());
    let mut folders: Vec<_> = folders.collect();
    folders.sort();
    folders
}

fn is_counted(name: &OsStr, prefix: &str) -> bool {
    let name = name.as_encoded_bytes();
    !name.starts_with(b".") && name.starts_with(prefix.as_bytes())
}

fn too_many() -> String {
    format!("holds more than {FILES_MAX} files")
}

/// The files of a folder whose names begin with `prefix`, by name.
fn list(folder: &Path, prefix: &str) -> Result<Vec<PathBuf>, String> {
    let unreadable = |error: io::Error| format!("cannot be read: {error}");
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).map_err(unreadable)? {
        let name = entry.map_err(unreadable)?.file_name();
        if !is_counted(&name, prefix) {
            continue;
        }
        let path = folder.join(name);
        // A link that leads nowhere counts, so that reading it says so.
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

    fn names(folder: &Path) -> Vec<String> {
        let mut issues = Issues::default();
        let files = files(&[folder.to_owned()], &mut issues);
        assert_eq!(issues.as_slice(), []);
        let name = |path: &PathBuf| path.file_name().unwrap().to_str().unwrap().to_owned();
        files.iter().map(name).collect()
    }

    #[test]
    fn every_file_of_a_folder_counts_by_name_but_hidden_ones() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["b.yaml", "a.txt", "c", ".hidden.yaml"] {
            fs::write(folder.path().join(name), "").unwrap();
        }
        fs::create_dir(folder.path().join("inner")).unwrap();
        fs::write(folder.path().join("inner").join("d.yaml"), "").unwrap();
        assert_eq!(names(folder.path()), ["a.txt", "b.yaml", "c"]);
    }

    /// What the reference's layout around `config` has, by paths.
    fn paths(root: &Path, with_siblings: bool) -> Vec<String> {
        let mut issues = Issues::default();
        let files = files(&[runtime(root.join("config"), with_siblings)], &mut issues);
        assert_eq!(issues.as_slice(), []);
        files.iter().map(|path| path.strip_prefix(root).unwrap().display().to_string()).collect()
    }

    #[test]
    fn the_reference_s_layout_is_every_path_that_begins_so() {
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
    fn links_that_lead_in_circles_are_not_followed() {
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
    fn the_links_of_a_kubernetes_mount_are_followed_once() {
        use std::os::unix::fs::symlink;

        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("..2026_07_01");
        fs::create_dir(&data).unwrap();
        fs::write(data.join("x.yaml"), "").unwrap();
        symlink("..2026_07_01", folder.path().join("..data")).unwrap();
        symlink("..data/x.yaml", folder.path().join("x.yaml")).unwrap();
        assert_eq!(names(folder.path()), ["x.yaml"]);
        symlink("nowhere", folder.path().join("broken.yaml")).unwrap();
        assert_eq!(names(folder.path()), ["broken.yaml", "x.yaml"]);
    }

    #[test]
    fn a_folder_of_too_many_files_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        for number in 0..=FILES_MAX {
            fs::write(folder.path().join(number.to_string()), "").unwrap();
        }
        assert_eq!(list(folder.path(), "").unwrap_err(), "holds more than 1000 files");
    }
}
