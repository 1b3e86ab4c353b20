//! Validates the source of a provider's signing keys.

use std::io::Read as _;
use std::path::Path;

use tollgate_auth::Issuer;
use tollgate_auth::jwks::{
    FetchError, FetchPolicy, JwksLocation, KeyOrigin, KeySet, KeySetError, Settings, StaticKeys,
};
use tollgate_listen::tls::ClientTls;
use tollgate_runtime::files::open_regular;

use super::Validator;
use crate::authorization::{KeySource, RemoteJwks};
use crate::document::KeyPath;
use crate::raw::{REFRESH, RawKeys, STALE_MAX, TIMEOUT};
use crate::validate::secret::resolve_secret;

/// Bytes of a file or text with keys.
const BYTES_MAX: u64 = 256 << 10;

/// The provider that the keys belong to.
#[derive(Clone, Copy)]
pub(super) struct KeyOwner<'a> {
    pub(super) provider: &'a str,
    /// `None` if the issuer is invalid.
    pub(super) issuer: Option<&'a Issuer>,
}

impl Validator<'_> {
    pub(super) fn keys(
        &mut self,
        key_path: &KeyPath<'_>,
        raw: &RawKeys,
        owner: KeyOwner<'_>,
        base_dir: &Path,
    ) -> Option<KeySource> {
        let texts = [
            ("url", &raw.url),
            ("file", &raw.file),
            ("inline", &raw.inline),
            ("secret", &raw.secret),
        ];
        let mut given = texts.iter().filter(|(_, text)| !text.is_empty());
        let (first, second) = (given.next(), given.next());
        if let Some((key, _)) = second {
            let message = "expected one of `url`, `file`, `inline` and `secret`";
            self.issues.push(self.document.issue(&key_path.key(key), message));
            return None;
        }
        let Some((key, text)) = first else {
            // A source that failed to decode must not fall back to issuer discovery.
            let issuer = owner.issuer.filter(|_| !self.document.is_reported(key_path));
            return self.remote_keys(
                key_path,
                issuer.map(JwksLocation::issuer),
                raw,
                owner,
                base_dir,
            );
        };
        if *key == "url" {
            let source = owner.issuer.map(|issuer| JwksLocation::url(text, issuer));
            return self.remote_keys(key_path, source, raw, owner, base_dir);
        }
        let read = match *key {
            "file" => {
                let path = base_dir.join(text);
                let read = read(&path).and_then(|bytes| self.file_keys(&key_path.key(key), &bytes));
                self.key_files.push(path);
                read
            }
            "inline" => parse_keys(text.as_bytes()).map_err(|error| error.to_string()),
            _ => resolve_secret(text, base_dir)
                .and_then(|bytes| KeySet::from_secret(&bytes).map_err(|error| error.to_string())),
        };
        match read {
            Ok(keys) => Some(KeySource::Local(StaticKeys::new(keys))),
            Err(message) => {
                self.issues.push(self.document.issue(&key_path.key(key), message));
                None
            }
        }
    }

    /// The keys of a file. An empty JWKS is valid, because a failed reload would keep the keys that
    /// it withdraws.
    fn file_keys(&mut self, key_path: &KeyPath<'_>, bytes: &[u8]) -> Result<KeySet, String> {
        match parse_keys(bytes) {
            Err(KeySetError::Empty { skipped: 0, .. }) if is_json(bytes) => {
                let message = "the JWKS is empty, so all tokens of this provider are rejected";
                self.warn(key_path, message, "add the issuer's public keys to the file");
                Ok(KeySet::default())
            }
            parsed => parsed.map_err(|error| error.to_string()),
        }
    }

    /// A remote key set; `None` if another error left the source unknown.
    fn remote_keys(
        &mut self,
        key_path: &KeyPath<'_>,
        source: Option<Result<JwksLocation, FetchError>>,
        raw: &RawKeys,
        owner: KeyOwner<'_>,
        base_dir: &Path,
    ) -> Option<KeySource> {
        let reach = FetchPolicy {
            insecure_http: raw.insecure_http,
            private_networks: raw.private_networks,
        };
        let refresh = self.duration_in(&key_path.key("refresh"), raw.refresh, REFRESH);
        let timeout = self.duration_in(&key_path.key("timeout"), raw.timeout, TIMEOUT);
        let stale = self.duration(&key_path.key("stale"), raw.stale, STALE_MAX);
        let permitted =
            source?.and_then(|source| reach.permits(source.first_url()).map(|()| source));
        let source = match permitted {
            Ok(source) => source,
            Err(error) => {
                let issue = self.document.issue(&key_path.key("url"), error.to_string());
                let is_issuer = raw.url.is_empty();
                self.issues.push(if is_issuer {
                    issue.with_help("without `keys`, they are looked for at the issuer's address")
                } else {
                    issue
                });
                return None;
            }
        };
        let ca = (!raw.ca.is_empty()).then(|| base_dir.join(&raw.ca));
        let tls = ClientTls { identity: None, roots: ca.clone() };
        let tls = match tls.load() {
            Ok(tls) => tls,
            Err(error) => {
                self.issues.push(self.document.issue(&key_path.key("ca"), error.to_string()));
                return None;
            }
        };
        let settings = Settings {
            refresh,
            stale_if_error: stale,
            timeout,
            ..Settings::new(owner.provider.into(), source)
        };
        Some(KeySource::Remote(RemoteJwks { settings, reach, tls, ca }))
    }
}

/// Parses a JWKS, or else PEM.
fn parse_keys(bytes: &[u8]) -> Result<KeySet, KeySetError> {
    if is_json(bytes) { KeySet::parse(bytes, KeyOrigin::Local) } else { KeySet::from_pem(bytes) }
}

fn is_json(bytes: &[u8]) -> bool {
    bytes.trim_ascii_start().starts_with(b"{")
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    let read_error = |error: std::io::Error| format!("{} cannot be read: {error}", path.display());
    let mut bytes = Vec::new();
    let file = open_regular(path).map_err(read_error)?;
    file.take(BYTES_MAX + 1).read_to_end(&mut bytes).map_err(read_error)?;
    if bytes.len() as u64 > BYTES_MAX {
        return Err(format!("{} is longer than {} KiB", path.display(), BYTES_MAX >> 10));
    }
    Ok(bytes)
}
