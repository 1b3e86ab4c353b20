//! Checks that a single node's files are all there and belong together, without reading counters.

use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tollgate_core::time::Clock;
use tollgate_raft::durable::{LogEnd, RecoveryError, stored_level, write_atomic};
use tollgate_raft::meta::LEVEL_OF_CUSTOMERS;

use super::end::{END, END_COPY, JournalEnd, RECORDS_DIR};
use super::{StoredCounters, frames, in_file};

pub(super) const SECRET: &str = "secret";

const JOURNAL_PREFIX: &str = "journal-";

/// The file with the number of the last journal file that was begun.
const NEWEST: &str = "newest";

/// More than `secret` or `end` has.
const SMALL_BYTES_MAX: u64 = 512;

/// Losses that are listed one by one.
const LOSSES_MAX: usize = 10_000;

/// The counter files of a data directory, and what is wrong with them.
pub(super) struct Inventory {
    pub(super) data_dir: PathBuf,
    pub(super) dir: PathBuf,
    pub(super) secret: Option<[u8; 16]>,
    /// `None` if only versions without that file have run here.
    pub(super) end: Option<JournalEnd>,
    /// The numbers of the journal files that count, oldest first.
    pub(super) journals: Vec<u64>,
    pub(super) losses: Vec<String>,
}

impl Inventory {
    pub(super) fn read(data_dir: &Path) -> io::Result<Self> {
        let dir = data_dir.join(StoredCounters::DIR);
        let journals = list_journals(&dir).map_err(in_file(&dir))?;
        let data_dir = data_dir.to_owned();
        let mut files =
            Self { data_dir, dir, secret: None, end: None, journals, losses: Vec::new() };
        files.read_ends()?;
        files.read_secret()?;
        files.check_one_run()?;
        files.check_journals();
        Ok(files)
    }

    /// Whether no node has finished a first start here.
    pub(super) fn is_new(&self) -> bool {
        self.secret.is_none() && self.losses.is_empty()
    }

    /// Whether a journal file was begun after `end` was written, as after a rollback.
    pub(super) fn is_outrun(&self) -> bool {
        self.journals.last().copied() > self.end.map(|end| end.current.number)
    }

    /// Checks that the records are there, and no older than the counters.
    pub(super) fn check_records(&mut self) -> io::Result<()> {
        let records = self.data_dir.join(RECORDS_DIR);
        for path in [&self.data_dir.join("identity"), &records] {
            if !self.is_new() && !path.try_exists().map_err(in_file(path))? {
                self.report(path, "is missing");
            }
        }
        let Some(expected) = self.end.map(|end| end.records).filter(|it| it.cluster != 0) else {
            return Ok(());
        };
        let path = records.join(LogEnd::FILE);
        match LogEnd::read(&records) {
            Ok(found) if found.owner.cluster.0 != expected.cluster => {
                self.report(&path, format!("is from another node than {}", self.dir.display()));
            }
            Ok(found) if found.written < expected.position => {
                self.report(&path, format!("is older than {}", self.dir.display()));
            }
            Ok(_) => {}
            Err(RecoveryError::Io(error)) if error.kind() == io::ErrorKind::NotFound => {
                self.report(&path, "is missing");
            }
            Err(RecoveryError::Io(error)) => return Err(in_file(&path)(error)),
            Err(_) => self.report(&path, "is damaged"),
        }
        Ok(())
    }

    /// Checks that the counters are there if a version without `end` files has stored some.
    pub(super) fn check_earlier_counters(&mut self, clock: Arc<dyn Clock>) {
        let records = self.data_dir.join(RECORDS_DIR);
        if self.is_new()
            && !records.join(LogEnd::FILE).exists()
            && stored_level(&records, clock) >= Some(LEVEL_OF_CUSTOMERS)
        {
            self.report(&self.dir.clone(), "is missing or empty");
        }
    }

    pub(super) fn report(&mut self, path: &Path, what: impl Display) {
        match self.losses.len() {
            ..LOSSES_MAX => self.losses.push(format!("{} {what}", path.display())),
            LOSSES_MAX => self.losses.push("further losses are not listed".into()),
            _ => {}
        }
    }

    /// Fails with the first loss, and the ways back.
    pub(super) fn require_intact(&self) -> io::Result<()> {
        let Some(loss) = self.losses.first() else { return Ok(()) };
        let message = format!(
            "{loss}; restore a backup with `tollgate serve --recover-from PATH`, or save what is \
             intact with `tollgate salvage {} --output FILE`",
            self.data_dir.display()
        );
        Err(io::Error::new(io::ErrorKind::InvalidData, message))
    }

