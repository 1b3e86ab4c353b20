//! Respells a request as expressions spell it.
//!
//! `/Admin` evades `!request.path.startsWith('/admin')`. Lower-casing the whole path would break a
//! comparison with a user's ID, so only the text that an expression names is replaced.

use tollgate_core::lenient_name::is_read_as;
use tollgate_core::query::{Parameter, Syntax, decode, parameters, values_read_as};
use tollgate_core::route::Spellings;

use super::Policy;
use super::binding::Selection;
use super::variables::Table;

/// The other letters that Java and .NET compare as equal to ASCII ones.
const FOLDED: [(&str, &str); 4] =
    [("%C4%B0", "I"), ("%C4%B1", "I"), ("%C5%BF", "S"), ("%E2%84%AA", "K")];

/// The parts of a request that some expressions name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Terms {
    pub(crate) reads_method: bool,
    /// Whether an expression reads the method, and does not name `HEAD`.
    pub(crate) overlooks_head: bool,
    /// The literals that may be methods.
    pub(crate) methods: Vec<Box<str>>,
    pub(crate) reads_mcp_header: bool,
    /// The parts of paths in literals and patterns, the shortest first.
    fragments: Vec<Box<str>>,
    /// The fragments that are compared with the end of the path.
    endings: Vec<Box<str>>,
    parameters: Vec<Box<str>>,
    /// The literals that may be values of the parameters.
    values: Vec<Box<str>>,
    /// Whether an expression reads only the first value of a parameter.
    reads_first_value: bool,
}

impl Policy {
    /// The request headers that the expression reads; `None` if it can read any.
    pub fn header_names(&self) -> Option<&[Box<str>]> {
        let selection = self.bound.selection(Table::Headers);
        (*selection != Selection::All).then(|| selection.names())
    }

    /// Whether the expression reads this variable.
    pub(crate) fn reads(&self, variable: &str) -> bool {
        self.bound.variables.contains(variable)
    }

    /// The variables that the expression reads.
    pub(crate) fn variables(&self) -> impl Iterator<Item = &str> {
        self.bound.variables.iter().map(String::as_str)
    }

    /// Whether the expression reads `identity.labels`.
    pub fn reads_labels(&self) -> bool {
        self.reads(Table::Labels.name())
    }

    /// The parts of a request that this expression alone names.
    pub(crate) fn terms(&self) -> &Terms {
        self.terms.get_or_init(|| Box::new(Terms::new([self].into_iter())))
    }
}

