//! The tokens file and its siblings: mode 0600, each replaced atomically.
//!
//! Writes go to a temporary sibling, which is synced and renamed, so a crash leaves one complete
//! version. If the path is a symlink, its target is replaced.
//!
//! Several processes may share a file. Each merges its tokens into it in turn, and reads what the
//! others added.

use std::fs::{self, File, TryLockError};
use std::io::ErrorKind::NotFound;
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use tollgate_admin_api::role::{Permission, Role};
use tollgate_admin_api::tokens::NAME_BYTES_MAX;
use tollgate_runtime::files::open_regular;
use tollgate_runtime::private_fs;

use super::file_format;
use super::token_set::{TOKEN_SET_MAX, TokenSet};

/// Permissions that would let others hand themselves a role.
const WRITABLE_BY_OTHERS: u32 = 0o002;

/// Bytes per token in the file, allowing for manual whitespace.
const RECORD_BYTES_MAX: usize = 1_024 + NAME_BYTES_MAX;

/// Bytes of a whole file.
const FILE_BYTES_MAX: usize = TOKEN_SET_MAX * RECORD_BYTES_MAX;

/// The suffix of the revocations file.
const REVOKED_SUFFIX: &str = ".revoked";

/// The suffixes of the files of `billing` tokens, and of those with the permission `authorize`. Releases
/// have stored them apart.
const BILLING_SUFFIX: &str = ".billing";
const AUTHORIZE_SUFFIX: &str = ".authorize";

/// The suffix of the list of IDs by which [`TokensFile::deleted`] finds missing tokens.
const KNOWN_SUFFIX: &str = ".known";

/// The suffix of the writers' lock file.
const LOCK_SUFFIX: &str = ".lock";

/// Attempts to take the lock: ten seconds in all, for disks that sync slowly.
const LOCK_ATTEMPTS: u32 = 1_000;
const LOCK_PERIOD: Duration = Duration::from_millis(10);

/// Why tokens could not be read or stored.
#[derive(Debug, thiserror::Error)]
#[error("admin tokens file {}: {message}", path.display())]
pub struct TokensFileError {
    path: PathBuf,
    message: String,
}

impl TokensFileError {
    /// The file.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

/// Where tokens are stored.
#[derive(Debug)]
pub(super) struct TokensFile {
    path: PathBuf,
}

impl TokensFile {
    pub(super) const fn new(path: PathBuf) -> Self {
        Self { path }
    }

    /// Reads all files; missing ones are empty. A revoked token may still be listed if an old file
    /// was restored or an earlier version wrote it.
    pub(super) fn read(&self) -> Result<TokenSet, TokensFileError> {
        let target = self.resolve().map_err(|error| file_error(&self.path, unreadable(&error)))?;
        let mut tokens = read(&self.path, file_format::read_tokens)?.unwrap_or_default();
        for suffix in [BILLING_SUFFIX, AUTHORIZE_SUFFIX] {
            let more = read(&with_suffix(&target, suffix), file_format::read_tokens)?;
            tokens.extend(more.unwrap_or_default());
        }
        let revoked = read(&with_suffix(&target, REVOKED_SUFFIX), file_format::read_revoked)?
            .unwrap_or_default();
        Ok(TokenSet { tokens, revoked })
    }

    /// Merges `set` into the files, writing only on change, and returns the union.
    pub(super) fn merge(&self, set: &TokenSet, now: u64) -> Result<TokenSet, TokensFileError> {
        let merged = |stored: &TokenSet| {
            let mut all = TokenSet::default();
            [stored, set].into_iter().for_each(|one| all.merge(one, now));
            all
        };
        let stored = self.read()?;
        let all = merged(&stored);
        if all.has_same_tokens(&stored) && all.has_same_revoked(&stored) {
            return Ok(all);
        }
        let unwritable = |error| file_error(&self.path, format!("cannot write the file: {error}"));
        let target = self.resolve().map_err(unwritable)?;
        let _lock = lock(&with_suffix(&target, LOCK_SUFFIX)).map_err(unwritable)?;
        // Another process may have written before we locked.
        let stored = self.read()?;
        let all = merged(&stored);
        if !target.exists() {
            // The new file may lack tokens that nobody has deleted.
            self.forget_known();
        }
        // After a crash or failure between the writes, the token is gone here and returns from any
        // other copy; the revocation was never acknowledged.
        for suffix in ["", BILLING_SUFFIX, AUTHORIZE_SUFFIX] {
            let path = &with_suffix(&target, suffix);
            let part = tokens_of_file(&all, suffix);
            if !part.has_same_tokens(&tokens_of_file(&stored, suffix)) {
                let text = file_format::encode_tokens(&part).map_err(io::Error::from);
                text.and_then(|text| replace_atomically(path, &text)).map_err(unwritable)?;
            }
        }
        if !all.has_same_revoked(&stored) {
            let text = file_format::encode_revoked(&all).map_err(io::Error::from);
            text.and_then(|text| replace_atomically(&with_suffix(&target, REVOKED_SUFFIX), &text))
                .map_err(unwritable)?;
        }
        Ok(all)
    }

