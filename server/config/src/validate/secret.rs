//! Secrets that a configuration names, and never holds: `${file:PATH}` and `${env:NAME}`.

use std::io::Read as _;
use std::path::Path;

use tollgate_api::placeholder::Placeholder;
use tollgate_listen::exposed;
use tollgate_runtime::files::open_regular;

use crate::report::excerpt;

/// Bytes of a secret.
const BYTES_MAX: u64 = 4 << 10;

/// The secret that a text names, without the breaks at its end; relative paths start at `base_dir`.
///
/// # Errors
/// What is wrong, without anything that was read.
pub(super) fn secret(text: &str, base_dir: &Path) -> Result<Vec<u8>, String> {
    let secret = match reference(text) {
        Some(("file", path)) => read(&base_dir.join(path)),
        Some(("env", name)) => std::env::var(name)
            .map(String::into_bytes)
            .map_err(|_| format!("the variable {} is not set", excerpt(name))),
        _ => Err("expected `${file:PATH}` or `${env:NAME}`".to_owned()),
    }?;
    // Whoever reads the template knows it.
    match std::str::from_utf8(&secret).ok().and_then(Placeholder::in_secret) {
        Some(placeholder) => Err(format!("the secret {placeholder}")),
        None => Ok(secret),
    }
}

/// The kind and the rest of `${KIND:REST}`.
fn reference(text: &str) -> Option<(&str, &str)> {
    text.strip_prefix("${")?.strip_suffix('}')?.split_once(':')
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    let unread = |error: std::io::Error| format!("{} cannot be read: {error}", path.display());
    let file = open_regular(path).map_err(unread)?;
    exposed::warn_of(path);
    let mut bytes = Vec::new();
    file.take(BYTES_MAX + 2).read_to_end(&mut bytes).map_err(unread)?;
    while bytes.last().is_some_and(|byte| matches!(byte, b'\n' | b'\r')) {
        bytes.pop();
    }
    if bytes.len() as u64 > BYTES_MAX {
        return Err(format!("{} is longer than {} KiB", path.display(), BYTES_MAX >> 10));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_template_that_nobody_filled_is_none() {
        let folder = tempfile::tempdir().unwrap();
        let read = |text: &str| {
            std::fs::write(folder.path().join("secret"), text).unwrap();
            secret("${file:secret}", folder.path())
        };
        for text in ["${CLUSTER_SECRET}\n", "{{ .Values.clusterSecret }}", "$(CLUSTER_SECRET)"] {
            let told = read(text).unwrap_err();
            assert!(told.starts_with("the secret has the placeholder `"), "{text}: {told}");
        }
        let right = "0123456789abcdef0123456789abcdef";
        assert_eq!(read(&format!("{right}\n")), Ok(right.as_bytes().to_vec()));
    }
}
