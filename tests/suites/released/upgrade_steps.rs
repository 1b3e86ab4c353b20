//! Accepts a change to what the predecessor promised only if the changelog gives a step for it.
//!
//! A step counts if it stands under "To upgrade" of a later version, and has the name in backticks.
//! Whether the step is a good one is for its reader to judge.

use std::fs;
use std::path::Path;

use anyhow::{bail, ensure};
use serde_json::Value;
use tollgate_tests::released::Version;

/// In a name, these stand for any one key.
const WILDCARDS: [&str; 2] = ["NAME", "*"];

/// Something that worked with an earlier version, and no longer works the same.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Break {
    /// A step may use any of these. Without one, no step makes the break acceptable.
    pub(super) names: Vec<String>,
    pub(super) description: String,
}

impl Break {
    /// A break of the key, command, flag, metric, route or field with this name.
    pub(super) fn of(name: &str, description: String) -> Self {
        Self { names: vec![name.to_owned()], description }
    }

    /// A break of one value of a key. The value is like a last key, so that a table can name it.
    pub(super) fn of_value(key: &str, value: &Value, description: String) -> Self {
        let with_value = match value {
            Value::String(text) => format!("{key}.{text}"),
            other => format!("{key}.{other}"),
        };
        Self { names: vec![key.to_owned(), with_value], description }
    }
}

/// Expects an upgrade step for each break of what a version's file promises.
pub(super) fn expect_steps(version: &Version, file: &str, breaks: &[Break]) -> anyhow::Result<()> {
    if breaks.is_empty() {
        return Ok(());
    }
    let changelog = Path::new(env!("CARGO_MANIFEST_DIR")).join("../CHANGELOG.md");
    let steps = UpgradeSteps::parse(&fs::read_to_string(changelog)?, &version.number()?)?;
    let mut missing = Vec::new();
    for broken in breaks {
        if steps.cover(broken) {
            continue;
        }
        match broken.names.first() {
            Some(name) => missing.push(format!("`{name}`: {}", broken.description)),
            None => missing.push(format!("no step can cover this: {}", broken.description)),
        }
    }
    ensure!(
        missing.is_empty(),
        "{file} of {} promises what has changed. Undo each change, or name it under \"To upgrade\" \
         in CHANGELOG.md, as tests/released/README.md describes:\n  {}",
        version.name,
        missing.join("\n  ")
    );
    Ok(())
}

/// The names in the upgrade steps since a version.
#[derive(Debug, Default)]
pub(super) struct UpgradeSteps {
    /// From sentences, which must spell a name out: `timeout` alone could be any of a dozen keys.
    whole_names: Vec<String>,
    /// The earlier names in tables, where one row can stand for a key in several sections.
    name_endings: Vec<String>,
}

impl UpgradeSteps {
    /// Reads the sections above that of the version `number`.
    pub(super) fn parse(changelog: &str, number: &str) -> anyhow::Result<Self> {
        let mut steps = Self::default();
        let mut is_in_steps = false;
        for line in changelog.lines() {
            if line.strip_prefix("## ") == Some(number) {
                return Ok(steps);
            }
            if line.starts_with("## ") || line.starts_with("### ") {
                is_in_steps = line == "### To upgrade";
            } else if is_in_steps {
                steps.add_line(line.trim());
            }
        }
        bail!("CHANGELOG.md has no heading `## {number}`; name that release's section after it")
    }

    fn add_line(&mut self, line: &str) {
        if !line.starts_with('|') {
            for span in code_spans(line) {
                let key = span.split_once(": ").map_or(span, |(key, _value)| key);
                self.whole_names.push(key.to_owned());
            }
            return;
        }
        // Today's name in the last cell is no step for a later change of that name.
        let cells: Vec<_> = line.trim_matches('|').split('|').collect();
        let [places @ .., earlier, _today] = cells.as_slice() else { return };
        let places: Vec<_> = places.iter().flat_map(|cell| code_spans(cell)).collect();
        for name in code_spans(earlier) {
            if places.is_empty() {
                self.name_endings.push(name.to_owned());
            }
            for place in &places {
                self.name_endings.push(format!("{place}.{name}"));
            }
        }
    }

