//! Checks the part of the manual's five rules (CONTRIBUTING.md) that a program can: vague words,
//! sentences that start with a free relative, and overlong sentences and table cells.

use super::Finding;
use super::markdown::Markdown;
use super::tree::Tree;

const CELL_WORDS_MAX: usize = 25;
const SENTENCE_WORDS_MAX: usize = 35;

/// Each group of vague words, with the advice for it.
const VAGUE: [(&str, &str); 4] = [
    (
        "whoever, whatever, whichever, somebody, anybody, nobody, everybody",
        "name the client, caller, node or setting",
    ),
    (
        "say, says, said, tell, tells, told, ask, asks, asked, wants, bears, believed, heeded, \
         vouch, vouches, vouched, outlast, outlasts",
        "use a standard verb, such as send, return, call, report, trust or survive",
    ),
    (
        "gives up, given up, go on, goes on, takes back, taken back, takes away, taken away",
        "use a standard verb, such as evict, continue, revoke, roll back or remove",
    ),
    (
        "seldom, for ever, in the clear, node alone, edge alone, edge apart, signed token, \
         signed tokens",
        "use the field's term, such as throttled, plaintext, single node, standalone edge or JWT",
    ),
];

const FREE_RELATIVES: [&str; 4] = ["What", "Who", "Whose", "Which"];

/// Reports violations in every Markdown file.
pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in tree.pages() {
        let page = Markdown::new(&file.text);
        for block in page.paragraphs.iter().chain(&page.cells) {
            let problems = sentences(&block.text).flat_map(sentence_problems);
            findings.extend(problems.map(|text| Finding::new(&file.path, block.line, text)));
        }
        for cell in &page.cells {
            let count = words(&cell.text).count();
            if count > CELL_WORDS_MAX {
                let text = format!("a cell has {count} words, at most {CELL_WORDS_MAX}: split it");
                findings.push(Finding::new(&file.path, cell.line, text));
            }
        }
    }
    findings
}

fn sentences(text: &str) -> impl Iterator<Item = &str> {
    text.split_inclusive(". ").flat_map(|text| text.split_inclusive("? ")).map(str::trim)
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    let words =
        text.split_whitespace().map(|word| word.trim_matches(|c: char| !c.is_alphanumeric()));
    words.filter(|word| !word.is_empty())
}

fn sentence_problems(sentence: &str) -> Vec<String> {
    let words: Vec<_> = words(sentence).collect();
    let padded = format!(" {} ", words.join(" ").to_lowercase());
    let mut problems = Vec::new();
    for (group, advice) in VAGUE {
        let found = group.split(", ").filter(|vague| padded.contains(&format!(" {vague} ")));
        problems.extend(found.map(|vague| format!("\"{vague}\": {advice}")));
    }
    let first = words.first().filter(|first| FREE_RELATIVES.contains(first));
    if let Some(first) = first.filter(|_| !sentence.ends_with('?')) {
        problems.push(format!("a sentence starts with \"{first}\": start with its subject"));
    }
    if words.len() > SENTENCE_WORDS_MAX {
        let count = words.len();
        problems
            .push(format!("a sentence has {count} words, at most {SENTENCE_WORDS_MAX}: split it"));
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::tidy::tree::{SourceFile, Tree};

    fn lines(text: &str) -> Vec<usize> {
        let files = vec![SourceFile::new("docs/a.md", text.to_owned())];
        check(&Tree { files }).into_iter().map(|finding| finding.line).collect()
    }

    #[test]
    fn vague_words_are_reported_outside_code() {
        let text = "Nobody calls.\n\n- It goes\n  on.\n\nA task `told`.\n\n```\nwhoever\n```\n";
        assert_eq!(lines(text), [1, 3]);
    }

    #[test]
    fn only_questions_start_with_what() {
        assert_eq!(lines("Who calls? A proxy.\n\nIt counts. What is left stays.\n"), [3]);
    }

    #[test]
    fn long_cells_and_sentences_are_reported() {
        let text = |cell: usize, sentence: usize| {
            format!("{}.\n\n| a |\n|---|\n| {} |\n", "w ".repeat(sentence), "w. ".repeat(cell))
        };
        assert_eq!((lines(&text(25, 35)), lines(&text(26, 36))), (vec![], vec![1, 5]));
    }
}