    fn read_ends(&mut self) -> io::Result<()> {
        let path = self.dir.join(END);
        let copy_path = self.data_dir.join(RECORDS_DIR).join(END_COPY);
        self.end = self.read_end(&path)?;
        let Some(copy) = self.read_end(&copy_path)? else { return Ok(()) };
        match self.end {
            Some(end) if end.secret != copy.secret => {
                self.report(&path, format!("is from another node than {}", copy_path.display()));
            }
            Some(end) if end.revision < copy.revision => {
                self.report(&path, format!("is older than {}", copy_path.display()));
            }
            Some(_) => {}
            None if self.losses.is_empty() => self.report(&path, "is missing"),
            None => {}
        }
        self.end.get_or_insert(copy);
        Ok(())
    }

    fn read_end(&mut self, path: &Path) -> io::Result<Option<JournalEnd>> {
        let Some(bytes) = read_small(path)? else { return Ok(None) };
        let end = JournalEnd::decode(&bytes);
        if end.is_none() {
            self.report(path, "is damaged");
        }
        Ok(end)
    }

    fn read_secret(&mut self) -> io::Result<()> {
        let path = self.dir.join(SECRET);
        let bytes = read_small(&path)?;
        let found = bytes.as_deref().and_then(|bytes| bytes.try_into().ok());
        self.secret = self.end.map(|end| end.secret).or(found);
        match bytes {
            // A first start writes an empty journal, and then the secret.
            None if self.end.is_none() && self.journals.iter().all(|it| self.is_empty(*it)) => {}
            None => self.report(&path, "is missing"),
            Some(_) if found.is_none() || found != self.secret => self.report(&path, "is damaged"),
            Some(_) => {}
        }
        Ok(())
    }

    fn is_empty(&self, journal: u64) -> bool {
        let file = fs::metadata(journal_path(&self.dir, journal));
        file.is_ok_and(|file| file.len() <= frames::MAGIC.len() as u64)
    }

    /// Checks that no journal file is newer than an old copy that has replaced the other files.
    fn check_one_run(&mut self) -> io::Result<()> {
        let path = self.dir.join(NEWEST);
        let Some(end) = self.end else { return Ok(()) };
        let text = read_small(&path)?.unwrap_or_default();
        let Ok(newest) = String::from_utf8_lossy(&text).parse::<u64>() else { return Ok(()) };
        // A version that does not keep that file has run since.
        if newest < end.current.number || !self.journals.contains(&end.current.number) {
            return Ok(());
        }
        let later = self.journals.iter().find(|&&it| it > newest && !self.is_empty(it));
        if let Some(&number) = later {
            let what = format!(
                "is newer than {}, so the directory mixes two runs, as when an old copy is copied \
                 over newer files",
                self.dir.join(END).display()
            );
            self.report(&journal_path(&self.dir, number), what);
        }
        Ok(())
    }

    fn check_journals(&mut self) {
        let Some(end) = self.end else {
            if self.secret.is_some() && self.journals.is_empty() {
                self.report(&self.dir.join(format!("{JOURNAL_PREFIX}*")), "is missing");
            }
            return;
        };
        let needed = [end.previous.number, end.current.number];
        // A later file's writer deletes the earlier ones once it has copied them. A kill can leave
        // the next file empty, before that.
        let next = end.current.number + 1;
        let has_records = end.previous.written.bytes + end.current.written.bytes > 0;
        let is_replaced = self.journals.last().is_some_and(|&last| {
            last > next || last == next && !(has_records && self.is_empty(next))
        });
        for number in needed {
            if number > 0 && !self.journals.contains(&number) && !is_replaced {
                self.report(&journal_path(&self.dir, number), "is missing");
            }
        }
        if self.losses.is_empty() {
            self.journals.retain(|number| needed.contains(number) || *number > end.current.number);
        }
    }
}

/// Notes a journal file before it exists. A crash can leave `end` behind that file, but not this note.
pub(super) fn announce_journal(dir: &Path, number: u64) -> io::Result<()> {
    write_atomic(dir, NEWEST, number.to_string().as_bytes())
}

pub(super) fn journal_path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{JOURNAL_PREFIX}{number}"))
}

/// The numbers of the journal's files, oldest first.
pub(super) fn list_journals(dir: &Path) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    if dir.try_exists()? {
        for entry in fs::read_dir(dir)? {
            let name = entry?.file_name();
            let number = name.to_str().and_then(|name| name.strip_prefix(JOURNAL_PREFIX));
            numbers.extend(number.and_then(|number| number.parse::<u64>().ok()));
        }
    }
    numbers.sort_unstable();
    Ok(numbers)
}

fn read_small(path: &Path) -> io::Result<Option<Vec<u8>>> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(SMALL_BYTES_MAX).read_to_end(&mut bytes)) {
        Ok(_) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(in_file(path)(error)),
    }
}
