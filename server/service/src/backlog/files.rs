//! Keeps a copy of the backlog on the disk, and takes over those of processes that have ended.
//!
//! An edge runs beside the one that it replaces, so each process has a directory of its own, and
//! locks it. That directory exists only while something waits, and has a file for each page.

use std::collections::{BTreeSet, HashSet};
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use tollgate_raft::durable::write_atomic;
use tollgate_runtime::private_fs;

use super::queue::Queue;
use super::report::{self, Report, report_loss};

/// More than a file with a whole backlog, as 0.1.4 wrote it.
const FILE_BYTES_MAX: u64 = 512 << 20;

/// The files of one process.
pub(super) struct Files {
    /// How the paths of backlogs start.
    places: Vec<PathBuf>,
    dir: PathBuf,
    lock: Option<File>,
    /// The pages that have a file.
    pages: BTreeSet<u64>,
    /// The backlogs that were taken over, with their locks, until this one has their reports.
    taken_over: Vec<(PathBuf, File)>,
}

impl Files {
    /// Files in the first of these places; `None` without any.
    pub(super) fn new(places: Vec<PathBuf>, sender: u64) -> Option<Self> {
        let dir = places.first()?.with_added_extension(format!("{sender:016x}"));
        Some(Self { places, dir, lock: None, pages: BTreeSet::new(), taken_over: Vec::new() })
    }

    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Writes the reports below `number`, and deletes those that have left the queue.
    pub(super) fn save(&mut self, queue: &Mutex<Queue>, number: u64) -> io::Result<()> {
        let pages = queue.lock().pages_to_save(number);
        for page in pages {
            let reports = queue.lock().take_page(page);
            if let Err(error) = self.write_page(page, &reports) {
                queue.lock().keep_unsaved(page);
                return Err(error);
            }
        }
        if self.pages.is_empty() && self.lock.is_some() {
            remove(&self.dir)?;
            self.lock = None;
        }
        Ok(())
    }

    fn write_page(&mut self, page: u64, reports: &[Report]) -> io::Result<()> {
        let name = page.to_string();
        if reports.is_empty() {
            if self.pages.contains(&page) {
                remove(&self.dir.join(name))?;
                self.pages.remove(&page);
            }
            return Ok(());
        }
        // Another process takes a directory for abandoned until it is locked, and deletes it.
        if self.lock.is_none() || !self.dir.exists() {
            private_fs::create_dir(&self.dir)?;
            let lock = File::open(&self.dir)?;
            lock.try_lock()?;
            self.lock = Some(lock);
            File::open(parent(&self.dir))?.sync_all()?;
        }
        write_atomic(&self.dir, &name, &report::encode(reports))?;
        self.pages.insert(page);
        Ok(())
    }

    /// Locks the backlogs that no process has, and returns their reports. One that cannot be read
    /// now is left for the next call.
    pub(super) fn take_over(&mut self) -> Vec<Report> {
        let mut reports = Vec::new();
        for path in self.places.iter().flat_map(|place| list_backlogs(place)) {
            let Ok(lock) = File::open(&path) else { continue };
            if lock.try_lock().is_ok()
                && let Ok(found) = read_backlog(&path)
            {
                reports.extend(found);
                self.taken_over.push((path, lock));
            }
        }
        // A process that was killed while it took over a backlog leaves two copies.
        let mut seen = HashSet::new();
        reports.retain(|it| seen.insert(report::encode(std::slice::from_ref(it))));
        reports
    }

    /// Deletes the backlogs that were taken over. Their reports must have been saved since.
    pub(super) fn delete_taken_over(&mut self) {
        self.taken_over.retain(|(path, _)| remove(path).is_err());
    }
}

/// The backlogs whose paths start with `place`, of running processes too.
fn list_backlogs(place: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(parent(place)).into_iter().flatten().flatten() {
        let path = entry.path();
        let sender = path.extension().and_then(|it| it.to_str()).unwrap_or_default();
        let has_sender = sender.len() == 16 && u64::from_str_radix(sender, 16).is_ok();
        let name = if has_sender { path.file_stem() } else { path.file_name() };
        if name == place.file_name() {
            found.push(path);
        }
    }
    found
}

fn parent(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.is_empty() => parent,
        _ => Path::new("."),
    }
}

/// The reports of a directory in the order of its pages, or those of the one file of 0.1.4.
fn read_backlog(path: &Path) -> io::Result<Vec<Report>> {
    if !path.is_dir() {
        return read_file(path);
    }
    let mut pages = BTreeSet::new();
    for entry in fs::read_dir(path)? {
        // Any other name is that of a write which did not finish.
        if let Ok(page) = entry?.file_name().to_string_lossy().parse::<u64>() {
            pages.insert(page);
        }
    }
    let mut reports = Vec::new();
    for page in pages {
        reports.extend(read_file(&path.join(page.to_string()))?);
    }
    Ok(reports)
}

fn read_file(path: &Path) -> io::Result<Vec<Report>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    let Some(reports) = report::decode(&bytes) else {
        let path = path.display();
        report_loss(1, &format_args!("{path} is damaged, and counts as one cost whatever it held"));
        return Ok(Vec::new());
    };
    Ok(reports)
}

/// Deletes a file or a directory, if it exists.
fn remove(path: &Path) -> io::Result<()> {
    let removed = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    match removed {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
