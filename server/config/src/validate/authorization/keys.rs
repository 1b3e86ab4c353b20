//! Where the keys of a provider come from.

use std::io::Read as _;
use std::path::Path;

use tollgate_auth::Issuer;
use tollgate_auth::keys::{Failure, Fixed, KeySet, Reach, Settings, Source, Trusted};
use tollgate_listen::tls::ClientTls;
use tollgate_runtime::files::open_regular;

use super::Validator;
use crate::authorization::{Fetched, KeySource};
use crate::document::Trail;
use crate::raw::{REFRESH, RawKeys, STALE_MAX, TIMEOUT};
use crate::validate::secret::secret;

/// Bytes of a file or text with keys.
const BYTES_MAX: u64 = 256 << 10;

/// Whose keys they are.
#[derive(Clone, Copy)]
pub(super) struct Whose<'a> {
    pub(super) provider: &'a str,
    /// Nothing, if it is wrong.
    pub(super) issuer: Option<&'a Issuer>,
}

impl Validator<'_> {
    pub(super) fn keys(
        &mut self,
        trail: &Trail<'_>,
        raw: &RawKeys,
        whose: Whose<'_>,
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
            self.issues.push(self.document.issue(&trail.key(key), message));
            return None;
        }
        let Some((key, text)) = first else {
            // What was written, but could not be read, does not stand for the issuer's.
            let issuer = whose.issuer.filter(|_| !self.document.is_told(trail));
            return self.fetched(trail, issuer.map(Source::issuer), raw, whose, base_dir);
        };
        if *key == "url" {
            let source = whose.issuer.map(|issuer| Source::url(text, issuer));
            return self.fetched(trail, source, raw, whose, base_dir);
        }
        let read = match *key {
            "file" => {
                let path = base_dir.join(text);
                let read = read(&path).and_then(|bytes| keys_of(&bytes));
                self.key_files.push(path);
                read
            }
            "inline" => keys_of(text.as_bytes()),
            _ => secret(text, base_dir)
                .and_then(|bytes| KeySet::secret(&bytes).map_err(|error| error.to_string())),
        };
        match read {
            Ok(keys) => Some(KeySource::Here(Fixed::new(keys))),
            Err(message) => {
                self.issues.push(self.document.issue(&trail.key(key), message));
                None
            }
        }
    }

    /// Keys of a source; nothing, if that is not known because something else is wrong.
    fn fetched(
        &mut self,
        trail: &Trail<'_>,
        source: Option<Result<Source, Failure>>,
        raw: &RawKeys,
        whose: Whose<'_>,
        base_dir: &Path,
    ) -> Option<KeySource> {
        let reach =
            Reach { insecure_http: raw.insecure_http, private_networks: raw.private_networks };
        let refresh = self.between(&trail.key("refresh"), raw.refresh, REFRESH);
        let timeout = self.between(&trail.key("timeout"), raw.timeout, TIMEOUT);
        let stale = self.length(&trail.key("stale"), raw.stale, STALE_MAX);
        let permitted = source?.and_then(|source| reach.permits(source.first()).map(|()| source));
        let source = match permitted {
            Ok(source) => source,
            Err(error) => {
                let issue = self.document.issue(&trail.key("url"), error.to_string());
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
                self.issues.push(self.document.issue(&trail.key("ca"), error.to_string()));
                return None;
            }
        };
        let settings = Settings {
            refresh,
            stale_if_error: stale,
            timeout,
            ..Settings::new(whose.provider.into(), source)
        };
        Some(KeySource::Fetched(Fetched { settings, reach, tls, ca }))
    }
}

/// A set in JSON, or else what stands in PEM.
fn keys_of(bytes: &[u8]) -> Result<KeySet, String> {
    let is_json = bytes.trim_ascii_start().starts_with(b"{");
    let keys = if is_json { KeySet::parse(bytes, Trusted::Here) } else { KeySet::pem(bytes) };
    keys.map_err(|error| error.to_string())
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    let unread = |error: std::io::Error| format!("{} cannot be read: {error}", path.display());
    let mut bytes = Vec::new();
    let file = open_regular(path).map_err(unread)?;
    file.take(BYTES_MAX + 1).read_to_end(&mut bytes).map_err(unread)?;
    if bytes.len() as u64 > BYTES_MAX {
        return Err(format!("{} is longer than {} KiB", path.display(), BYTES_MAX >> 10));
    }
    Ok(bytes)
}
