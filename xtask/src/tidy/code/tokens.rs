//! The part of the index that comes from tokens, and so includes macro bodies.

use proc_macro2::TokenTree::{self, Group, Ident, Literal, Punct};
use proc_macro2::{Delimiter, TokenStream};
use syn::Lit;

use super::{Attribute, Code, Located};

/// Records identifiers, calls, strings, includes and attributes.
pub(super) fn index(stream: TokenStream, code: &mut Code) {
    let tokens: Vec<_> = stream.into_iter().collect();
    for (position, token) in tokens.iter().enumerate() {
        match token {
            Ident(name) => code.identifiers.push(Located::new(name, name.span())),
            Literal(_) => code.strings.extend(string(token)),
            Group(group) => index_group(group, &tokens[..position], code),
            Punct(_) => {}
        }
    }
}

fn index_group(group: &proc_macro2::Group, preceding: &[TokenTree], code: &mut Code) {
    let (has_bang, preceding) = match preceding {
        [rest @ .., last] if is_punct(last, '!') => (true, rest),
        _ => (false, preceding),
    };
    let path = || string(&group.stream().into_iter().next()?);
    match (preceding, group.delimiter()) {
        ([.., hash], Delimiter::Bracket) if is_punct(hash, '#') => {
            let content = compact(group.stream());
            if content == "doc=" {
                return;
            }
            let line = hash.span().start().line;
            code.attributes.push(Attribute { line, is_inner: has_bang, content });
        }
        ([.., Ident(name)], _) if has_bang => match name.to_string().as_str() {
            "include" => code.included_sources.extend(path()),
            "include_str" | "include_bytes" => code.included_data.extend(path()),
            _ => {}
        },
        ([.., Ident(keyword), Ident(_)], _) if keyword == "fn" => {}
        ([.., Ident(name)], Delimiter::Parenthesis) => {
            code.calls.push(Located::new(name, name.span()));
        }
        _ => {}
    }
    index(group.stream(), code);
}

/// Prints tokens without whitespace and literals, with every group in parentheses.
pub(super) fn compact(stream: TokenStream) -> String {
    let print = |token| match token {
        Group(group) => format!("({})", compact(group.stream())),
        Literal(_) => String::new(),
        other => other.to_string(),
    };
    stream.into_iter().map(print).collect()
}

fn string(token: &TokenTree) -> Option<Located> {
    let Literal(literal) = token else { return None };
    let value = match Lit::new(literal.clone()) {
        Lit::Str(text) => text.value(),
        Lit::ByteStr(bytes) => String::from_utf8(bytes.value()).ok()?,
        _ => return None,
    };
    Some(Located::new(&value, token.span()))
}

fn is_punct(token: &TokenTree, expected: char) -> bool {
    matches!(token, Punct(punct) if punct.as_char() == expected)
}
