//! Validates the source of a provider's signing keys.

use std::io::Read as _;
use std::path::Path;

use tollgate_auth::jwks::{
    FetchError, FetchPolicy, JwksLocation, KeyOrigin, KeySet, KeySetError, KeyStore as _, Settings,
    StaticKeys,
};
use tollgate_auth::{Algorithm, Issuer};
use tollgate_listen::tls::ClientTls;
use tollgate_listen::tls::file_format::{self, Expected};
use tollgate_runtime::files::open_regular;

use super::{Field, Inputs};
use crate::authorization::{KeySource, RemoteJwks};
use crate::raw::{RawJwt, RawKeys};
use crate::validate::secret::resolve_secret;

/// Bytes of a file or text with keys.
const BYTES_MAX: u64 = 256 << 10;

/// The provider that the keys belong to.
#[derive(Clone, Copy)]
pub(super) struct KeyOwner<'a> {
    pub(super) provider: &'a str,
    /// `None` if the issuer is invalid.
    pub(super) issuer: Option<&'a Issuer>,
    pub(super) algorithms: &'a [Algorithm],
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
        "inline" => parse_keys(text.as_bytes()).map_err(|error| describe(&error, text.as_bytes())),
        _ => resolve_secret(field, text, &inputs.base_dir)
            .and_then(|bytes| KeySet::from_secret(&bytes).map_err(|error| error.to_string())),
    };
    field.key(key).check(read).map(|keys| KeySource::Local(StaticKeys::new(keys)))
}

/// The keys of a file. An empty JWKS is valid, because a failed reload would keep the keys that
/// it withdraws.
fn file_keys(field: &Field<'_>, bytes: &[u8]) -> Result<KeySet, String> {
    let bytes = &file_format::normalize(bytes);
    match parse_keys(bytes) {
        Err(KeySetError::Empty { skipped: 0, .. }) if is_json(bytes) => {
            let message = "the JWKS is empty, so all JWTs of this provider are rejected";
            field.warn(message, "add the issuer's public keys to the file");
            Ok(KeySet::default())
        }
        parsed => parsed.map_err(|error| describe(&error, bytes)),
    }
}

/// Reports local keys that cannot verify the algorithms of their provider, whose field this is.
pub(super) fn check_algorithms(
    provider: &Field<'_>,
    raw: &RawJwt,
    keys: &KeySource,
    algorithms: &[Algorithm],
) {
    let KeySource::Local(keys) = keys else { return };
    let Ok(keys) = keys.current() else { return };
    let field = provider.key("algorithms");
    if algorithms.len() < raw.algorithms.len() || field.has_errors() || field.is_reported() {
        return;
    }
    if let Some(mismatch) = keys.mismatch(algorithms) {
        let message = format!("every JWT would be rejected: {mismatch}");
        if raw.keys.file.is_empty() {
            field.reject(message, mismatch.remedy());
        } else {
            // A failed reload would keep the keys that the file withdraws.
            provider.key("keys").key("file").warn(message, mismatch.remedy());
        }
    } else if !raw.keys.secret.is_empty() {
        for (field, algorithm) in field.items(algorithms) {
            if let Some(bytes) = algorithm.secret_bytes_min()
                && !keys.supports(*algorithm)
            {
                let name = algorithm.name();
                field.warn(
                    format!(
                        "JWTs with {name} are rejected: the secret has less than {bytes} bytes"
                    ),
                    format!("use a longer secret, or remove {name} from `algorithms`"),
                );
            }
        }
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
        algorithms: owner.algorithms.to_vec(),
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

fn describe(error: &KeySetError, bytes: &[u8]) -> String {
    if !is_json(bytes)
        && let Some(mistake) = file_format::find_mistake(bytes, Expected::PublicKey)
    {
        return mistake;
    }
    match error {
        KeySetError::Empty { skipped: 0, .. } => "the JWKS has no keys".to_owned(),
        error => error.to_string(),
    }
}

fn is_json(bytes: &[u8]) -> bool {
    bytes.trim_ascii_start().starts_with(b"{")
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    if file_format::is_pasted(&path.to_string_lossy()) {
        let message = "expected the path of a file, but the value is PEM text; use `keys.inline`";
        return Err(message.to_owned());
    }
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
