//! Collects the errors and warnings of one file, each at the position of its field.
//!
//! Sections report through a [`Field`], so they pass one argument for the place and the collector.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::time::Duration;

use tollgate_listen::tls::ClientTls;

use crate::decode::PartialDocument;
use crate::document::KeyPath;
use crate::quantity::{ByteSize, HumanDuration, SizeLimit};
use crate::raw::{Quantity, Ranged, RawPaths};
use crate::report::{Issue, Issues, Report, excerpt};
use crate::spelling::foreign_keys::section_advice;
use crate::suggest::did_you_mean;

/// Known names that the help for an unknown one lists.
const LISTED_MAX: usize = 12;

/// The errors and warnings found so far.
pub(super) struct Diagnostics<'a> {
    document: PartialDocument<'a>,
    /// The number of leading errors that come from decoding.
    decode_errors: usize,
    errors: RefCell<Issues>,
    warnings: RefCell<Issues>,
    /// The paths that [`Field::error_once`] has reported.
    reported_once: RefCell<BTreeSet<String>>,
}

impl<'a> Diagnostics<'a> {
    /// Starts with the findings of decoding.
    pub(super) fn new(document: PartialDocument<'a>, errors: Issues, warnings: Issues) -> Self {
        let decode_errors = errors.as_slice().len();
        let (errors, warnings) = (errors.into(), warnings.into());
        Self { document, decode_errors, errors, warnings, reported_once: RefCell::default() }
    }

    pub(super) fn root(&self) -> Field<'_> {
        Field { path: KeyPath::Root, diagnostics: self }
    }

    /// The warnings of a valid file, or else the errors that do not follow from a decoding error.
    pub(super) fn finish(self) -> Result<Vec<Issue>, Report> {
        let mut errors = self.errors.into_inner();
        errors.retain_after(self.decode_errors, |issue| !self.document.is_skipped(&issue.path));
        errors.into_result(self.warnings.into_inner().into_warnings())
    }
}

/// A place in the file. Its range checks report a value and still return it, so that validation
/// continues.
#[derive(Clone, Copy)]
pub(super) struct Field<'a> {
    path: KeyPath<'a>,
    diagnostics: &'a Diagnostics<'a>,
}

impl<'a> Field<'a> {
    /// Whether the file is loaded by [`Config::load_offline`](crate::Config::load_offline).
    pub(super) const fn is_offline(&self) -> bool {
        self.diagnostics.document.document.is_offline
    }

    /// These files of a TLS client; offline none, because nothing connects.
    pub(super) fn client_tls(&self, files: ClientTls) -> ClientTls {
        if self.is_offline() { ClientTls { identity: None, roots: None } } else { files }
    }

    pub(super) fn key<'b>(&'b self, name: &'b str) -> Field<'b> {
        Field { path: self.path.key(name), diagnostics: self.diagnostics }
    }

