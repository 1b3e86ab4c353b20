//! Reads an enum's method as a table: the cases of its `match`, with their variants' doc comments.

use anyhow::{Context as _, Result};
use syn::spanned::Spanned;
use syn::visit::{self, Visit};

use super::source::{Source, without_whitespace};

/// A method of an enum.
pub(super) struct Method<'a> {
    pub(super) source: &'a Source,
    /// The body, without whitespace.
    pub(super) body: String,
    pub(super) cases: Vec<Case>,
}

/// One alternative of a `match` arm.
pub(super) struct Case {
    /// The line on which the arm starts.
    pub(super) line: usize,
    /// Without whitespace.
    pub(super) pattern: String,
    /// The arm's expression, without braces.
    pub(super) value: String,
    /// The doc comment of the variant in `pattern`.
    pub(super) doc: String,
}

impl<'a> Method<'a> {
    /// Reads the method `name`, written as `Type::method`.
    pub(super) fn read(source: &'a Source, name: &str) -> Result<Self> {
        let (owner, method) = name.split_once("::").context("expected `Type::method`")?;
        let file: syn::File = syn::parse2(source.tokens.clone())
            .map_err(|error| source.error(error.span().start().line, "fix the syntax"))?;
        let mut reader = Reader { owner, method, ..Reader::default() };
        reader.visit_file(&file);
        let Reader { body, mut cases, variants, .. } = reader;
        if body.is_empty() {
            return Err(source.error(1, &format!("`{name}` is gone: update xtask/src/reference")));
        }
        for case in &mut cases {
            let variant = case.pattern.trim_start_matches("Self::").split(['(', '{']).next();
            let found = variants.iter().find(|(name, _)| Some(name.as_str()) == variant);
            case.doc = found.map(|(_, doc)| doc.clone()).unwrap_or_default();
        }
        Ok(Self { source, body, cases })
    }

    /// The value of the case with this pattern, or else of the wildcard.
    pub(super) fn value(&self, pattern: &str) -> Result<&str> {
        let found = self.cases.iter().find(|case| case.pattern == pattern || case.pattern == "_");
        found.map(|case| case.value.as_str()).ok_or_else(|| {
            let message = format!("no arm is `{pattern}`: write it the same way in each `match`");
            self.source.error(self.cases.first().map_or(1, |case| case.line), &message)
        })
    }
}

impl Case {
    /// The value, if it is a string literal.
    pub(super) fn literal(&self) -> Option<&str> {
        self.value.strip_prefix('"')?.strip_suffix('"')
    }
}

#[derive(Default)]
struct Reader<'a> {
    owner: &'a str,
    method: &'a str,
    body: String,
    cases: Vec<Case>,
    /// Names and doc comments.
    variants: Vec<(String, String)>,
}

impl Visit<'_> for Reader<'_> {
    fn visit_item_enum(&mut self, item: &syn::ItemEnum) {
        if item.ident == self.owner {
            let variants = item.variants.iter();
            self.variants = variants.map(|one| (one.ident.to_string(), doc(&one.attrs))).collect();
        }
    }

    fn visit_item_fn(&mut self, _: &syn::ItemFn) {}

    fn visit_item_impl(&mut self, item: &syn::ItemImpl) {
        if text(&item.self_ty) == self.owner {
            visit::visit_item_impl(self, item);
        }
    }

    fn visit_impl_item_fn(&mut self, item: &syn::ImplItemFn) {
        if item.sig.ident == self.method {
            self.body = without_whitespace(&text(&item.block));
            visit::visit_impl_item_fn(self, item);
        }
    }

    fn visit_arm(&mut self, arm: &syn::Arm) {
        let line = arm.pat.span().start().line;
        let value = text(&arm.body).trim_matches(['{', '}']).trim().to_owned();
        for pattern in without_whitespace(&text(&arm.pat)).split('|') {
            let (pattern, value) = (pattern.to_owned(), value.clone());
            self.cases.push(Case { line, pattern, value, doc: String::new() });
        }
    }
}

fn text(node: &impl Spanned) -> String {
    node.span().source_text().unwrap_or_default()
}

fn doc(attributes: &[syn::Attribute]) -> String {
    let line = |attribute: &syn::Attribute| match &attribute.meta.require_name_value().ok()?.value {
        syn::Expr::Lit(syn::ExprLit { lit: syn::Lit::Str(text), .. }) => Some(text.value()),
        _ => None,
    };
    let docs = attributes.iter().filter(|attribute| attribute.path().is_ident("doc"));
    docs.filter_map(line).collect::<String>().trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::super::source::Sources;
    use super::Method;

    const TEXT: &str = "enum E {\n/// One\n/// more.\nA(u8), B }\nimpl E {\n\
                        fn f() { match e {\nSelf::A(_) | Self::B => { \"a b\" } } }\n\
                        fn g() { match e { Self::B => 1, _ => 2 } } }";

    #[test]
    fn cases_have_values_and_docs() {
        let sources = Sources::of("a.rs", TEXT);
        let method = Method::read(sources.file("a.rs").unwrap(), "E::f").unwrap();
        let cases: Vec<_> = method.cases.iter().map(|c| (c.line, c.literal(), &*c.doc)).collect();
        assert_eq!(cases, [(7, Some("a b"), "One more."), (7, Some("a b"), "")]);
    }

    #[test]
    fn unlisted_pattern_needs_a_wildcard() {
        let sources = Sources::of("a.rs", TEXT);
        let read = |name| Method::read(sources.file("a.rs").unwrap(), name).unwrap();
        assert_eq!(read("E::g").value("Self::C").unwrap(), "2");
        let error = read("E::f").value("Self::C").unwrap_err().to_string();
        assert!(error.starts_with("a.rs:7: no arm is `Self::C`"), "{error}");
    }

    #[test]
    fn missing_method_is_an_error() {
        let sources = Sources::of("a.rs", TEXT);
        let error = Method::read(sources.file("a.rs").unwrap(), "F::f").err().unwrap();
        assert!(error.to_string().contains("`F::f` is gone"));
    }
}
