//! Reads the node's own page of metrics, in Prometheus's text format.

/// A metric and its series.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Family<'a> {
    pub(crate) name: &'a str,
    pub(crate) help: &'a str,
    /// `counter`, `gauge` or `histogram`.
    pub(crate) kind: &'a str,
    pub(crate) samples: Vec<Sample<'a>>,
}

/// One line.
#[derive(Debug, PartialEq)]
pub(crate) struct Sample<'a> {
    /// The text after the family's name: `_bucket`, `_sum`, `_count` or nothing.
    pub(crate) suffix: &'a str,
    pub(crate) labels: Vec<(&'a str, String)>,
    pub(crate) value: &'a str,
}

/// The families of a page, each of which begins with its comments.
pub(crate) fn parse(page: &str) -> Vec<Family<'_>> {
    let mut families: Vec<Family<'_>> = Vec::new();
    for line in page.lines() {
        let Some(comment) = line.strip_prefix("# ") else {
            if let Some(family) = families.last_mut() {
                family.samples.extend(line.strip_prefix(family.name).and_then(sample));
            }
            continue;
        };
        let mut words = comment.splitn(3, ' ');
        let (Some(word), Some(name), Some(text)) = (words.next(), words.next(), words.next())
        else {
            continue;
        };
        if families.last().is_none_or(|family| family.name != name) {
            families.push(Family { name, ..Family::default() });
        }
        match (word, families.last_mut()) {
            ("HELP", Some(family)) => family.help = text,
            ("TYPE", Some(family)) => family.kind = text,
            _ => {}
        }
    }
    families
}

/// A line without its family's name.
fn sample(line: &str) -> Option<Sample<'_>> {
    let (suffix, mut rest) = line.split_at(line.find(['{', ' '])?);
    let mut labels = Vec::new();
    while let Some(pair) = rest.strip_prefix(['{', ',']) {
        let (name, quoted) = pair.split_once("=\"")?;
        let (value, after) = unquote(quoted)?;
        labels.push((name, value));
        rest = after;
    }
    Some(Sample { suffix, labels, value: rest.trim_start_matches(['}', ' ']) })
}

/// The text up to the closing quote, and what follows it.
fn unquote(text: &str) -> Option<(String, &str)> {
    let (mut value, mut chars) = (String::new(), text.chars());
    loop {
        value.push(match chars.next()? {
            '"' => return Some((value, chars.as_str())),
            '\\' => chars.next().map(|escaped| if escaped == 'n' { '\n' } else { escaped })?,
            other => other,
        });
    }
}
