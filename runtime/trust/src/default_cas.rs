//! Finds the CAs of a connection that names none.
//!
//! `SSL_CERT_FILE` and `SSL_CERT_DIR` add to the system's CAs. In OpenSSL and Go either one does
//! too, because the other's default still applies.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use crate::trust::Trust;

const FILE_VARIABLE: &str = "SSL_CERT_FILE";
const DIR_VARIABLE: &str = "SSL_CERT_DIR";

/// Locations of the system's bundle, as Go searches them.
const SYSTEM_BUNDLES: [&str; 5] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// Bytes of a file, or of a directory's files together. Debian's directory has less than 1 MiB.
const BYTES_MAX: u64 = 16 << 20;

/// Entries of a directory. Debian's has about 300.
const ENTRIES_MAX: usize = 10_000;

/// The CAs that the machine provides.
#[derive(Debug, Default)]
pub struct DefaultCas {
    certificates: Vec<CertificateDer<'static>>,
    /// The paths that were skipped, each with its reason.
    pub warnings: Vec<String>,
}

impl DefaultCas {
    /// Reads the system's bundle, and what this process's variables name.
    #[must_use]
    pub fn load() -> Self {
        let mut cas = Self::from_variables(std::env::var_os);
        if let Some(bundle) = SYSTEM_BUNDLES.into_iter().map(Path::new).find(|it| it.is_file()) {
            cas.add("the system's bundle", bundle, read_file(bundle, &mut { BYTES_MAX }));
        }
        cas
    }

    /// Reads only what `SSL_CERT_FILE` and `SSL_CERT_DIR` name.
    pub fn from_variables(look_up: impl Fn(&'static str) -> Option<OsString>) -> Self {
        let mut cas = Self::default();
        if let Some(file) = look_up(FILE_VARIABLE).filter(|it| !it.is_empty()) {
            cas.add(FILE_VARIABLE, file.as_ref(), read_file(file.as_ref(), &mut { BYTES_MAX }));
        }
        let dirs = look_up(DIR_VARIABLE).unwrap_or_default();
        for dir in std::env::split_paths(&dirs).filter(|it| !it.as_os_str().is_empty()) {
            let found = cas.read_dir(&dir);
            cas.add(DIR_VARIABLE, &dir, found);
        }
        cas
    }

    /// Trusts these CAs.
    ///
    /// # Errors
    /// If there is none.
    pub fn into_trust(self) -> Result<Trust, String> {
        if self.certificates.is_empty() {
            let advice =
                "found no CA certificates; install `ca-certificates`, or set `SSL_CERT_FILE`";
            return Err([vec![advice.to_owned()], self.warnings].concat().join("; "));
        }
        Ok(Trust::new(self.certificates))
    }

    fn add(&mut self, source: &str, path: &Path, found: io::Result<Vec<CertificateDer<'static>>>) {
        let reason = match found {
            Ok(found) if !found.is_empty() => return self.certificates.extend(found),
            Ok(_) => "it contains no PEM certificate".to_owned(),
            Err(error) => error.to_string(),
        };
        self.warnings.push(format!("cannot load CAs from {} ({source}): {reason}", path.display()));
    }

    /// Reads files of any name, as Go does. Only the first unreadable one gets a warning.
    fn read_dir(&mut self, dir: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
        let mut found = Vec::new();
        let mut bytes_left = BYTES_MAX;
        let mut has_warned = false;
        for (index, entry) in fs::read_dir(dir)?.enumerate() {
            if index == ENTRIES_MAX {
                return Err(io::Error::other(format!("it has more than {ENTRIES_MAX} entries")));
            }
            let path = entry?.path();
            match read_file(&path, &mut bytes_left) {
                Ok(certificates) => found.extend(certificates),
                Err(_) if has_warned || !path.is_file() => {}
                error => {
                    self.add(DIR_VARIABLE, &path, error);
                    has_warned = true;
                }
            }
        }
        Ok(found)
    }
}

/// A damaged certificate does not hide the others of its file.
fn read_file(path: &Path, bytes_left: &mut u64) -> io::Result<Vec<CertificateDer<'static>>> {
    let metadata = fs::metadata(path)?;
    // Opening a pipe would wait for its writer.
    if !metadata.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let too_large = || io::Error::other(format!("it exceeds the limit of {BYTES_MAX} bytes"));
    *bytes_left = bytes_left.checked_sub(metadata.len()).ok_or_else(too_large)?;
    let mut bytes = Vec::new();
    File::open(path)?.take(metadata.len()).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let sections = text.trim_start_matches('\u{feff}').split_inclusive("-----END CERTIFICATE-----");
    Ok(sections.filter_map(|it| CertificateDer::from_pem_slice(it.as_bytes()).ok()).collect())
}
