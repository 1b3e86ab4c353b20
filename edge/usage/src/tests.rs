//! Tests of the public interface, and their shared helpers.

mod bedrock;
mod embeddings;
mod envoy;
mod formats;
mod framing;
mod model;
mod replay;
mod request;
mod vendors;

use bytes::Bytes;
use tollgate_core::response::{ResponseSelection, ResponseSummary, UsageFormat};

use crate::{BodyHead, Scanner};

const DELTA: &str = r#"{"choices":[{"delta":{"content":"a"}}],"usage":null}"#;
const USAGE: &str = r#"{"choices":[],"usage":{"prompt_tokens":7,"completion_tokens":5}}"#;

struct Case {
    selection: ResponseSelection,
    head: BodyHead<'static>,
    is_complete: bool,
}

impl Case {
    fn new(format: UsageFormat) -> Self {
        let selection = ResponseSelection { usage: Some(format), ..ResponseSelection::default() };
        Self { selection, head: BodyHead::default(), is_complete: true }
    }

    fn aborted(format: UsageFormat) -> Self {
        Self { is_complete: false, ..Self::new(format) }
    }

    fn hiding() -> Self {
        let head = BodyHead { hides_usage_event: true, ..BodyHead::default() };
        Self { head, ..Self::new(UsageFormat::OpenAiChat) }
    }

    fn scanner(&self) -> Scanner {
        Scanner::new(&self.selection, &self.head)
    }

    fn run<'a>(&self, chunks: impl IntoIterator<Item = &'a [u8]>) -> (ResponseSummary, Vec<u8>) {
        let (mut scanner, mut output) = (self.scanner(), Vec::new());
        for chunk in chunks {
            output.extend_from_slice(&scanner.scan(Bytes::copy_from_slice(chunk)));
        }
        output.extend_from_slice(&scanner.flush());
        assert!(scanner.flush().is_empty());
        let mut summary = ResponseSummary { is_complete: self.is_complete, ..Default::default() };
        scanner.finish(&mut summary);
        (summary, output)
    }

    /// The result, which must be the same wherever the body is split.
    fn run_splits(&self, body: impl AsRef<[u8]>) -> (ResponseSummary, Vec<u8>) {
        let body = body.as_ref();
        let result = self.run(body.chunks(1));
        for at in 0..body.len() {
            assert_eq!(self.run([&body[..at], &[], &body[at..]]), result, "split at {at}");
        }
        result
    }

    fn tokens(&self, body: impl AsRef<[u8]>) -> Option<(u64, u64, bool)> {
        tokens(&self.run_splits(body).0)
    }
}

/// Input, output, and whether they are final.
fn tokens(summary: &ResponseSummary) -> Option<(u64, u64, bool)> {
    summary.usage.as_ref().map(|usage| (usage.input, usage.output, usage.is_final))
}

fn events(data: &[&str]) -> String {
    data.iter().flat_map(|data| ["data: ", data, "\n\n"]).collect()
}
