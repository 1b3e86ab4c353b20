//! An index of one Markdown page: its anchors, links and prose, with line numbers.

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

use super::code::Located;

/// Stands for a code span in prose: one word, to which no rule applies.
const CODE: &str = "CODE";

/// The index of one page.
#[derive(Default)]
pub(super) struct Markdown {
    /// The anchor of each heading, as GitHub derives it.
    pub(super) anchors: Vec<String>,
    /// The targets of links and images.
    pub(super) links: Vec<Located>,
    /// Paragraphs, list items and headings.
    pub(super) paragraphs: Vec<Located>,
    pub(super) cells: Vec<Located>,
}

impl Markdown {
    pub(super) fn new(source: &str) -> Self {
        let starts: Vec<_> = source.match_indices('\n').map(|(at, _)| at).collect();
        let mut page = Self::default();
        // The open block, as prose and with its code spans.
        let (mut prose, mut literal) = (Located { text: String::new(), line: 1 }, String::new());
        for (event, range) in Parser::new_ext(source, Options::ENABLE_TABLES).into_offset_iter() {
            let line = starts.partition_point(|start| *start < range.start) + 1;
            let (text, shown) = match &event {
                Event::Text(text) => (&**text, &**text),
                Event::Code(text) => (CODE, &**text),
                Event::SoftBreak | Event::HardBreak => (" ", " "),
                Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => {
                    page.links.push(Located { text: dest_url.to_string(), line });
                    continue;
                }
                Event::Start(Tag::List(_) | Tag::CodeBlock(_))
                | Event::End(
                    TagEnd::Paragraph
                    | TagEnd::Item
                    | TagEnd::Heading(_)
                    | TagEnd::TableCell
                    | TagEnd::CodeBlock,
                ) => {
                    let block = Located { text: std::mem::take(&mut prose.text), line: prose.line };
                    page.close(&event, block, &std::mem::take(&mut literal));
                    continue;
                }
                _ => continue,
            };
            if prose.text.is_empty() {
                prose.line = line;
            }
            prose.text.push_str(text);
            literal.push_str(shown);
        }
        page
    }

    fn close(&mut self, event: &Event<'_>, block: Located, literal: &str) {
        match event {
            Event::End(TagEnd::CodeBlock) => {}
            Event::End(TagEnd::TableCell) => self.cells.push(block),
            Event::End(TagEnd::Heading(_)) => {
                self.add_anchor(literal);
                self.paragraphs.push(block);
            }
            _ => self.paragraphs.push(block),
        }
    }

    fn add_anchor(&mut self, heading: &str) {
        let is_kept = |c: &char| c.is_alphanumeric() || "-_".contains(*c);
        let base: String =
            heading.to_lowercase().replace(' ', "-").chars().filter(is_kept).collect();
        let numbered = (1..=self.anchors.len()).map(|number| format!("{base}-{number}"));
        let mut candidates = std::iter::once(base.clone()).chain(numbered);
        let anchor = candidates.find(|anchor| !self.anchors.contains(anchor));
        self.anchors.extend(anchor);
    }
}

#[cfg(test)]
mod tests {
    use super::Markdown;

    #[test]
    fn anchors_follow_the_github_rules() {
        let page = Markdown::new("# A b, c\n## `x.y_z[]`\n## A b c\n```sh\n# no\n```\n");
        assert_eq!(page.anchors, ["a-b-c", "xy_z", "a-b-c-1"]);
    }
}
