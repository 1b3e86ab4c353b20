//! `cargo xtask notices`: the licences of all third-party crates in the binary, as one text.
//!
//! Every package includes it. The texts come from the crate sources that `Cargo.lock` pins, so the
//! output is reproducible. Which licences are allowed is up to `deny.toml`.

mod linked;
mod texts;

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail};

use self::linked::Crate;
use crate::dist::PACKAGE;
use crate::tidy::Finding;
use crate::workspace::Workspace;

const HEADER: &str = "\
Tollgate is licensed under the Apache License, Version 2.0, as is anything below that has no licence
text of its own. The binary contains the following third-party crates and the Rust standard library
(MIT OR Apache-2.0, https://github.com/rust-lang/rust). Their licences follow; a text that several
crates share appears once.
";

const SEPARATOR: &str =
    "================================================================================";

/// Returns the notices, or an error if a licence is missing.
pub(crate) fn text(workspace: &Workspace) -> Result<String> {
    let (text, errors) = collect(workspace)?;
    if !errors.is_empty() {
        bail!("{}", errors.join("; "));
    }
    Ok(text)
}

/// Reports linked crates whose licence text is missing.
pub(crate) fn check(workspace: &Workspace) -> Vec<Finding> {
    let errors = match collect(workspace) {
        Ok((_, errors)) => errors,
        Err(error) => vec![format!("cannot generate the notices: {error:#}")],
    };
    errors.into_iter().map(|message| Finding::new("Cargo.lock", 1, message)).collect()
}

/// Returns the notices and an error message for each crate without a licence text.
fn collect(workspace: &Workspace) -> Result<(String, Vec<String>)> {
    let apache = workspace.root.join("LICENSE");
    let apache = std::fs::read_to_string(&apache).with_context(|| apache.display().to_string())?;
    let crates = linked::crates(PACKAGE)?;
    let (mut licensed, mut errors) = (Vec::new(), Vec::new());
    for krate in &crates {
        match texts::for_crate(krate, &apache) {
            Ok(texts) => licensed.push((krate, texts)),
            Err(error) => errors.push(format!("{}: {error:#}", krate.title())),
        }
    }
    Ok((render(&licensed), errors))
}

/// Lists the crates, then prints each distinct licence once under the crates that use it.
fn render(licensed: &[(&Crate, Vec<String>)]) -> String {
    let mut text = format!("{HEADER}\n");
    for (krate, _) in licensed {
        let Crate { license, source, .. } = krate;
        text.push_str(
            &format!("{} ({license}) {source}", krate.title()).trim_end().replace('\n', " "),
        );
        text.push('\n');
    }
    let mut group_by_text: BTreeMap<&str, usize> = BTreeMap::new();
    let mut groups: Vec<(&str, Vec<String>)> = Vec::new();
    for (krate, texts) in licensed {
        for licence in texts {
            let index = *group_by_text.entry(licence).or_insert(groups.len());
            match groups.get_mut(index) {
                // A crate may have the same text in two files.
                Some((_, titles)) if titles.last() == Some(&krate.title()) => {}
                Some((_, titles)) => titles.push(krate.title()),
                None => groups.push((licence, vec![krate.title()])),
            }
        }
    }
    for (licence, titles) in groups {
        text.push_str(&format!("\n{SEPARATOR}\n{}\n{SEPARATOR}\n\n{licence}\n", titles.join(", ")));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_licence_is_printed_once() {
        let krate =
            |name: &str| Crate { name: name.into(), version: "1.0".into(), ..Crate::default() };
        let (a, b, c) = (krate("a"), krate("b"), krate("c"));
        let texts = |all: &[&str]| all.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>();
        let licensed = [
            (&a, texts(&["free", "more", "free"])),
            (&b, texts(&["other"])),
            (&c, texts(&["free"])),
        ];
        let text = render(&licensed);
        let offsets = ["a 1.0, c 1.0\n", "\nfree\n", "\nmore\n", "\nb 1.0\n", "\nother\n"];
        let offsets =
            offsets.map(|part| text.rfind(part).unwrap_or_else(|| panic!("no {part}: {text}")));
        assert!(offsets.is_sorted(), "{text}");
        assert_eq!(text.matches("\nfree\n").count(), 1);
    }
}
