//! Parses `Forwarded` (RFC 7239) from the right, where our own proxy's element follows any client
//! input, even an unclosed quote.

use std::net::IpAddr;

use tollgate_core::address::parse_address;

use crate::proxies::Element;

/// The elements of a line in reverse order; `None` for an unparsable one.
pub(super) fn elements(line: &str) -> impl Iterator<Item = Option<Element>> {
    let mut rest = Some(line);
    std::iter::from_fn(move || {
        let line = rest?;
        let comma = last_comma(line);
        rest = comma.map(|at| &line[..at]);
        Some(element(&line[comma.map_or(0, |at| at + 1)..]))
    })
}

/// The last comma outside of quotes.
fn last_comma(line: &str) -> Option<usize> {
    let mut is_quoted = false;
    for (at, byte) in line.bytes().enumerate().rev() {
        match byte {
            b'"' => {
                let escapes = line[..at].bytes().rev().take_while(|byte| *byte == b'\\').count();
                is_quoted ^= escapes % 2 == 0;
            }
            b',' if !is_quoted => return Some(at),
            _ => {}
        }
    }
    None
}

fn element(text: &str) -> Option<Element> {
    let mut element = Element::default();
    let (mut names, mut rest) = (Vec::new(), text);
    loop {
        rest = rest.trim_start_matches([';', ' ', '\t']);
        if rest.is_empty() {
            return Some(element);
        }
        let (name, tail) = rest.split_once('=')?;
        let (value, tail) = match tail.strip_prefix('"') {
            Some(quoted) => unquote(quoted)?,
            None => {
                let (value, tail) = tail.split_at(tail.find(';').unwrap_or(tail.len()));
                (value.trim_end().to_owned(), tail)
            }
        };
        let name = name.to_ascii_lowercase();
        match &*name {
            "for" => element.client = node(&value),
            "proto" => element.proto = Some(value.to_ascii_lowercase()),
            "host" => element.host = Some(value),
            _ => {}
        }
        // Each may stand there once (§4).
        if names.contains(&name) {
            return None;
        }
        names.push(name);
        rest = tail.trim_start();
        if !rest.is_empty() && !rest.starts_with(';') {
            return None;
        }
    }
}

/// A quoted string without its quotes, and what stands behind it.
fn unquote(text: &str) -> Option<(String, &str)> {
    let (mut value, mut chars) = (String::new(), text.chars());
    loop {
        match chars.next()? {
            '"' => return Some((value, chars.as_str())),
            '\\' => value.push(chars.next()?),
            c => value.push(c),
        }
    }
}

/// The address of `192.0.2.43`, `"192.0.2.43:47011"` or `"[2001:db8::1]:_hidden"` (§6).
fn node(text: &str) -> Option<IpAddr> {
    parse_address(text.rsplit_once(":_").map_or(text, |(address, _)| address))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clients(line: &str) -> Vec<Option<String>> {
        let client = |element: Option<Element>| Some(element?.client?.to_string());
        elements(line).map(client).collect()
    }

    #[test]
    fn every_address_form_parses() {
        for (line, client) in [
            ("for=192.0.2.43", Some("192.0.2.43")),
            ("For=\"192.0.2.43:47011\"", Some("192.0.2.43")),
            ("for=\"[2001:db8:cafe::17]:4711\"", Some("2001:db8:cafe::17")),
            ("for=\"[2001:db8:cafe::17]\"", Some("2001:db8:cafe::17")),
            ("for=\"[2001:db8:cafe::17]:_port\"", Some("2001:db8:cafe::17")),
            ("proto=https ; for=192.0.2.43;by=\"a;b, c\\\"\"", Some("192.0.2.43")),
            ("for=\"192.0.2.\\43\"", Some("192.0.2.43")),
            ("for=unknown", None),
            ("for=_hidden", None),
            ("for=", None),
            ("proto=https", None),
            ("for=192.0.2.43;for=192.0.2.44", None),
            ("for=\"192.0.2.43\"x", None),
            ("for", None),
            ("", None),
        ] {
            assert_eq!(clients(line), [client.map(str::to_owned)], "{line}");
        }
    }

    /// The last element is the proxy's own, whatever its client has sent before it.
    #[test]
    fn open_quote_hides_no_element() {
        for forged in
            ["for=\"6.6.6.6", "for=\"6.6.6.6\\", "\"", "for=\"a, b\"", "for=6.6.6.6;x=\"", ""]
        {
            let line = format!("{forged}, for=192.0.2.43;host=\"a,b\"");
            assert_eq!(clients(&line)[0].as_deref(), Some("192.0.2.43"), "{line}");
        }
    }
}
