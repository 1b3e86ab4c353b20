//! Loads certificates and keys from PEM files.

use std::fmt;
use std::fs::File;
use std::hash::Hasher as _;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::RootCertStore;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use siphasher::sip::SipHasher13;
use tollgate_runtime::files::open_regular;
use tollgate_trust::Trust;

use super::diagnosis::{SUPPORTED_KEYS, parse, unusable_leaf};
use super::file_format::{self, Expected};
use crate::secret_permissions;

/// Bytes of a file of certificates; a system's whole bundle has a quarter of it.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Bytes of a file of CRLs: about 300,000 entries.
pub(super) const CRL_BYTES_MAX: u64 = 16 << 20;

/// Paths of a certificate and its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyPairFiles {
    /// The certificate chain, leaf first.
    pub cert: PathBuf,
    /// The private key: PKCS#1, PKCS#8 or SEC1.
    pub key: PathBuf,
}

/// A certificate with the key that belongs to it.
pub(crate) type Identity = Arc<CertifiedKey>;

/// An invalid certificate or key file. Never contains key material.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PemError {
    /// The file.
    pub path: PathBuf,
    /// The problem with the file.
    pub(crate) message: String,
}

impl PemError {
    /// The error for a file in whose text a parser has not found what is expected.
    pub(super) fn mistake(path: &Path, text: &[u8], expected: Expected) -> Self {
        let message = file_format::find_mistake(text, expected);
        let message = message.unwrap_or_else(|| "the content of a PEM block is damaged".to_owned());
        Self { path: path.to_owned(), message }
    }
}

impl std::error::Error for PemError {}

impl fmt::Display for PemError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if file_format::is_pasted(&self.path.to_string_lossy()) {
            return f
                .write_str("expected the path of a file, but the value is the PEM text itself");
        }
        write!(f, "{}: {}", self.path.display(), self.message)
    }
}

/// The crypto provider for all TLS.
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(aws_lc_rs::default_provider())
}

impl KeyPairFiles {
    /// Reads both files; a key that is not the certificate's is an error.
    ///
    /// # Errors
    /// [`PemError`], for the file that is wrong.
    pub fn load(&self) -> Result<Identity, PemError> {
        let chain = certificates(&self.cert)?;
        secret_permissions::warn_if_exposed(&self.key);
        let text = read(&self.key)?;
        let key = PrivateKeyDer::from_pem_slice(&text)
            .map_err(|_| PemError::mistake(&self.key, &text, Expected::PrivateKey))?;
        match CertifiedKey::from_der(chain.clone(), key.clone_key(), &provider()) {
            Ok(identity) => Ok(Arc::new(identity)),
            Err(_) => Err(self.explain_refusal(&chain, key)),
        }
    }

    /// rustls gives one message for most causes, or blames the wrong file.
    fn explain_refusal(
        &self,
        chain: &[CertificateDer<'_>],
        key: PrivateKeyDer<'static>,
    ) -> PemError {
        let of_cert = |message| PemError { path: self.cert.clone(), message };
        let of_key = |message| PemError { path: self.key.clone(), message };
        if let Some(problem) = chain.first().and_then(unusable_leaf) {
            return of_cert(format!("cannot use the certificate: {problem}"));
        }
        let Ok(key) = provider().key_provider.load_private_key(key) else {
            return of_key(format!("the private key is damaged or unsupported; {SUPPORTED_KEYS}"));
        };
        let has_key = |der: &CertificateDer<'_>| match (parse(der), key.public_key()) {
            (Some(certificate), Some(own)) => certificate.public_key().raw == own.as_ref(),
            _ => false,
        };
        match chain.iter().position(has_key) {
            Some(0) => {
                of_cert("the certificate has an unsupported or malformed extension".to_owned())
            }
            Some(index) => of_cert(format!(
                "the private key belongs to certificate {} of the file; put that one first, before \
                 its issuers",
                index + 1
            )),
            None => of_key(format!(
                "the private key does not match the certificate {}",
                self.cert.display()
            )),
        }
    }
}

/// Loads the CA certificates in a file.
///
/// # Errors
/// [`PemError`] if it cannot be read, holds none, or holds one that is malformed.
pub(crate) fn trust(path: &Path) -> Result<Arc<Trust>, PemError> {
    let certificates = certificates(path)?;
    if certificates.iter().any(|it| RootCertStore::empty().add(it.clone()).is_err()) {
        let message = "the file contains a malformed certificate".to_owned();
        return Err(PemError { path: path.to_owned(), message });
    }
    Ok(Arc::new(Trust::new(certificates)))
}

