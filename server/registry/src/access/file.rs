//! The file with the tokens, and the one beside it with the revocations: mode 0600, each replaced as a whole.
//!
//! What is written goes to a file beside it, is synced, and takes the old one's place by a rename:
//! whenever the machine stops, one of both is there, whole. Where the path is a link, what it leads to is
//! replaced, and the link stays.
//!
//! Several processes may have one file. Each adds what it knows to what stands there, one after another, and
//! reads what the others added.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use tollgate_api::tokens::NAME_BYTES_MAX;
use tollgate_runtime::files::open_regular;
use tollgate_runtime::private;

use super::file_format;
use super::token_set::{TOKEN_SET_MAX, TokenSet};

/// Permissions that would let others hand themselves a role.
const WRITABLE_BY_OTHERS: u32 = 0o002;

/// Bytes of a token in the file, with room for a person's spaces.
const RECORD_BYTES_MAX: usize = 1_024 + NAME_BYTES_MAX;

/// Bytes of a whole file.
const FILE_BYTES_MAX: usize = TOKEN_SET_MAX * RECORD_BYTES_MAX;

/// What the name of the file with the revocations has more.
const REVOKED: &str = ".revoked";

/// The same of the one that whoever writes holds a lock on.
const LOCK: &str = ".lock";

/// How often a lock is tried that somebody has: ten seconds in all, for disks that are slow to sync.
const LOCK_TRIES: u32 = 1_000;
const LOCK_PERIOD: Duration = Duration::from_millis(10);

/// Why tokens could not be read or kept.
#[derive(Debug, thiserror::Error)]
#[error("tokens file {}: {what}", path.display())]
pub struct TokensFileError {
    path: PathBuf,
    what: String,
}

impl TokensFileError {
    /// The file.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

/// Where tokens are kept.
#[derive(Debug)]
pub(super) struct TokensFile {
    path: PathBuf,
}

impl TokensFile {
    pub(super) const fn new(path: PathBuf) -> Self {
        Self { path }
    }

    /// What both files say; nothing where there is none yet. A token that was revoked may still stand there, if
    /// somebody put back an old file, or an earlier version wrote it.
    pub(super) fn read(&self) -> Result<TokenSet, TokensFileError> {
        let place = self.place().map_err(|error| wrong(&self.path, unreadable(&error)))?;
        let tokens = read(&self.path, file_format::read_tokens)?.unwrap_or_default();
        let revoked =
            read(&beside(&place, REVOKED), file_format::read_revoked)?.unwrap_or_default();
        Ok(TokenSet { tokens, revoked })
    }

    /// Joins what it holds with `known`, and keeps it if there is anything new. Returns all of it.
    pub(super) fn join(&self, known: &TokenSet, now: u64) -> Result<TokenSet, TokensFileError> {
        let joined = |held: &TokenSet| {
            let mut all = TokenSet::default();
            [held, known].into_iter().for_each(|one| all.join(one, now));
            all
        };
        let held = self.read()?;
        let all = joined(&held);
        if all.has_same_tokens(&held) && all.has_same_revoked(&held) {
            return Ok(all);
        }
        let unwritable = |error| wrong(&self.path, format!("cannot be written: {error}"));
        let place = self.place().map_err(unwritable)?;
        let _lock = lock(&beside(&place, LOCK)).map_err(unwritable)?;
        // Somebody else may have written until now.
        let held = self.read()?;
        let all = joined(&held);
        // If it ends in between, or the second one fails, the token is gone here and comes back from whoever has it:
        // nobody was told that it is revoked.
        if !all.has_same_tokens(&held) {
            let text = file_format::tokens(&all).map_err(io::Error::from);
            text.and_then(|text| replace(&place, &text)).map_err(unwritable)?;
        }
        if !all.has_same_revoked(&held) {
            let text = file_format::revoked(&all).map_err(io::Error::from);
            text.and_then(|text| replace(&beside(&place, REVOKED), &text)).map_err(unwritable)?;
        }
        Ok(all)
    }

