//! Reads a token file and checks its permissions.

use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use http::HeaderValue;
use tollgate_runtime::files::open_regular;

/// Bytes of a file with one token: far more than any has.
const FILE_BYTES_MAX: u64 = 4_096;

/// Permissions of everybody but the owner.
const OTHERS: u32 = 0o077;

/// A token as a call carries it.
#[derive(Clone)]
pub(super) struct Token {
    /// The whole header; never shown.
    pub(super) header: HeaderValue,
    /// A warning about the file's permissions.
    pub(super) warning: Option<String>,
}

tollgate_core::partial_debug!(Token, "Token");

/// Reads a token.
///
/// # Errors
/// A sentence that names the file, and never has a part of the token.
pub(super) fn read(path: &Path) -> Result<Token, String> {
    let name = path.display();
    let unreadable = |error| format!("cannot read token file {name}: {error}");
    let malformed =
        || format!("token file {name} must contain one token of printable ASCII, without spaces");
    let file = open_regular(path).map_err(unreadable)?;
    let mode = file.metadata().map_err(unreadable)?.mode();
    let mut bytes = Vec::new();
    let limited = file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes);
    limited.map_err(unreadable)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(format!("token file {name} must be at most {FILE_BYTES_MAX} bytes"));
    }
    let token = bytes.trim_ascii();
    if token.is_empty() {
        return Err(format!("token file {name} is empty"));
    }
    if !token.iter().all(u8::is_ascii_graphic) {
        return Err(malformed());
    }
    let header = [b"Bearer ", token].concat();
    let mut header = HeaderValue::from_bytes(&header).map_err(|_| malformed())?;
    header.set_sensitive(true);
    let warning = (mode & OTHERS != 0).then(|| {
        let mode = mode & 0o7777;
        format!(
            "warning: token file {name} is accessible to other users (mode {mode:04o}); run \
             `chmod 600 {name}`"
        )
    });
    Ok(Token { header, warning })
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn token_file_is_validated() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("token");
        let written = |text: &[u8], mode| {
            fs::write(&path, text).unwrap();
            fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
            read(&path)
        };
        let token = written(b" tollgate_a_b \n", 0o600).unwrap();
        assert_eq!(token.header, "Bearer tollgate_a_b");
        assert!(token.warning.is_none() && token.header.is_sensitive());
        assert!(!format!("{token:?}").contains("tollgate_a"));
        for mode in [0o640, 0o604, 0o622] {
            let warning = written(b"secret", mode).unwrap().warning.unwrap();
            assert!(warning.contains(&format!("mode {mode:04o}")), "{warning}");
            assert!(!warning.contains("secret"), "{warning}");
        }
        let long = [b's'; 5_000];
        for invalid in [&b""[..], b"\n", b"two words", b"secret\nsecret", b"s\xffcret", &long] {
            let message = written(invalid, 0o600).unwrap_err();
            assert!(message.contains(&path.display().to_string()), "{message}");
            assert!(!message.contains("secret"), "{message}");
        }
        assert!(read(&dir.path().join("none")).is_err());
        assert!(read(dir.path()).is_err());
    }
}
