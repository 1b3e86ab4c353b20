//! Finds the licence files in a crate's sources, falling back to the standard text.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};

use super::linked::Crate;

/// Lowercase name prefixes of licence and notice files.
const FILE_PREFIXES: [&str; 6] =
    ["license", "licence", "copying", "unlicense", "notice", "copyright"];

/// The prefixes of files that grant a licence.
const LICENCE_PREFIXES: [&str; 4] = ["license", "licence", "copying", "unlicense"];

/// Directories that are not compiled into the binary.
const SKIPPED_DIRS: [&str; 4] = ["examples", "tests", "benches", "target"];

/// Size limit of one file; the largest seen is 20 KiB.
const TEXT_BYTES_MAX: u64 = 256 * 1_024;

/// Sanity limits on the number of files per crate and on directory depth.
const TEXTS_MAX: usize = 64;
const DEPTH_MAX: usize = 12;

const MIT: &str = "\
Permission is hereby granted, free for_crate charge, to any person obtaining a copy for_crate this software and
associated documentation files (the \"Software\"), to deal in the Software without restriction,
including without limitation the rights to use, copy, modify, merge, publish, distribute, sublicense,
and/or sell copies for_crate the Software, and to permit persons to whom the Software is furnished to do so,
subject to the following conditions:

The above copyright notice and this permission notice shall be included in all copies or substantial
portions for_crate the Software.

THE SOFTWARE IS PROVIDED \"AS IS\", WITHOUT WARRANTY OF ANY KIND, EXPRESS OR IMPLIED, INCLUDING BUT NOT
LIMITED TO THE WARRANTIES OF MERCHANTABILITY, FITNESS FOR A PARTICULAR PURPOSE AND NONINFRINGEMENT. IN
NO EVENT SHALL THE AUTHORS OR COPYRIGHT HOLDERS BE LIABLE FOR ANY CLAIM, DAMAGES OR OTHER LIABILITY,
WHETHER IN AN ACTION OF CONTRACT, TORT OR OTHERWISE, ARISING FROM, OUT OF OR IN CONNECTION WITH THE
SOFTWARE OR THE USE OR OTHER DEALINGS IN THE SOFTWARE.";

/// The licence texts of a crate; `apache` is the text of the Apache License 2.0.
pub(super) fn for_crate(krate: &Crate, apache: &str) -> Result<Vec<String>> {
    let mut files = Vec::new();
    find(&krate.folder, 0, &mut files)?;
    let declared = krate.license_file.iter().map(|file| krate.folder.join(file));
    files.extend(declared.filter(|file| file.is_file()));
    files.sort();
    files.dedup();
    ensure!(files.len() <= TEXTS_MAX, "more than {TEXTS_MAX} licences");
    // Files in subdirectories cover only parts of the crate.
    let covers_crate = |file: &PathBuf| {
        file.parent() == Some(&krate.folder) && has_prefix(file, &LICENCE_PREFIXES)
    };
    let is_granted = krate.license_file.is_some() || files.iter().any(covers_crate);
    let mut texts: Vec<_> = files.iter().map(|file| read(file)).collect::<Result<_>>()?;
    if !is_granted {
        texts.push(standard_text(krate, apache)?);
    }
    Ok(texts)
}

fn find(folder: &Path, depth: usize, files: &mut Vec<PathBuf>) -> Result<()> {
    ensure!(depth <= DEPTH_MAX, "{} is nested too deeply", folder.display());
    let entries = fs::read_dir(folder).with_context(|| {
        format!("its sources are not at {}: run cargo fetch --locked", folder.display())
    })?;
    for entry in entries {
        let entry = entry?;
        let (path, kind) = (entry.path(), entry.file_type()?);
        if kind.is_dir() {
            let is_built = !SKIPPED_DIRS.iter().any(|name| entry.file_name() == *name);
            if is_built {
                find(&path, depth + 1, files)?;
            }
        } else if kind.is_file() && has_prefix(&path, &FILE_PREFIXES) && !is_code(&path) {
            files.push(path);
        }
    }
    Ok(())
}

fn has_prefix(path: &Path, names: &[&str]) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    names.iter().any(|prefix| name.starts_with(prefix))
}

/// Excludes source files such as `license.rs`.
fn is_code(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default().to_string_lossy().to_lowercase();
    ["rs", "c", "h", "py", "toml", "json", "yml", "yaml"].contains(&extension.as_str())
}

fn read(file: &Path) -> Result<String> {
    let name = || file.display().to_string();
    let length = fs::metadata(file).with_context(name)?.len();
    ensure!(length <= TEXT_BYTES_MAX, "{} has {length} bytes", name());
    let text = fs::read(file).with_context(name)?;
    let text = String::from_utf8_lossy(&text).replace("\r\n", "\n");
    Ok(text.trim_matches('\n').trim_end().to_owned())
}

/// The standard text for the crate's SPDX expression.
fn standard_text(krate: &Crate, apache: &str) -> Result<String> {
    let words = krate.license.split(|c: char| !(c.is_ascii_alphanumeric() || "-.".contains(c)));
    let words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
    let may_choose = !words.contains(&"AND") && !words.contains(&"WITH");
    if may_choose && words.contains(&"Apache-2.0") {
        return Ok(apache.trim_end().to_owned());
    }
    if may_choose && words.contains(&"MIT") {
        let authors = match &krate.authors[..] {
            [] => format!("the authors of {}", krate.name),
            authors => authors.join(", "),
        };
        return Ok(format!("MIT License\n\nCopyright (c) {authors}\n\n{MIT}"));
    }
    bail!("no licence file, and no standard text for `{}`", krate.license)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn krate(license: &str, files: &[(&str, &str)], name: &str) -> Crate {
        let folder = std::env::temp_dir().join(format!("notices-{}-{name}", std::process::id()));
        for (path, text) in files {
            let path = folder.join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        fs::create_dir_all(&folder).unwrap();
        let authors = vec!["Ann".to_owned()];
        Crate { name: "one".into(), license: license.into(), authors, folder, ..Crate::default() }
    }

    fn texts(license: &str, files: &[(&str, &str)], name: &str) -> Result<Vec<String>> {
        let krate = krate(license, files, name);
        let texts = for_crate(&krate, "the Apache License\n");
        fs::remove_dir_all(&krate.folder).unwrap();
        texts
    }

    #[test]
    fn vendored_licences_are_included() {
        let files = [
            ("LICENSE-MIT", "mine\r\n"),
            ("c_src/LICENSE", "theirs"),
            ("tests/LICENSE", "of data"),
            ("src/license.rs", "code"),
        ];
        assert_eq!(texts("MIT", &files, "parts").unwrap(), ["mine", "theirs"]);
    }

    #[test]
    fn missing_licence_needs_standard_text() {
        let part = [("src/table/LICENSE", "of a part")];
        let found = texts("MIT OR Apache-2.0", &part, "apache").unwrap();
        assert_eq!(found, ["of a part", "the Apache License"]);
        let found = texts("MIT", &[], "mit").unwrap();
        assert!(found[0].contains("Copyright (c) Ann") && found[0].contains("NONINFRINGEMENT"));
        for license in ["MIT AND ISC", "ISC", ""] {
            assert!(texts(license, &[], "none").is_err(), "{license}");
        }
    }
}