    /// Where it lies, behind all links.
    fn place(&self) -> io::Result<PathBuf> {
        match fs::canonicalize(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            found => return found,
        }
        match fs::symlink_metadata(&self.path) {
            // Tokens that were kept elsewhere would be forgotten in silence.
            Ok(_) => Err(io::Error::new(io::ErrorKind::NotFound, "it is a dangling symlink")),
            Err(_) => Ok(self.path.clone()),
        }
    }
}

fn wrong(path: &Path, what: impl Into<String>) -> TokensFileError {
    TokensFileError { path: path.to_owned(), what: what.into() }
}

fn unreadable(error: &io::Error) -> String {
    format!("cannot be read: {error}")
}

/// A path whose name has this behind it.
fn beside(path: &Path, more: &str) -> PathBuf {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(more);
    path.with_file_name(name)
}

/// What stands in a file that only this user or root can have filled; nothing where there is none.
fn read<T>(
    path: &Path,
    parse: fn(&[u8]) -> Result<T, String>,
) -> Result<Option<T>, TokensFileError> {
    let failed = |error: io::Error| wrong(path, unreadable(&error));
    let file = match open_regular(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(failed(error)),
    };
    let metadata = file.metadata().map_err(failed)?;
    if !metadata.is_file() {
        return Err(wrong(path, "is no regular file"));
    }
    let own = rustix::process::geteuid().as_raw();
    if let Some(what) = doubt(metadata.uid(), metadata.mode() & 0o7777, own) {
        return Err(wrong(path, what));
    }
    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes).map_err(failed)?;
    if bytes.len() > FILE_BYTES_MAX {
        return Err(wrong(path, format!("is larger than {FILE_BYTES_MAX} bytes")));
    }
    parse(&bytes).map(Some).map_err(|what| wrong(path, what))
}

/// Waits until nobody else writes. Where there are no locks, as on some volumes, what one overwrites of another's is
/// written again by whoever knows it.
fn lock(path: &Path) -> io::Result<File> {
    let file = private::open_lock(path)?;
    for _ in 0..LOCK_TRIES {
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => thread::sleep(LOCK_PERIOD),
            Ok(()) | Err(TryLockError::Error(_)) => return Ok(file),
        }
    }
    let message = format!("another process keeps {} locked", path.display());
    Err(io::Error::new(io::ErrorKind::TimedOut, message))
}

fn replace(place: &Path, text: &[u8]) -> io::Result<()> {
    let new = beside(place, ".new");
    // Opened before anything is done: what is not answered must not have been done.
    let folder = place.parent().filter(|folder| !folder.as_os_str().is_empty());
    let folder = File::open(folder.unwrap_or(Path::new(".")))?;
    // What a node left that ended while it wrote; a new file follows no link.
    match fs::remove_file(&new) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let file = private::create_new(&new)?;
    if let Err(error) = fill(file, text).and_then(|()| fs::rename(&new, place)) {
        // On a full disk a half would take the room that a revocation needs.
        drop(fs::remove_file(&new));
        return Err(error);
    }
    // The rename itself is on the disk once the folder is.
    folder.sync_all()
}

/// Writes a new file whole, so that it is on the disk.
fn fill(mut file: File, text: &[u8]) -> io::Result<()> {
    file.write_all(text)?;
    file.write_all(b"\n")?;
    file.sync_all()
}

/// Why somebody else could have put tokens into a file of this owner and mode; `own` is the user
/// that the node runs as. Root could do so anyway.
fn doubt(owner: u32, mode: u32, own: u32) -> Option<String> {
    if owner != own && owner != 0 {
        return Some(format!("belongs to the user {owner}, this node runs as {own}"));
    }
    let is_open = mode & WRITABLE_BY_OTHERS != 0;
    is_open.then(|| format!("everybody may write it (mode {mode:04o}): chmod 600"))
}

#[cfg(test)]
#[path = "file_tests.rs"]
mod tests;
