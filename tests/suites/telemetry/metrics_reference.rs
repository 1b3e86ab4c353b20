//! Compares a real scrape with `docs/reference/metrics.md`. Labels are declared apart from the code
//! that sets them, so only a scrape shows that the two agree.

use anyhow::{Context as _, ensure};

const REFERENCE: &str = include_str!("../../../docs/reference/metrics.md");

/// The cells of each documented metric: name, type, labels and meaning.
pub(crate) fn rows() -> impl Iterator<Item = Vec<&'static str>> {
    let rows = REFERENCE.lines().filter_map(|line| line.strip_prefix("| `"));
    rows.map(|row| row.split('|').map(|cell| cell.trim_matches([' ', '`'])).collect())
}

/// Fails if a sample's name, type or labels differ from its row.
pub(crate) fn ensure_documented(scrape: &str) -> anyhow::Result<()> {
    let rows: Vec<_> = rows().collect();
    let mut documented = Vec::new();
    for line in scrape.lines().filter(|line| !line.is_empty() && !line.starts_with("# HELP")) {
        if let Some(family) = line.strip_prefix("# TYPE ") {
            let row = rows.iter().find(|row| row[..2].join(" ") == family);
            let labels = row.with_context(|| format!("`{family}` is not documented"))?[2];
            let labels = labels.split("; `").filter_map(|label| label.split('`').next());
            documented = labels.filter(|label| !label.is_empty()).collect();
            continue;
        }
        let pairs = line.split_once('{').into_iter().flat_map(|(_, pairs)| pairs.split("\","));
        let names = pairs.filter_map(|pair| Some(pair.split_once('=')?.0));
        let exported: Vec<_> = names.filter(|name| *name != "le").collect();
        ensure!(exported == documented, "`{line}` is documented with the labels {documented:?}");
    }
    Ok(())
}

#[test]
fn undocumented_types_and_labels_are_found() {
    let scrape = |kind, labels| format!("# TYPE tollgate_build_info {kind}\nx{labels} 1\n");
    assert!(ensure_documented(&scrape("gauge", r#"{version="1"}"#)).is_ok());
    assert!(ensure_documented(&scrape("counter", r#"{version="1"}"#)).is_err());
    assert!(ensure_documented(&scrape("gauge", r#"{version="1",os="linux"}"#)).is_err());
    assert!(ensure_documented(&scrape("gauge", "")).is_err());
}