    pub(super) fn index(&self, index: usize) -> Field<'_> {
        Field { path: self.path.index(index), diagnostics: self.diagnostics }
    }

    /// A top-level section of the same file.
    pub(super) fn section(&self, name: &'a str) -> Self {
        Self { path: KeyPath::Key(&KeyPath::Root, name), ..*self }
    }

    /// Pairs each element of this list with its field.
    pub(super) fn items<'b, T>(&self, list: &'b [T]) -> impl Iterator<Item = (Field<'_>, &'b T)> {
        list.iter().enumerate().map(|(index, item)| (self.index(index), item))
    }

    /// Pairs each pattern of this path key with its field.
    pub(super) fn paths<'b>(&self, paths: &'b RawPaths) -> Vec<(Field<'_>, &'b String)> {
        match paths {
            RawPaths::One(path) => vec![(*self, path)],
            RawPaths::Several(paths) => self.items(paths).collect(),
        }
    }

    pub(super) fn document(&self) -> &PartialDocument<'a> {
        &self.diagnostics.document
    }

    /// The path by which a message refers to this field.
    pub(super) fn path(&self) -> String {
        self.document().reference(&self.path)
    }

    /// The last key of the path, by which messages name this field or its list.
    pub(super) fn name(&self) -> String {
        let last = self.path.steps().into_iter().rev().find_map(|step| match step {
            KeyPath::Key(_, name) => Some(excerpt(name)),
            KeyPath::Root | KeyPath::Index(..) => None,
        });
        last.unwrap_or_default()
    }

    /// Whether the file has this key, even without a value.
    pub(super) fn is_written(&self) -> bool {
        self.document().is_written(&self.path)
    }

    /// Whether decoding failed at, below or above this field.
    pub(super) fn is_reported(&self) -> bool {
        self.document().is_reported(&self.path)
    }

    /// Whether this field or one of its keys has an error.
    pub(super) fn has_errors(&self) -> bool {
        let (path, errors) = (self.document().path(&self.path), self.diagnostics.errors.borrow());
        let mut below = errors.as_slice().iter().filter_map(|issue| issue.path.strip_prefix(&path));
        below.any(|rest| rest.is_empty() || rest.starts_with('.'))
    }

    /// The number of errors stored for the whole file.
    pub(super) fn error_count(&self) -> usize {
        self.diagnostics.errors.borrow().as_slice().len()
    }

    /// Locates a message without reporting it.
    pub(super) fn issue(&self, message: impl Display) -> Issue {
        self.document().issue(&self.path, message.to_string())
    }

    pub(super) fn error(&self, message: impl Display) {
        self.error_with_help(message, None);
    }

    pub(super) fn error_with_help(&self, message: impl Display, help: Option<&str>) {
        let issue = || Issue { help: help.map(str::to_owned), ..self.issue(message) };
        self.diagnostics.errors.borrow_mut().push_with(issue);
    }

    /// Reports an error with its fix.
    pub(super) fn reject(&self, message: impl Display, help: impl AsRef<str>) {
        self.error_with_help(message, Some(help.as_ref()));
    }

    /// Reports that this key is set, and `other` is not.
    pub(super) fn requires(&self, other: &str) {
        let name = self.name();
        self.reject(
            format!("`{name}` requires `{other}`"),
            format!("set `{other}`, or remove `{name}`"),
        );
    }

    /// Reports an unknown `name`. The help has the nearest of the `known` names, or else the
    /// `remedy` and a list of them.
    pub(super) fn unknown<'b>(
        &self,
        noun: &str,
        name: &str,
        known: impl IntoIterator<Item = &'b str>,
        remedy: &str,
    ) {
        let issue = || {
            let known: Vec<_> = known.into_iter().collect();
            let help = match did_you_mean(name, known.iter().copied()) {
                Some(suggestion) => suggestion,
                None if known.is_empty() => remedy.to_owned(),
                None => format!("{remedy}; known names: {}", quoted_list(&known)),
            };
            self.issue(format!("unknown {noun} `{}`", excerpt(name))).with_help(help)
        };
        self.diagnostics.errors.borrow_mut().push_with(issue);
    }

    /// Like [`Self::error_if_decoded`], with a fix.
    pub(super) fn reject_if_decoded(&self, message: impl Display, help: impl AsRef<str>) {
        if !self.is_reported() {
            self.reject(message, help);
        }
    }

    /// Reports an error, unless it may follow from a part that failed to decode.
    pub(super) fn error_if_decoded(&self, message: impl Display) {
        if !self.is_reported() {
            self.error(message);
        }
    }

    /// Reports an error in a setting that several routes may share, only once.
    pub(super) fn error_once(&self, message: impl Display, help: Option<&str>) {
        if self.diagnostics.reported_once.borrow_mut().insert(self.document().path(&self.path)) {
            self.error_with_help(message, help);
        }
    }

    /// Warns of a valid setting that is unsafe or has no effect, once for each position.
    pub(super) fn warn(&self, message: impl Display, help: impl Into<String>) {
        self.diagnostics.warnings.borrow_mut().push_once(self.issue(message).with_help(help));
    }

    /// Reports text of the wrong form.
    pub(super) fn expected(&self, form: &str, found: &str) {
        let (name, found) = (self.name(), excerpt(found));
        self.error(match &*found {
            "" => format!("empty value in `{name}`: expected {form}"),
            _ if found == name => format!("invalid key `{name}`: expected {form}"),
            _ => format!("invalid value `{found}` in `{name}`: expected {form}"),
        });
    }

    /// Reports the result's error, if any.
    pub(super) fn check<T>(&self, result: Result<T, impl Display>) -> Option<T> {
        result.map_err(|error| self.error(error)).ok()
    }

    /// Parses the elements of this list, and reports each that lacks the expected `form`.
    pub(super) fn parse_items<T>(
        &self,
        list: &[String],
        form: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Vec<T> {
        let parsed = self
            .items(list)
            .map(|(item, text)| parse(text).ok_or_else(|| item.expected(form, text)));
        parsed.flatten().collect()
    }

    /// Whether a list is short enough; reports an error if not.
    pub(super) fn check_len(&self, count: usize, max: usize) -> bool {
        if count > max {
            self.error(format!("`{}` must have at most {max} entries, found {count}", self.name()));
        }
        count <= max
    }

    pub(super) fn integer(&self, number: impl Into<Ranged<u64>>) -> usize {
        usize::try_from(self.in_range(number.into())).unwrap_or(usize::MAX)
    }

    pub(super) fn size(&self, size: impl Into<Ranged<ByteSize>>) -> usize {
        usize::try_from(self.in_range(size.into()).0).unwrap_or(usize::MAX)
    }

    /// The limit of something that is held in memory, and so keeps its range even with `off`.
    pub(super) fn buffer_size(&self, limit: Ranged<SizeLimit>) -> usize {
        let max = ByteSize(limit.max);
        let SizeLimit::Bytes(bytes) = limit.value else {
            let message = format!("`off` means {max} here, because the edge holds this in memory");
            self.warn(message, format!("write `{max}`"));
            return self.size(limit.with(max));
        };
        self.size(limit.with(ByteSize(bytes)))
    }

    pub(super) fn percent(&self, percent: impl Into<Ranged<f64>>) -> f64 {
        self.in_range(percent.into())
    }

    pub(super) fn duration(&self, length: impl Into<Ranged<HumanDuration>>) -> Duration {
        self.in_range(length.into()).0
    }

    pub(super) fn in_range<T: Quantity + PartialOrd + Display>(&self, ranged: Ranged<T>) -> T {
        let value = ranged.value;
        let [min, max] = [ranged.min, ranged.max].map(T::FROM_NUMBER);
        if !(min..=max).contains(&value) {
            let message =
                format!("`{}` must be between {min} and {max}, found {value}", self.name());
            self.error_with_help(message, section_advice(&self.path));
        }
        value
    }
}

/// The first names, each in backticks.
pub(super) fn quoted_list(names: &[&str]) -> String {
    let listed = names.iter().take(LISTED_MAX).map(|name| format!("`{}`", excerpt(name)));
    let listed = listed.collect::<Vec<_>>().join(", ");
    match names.len().saturating_sub(LISTED_MAX) {
        0 => listed,
        omitted => format!("{listed} and {omitted} more"),
    }
}
