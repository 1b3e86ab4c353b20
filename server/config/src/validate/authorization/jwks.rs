//! Validates the source of a provider's signing keys.

use std::io::Read as _;
use std::path::Path;

use tollgate_auth::Issuer;
use tollgate_auth::jwks::{
    FetchError, FetchPolicy, JwksLocation, KeyOrigin, KeySet, KeySetError, Settings, StaticKeys,
};
use tollgate_listen::tls::ClientTls;
use tollgate_runtime::files::open_regular;

use super::{Field, Inputs};
use crate::authorization::{KeySource, RemoteJwks};
use crate::raw::RawKeys;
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

pub(super) fn key_source(
    field: &Field<'_>,
    raw: &RawKeys,
    owner: KeyOwner<'_>,
    inputs: &mut Inputs,
) -> Option<KeySource> {
    let texts =
        [("url", &raw.url), ("file", &raw.file), ("inline", &raw.inline), ("secret", &raw.secret)];
    let mut given = texts.iter().filter(|(_, text)| !text.is_empty());
    let (first, second) = (given.next(), given.next());
    if let Some((key, _)) = second {
        field.key(key).error("`keys` must have only one of `url`, `file`, `inline` and `secret`");
        return None;
    }
    let Some((key, text)) = first else {
        // A source that failed to decode must not fall back to issuer discovery.
        let issuer = owner.issuer.filter(|_| !field.is_reported());
        return remote_keys(field, issuer.map(JwksLocation::issuer), raw, owner, &inputs.base_dir);
    };
    if *key == "url" {
        let source = owner.issuer.map(|issuer| JwksLocation::url(text, issuer));
        return remote_keys(field, source, raw, owner, &inputs.base_dir);
    }
    let read = match *key {
        "file" => {
            let path = inputs.base_dir.join(text);
            let read = match read(&path) {
                Err(_) if field.is_offline() => Ok(KeySet::default()),
                read => read.and_then(|bytes| file_keys(&field.key(key), &bytes)),
            };
            inputs.key_files.push(path);
            read
        }
        "inline" => parse_keys(text.as_bytes()).map_err(|error| describe(&error)),
        _ => resolve_secret(field, text, &inputs.base_dir)
            .and_then(|bytes| KeySet::from_secret(&bytes).map_err(|error| error.to_string())),
    };
    field.key(key).check(read).map(|keys| KeySource::Local(StaticKeys::new(keys)))
}

/// The keys of a file. An empty JWKS is valid, because a failed reload would keep the keys that
/// it withdraws.
fn file_keys(field: &Field<'_>, bytes: &[u8]) -> Result<KeySet, String> {
    match parse_keys(bytes) {
        Err(KeySetError::Empty { skipped: 0, .. }) if is_json(bytes) => {
            let message = "the JWKS is empty, so all JWTs of this provider are rejected";
            field.warn(message, "add the issuer's public keys to the file");
            Ok(KeySet::default())
        }
        parsed => parsed.map_err(|error| describe(&error)),
    }
}

/// A remote key set; `None` if another error left the source unknown.
fn remote_keys(
    field: &Field<'_>,
    source: Option<Result<JwksLocation, FetchError>>,
    raw: &RawKeys,
    owner: KeyOwner<'_>,
    base_dir: &Path,
) -> Option<KeySource> {
    let reach =
        FetchPolicy { insecure_http: raw.insecure_http, private_networks: raw.private_networks };
    let refresh = field.key("refresh_interval").duration(raw.refresh_interval);
    let timeout = field.key("timeout").duration(raw.timeout);
    let stale = field.key("max_staleness").duration(raw.max_staleness);
    let permitted = source?.and_then(|source| reach.permits(source.first_url()).map(|()| source));
    let source = match permitted {
        Ok(source) => source,
        Err(error) => {
            let help = "without a key source, `issuer` is used for OpenID discovery; set \
                        `keys.url`, `keys.file`, `keys.inline` or `keys.secret`";
            field.key("url").error_with_help(error, raw.url.is_empty().then_some(help));
            return None;
        }
    };
    if let Some(error) = reach.address_error(source.first_url()) {
        field.key("url").warn("the JWKS cannot be fetched, so all JWTs get 503", error.to_string());
    }
    let ca = (!raw.ca.is_empty()).then(|| base_dir.join(&raw.ca));
    let tls = field.client_tls(ClientTls { identity: None, roots: ca.clone() });
    let tls = field.key("ca").check(tls.load())?;
    let settings = Settings {
        refresh,
        stale_if_error: stale,
        timeout,
        ..Settings::new(owner.provider.into(), source)
    };
    Some(KeySource::Remote(RemoteJwks { settings, reach, tls, ca }))
}

/// Parses a JWKS, or else PEM.
fn parse_keys(bytes: &[u8]) -> Result<KeySet, KeySetError> {
    if is_json(bytes) { KeySet::parse(bytes, KeyOrigin::Local) } else { KeySet::from_pem(bytes) }
}

fn describe(error: &KeySetError) -> String {
    match error {
        KeySetError::Empty { skipped: 0, .. } => "no key found: expected a JWKS, a PEM public key \
                                                  or a PEM certificate; an HMAC secret belongs in \
                                                  `keys.secret`"
            .to_owned(),
        error => error.to_string(),
    }
}

fn is_json(bytes: &[u8]) -> bool {
    bytes.trim_ascii_start().starts_with(b"{")
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    let read_error = |error: std::io::Error| format!("cannot read {}: {error}", path.display());
    let mut bytes = Vec::new();
    let file = open_regular(path).map_err(read_error)?;
    file.take(BYTES_MAX + 1).read_to_end(&mut bytes).map_err(read_error)?;
    if bytes.len() as u64 > BYTES_MAX {
        return Err(format!(
            "the key file {} is larger than {} KiB",
            path.display(),
            BYTES_MAX >> 10
        ));
    }
    Ok(bytes)
}
