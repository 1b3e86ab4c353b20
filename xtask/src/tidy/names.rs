//! Rejects names from the project's former private vocabulary.
//!
//! Strings and comments are not checked, so released JSON names can stay in `#[serde(rename)]`.
//! The client crate keeps its released names as deprecated aliases.

use super::Finding;
use super::tree::Tree;

const BANNED_WORDS: [&str; 7] =
    ["asked", "believed", "heard", "told", "unasked", "unheard", "untold"];

/// Each retired type name with its replacement.
const RETIRED_TYPES: &[(&str, &str)] = &[
    ("Asked", "ChargeRequest or AuthRequest or RequestContext"),
    ("Beginning", "ColdStart"),
    ("Behind", "LimitInfo"),
    ("Came", "ForwardedInfo"),
    ("Chair", "RaftGroupHandle"),
    ("Courier", "WakeBatch"),
    ("Desk", "CoreHandle"),
    ("Door", "TlsAcceptor"),
    ("Leave", "Allowed"),
    ("Legacy", "InheritedState"),
    ("Line", "ConnectionContext"),
    ("Manners", "EdgeConnectionConfig"),
    ("OfMany", "BatchedWake"),
    ("Patience", "IoTimeouts"),
    ("Patient", "TimeoutStream"),
    ("Porch", "StartupListener"),
    ("Rehearsal", "DryRun"),
    ("Reign", "LeaderTerm"),
    ("Resident", "NodeInner"),
    ("Scanned", "ValidatingStream"),
    ("Seat", "RaftGroupHandle"),
    ("Seldom", "LogThrottle"),
    ("Senseless", "Internal"),
    ("Serving", "Exchange or RequestState"),
    ("Shown", "DescriptorMatch or PeerIdentity"),
    ("Sight", "FileFingerprints"),
    ("Standing", "SlotOrigin"),
    ("Telling", "HeaderPolicy or WakeBatchGuard"),
    ("Terms", "CallOptions"),
    ("Told", "HeaderMutations"),
    ("Tried", "AttemptLog"),
    ("Turn", "InFlightGuard"),
    ("Voucher", "TrustedProxy"),
    ("Way", "BatchContext"),
    ("Wire", "MaybeTlsStream"),
    ("Wish", "PickContext or Options"),
    ("Withheld", "UnavailableDomains"),
];

/// Reports banned words in identifiers and paths, and declarations of retired type names.
pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (file, code) in tree.rust() {
        let mut problems = Vec::new();
        for name in &code.identifiers {
            problems.extend(banned_word(&name.text).map(|message| (name.line, message)));
        }
        for name in &code.types {
            problems.extend(retired_type(&name.text).map(|message| (name.line, message)));
        }
        if file.path.starts_with("client/") {
            problems.retain(|(line, _)| !code.is_deprecated(*line));
        }
        problems.extend(banned_word(&file.path).map(|message| (1, message)));
        problems.sort_unstable();
        problems.dedup();
        findings.extend(
            problems.into_iter().map(|(line, message)| Finding::new(&file.path, line, message)),
        );
    }
    findings
}

fn banned_word(name: &str) -> Option<String> {
    let word = words(name)
        .find(|word| BANNED_WORDS.iter().any(|banned| banned.eq_ignore_ascii_case(word)))?;
    Some(format!(
        "`{name}` contains `{word}`: use a standard term (request, response, received, trusted)"
    ))
}

fn retired_type(name: &str) -> Option<String> {
    let (_, replacement) = RETIRED_TYPES.iter().find(|(retired, _)| *retired == name)?;
    Some(format!("the type name `{name}` is retired: use a standard term such as {replacement}"))
}

/// Splits at non-letters and at camel-case boundaries: `HTTPServer_v2` is `HTTP`, `Server`, `v`.
fn words(mut rest: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        rest = &rest[rest.find(|c: char| c.is_ascii_alphabetic())?..];
        let upper = rest.bytes().take_while(u8::is_ascii_uppercase).count();
        let lower = rest[upper..].bytes().take_while(u8::is_ascii_lowercase).count();
        let is_acronym_before_word = upper > 1 && lower > 0;
        let word;
        (word, rest) =
            rest.split_at(if is_acronym_before_word { upper - 1 } else { upper + lower });
        Some(word)
    })
}

#[cfg(test)]
mod tests {
    use super::{banned_word, check, retired_type};
    use crate::tidy::tree::{SourceFile, Tree};

    fn lines(path: &str, text: &str) -> Vec<usize> {
        let findings = check(&Tree { files: vec![SourceFile::new(path, text.to_owned())] });
        findings.into_iter().map(|finding| finding.line).collect()
    }

    #[test]
    fn only_whole_words_are_banned() {
        for name in ["is_believed", "LastHeard", "TOLD_MAX", "HTTPAsked", "untold2", "r#unasked"] {
            assert!(banned_word(name).is_some(), "{name}");
        }
        for name in ["masked", "Unmasked", "MASKED", "tasked", "LastOld", "größe", "_"] {
            assert!(banned_word(name).is_none(), "{name}");
        }
    }

    #[test]
    fn macros_count_but_strings_pass() {
        let text = "/// told\n#[serde(rename = \"told\")]\nstruct A;\nm!(unheard => unheard);";
        assert_eq!(lines("a.rs", text), [4]);
    }

    #[test]
    fn rust_file_paths_are_checked() {
        assert_eq!(lines("auth/src/told/mod.rs", ""), [1]);
        assert_eq!(lines("edge/src/asked_tests.rs", ""), [1]);
        assert!(lines("docs/asked.md", "").is_empty());
    }

    #[test]
    fn deprecated_client_items_are_exempt() {
        let text = "#[deprecated(note = \"x\")]\npub type Asked = Call;\n\
                    #[expect(deprecated, reason = \"x\")]\npub use a::Asked;\n\
                    impl A {\n#[deprecated]\nfn told() {}\nfn heard() {}\n}";
        assert_eq!(lines("client/src/lib.rs", text), [8]);
        assert_eq!(lines("core/src/lib.rs", text), [2, 2, 4, 7, 8]);
    }

    #[test]
    fn retired_type_declarations_are_rejected() {
        let text = "struct Wish;\nenum Wire {}\ntrait Seat {}\nm! { type Turn = $t; }\n\
                    enum LogLine { Line(other::Line) }";
        assert_eq!(lines("a.rs", text), [1, 2, 3, 4]);
        assert!(retired_type("Turn").unwrap().contains("InFlightGuard"));
    }
}