    /// Tombstones for the tokens that a `.known` file lists and the tokens file has lost. Up to
    /// feature level 3, deleting a token revoked it, and the records would bring it back.
    pub(super) fn deleted(&self) -> Result<TokenSet, TokensFileError> {
        let target = self.resolve().map_err(|error| file_error(&self.path, unreadable(&error)))?;
        let mut deleted = TokenSet::default();
        // In this order, a token that another process adds meanwhile does not look deleted.
        if let Some(known) = read(&with_suffix(&target, KNOWN_SUFFIX), file_format::read_known)?
            && let Some(tokens) = read(&self.path, file_format::read_tokens)?
        {
            deleted.revoked.extend(known.into_iter().filter(|(id, _)| !tokens.contains_key(id)));
        }
        Ok(deleted)
    }

    /// Removes the `.known` file. Merge [`Self::deleted`] first.
    pub(super) fn forget_known(&self) {
        // If it stays, the next merge only finds the same tokens deleted.
        if let Ok(target) = self.resolve() {
            drop(fs::remove_file(with_suffix(&target, KNOWN_SUFFIX)));
        }
    }

    /// The path with all symlinks resolved.
    fn resolve(&self) -> io::Result<PathBuf> {
        match fs::canonicalize(&self.path) {
            Err(error) if error.kind() == NotFound => {}
            found => return found,
        }
        match fs::symlink_metadata(&self.path) {
            // Tokens stored at the link's target would be lost silently.
            Ok(_) => Err(io::Error::new(NotFound, "the path is a dangling symlink")),
            Err(_) => Ok(self.path.clone()),
        }
    }
}

/// The tokens that belong in the file with this suffix.
fn tokens_of_file(set: &TokenSet, suffix: &str) -> TokenSet {
    let mut tokens = set.tokens.clone();
    tokens.retain(|_, record| match record.role {
        _ if record.permissions.contains(Permission::Authorize) => suffix == AUTHORIZE_SUFFIX,
        Some(Role::Billing) => suffix == BILLING_SUFFIX,
        _ => suffix.is_empty(),
    });
    TokenSet { tokens, ..TokenSet::default() }
}

fn file_error(path: &Path, message: impl Into<String>) -> TokensFileError {
    TokensFileError { path: path.to_owned(), message: message.into() }
}

fn unreadable(error: &io::Error) -> String {
    format!("cannot read the file: {error}")
}

/// Appends a suffix to the file name.
fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(suffix);
    path.with_file_name(name)
}

/// Parses a file that only this user or root can have written; `None` if it is missing.
fn read<T>(
    path: &Path,
    parse: fn(&[u8]) -> Result<T, String>,
) -> Result<Option<T>, TokensFileError> {
    let failed = |error: io::Error| file_error(path, unreadable(&error));
    let file = match open_regular(path) {
        Ok(file) => file,
        Err(error) if error.kind() == NotFound => return Ok(None),
        Err(error) => return Err(failed(error)),
    };
    let metadata = file.metadata().map_err(failed)?;
    if !metadata.is_file() {
        return Err(file_error(path, "not a regular file"));
    }
    let own = rustix::process::geteuid().as_raw();
    if let Some(message) = check_ownership(metadata.uid(), metadata.mode() & 0o7777, own) {
        return Err(file_error(path, message));
    }
    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes).map_err(failed)?;
    if bytes.len() > FILE_BYTES_MAX {
        return Err(file_error(path, format!("the file is larger than {FILE_BYTES_MAX} bytes")));
    }
    parse(&bytes).map(Some).map_err(|message| file_error(path, message))
}

/// Takes the write lock. On volumes without locks, a lost update is rewritten by the process that
/// has it.
fn lock(path: &Path) -> io::Result<File> {
    let file = private_fs::open_lock(path)?;
    for _ in 0..LOCK_ATTEMPTS {
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => thread::sleep(LOCK_PERIOD),
            Ok(()) | Err(TryLockError::Error(_)) => return Ok(file),
        }
    }
    let message = format!("timed out waiting for another process to unlock {}", path.display());
    Err(io::Error::new(io::ErrorKind::TimedOut, message))
}

fn replace_atomically(target: &Path, text: &[u8]) -> io::Result<()> {
    let new = with_suffix(target, ".new");
    // Opened first, so that this failure leaves nothing changed.
    let dir = target.parent().filter(|dir| !dir.as_os_str().is_empty());
    let dir = File::open(dir.unwrap_or(Path::new(".")))?;
    // Remove a crashed writer's leftover; creating a new file follows no symlink.
    match fs::remove_file(&new) {
        Err(error) if error.kind() != NotFound => return Err(error),
        _ => {}
    }
    let file = private_fs::create_new(&new)?;
    if let Err(error) = write_synced(file, text).and_then(|()| fs::rename(&new, target)) {
        // On a full disk, a partial file would take space that a revocation needs.
        drop(fs::remove_file(&new));
        return Err(error);
    }
    // Syncing the directory makes the rename durable.
    dir.sync_all()
}

/// Writes and syncs a new file.
fn write_synced(mut file: File, text: &[u8]) -> io::Result<()> {
    file.write_all(text)?;
    file.write_all(b"\n")?;
    file.sync_all()
}

/// Why somebody else could have put tokens into a file of this owner and mode; `own` is the user
/// that the node runs as. Root could do so anyway.
fn check_ownership(owner: u32, mode: u32, own: u32) -> Option<String> {
    if owner != own && owner != 0 {
        return Some(format!(
            "the file is owned by uid {owner}, but this node runs as uid {own}; change the owner \
             with `chown`"
        ));
    }
    let is_writable = mode & WRITABLE_BY_OTHERS != 0;
    is_writable.then(|| format!("the file is world-writable (mode {mode:04o}); run `chmod 600`"))
}

#[cfg(test)]
#[path = "tokens_file_tests.rs"]
mod tests;
