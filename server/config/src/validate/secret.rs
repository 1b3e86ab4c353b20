//! Resolves secret references, `${file:PATH}` and `${env:NAME}`. A configuration never contains a
//! secret itself.

use std::io::Read as _;
use std::path::Path;

use tollgate_admin_api::placeholder::Placeholder;
use tollgate_listen::secret_permissions;
use tollgate_runtime::files::open_regular;

use super::Field;
use crate::BearerToken;
use crate::report::excerpt;

/// Bytes of a secret.
const BYTES_MAX: u64 = 4 << 10;

const EXPECTED: &str =
    "a secret cannot be written inline: expected `${file:PATH}` or `${env:NAME}`";

/// Checks the form of a reference without reading it.
pub(super) fn check_reference(text: &str) -> Result<(), &'static str> {
    if matches!(parse_reference(text), Some(("file" | "env", _))) { Ok(()) } else { Err(EXPECTED) }
}

/// Reads the referenced bearer token.
pub(super) fn resolve_token(
    field: &Field<'_>,
    text: &str,
    base_dir: &Path,
) -> Result<BearerToken, String> {
    let bearer = [b"Bearer ", &*resolve_secret(field, text, base_dir)?].concat();
    BearerToken::new(&bearer)
        .ok_or_else(|| "the bearer token contains a control character".to_owned())
}

/// Reads the referenced secret. Offline, one that cannot be read has a stand-in of a usual length,
/// which differs for each reference.
pub(super) fn resolve_secret(
    field: &Field<'_>,
    text: &str,
    base_dir: &Path,
) -> Result<Vec<u8>, String> {
    match read_secret(text, base_dir) {
        Err(_) if field.is_offline() && check_reference(text).is_ok() => {
            Ok(format!("{text:-<64}").into_bytes())
        }
        read => read,
    }
}

/// Reads the referenced secret without trailing newlines; relative paths start at `base_dir`.
///
/// # Errors
/// The reason, never including what was read.
fn read_secret(text: &str, base_dir: &Path) -> Result<Vec<u8>, String> {
    let secret = match parse_reference(text) {
        Some(("file", path)) => read(&base_dir.join(path)),
        Some(("env", name)) => std::env::var(name)
            .map(String::into_bytes)
            .map_err(|_| format!("the environment variable `{}` is not set", excerpt(name))),
        _ => Err(EXPECTED.to_owned()),
    }?;
    // An unfilled placeholder is known to anyone who reads the template.
    match std::str::from_utf8(&secret).ok().and_then(Placeholder::in_secret) {
        Some(placeholder) => Err(format!("the secret {placeholder}")),
        None => Ok(secret),
    }
}

/// The kind and the rest of `${KIND:REST}`.
pub(super) fn parse_reference(text: &str) -> Option<(&str, &str)> {
    text.strip_prefix("${")?.strip_suffix('}')?.split_once(':')
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    let read_error = |error: std::io::Error| format!("cannot read {}: {error}", path.display());
    let file = open_regular(path).map_err(read_error)?;
    secret_permissions::warn_if_exposed(path);
    let mut bytes = Vec::new();
    file.take(BYTES_MAX + 2).read_to_end(&mut bytes).map_err(read_error)?;
    while bytes.last().is_some_and(|byte| matches!(byte, b'\n' | b'\r')) {
        bytes.pop();
    }
    if bytes.len() as u64 > BYTES_MAX {
        return Err(format!(
            "the secret file {} is larger than {} KiB",
            path.display(),
            BYTES_MAX >> 10
        ));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unfilled_template_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let read = |text: &str| {
            std::fs::write(dir.path().join("secret"), text).unwrap();
            read_secret("${file:secret}", dir.path())
        };
        for text in ["${CLUSTER_SECRET}\n", "{{ .Values.clusterSecret }}", "$(CLUSTER_SECRET)"] {
            let error = read(text).unwrap_err();
            assert!(error.contains(&format!("`{}", &text[..2])), "{text}: {error}");
        }
        let valid = "0123456789abcdef0123456789abcdef";
        assert_eq!(read(&format!("{valid}\n")), Ok(valid.as_bytes().to_vec()));
    }
}
