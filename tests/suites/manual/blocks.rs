//! The fenced blocks of every Markdown file, and what each is for.

use std::fs;
use std::path::{Path, PathBuf};

/// Precedes a block that cannot run on one machine, and gives the reason.
const NOT_RUN: &str = "<!-- not run: ";

/// Precedes the output of the script before it.
const OUTPUT: &str = "<!-- output -->";

/// Names the page whose examples come before this page's.
const CONTINUES: &str = "<!-- continues: ";

/// A Markdown file.
pub(super) struct Page {
    /// Relative to the repository's root.
    pub(super) path: PathBuf,
    pub(super) continues: Option<PathBuf>,
    pub(super) blocks: Vec<Block>,
}

/// A fenced block.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Block {
    /// The page and its line.
    pub(super) at: String,
    pub(super) text: String,
    pub(super) kind: Kind,
    /// The output that the page shows for a script.
    output: String,
}

/// A block's purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// `tollgate.yaml`, or a part that is valid by itself.
    Configuration,
    /// Sections that replace those of the running configuration.
    Edit,
    LimitFile,
    /// Tests of the configuration so far.
    Tests,
    Commands,
    /// Output, a doctest of the client crate, or a block with a reason not to run it.
    Skipped,
    Unknown,
}

impl Kind {
    fn new(language: &str, text: &str) -> Self {
        match language {
            "yaml" if text.starts_with("# in ") => Self::Edit,
            "yaml" if text.starts_with("# tollgate.test.yaml") => Self::Tests,
            "yaml" if text.lines().any(|line| line.starts_with("domain:")) => Self::LimitFile,
            "yaml" => Self::Configuration,
            "console" | "sh" => Self::Commands,
            "text" | "json" | "rust,no_run" => Self::Skipped,
            _ => Self::Unknown,
        }
    }
}

/// A command, and the lines that the page shows below it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Command<'a> {
    pub(super) text: String,
    pub(super) expected: Vec<&'a str>,
}

/// Every Markdown file of the repository.
pub(super) fn pages() -> anyhow::Result<Vec<Page>> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let (mut pages, mut directories) = (Vec::new(), vec![root.clone()]);
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            let (file, name) = (entry.path(), entry.file_name());
            // The commands in the pages of installed packages are not ours to run.
            let is_source = name != "target"
                && name != "node_modules"
                && !name.as_encoded_bytes().starts_with(b".");
            if entry.file_type()?.is_dir() && is_source {
                directories.push(file);
            } else if file.extension().is_some_and(|extension| extension == "md") {
                pages.push(read(file.strip_prefix(&root)?, &fs::read_to_string(&file)?));
            }
        }
    }
    pages.sort_by(|one, other| one.path.cmp(&other.path));
    Ok(pages)
}

fn read(path: &Path, source: &str) -> Page {
    let marker = source.lines().find_map(|line| line.strip_prefix(CONTINUES)?.strip_suffix(" -->"));
    let continues = marker.map(|name| path.with_file_name(name));
    let (mut blocks, mut lines, mut before) = (Vec::<Block>::new(), (1..).zip(source.lines()), "");
    while let Some((number, line)) = lines.next() {
        if let Some(language) = line.trim_start().strip_prefix("```") {
            let indent = line.len() - line.trim_start().len();
            let inside = lines.by_ref().take_while(|(_, line)| line.trim() != "```");
            let text: String = inside
                .flat_map(|(_, line)| [line.get(indent..).unwrap_or_default(), "\n"])
                .collect();
            if let (OUTPUT, Some(script)) = (before, blocks.last_mut()) {
                script.output.clone_from(&text);
            }
            let is_run = !before.starts_with(NOT_RUN);
            let kind = if is_run { Kind::new(language, &text) } else { Kind::Skipped };
            let at = format!("{}:{number}", path.display());
            blocks.push(Block { at, text, kind, output: String::new() });
        }
        before = line.trim_start();
    }
    Page { path: path.to_owned(), continues, blocks }
}

impl Block {
    /// The `tollgate.yaml` that a script writes.
    pub(super) fn written_config(&self) -> Option<&str> {
        let (_, rest) = self.text.split_once("cat > tollgate.yaml <<'EOF'\n")?;
        Some(rest.split_once("EOF\n")?.0)
    }

    /// The commands to run: those behind `$`, or the whole block as a script.
    pub(super) fn commands(&self) -> Vec<Command<'_>> {
        if !self.text.starts_with("$ ") {
            let expected = self.output.lines().collect();
            return vec![Command { text: self.text.trim_end().to_owned(), expected }];
        }
        let mut commands = Vec::<Command<'_>>::new();
        for line in self.text.lines() {
            match (line.strip_prefix("$ "), commands.last_mut()) {
                (None, Some(last)) if last.text.ends_with('\\') => {
                    last.text.push('\n');
                    last.text.push_str(line);
                }
                (None, Some(last)) => last.expected.push(line),
                (command, _) => {
                    let text = command.unwrap_or(line).to_owned();
                    commands.push(Command { text, expected: Vec::new() });
                }
            }
        }
        commands
    }
}

impl Command<'_> {
    /// The first line that the page shows and that was not printed, in this order.
    pub(super) fn first_missing(&self, printed: &str) -> Option<&str> {
        let mut printed = printed.lines();
        let mut expected = self.expected.iter().copied().filter(|line| !line.is_empty());
        expected.find(|expected| {
            let mut expected: Vec<_> = expected.split_whitespace().collect();
            expected.dedup_by(|next, last| is_wildcard(next) && is_wildcard(last));
            !printed
                .any(|line| words_match(&expected, &line.split_whitespace().collect::<Vec<_>>()))
        })
    }
}

/// Whether the words match, where a wildcard matches one or more.
fn words_match(expected: &[&str], printed: &[&str]) -> bool {
    let ([word, words @ ..], [other, others @ ..]) = (expected, printed) else {
        return expected.is_empty() && printed.is_empty();
    };
    (is_wildcard(word) && words_match(expected, others))
        || ((is_wildcard(word) || word == other) && words_match(words, others))
}

/// Stands for a time or an ID, which differ from run to run.
fn is_wildcard(word: &str) -> bool {
    word.contains('…')
}

#[test]
fn only_a_reason_skips_a_block() {
    let text =
        "```console\n$ a \\\n  b\nshown\n```\n<!-- not run: needs Kubernetes -->\n```sh\nc\n```\n
- d\n\n  ```yaml\n  e:\n    f: 1\n  ```\n```nginx\n```\n";
    let blocks = read(Path::new("page.md"), text).blocks;
    let kinds: Vec<_> = blocks.iter().map(|block| block.kind).collect();
    assert_eq!(kinds, [Kind::Commands, Kind::Skipped, Kind::Configuration, Kind::Unknown]);
    let command = Command { text: "a \\\n  b".into(), expected: vec!["shown"] };
    assert_eq!(blocks[0].commands(), [command]);
    assert_eq!((&*blocks[2].at, &*blocks[2].text), ("page.md:13", "e:\n  f: 1\n"));
}

#[test]
fn only_an_ellipsis_matches_anything() {
    let command = Command { text: String::new(), expected: vec!["429  in …", "", "tg_…"] };
    assert_eq!(command.first_missing("warning\n429 in 3d 4h\ntg_x\n"), None);
    assert_eq!(command.first_missing("200 in 1h\ntg_x\n"), Some("429  in …"));
    assert_eq!(command.first_missing("tg_x\n429 in 1h\n"), Some("tg_…"));
}
