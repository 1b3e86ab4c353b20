//! Writes a template's values into a URL. The client's bytes stay the same, also if they are not
//! UTF-8.

use percent_encoding::{AsciiSet, percent_decode_str, percent_encode};

use super::{Piece, TemplateVars, TextTemplate};
use crate::rewrite::ENCODED;

/// Encodes all but what may stand in a path segment (RFC 3986 §3.3). Some servers give `;` a meaning.
const SEGMENT: &AsciiSet = &ENCODED
    .remove(b'!')
    .remove(b'$')
    .remove(b'&')
    .remove(b'\'')
    .remove(b'(')
    .remove(b')')
    .remove(b'*')
    .remove(b'+')
    .remove(b',')
    .remove(b'=')
    .remove(b':')
    .remove(b'@');

/// The bytes to escape in a segment that is percent-encoded already.
const ENCODED_SEGMENT: &AsciiSet = &SEGMENT.remove(b'%');

impl Piece {
    /// The values, encoded for a query: none if the request lacks the value, and several if the
    /// client repeats a parameter.
    pub(crate) fn query_values(&self, vars: &TemplateVars<'_>) -> Vec<String> {
        self.encoded_values(vars, ENCODED)
    }

    /// Like [`Piece::query_values`], for a path segment.
    pub(crate) fn segment_values(&self, vars: &TemplateVars<'_>) -> Vec<String> {
        let Self::Decoded(name) = self else { return self.encoded_values(vars, SEGMENT) };
        // As in a forwarded path, `+` and `%2B` stay distinct.
        let sent = vars.ctx.matches.path.capture_forwarded(name, vars.ctx.path);
        sent.iter().map(|sent| percent_encode(sent.as_bytes(), ENCODED_SEGMENT).collect()).collect()
    }

    fn encoded_values(&self, vars: &TemplateVars<'_>, set: &'static AsciiSet) -> Vec<String> {
        let encode = |bytes: &[u8]| percent_encode(bytes, set).collect::<String>();
        let reencode = |text: &str| encode(&percent_decode_str(text).collect::<Vec<_>>());
        let ctx = vars.ctx;
        match self {
            Self::Query(name) => {
                vars.parameters(name).map(|sent| reencode(&sent.replace('+', " "))).collect()
            }
            Self::Decoded(name) => ctx
                .matches
                .path
                .capture(name, ctx.path.matched())
                .into_iter()
                .map(reencode)
                .collect(),
            _ => self.value(vars).iter().map(|text| encode(text.as_bytes())).collect(),
        }
    }
}

impl TextTemplate {
    /// Renders the template as one query value; `None` if a value is missing.
    pub(crate) fn render_encoded(&self, vars: &TemplateVars<'_>) -> Option<String> {
        self.0.iter().map(|piece| piece.query_values(vars).into_iter().next()).collect()
    }
}