    /// Whether a step names the break.
    pub(super) fn cover(&self, broken: &Break) -> bool {
        broken.names.iter().any(|name| self.name(&parts(name)))
    }

    fn name(&self, name: &[&str]) -> bool {
        for whole in &self.whole_names {
            let whole = parts(whole);
            if whole.len() == name.len() && ends_with(name, &whole) {
                return true;
            }
        }
        self.name_endings.iter().any(|ending| ends_with(name, &parts(ending)))
    }
}

fn code_spans(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

/// The keys of a path, without the indexes of lists: `routes[0].auth` has `routes` and `auth`.
fn parts(name: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    for part in name.split('.') {
        let key = part.split_once('[').map_or(part, |(key, _index)| key);
        if !key.is_empty() {
            parts.push(key);
        }
    }
    parts
}

fn ends_with(name: &[&str], ending: &[&str]) -> bool {
    // Wildcards alone name nothing.
    if ending.len() > name.len() || ending.iter().all(|part| WILDCARDS.contains(part)) {
        return false;
    }
    let mut pairs = name.iter().rev().zip(ending.iter().rev());
    pairs.all(|(part, expected)| part == expected || WILDCARDS.contains(expected))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHANGELOG: &str = "# Changelog
## 0.3.0
### To upgrade
1. Set `node.workers: 4` and `limits.NAME.window`. Check each `timeout` and `*`, and `--old`.
### New
- `node.data_dir`
## 0.2.0
### To upgrade
1. Replace `tollgate_old_total`.
#### Renames
| section | earlier | today |
|---|---|---|
| `routes[]`, `route_defaults` | `require` | `auth` |
| `load_balancing` | `fastest`, `least_conn` | `peak_ewma` |

| earlier | today |
|---|---|
| `breaker` | `circuit_breaker` |
## 0.1.4
### To upgrade
1. Set `cluster.secret`.
";

    fn is_covered(since: &str, name: &str) -> bool {
        UpgradeSteps::parse(CHANGELOG, since).unwrap().cover(&Break::of(name, String::new()))
    }

    #[test]
    fn named_changes_are_accepted() {
        for name in [
            "node.workers",
            "limits.plan.window",
            "--old",
            "tollgate_old_total",
            "routes[3].require",
            "route_defaults.require",
            "upstreams.NAME.breaker",
        ] {
            assert!(is_covered("0.1.4", name), "{name}");
        }
    }

    #[test]
    fn other_changes_are_refused() {
        for (name, reason) in [
            ("node.data_dir", "it is not under To upgrade"),
            ("cluster.secret", "the step is the predecessor's own"),
            ("node", "only one of its keys is named"),
            ("node.workers.count", "only its section is named"),
            ("upstreams.NAME.timeout", "a sentence has only a part of its path"),
            ("--older", "only its start is named"),
            ("providers.NAME.jwt.require", "the row is about other sections"),
            ("routes", "it is only the section of a row"),
            ("routes.auth", "it is today's name"),
            ("upstreams.NAME.circuit_breaker", "it is today's name"),
        ] {
            assert!(!is_covered("0.1.4", name), "{name} is accepted, although {reason}");
        }
    }

    #[test]
    fn row_accepts_only_its_values() {
        let steps = UpgradeSteps::parse(CHANGELOG, "0.1.4").unwrap();
        for (key, value, expected) in [
            ("upstreams.NAME.load_balancing", "least_conn", true),
            ("upstreams.NAME.load_balancing", "peak_ewma", false),
            ("upstreams.NAME.protocol", "fastest", false),
            ("node.workers", "1", true),
        ] {
            let broken = Break::of_value(key, &value.into(), String::new());
            assert_eq!(steps.cover(&broken), expected, "{key}: {value}");
        }
    }

    #[test]
    fn steps_expire_with_their_release() {
        assert!(is_covered("0.2.0", "node.workers"));
        assert!(!is_covered("0.2.0", "tollgate_old_total"));
        assert!(UpgradeSteps::parse(CHANGELOG, "0.1.3").is_err());
    }
}
