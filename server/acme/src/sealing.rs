//! Seals private keys, because records reach every disk, backup and standalone edge.

use std::io::{self, Read as _, Write as _};
use std::path::Path;

use anyhow::Context as _;
use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use aws_lc_rs::hmac;
use tollgate_config::cluster::PeerSecret;
use tollgate_runtime::{files, private_fs};

use crate::failure::Failure;

/// Derives a key that differs from any other use of the same secret.
const DOMAIN_SEPARATOR: &[u8] = b"tollgate-acme-1";

/// The sealing key of a single node, in its data directory.
const KEY_FILE: &str = "acme.key";
const KEY_BYTES: usize = 32;

/// The keys that unseal; the first also seals.
pub(crate) struct Sealer(Vec<RandomizedNonceKey>);

impl Sealer {
    pub(crate) fn new<'a>(secrets: impl Iterator<Item = &'a PeerSecret>) -> Self {
        let derive = |secret: &PeerSecret| {
            let secret = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
            RandomizedNonceKey::new(&AES_256_GCM, hmac::sign(&secret, DOMAIN_SEPARATOR).as_ref())
                .ok()
        };
        Self(secrets.filter_map(derive).collect())
    }

    pub(crate) fn seal(&self, key: &[u8]) -> Result<Vec<u8>, Failure> {
        let mut sealed = key.to_vec();
        let first = self.0.first();
        let nonce =
            first.and_then(|it| it.seal_in_place_append_tag(Aad::empty(), &mut sealed).ok());
        let nonce = nonce.ok_or_else(|| Failure::local("cannot seal a private key"))?;
        Ok([&nonce.as_ref()[..], &sealed].concat())
    }

    pub(crate) fn unseal(&self, sealed: &[u8]) -> Result<Vec<u8>, Failure> {
        self.0.iter().find_map(|key| open(key, sealed)).ok_or_else(|| {
            Failure::local(
                "cannot unseal the stored private key with `tls.acme.sealing_keys` or the default \
                 key",
            )
        })
    }

    /// Whether the first key has sealed this.
    pub(crate) fn is_current(&self, sealed: &[u8]) -> bool {
        self.0.first().is_some_and(|key| open(key, sealed).is_some())
    }
}

fn open(key: &RandomizedNonceKey, sealed: &[u8]) -> Option<Vec<u8>> {
    let (nonce, sealed) = sealed.split_first_chunk::<NONCE_LEN>()?;
    let mut sealed = sealed.to_vec();
    Some(key.open_in_place(Nonce::from(nonce), Aad::empty(), &mut sealed).ok()?.to_vec())
}

/// A single node's own sealing key, which it creates once.
pub(crate) fn key_file(dir: &Path) -> anyhow::Result<PeerSecret> {
    let (path, mut key) = (dir.join(KEY_FILE), [0; KEY_BYTES]);
    let result = match files::open_regular(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => create(&path, &mut key),
        file => file.and_then(|mut file| file.read_exact(&mut key)),
    };
    result.with_context(|| format!("cannot use the sealing key {}", path.display()))?;
    Ok(PeerSecret::new(&key))
}

fn create(path: &Path, key: &mut [u8]) -> io::Result<()> {
    getrandom::fill(key).map_err(|error| io::Error::other(error.to_string()))?;
    write_whole(path, key)
}

/// Writes a private file. A crash or a second writer leaves a whole file or none.
pub(crate) fn write_whole(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let unique = getrandom::u32().map_err(|error| io::Error::other(error.to_string()))?;
    let staged = path.with_extension(format!("{unique:x}.new"));
    let mut file = private_fs::create_new(&staged)?;
    let written = file.write_all(bytes).and_then(|()| file.sync_all());
    let renamed = written.and_then(|()| std::fs::rename(&staged, path));
    renamed.inspect_err(|_| drop(std::fs::remove_file(&staged)))?;
    path.parent().map_or(Ok(()), |dir| std::fs::File::open(dir)?.sync_all())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_listed_key_unseals() {
        let dir = tempfile::tempdir().unwrap();
        let (old, new) = (key_file(dir.path()).unwrap(), PeerSecret::new(b"new"));
        let sealed = Sealer::new([&old].into_iter()).seal(b"private key").unwrap();
        assert!(!sealed.windows(7).any(|bytes| bytes == b"private"));
        let both = Sealer::new([&new, &key_file(dir.path()).unwrap()].into_iter());
        assert_eq!(both.unseal(&sealed).unwrap(), b"private key");
        assert!(!both.is_current(&sealed) && both.is_current(&both.seal(b"").unwrap()));
        assert!(Sealer::new([&new].into_iter()).unseal(&sealed).is_err());
        assert!(both.unseal(&sealed[1..]).is_err() && both.unseal(&[]).is_err());
    }
}
