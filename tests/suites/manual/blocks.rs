//! The fenced blocks of README.md and of the pages under docs/, and what each is for.

use std::fs;
use std::path::Path;

/// Precedes a block that cannot run on one machine, and gives the reason.
const NOT_RUN: &str = "<!-- not run: ";

/// What only other products' YAML has: Envoy's, Kubernetes' and Traefik's.
const FOREIGN: [&str; 3] = ["\"@type\":", "apiVersion:", "forwardAuth:"];

/// A fenced block.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Block {
    /// The page and its line.
    pub(super) at: String,
    pub(super) text: String,
    language: String,
    is_run: bool,
}

/// A command, and the lines that the page shows below it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Command<'a> {
    pub(super) text: String,
    pub(super) expected: Vec<&'a str>,
}

/// The blocks of each page.
pub(super) fn pages() -> anyhow::Result<Vec<Vec<Block>>> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut files = vec![root.join("README.md")];
    for entry in fs::read_dir(root.join("docs"))? {
        files.push(entry?.path());
    }
    files.retain(|file| file.extension().is_some_and(|extension| extension == "md"));
    files.sort();
    let mut pages = Vec::new();
    for file in files {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        pages.push(read(&name, &fs::read_to_string(&file)?));
    }
    Ok(pages)
}

fn read(page: &str, text: &str) -> Vec<Block> {
    let (mut blocks, mut open, mut before, mut indent) = (Vec::new(), None::<Block>, "", 0);
    for (number, line) in (1..).zip(text.lines()) {
        let Some(language) = line.trim_start().strip_prefix("```") else {
            if let Some(block) = &mut open {
                block.text.push_str(line.get(indent..).unwrap_or_default());
                block.text.push('\n');
            }
            before = line.trim_start();
            continue;
        };
        if let Some(block) = open.take() {
            blocks.push(block);
            before = "";
            continue;
        }
        indent = line.len() - line.trim_start().len();
        let (at, language) = (format!("{page}:{number}"), language.trim().to_owned());
        let is_run = !before.starts_with(NOT_RUN);
        open = Some(Block { at, text: String::new(), language, is_run });
    }
    blocks
}

impl Block {
    /// A part of `tollgate.yaml`, or a rate-limit file.
    pub(super) fn is_configuration(&self) -> bool {
        self.language == "yaml"
            && self.is_run
            && !FOREIGN.iter().any(|foreign| self.text.contains(foreign))
    }

    pub(super) fn is_limit_file(&self) -> bool {
        self.text.lines().any(|line| line.starts_with("domain:"))
    }

    /// The commands to run: those behind `$`, or the whole block as a script.
    pub(super) fn commands(&self) -> Vec<Command<'_>> {
        let is_session = self.text.starts_with("$ ");
        let is_script = ["console", "sh", "bash", "shell"].contains(&&*self.language);
        if !self.is_run || !(is_session || is_script) {
            return Vec::new();
        }
        if !is_session {
            return vec![Command { text: self.text.trim_end().to_owned(), expected: Vec::new() }];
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

/// A number, a time or an id, which differ from run to run.
fn is_wildcard(word: &str) -> bool {
    word.contains(|letter: char| letter.is_ascii_digit() || letter == '…')
}

#[test]
fn only_a_reason_skips_a_block() {
    let text =
        "```console\n$ a \\\n  b\nshown\n```\n<!-- not run: takes Kubernetes -->\n```sh\nc\n```\n
- d\n\n  ```yaml\n  e:\n    f: 1\n  ```\n";
    let blocks = read("page.md", text);
    let commands: Vec<_> = blocks.iter().flat_map(Block::commands).collect();
    assert_eq!(commands, [Command { text: "a \\\n  b".into(), expected: vec!["shown"] }]);
    assert!(blocks[2].is_configuration(), "{blocks:?}");
    assert_eq!((&*blocks[2].at, &*blocks[2].text), ("page.md:13", "e:\n  f: 1\n"));
}

#[test]
fn numbers_and_ids_may_differ() {
    let expected = vec!["made  4gKq0wYtRb  in 3d 4h", "", "tg_…"];
    let command = Command { text: String::new(), expected };
    assert_eq!(command.first_missing("warning\nmade  abc  in 1h\ntg_x\n"), None);
    assert_eq!(
        command.first_missing("made  abc  for 1h\ntg_x\n"),
        Some("made  4gKq0wYtRb  in 3d 4h")
    );
    assert_eq!(command.first_missing("tg_x\nmade  abc  in 1h\n"), Some("tg_…"));
}
