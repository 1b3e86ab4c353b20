//! A route's header edits, always in this order: remove, rename, set, add.

use http::header::{CONTENT_LENGTH, HOST, HeaderMap, HeaderName, TRAILER};

use super::{hop_by_hop, remove_if};
use crate::request_context::RequestContext;
use crate::template::{HeaderTemplate, Piece, TemplateVars};

/// Changes to the headers of a request or of a response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeaderEdits {
    /// Headers to remove.
    pub remove: Vec<HeaderName>,
    /// Headers to rename, overwriting any of the new name.
    pub rename: Vec<(HeaderName, HeaderName)>,
    /// Headers to overwrite.
    pub set: Vec<(HeaderName, HeaderTemplate)>,
    /// Headers to append.
    pub add: Vec<(HeaderName, HeaderTemplate)>,
}

impl HeaderEdits {
    /// Whether routes may not edit this header: framing and connection headers belong to the
    /// message's writer.
    pub fn is_protected(name: &HeaderName) -> bool {
        let name = name.as_str().replace('_', "-");
        [HOST, CONTENT_LENGTH, TRAILER].iter().any(|own| own == &*name)
            || hop_by_hop::is_hop_by_hop(&name)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.remove.is_empty()
            && self.rename.is_empty()
            && self.set.is_empty()
            && self.add.is_empty()
    }

    /// The headers that these edits give a value.
    pub(crate) fn written(&self) -> impl Iterator<Item = &HeaderName> {
        let values = self.set.iter().chain(&self.add).map(|(name, _)| name);
        values.chain(self.rename.iter().map(|(_, to)| to))
    }

    /// The text and the variables of the values that these edits write.
    pub(crate) fn pieces(&self) -> impl Iterator<Item = &Piece> {
        self.set.iter().chain(&self.add).flat_map(|(_, value)| value.pieces())
    }

    /// Whether an edit inserts a value that identifies the caller.
    pub(crate) fn is_personal(&self) -> bool {
        self.set.iter().chain(&self.add).any(|(_, value)| value.is_personal())
    }

    /// Edits a request. Also removes the client's other spellings of the edited names: PHP and other
    /// CGI servers read `x.debug` as `x-debug`.
    pub(crate) fn apply_to_request(&self, headers: &mut HeaderMap, vars: &TemplateVars<'_>) {
        remove_if(headers, |sent| {
            let renamed = self.rename.iter().map(|(from, _)| from);
            let mut edited = self.remove.iter().chain(renamed).chain(self.written());
            edited.any(|name| is_other_spelling(sent, name.as_str()))
                && !self.rename.iter().any(|(from, _)| from == sent)
        });
        self.apply(headers, vars);
    }

    pub(crate) fn apply(&self, headers: &mut HeaderMap, vars: &TemplateVars<'_>) {
        for name in &self.remove {
            headers.remove(name);
        }
        for (from, to) in &self.rename {
            let values: Vec<_> = headers.get_all(from).iter().cloned().collect();
            if !values.is_empty() {
                headers.remove(from);
                headers.remove(to);
                headers.extend(values.into_iter().map(|value| (to.clone(), value)));
            }
        }
        for (name, value) in &self.set {
            headers.insert(name, value.render(vars));
        }
        for (name, value) in &self.add {
            headers.append(name, value.render(vars));
        }
    }

    /// Writes its own values of the `stripped` headers again. An upstream often expects its secret
    /// in the header in which the client sent a credential.
    #[inline]
    pub(crate) fn restore(
        &self,
        stripped: &[HeaderName],
        headers: &mut HeaderMap,
        ctx: &RequestContext<'_>,
    ) {
        for (name, value) in self.set.iter().chain(&self.add) {
            if stripped.contains(name) {
                headers.append(name, value.render(&TemplateVars::new(ctx)));
            }
        }
    }
}

/// Whether two lower-case names differ, but only in their punctuation.
pub(crate) fn is_other_spelling(sent: &str, name: &str) -> bool {
    let fold = |byte: u8| if byte.is_ascii_alphanumeric() { byte } else { b'-' };
    sent.len() == name.len() && sent != name && sent.bytes().map(fold).eq(name.bytes().map(fold))
}
