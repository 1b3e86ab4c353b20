//! A standalone edge's copy of its certificates, with which it starts while no node responds.
//!
//! The keys stay sealed. The edge does not create the directory: its file may be the nodes', and a
//! node of another user could not use a directory that the edge owns.

use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use prost::Message as _;
use tollgate_proto::records::AcmeState;
use tollgate_runtime::files;

use crate::events::{self, log};
use crate::sealing::write_whole;

const FILE: &str = "edge-certificate.sealed";

/// More than the nodes can store.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// The file with the copy.
pub(crate) struct SavedCerts {
    path: PathBuf,
    /// The sealed key last stored, which changes with the certificate and with the sealing key.
    stored: Vec<u8>,
}

impl SavedCerts {
    pub(crate) fn new(dir: &Path) -> Self {
        Self { path: dir.join(FILE), stored: Vec::new() }
    }

    /// The saved certificates, unless the newest has expired.
    pub(crate) fn load(&mut self, now: u64) -> Option<AcmeState> {
        match self.read() {
            Ok(state) => {
                let newest = state.certificate.as_ref().filter(|it| now < it.not_after)?;
                self.stored.clone_from(&newest.sealed_key);
                return Some(state);
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => self.warn("read", &error),
        }
        None
    }

    /// Saves the certificates of `state`, if they are new.
    pub(crate) fn store(&mut self, state: &AcmeState) {
        let newest = state.certificate.as_ref();
        let Some(newest) = newest.filter(|it| it.sealed_key != self.stored) else { return };
        let copy = AcmeState { account: None, order: None, failure: None, ..state.clone() };
        match write_whole(&self.path, &copy.encode_to_vec()) {
            Ok(()) => self.stored.clone_from(&newest.sealed_key),
            Err(error) => self.warn("write", &error),
        }
    }

    fn read(&self) -> io::Result<AcmeState> {
        let mut bytes = Vec::new();
        files::open_regular(&self.path)?.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
        AcmeState::decode(&*bytes).map_err(io::Error::other)
    }

    fn warn(&self, verb: &str, error: &io::Error) {
        let path = self.path.display();
        log!(events::ACME_NOT_SAVED, %path, %error, "cannot {verb} the copy of the TLS certificate");
    }
}
