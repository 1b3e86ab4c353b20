//! Trusted certificate names.

use std::net::IpAddr;

use super::subject::ATTRIBUTES;
use super::{NAME_BYTES_MAX, NameKind};

/// An entry of `trust`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TrustedName {
    text: Box<str>,
    kind: NameKind,
    normalized: Box<str>,
    /// A URI that ends in `/`, so that `spiffe://prod/a/` does not match `spiffe://prod/ab`.
    is_prefix: bool,
}

/// Why the list of trusted names is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TrustedNameError {
    /// No name is listed; any certificate would be accepted.
    #[error(
        "`trust` must list at least one certificate name, or a prefix such as `spiffe://DOMAIN/`"
    )]
    None,
    /// Not a valid certificate name.
    #[error("invalid certificate name `{0}`: expected a DNS name or a URI")]
    Name(String),
    /// A trust domain without its trailing `/`.
    #[error("trust domain `{0}` needs a trailing slash: `{0}/` trusts all of its workloads")]
    Domain(String),
}

impl TrustedName {
    pub(super) fn parse(text: &str) -> Result<Self, TrustedNameError> {
        if text.is_empty() || text.bytes().any(|byte| byte.is_ascii_control()) {
            return Err(TrustedNameError::Name(text.to_owned()));
        }
        let tail = text.split_once("://").map(|(_, tail)| tail);
        match tail {
            Some(tail) if tail.trim_end_matches('/').is_empty() => {
                Err(TrustedNameError::Name(text.to_owned()))
            }
            Some(tail) if !tail.contains('/') => Err(TrustedNameError::Domain(text.to_owned())),
            _ => {
                let kind = NameKind::of(text);
                let is_prefix = tail.is_some_and(|tail| tail.ends_with('/'));
                Ok(Self {
                    text: text.into(),
                    kind,
                    normalized: kind.normalize(text).into(),
                    is_prefix,
                })
            }
        }
    }

    /// The part of a name after the trusted prefix; `None` unless it is listed letter for letter.
    pub(super) fn literal_rest<'n>(&self, name: &'n str) -> Option<&'n str> {
        if self.is_prefix {
            name.strip_prefix(&*self.text).filter(|rest| is_path(rest))
        } else {
            (*self.text == *name).then_some(name)
        }
    }

    /// The part of a normalized name from the first to the last place that this entry leaves open,
    /// or all of it if there is none; `None` if the name does not match.
    pub(super) fn rest<'n>(&self, name: &'n str) -> Option<&'n str> {
        let pattern = &*self.normalized;
        if NameKind::of(name) != self.kind || pattern == "*" {
            return None;
        }
        let (Some(first), Some(last)) = (pattern.find('*'), pattern.rfind('*')) else {
            return if self.is_prefix {
                self.literal_rest(name)
            } else {
                (pattern == name).then_some(name)
            };
        };
        let separator = self.separator();
        let count = pattern.split(separator).count();
        let mut parts = name.splitn(count, separator);
        for (index, expected) in pattern.split(separator).enumerate() {
            let part = parts.next()?;
            let is_below = self.is_prefix && index + 1 == count;
            let is_match = if is_below { is_path(part) } else { self.matches_part(expected, part) };
            if !is_match {
                return None;
            }
        }
        let fixed_end = if self.is_prefix { 0 } else { pattern.len() - last - 1 };
        name.get(first..name.len() - fixed_end)
    }

    /// Compares one label, segment or attribute.
    fn matches_part(&self, pattern: &str, part: &str) -> bool {
        let Some((before, after)) = pattern.split_once('*') else { return pattern == part };
        let open = part.strip_prefix(before).and_then(|rest| rest.strip_suffix(after));
        let Some(open) = open.filter(|open| !open.contains(self.separator())) else { return false };
        match self.kind {
            NameKind::Uri | NameKind::Dns => is_path(open) && !open.contains('/'),
            // After a backslash, a comma is part of the value, and what follows is no attribute.
            NameKind::Subject => {
                before.contains('=')
                    && !open.is_empty()
                    && !open.contains('+')
                    && !open.ends_with('\\')
            }
        }
    }

    const fn separator(&self) -> char {
        match self.kind {
            NameKind::Uri => '/',
            NameKind::Dns => '.',
            NameKind::Subject => ',',
        }
    }

    /// What to write instead, if no well-formed certificate matches.
    pub(super) fn advice(&self, has_proxy_subjects: bool) -> Option<&'static str> {
        let text = &*self.normalized;
        let has_label = |label: &str| text.to_ascii_lowercase().starts_with(label);
        let is_label = |label: &str| !label.contains('/') && is_path(&label.replace('*', "a"));
        let has_two_wildcards = |part: &str| part.matches('*').count() > 1;
        Some(match self.kind {
            _ if text.len() > NAME_BYTES_MAX => "a certificate's name has at most 2048 bytes",
            _ if text == "*" || text.split(self.separator()).any(has_two_wildcards) => {
                "write one `*` within a label, segment or value, as in `*.example.com` or `CN=*`"
            }
            _ if ["dns:", "uri:", "subject="].into_iter().any(has_label) => {
                "write the name without its type, as in `api.example.com`"
            }
            _ if text.parse::<IpAddr>().is_ok() || ["ip:", "email:"].into_iter().any(has_label) => {
                "list a URI, a DNS name or a subject; IP and email addresses are not read"
            }
            NameKind::Dns if !text.split('.').all(is_label) => {
                "list a URI such as `spiffe://prod/`, a DNS name, or a subject such as `CN=NAME`"
            }
            NameKind::Uri
                if !text.is_ascii()
                    || text.contains([' ', '^', '\\', '|', '{'])
                    || text.ends_with("/.*") =>
            {
                "write a plain URI; `*` matches within a segment, and a final `/` all paths below"
            }
            NameKind::Subject if !has_proxy_subjects && !is_subject(text) => {
                "write the subject as `openssl x509 -noout -subject -nameopt RFC2253` prints it, \
                 such as `CN=ann,O=Acme`"
            }
            _ => return None,
        })
    }
}

fn is_subject(text: &str) -> bool {
    let unescaped = [r"\\", r"\,", r"\+", r"\ "]
        .iter()
        .fold(text.to_owned(), |text, escape| text.replace(escape, "_"));
    text.is_ascii()
        && unescaped.split([',', '+']).all(|attribute| {
            let Some((key, value)) = attribute.split_once('=') else { return false };
            let known = ATTRIBUTES.iter().find(|(_, name)| name.eq_ignore_ascii_case(key));
            key.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'.')
                && known.is_none_or(|(_, name)| *name == key)
                && value == value.trim()
        })
}

/// Whether it is a valid SPIFFE ID path (SPIFFE-ID §2.2): no empty or dot segments, nothing
/// encoded.
fn is_path(rest: &str) -> bool {
    let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_');
    rest.split('/')
        .all(|segment| !matches!(segment, "" | "." | "..") && segment.bytes().all(is_letter))
}
