//! Certificates made for tests, in files.

use std::fs;
use std::path::PathBuf;

use rcgen::{CertificateParams, CertifiedIssuer, ExtendedKeyUsagePurpose, IsCa, KeyPair};

use super::pem::KeyPairFiles;

/// A CA (`ca.pem`) and its certificates: initially `node`, for `node.test`.
pub struct TestCerts {
    dir: tempfile::TempDir,
    pub(super) ca: CertifiedIssuer<'static, KeyPair>,
}

impl TestCerts {
    /// Creates a CA in a temporary directory.
    #[expect(clippy::new_without_default, reason = "it writes files")]
    pub fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let ca = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let files = Self { dir: tempfile::tempdir().unwrap(), ca };
        fs::write(files.path("ca.pem"), files.ca.pem()).unwrap();
        files.issue("node", "node.test");
        files
    }

    /// The path of a file in that directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Writes a certificate with a name, and its key.
    pub(crate) fn issue(&self, file: &str, name: &str) {
        let both = [ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
        self.issue_for(file, name, both.to_vec());
    }

    /// Issues a certificate for only these purposes.
    pub fn issue_for(&self, file: &str, name: &str, purposes: Vec<ExtendedKeyUsagePurpose>) {
        let mut params = CertificateParams::new([name.to_owned()]).unwrap();
        params.extended_key_usages = purposes;
        let key = KeyPair::generate().unwrap();
        let cert = params.signed_by(&key, &self.ca).unwrap();
        fs::write(self.path(&format!("{file}.crt")), cert.pem()).unwrap();
        fs::write(self.path(&format!("{file}.key")), key.serialize_pem()).unwrap();
    }

    /// Copies a certificate from another CA.
    pub fn copy(&self, from: &Self, file: &str, name: &str) {
        for kind in ["crt", "key"] {
            let [from, to] = [(from, file), (self, name)]
                .map(|(files, name)| files.path(&format!("{name}.{kind}")));
            fs::copy(from, to).unwrap();
        }
    }

    /// The paths of a certificate and its key.
    pub fn pair(&self, file: &str) -> KeyPairFiles {
        let path = |kind: &str| self.path(&format!("{file}.{kind}"));
        KeyPairFiles { cert: path("crt"), key: path("key") }
    }
}