impl Terms {
    pub(crate) fn new<'a>(policies: impl Iterator<Item = &'a Policy>) -> Self {
        let mut terms = Self::default();
        for Policy { bound, source, .. } in policies {
            let texts = || bound.texts.iter();
            let calls = |function: &str| bound.string_functions.contains(function);
            if bound.variables.contains("request.method") {
                terms.reads_method = true;
                terms.overlooks_head |= !texts().any(|text| text.contains("HEAD"));
                let is_letter = |c: char| {
                    c.is_ascii_uppercase() || c.is_ascii_lowercase() && calls("lowerAscii")
                };
                let words = texts().flat_map(|text| text.split(|c: char| !is_letter(c)));
                let words = words.filter(|word| word.len() > 2);
                terms.methods.extend(words.map(|word| word.to_ascii_uppercase().into()));
            }
            let headers = bound.selection(Table::Headers).names();
            terms.reads_mcp_header |= headers.iter().any(|name| name.starts_with("mcp-"));
            let parameters = bound.selection(Table::Query).names();
            terms.reads_first_value |= !parameters.is_empty() && source.contains("[0]");
            terms.values.extend(texts().filter(|_| !parameters.is_empty()).cloned());
            terms.parameters.extend_from_slice(parameters);
            if bound.variables.contains("request.path") {
                // Beside paths, a literal without punctuation is a role or a method, unless the
                // expression cuts the path into pieces.
                let is_path = |text: &str| text.contains(['/', '.']);
                let has_paths = texts().any(|text| is_path(text));
                let cuts_path = ["split", "substring", "replace"].into_iter().any(calls);
                for text in texts().filter(|text| is_path(text) || !has_paths || cuts_path) {
                    terms.add_fragments(text);
                }
            }
        }
        terms.fragments.sort_by_key(|fragment| fragment.len());
        terms
    }

    fn add_fragments(&mut self, text: &str) {
        let outside_classes = text.split('[').filter_map(|part| part.rsplit(']').next());
        let mut text = Vec::from_iter(outside_classes).join("*");
        for wildcard in [".*", ".+", r"\d", r"\w", "(?i)", "(?:"] {
            text = text.replace(wildcard, "*");
        }
        let is_syntax = |letter: char| !letter.is_ascii_alphanumeric() && !"/.-_:".contains(letter);
        for piece in text.replace('\\', "").split_inclusive(is_syntax) {
            let fragment = piece.trim_end_matches(is_syntax);
            if !fragment.contains(|letter: char| letter.is_ascii_alphabetic()) {
                continue;
            }
            self.fragments.push(fragment.into());
            let is_last = fragment == piece
                || piece.ends_with('$')
                || piece.ends_with(['|', ')']) && text.ends_with(")$");
            self.endings.extend(is_last.then(|| fragment.into()));
        }
    }

    /// Whether anything but the method has other spellings.
    pub(crate) fn has_spellings(&self) -> bool {
        self.reads_mcp_header || !self.fragments.is_empty() || !self.parameters.is_empty()
    }

    /// The other targets that an upstream may take this one for, and that the expressions name.
    pub(crate) fn respell(&self, path: &str, query: &str, spellings: Spellings) -> Vec<String> {
        let queries = self.other_queries(query, spellings);
        let mut targets: Vec<_> = queries.iter().map(|query| format!("{path}?{query}")).collect();
        if self.fragments.is_empty() {
            return targets;
        }
        for stem in spellings.stems(path) {
            let is_directory =
                |it: &str| it.strip_suffix('/').is_some_and(|it| it.eq_ignore_ascii_case(&stem));
            let directory =
                self.fragments.iter().find(|it| spellings.path_suffixes && is_directory(it));
            targets.extend(directory.filter(|it| ***it != *path).map(|it| format!("{it}?{query}")));
            let recased = self.recase(&stem).filter(|_| !spellings.is_case_sensitive);
            let other = recased.as_deref().unwrap_or(&stem);
            // `/public/` stays as it is for `startsWith('/public/')`.
            let is_cut = stem.len() < path.len() && path.starts_with(&*stem);
            let is_named = !is_cut || self.endings.iter().any(|end| other.ends_with(&**end));
            if other != path && is_named {
                let all = queries.iter().map(String::as_str).chain([query]);
                targets.extend(all.map(|query| format!("{other}?{query}")));
            }
        }
        targets
    }

    /// `None` if the path has each fragment exactly, or not at all.
    fn recase(&self, path: &str) -> Option<String> {
        let mut path = path.to_owned();
        if path.contains('%') {
            path = FOLDED.iter().fold(path, |path, (letter, ascii)| path.replace(letter, ascii));
        }
        let mut has_changed = false;
        for fragment in &self.fragments {
            let is_letter =
                |at: usize| path.as_bytes().get(at).is_some_and(u8::is_ascii_alphabetic);
            // Within a word that does not begin the path, it is a part of somebody's ID.
            let splits_word = |at: usize| is_letter(at - 1) && is_letter(at);
            let is_at = |at: &usize| {
                let end = at + fragment.len();
                path.get(*at..end).is_some_and(|part| part.eq_ignore_ascii_case(fragment))
                    && (*at <= 1 || !splits_word(*at) && !splits_word(end))
            };
            let first = (0..path.len()).find(is_at);
            let last = path.len().checked_sub(fragment.len()).filter(is_at);
            for at in first.into_iter().chain(last) {
                has_changed |= !path[at..].starts_with(&**fragment);
                path.replace_range(at..at + fragment.len(), fragment);
            }
        }
        has_changed.then_some(path)
    }

    /// The query with the expressions' spelling of its parameters, and with the last values first.
    fn other_queries(&self, query: &str, spellings: Spellings) -> Vec<String> {
        if self.parameters.is_empty() {
            return Vec::new();
        }
        let rename = |Parameter { name, value, .. }: Parameter<'_>| {
            let name = decode(name);
            let alike = self.parameters.iter().find(|own| is_read_as(&name, own))?;
            let own_name = self.parameters.iter().find(|own| ***own == *name).unwrap_or(alike);
            let decoded = decode(value);
            let is_exact =
                spellings.is_case_sensitive || self.values.iter().any(|own| **own == *decoded);
            let recased =
                self.values.iter().find(|own| !is_exact && own.eq_ignore_ascii_case(&decoded));
            let own_value = recased.map_or(value, |own| own);
            (**own_name != *name || recased.is_some()).then(|| format!("{own_name}={own_value}"))
        };
        let sent = || parameters(query, Syntax::Strict);
        let pairs =
            || Vec::from_iter(sent().map(|it| rename(it).unwrap_or_else(|| it.text.into())));
        let mut queries = Vec::new();
        if sent().any(|pair| rename(pair).is_some()) {
            queries.push(pairs().join("&"));
        }
        let is_repeated = |name: &str| values_read_as(query, name).nth(1).is_some();
        if self.reads_first_value && self.parameters.iter().any(|name| is_repeated(name)) {
            queries.push(Vec::from_iter(pairs().into_iter().rev()).join("&"));
        }
        queries
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_named_text_is_respelled() {
        for (source, target, expected) in [
            ("request.path != '/admin'", "/admin/", "/admin?"),
            ("!request.path.startsWith('/admin')", "/Admins/Ab", "/admins/Ab?"),
            ("!request.path.matches('^/v[0-9]+/admin')", "/V1/adm%C4%B1n", "/v1/admin?"),
            ("!(request.path in ['/a/users', '/b/Users'])", "/a/Users", "/a/users?"),
            ("!request.path.endsWith('.php')", "/a.php/B.PHP", "/a.php/B.php?"),
            ("request.path.startsWith('/api/' + identity.user)", "/api/Acme-API/Api/x", ""),
            ("request.path.matches('^/items/$')", "/items/", ""),
            ("request.path.matches('^/public/.*$')", "/public/", ""),
            ("request.query['n'][0] == '1'", "/?n=1&n=9", "/?n=9&n=1"),
            ("request.query['do'] != ['drop']", "/?do=Drop&id=Drop", "/?do=drop&id=Drop"),
            ("request.query['n'] == ['1']", "/?n=1&N[]=9", "/?n=1&n=9"),
        ] {
            let terms = Terms::new([&Policy::compile(source).unwrap()].into_iter());
            let (path, query) = target.split_once('?').unwrap_or((target, ""));
            let found = terms.respell(path, query, Spellings::default());
            assert_eq!(found.join(" "), expected, "{source}");
        }
    }
}
