//! Gemini's embeddings, in the forms that `google-genai` reads.

use tollgate_core::response::UsageFormat::{Gemini, GeminiEmbeddings};

use super::Case;

const STATISTICS: &str = r#"{"values":[0.1,-2e-3],"statistics":{"token_count":6.0}}"#;

#[test]
fn every_method_reports_its_input() {
    let metadata = r#""usageMetadata":{"promptTokenCount":12}"#;
    for body in [
        format!(r#"{{"embedding":{{"values":[0.1]}},{metadata}}}"#),
        format!(r#"{{"embeddings":[{{"values":[0.1]}},{{"values":[0.2]}}],{metadata}}}"#),
        format!(r#"{{"embeddings":[{STATISTICS},{STATISTICS}],{metadata}}}"#),
        format!(
            r#"{{"predictions":[{{"embeddings":{STATISTICS}}},{{"embeddings":{STATISTICS}}}]}}"#
        ),
    ] {
        for format in [GeminiEmbeddings, Gemini] {
            assert_eq!(Case::new(format).tokens(&body), Some((12, 0, true)), "{body}");
        }
    }
}

#[test]
fn aborted_batch_is_not_final() {
    let body = format!(r#"{{"predictions":[{{"embeddings":{STATISTICS}}},{{"embeddings":{{"val"#);
    assert_eq!(Case::aborted(GeminiEmbeddings).tokens(body), Some((6, 0, false)));
    assert_eq!(Case::new(GeminiEmbeddings).tokens(r#"{"embedding":{"values":[1]}}"#), None);
}