pub(super) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, PemError> {
    let text = read(path)?;
    match CertificateDer::pem_slice_iter(&text).collect::<Result<Vec<_>, _>>() {
        Ok(found) if !found.is_empty() => Ok(found),
        _ => Err(PemError::mistake(path, &text, Expected::Certificate)),
    }
}

/// The text of a file of certificates or keys, within bounds.
fn read(path: &Path) -> Result<Vec<u8>, PemError> {
    Ok(file_format::normalize(&read_at_most(path, FILE_BYTES_MAX)?))
}

pub(super) fn read_at_most(path: &Path, bytes_max: u64) -> Result<Vec<u8>, PemError> {
    let invalid = |message: String| PemError { path: path.to_owned(), message };
    let file: File = open_regular(path).map_err(|error| invalid(error.to_string()))?;
    let mut bytes = Vec::new();
    let limited = file.take(bytes_max + 1).read_to_end(&mut bytes);
    limited.map_err(|error| invalid(error.to_string()))?;
    if bytes.len() as u64 > bytes_max {
        return Err(invalid(format!("the file is larger than {bytes_max} bytes")));
    }
    Ok(bytes)
}

/// Hashes the files' content; an unreadable file hashes unlike any other.
pub(super) fn fingerprint<'a>(files: impl IntoIterator<Item = &'a PathBuf>) -> u64 {
    // Constant keys: the number tells contents apart over time, it guards nothing.
    let mut hasher = SipHasher13::new();
    for path in files {
        match read_at_most(path, CRL_BYTES_MAX) {
            Ok(bytes) => {
                hasher.write(&bytes.len().to_le_bytes());
                hasher.write(&bytes);
            }
            Err(error) => hasher.write(error.message.as_bytes()),
        }
    }
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use rcgen::{CertifiedKey as Made, generate_simple_self_signed};

    use super::*;

    fn write_pair(dir: &Path, name: &str) -> KeyPairFiles {
        let Made { cert, signing_key } = generate_simple_self_signed([name.to_owned()]).unwrap();
        let pair = KeyPairFiles {
            cert: dir.join(format!("{name}.crt")),
            key: dir.join(format!("{name}.key")),
        };
        fs::write(&pair.cert, cert.pem()).unwrap();
        fs::write(&pair.key, signing_key.serialize_pem()).unwrap();
        pair
    }

    #[test]
    fn matching_key_pair_loads() {
        let dir = tempfile::tempdir().unwrap();
        let pair = write_pair(dir.path(), "a");
        assert_eq!(pair.load().unwrap().cert.len(), 1);
        assert_eq!(trust(&pair.cert).unwrap().roots().len(), 1);
    }

    #[test]
    fn errors_name_file_without_leaking_key() {
        let dir = tempfile::tempdir().unwrap();
        let (one, other) = (write_pair(dir.path(), "a"), write_pair(dir.path(), "b"));
        let mixed = KeyPairFiles { cert: one.cert.clone(), key: other.key.clone() };
        let error = mixed.load().unwrap_err();
        assert_eq!(error.path, other.key);
        assert!(error.message.ends_with(one.cert.to_str().unwrap()), "{error}");
        let missing = KeyPairFiles { cert: dir.path().join("none"), key: one.key.clone() };
        assert_eq!(missing.load().unwrap_err().path, missing.cert);
        let swapped = KeyPairFiles { cert: one.key.clone(), key: one.cert.clone() };
        let text = swapped.load().unwrap_err().to_string();
        assert!(text.starts_with(one.key.to_str().unwrap()) && text.contains("PEM"), "{text}");
        let secret = fs::read_to_string(&one.key).unwrap();
        assert!(!secret.lines().any(|line| text.contains(line)));
        let pasted = KeyPairFiles { cert: one.cert.clone(), key: secret.into() };
        assert!(pasted.load().unwrap_err().to_string().ends_with("the PEM text itself"));
        let chain = [&other.cert, &one.cert].map(|path| fs::read_to_string(path).unwrap());
        fs::write(&one.cert, format!("\u{feff}{}", chain.concat())).unwrap();
        assert!(one.load().unwrap_err().message.contains("belongs to certificate 2"));
        fs::write(&one.cert, vec![b'a'; 2 << 20]).unwrap();
        assert!(one.load().unwrap_err().message.contains(&FILE_BYTES_MAX.to_string()));
    }
}
