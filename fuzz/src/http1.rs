//! A strict HTTP/1 parser (RFC 9112) that refuses anything ambiguous.

/// The parsed value and remaining bytes, `None` if incomplete, or the reason for an error.
pub(crate) type ParseResult<'a, T> = Result<Option<(T, &'a [u8])>, &'static str>;

/// A complete request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Request {
    pub(crate) method: String,
    pub(crate) target: String,
    /// With chunked encoding removed.
    pub(crate) body: Vec<u8>,
}

/// The sender of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sender {
    /// A client, maybe an old one: it need not name a host in HTTP/1.0 (RFC 9112 §3.2), may begin
    /// with an empty line (§2.2), and may not have encoded its query.
    Client,
    /// A proxy, which has no such excuse.
    Proxy,
}

/// The framing of a message's body.
enum Framing {
    Length(usize),
    Chunks,
}

/// The request that `bytes` begin with.
pub(crate) fn request(bytes: &[u8], sender: Sender) -> ParseResult<'_, Request> {
    let bytes = match sender {
        Sender::Client => bytes.strip_prefix(b"\r\n").unwrap_or(bytes),
        Sender::Proxy => bytes,
    };
    let Some(end) = bytes.windows(4).position(|four| four == b"\r\n\r\n") else {
        return Ok(None);
    };
    let (method, target, framing) = head(&text(&bytes[..end]), sender)?;
    let rest = &bytes[end + 4..];
    let read = match framing {
        Framing::Length(length) => {
            rest.split_at_checked(length).map(|(body, rest)| (body.to_vec(), rest))
        }
        Framing::Chunks => chunks(rest)?,
    };
    Ok(read.map(|(body, rest)| (Request { method, target, body }, rest)))
}

fn head(text: &str, sender: Sender) -> Result<(String, String, Framing), &'static str> {
    if text.split("\r\n").any(has_control) {
        return Err("a control character in the head");
    }
    let mut lines = text.split("\r\n");
    let first: Vec<_> = lines.next().unwrap_or_default().split(' ').collect();
    let [method, target, version @ ("HTTP/1.0" | "HTTP/1.1")] = first[..] else {
        return Err("the first line");
    };
    let plain = match (sender, target.split_once('?')) {
        (Sender::Client, Some((path, _))) => path,
        _ => target,
    };
    let is_target = !target.is_empty() && plain.bytes().all(|byte| byte.is_ascii_graphic());
    if !is_token(method) || !is_target {
        return Err("the first line");
    }
    let (mut hosts, mut lengths, mut codings) = (0, Vec::new(), Vec::new());
    for line in lines {
        let (name, value) = line.split_once(':').ok_or("a line without a colon")?;
        // With a space, some take it for a part of the line before.
        if !is_token(name) {
            return Err("the name of a header");
        }
        let value = value.trim_matches([' ', '\t']);
        match &*name.to_ascii_lowercase() {
            "host" => hosts += 1,
            "content-length" => lengths.push(value),
            "transfer-encoding" => codings.push(value),
            _ => {}
        }
    }
    let may_omit_host = sender == Sender::Client && version == "HTTP/1.0";
    if hosts != 1 && !(hosts == 0 && may_omit_host) {
        return Err("no host, or several");
    }
    let framing = match (&lengths[..], &codings[..]) {
        ([], []) => Framing::Length(0),
        ([length], []) => Framing::Length(number(length)?),
        ([], [coding]) if version == "HTTP/1.1" && coding.eq_ignore_ascii_case("chunked") => {
            Framing::Chunks
        }
        _ => return Err("where the body ends"),
    };
    Ok((method.to_owned(), target.to_owned(), framing))
}

/// A canonical number: no sign or leading zero.
fn number(text: &str) -> Result<usize, &'static str> {
    let number = text.parse::<usize>().ok().filter(|number| number.to_string() == text);
    number.ok_or("the length of the body")
}

fn chunks(mut rest: &[u8]) -> ParseResult<'_, Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let Some((first, tail)) = line(rest)? else { return Ok(None) };
        let size = first.split(';').next().unwrap_or_default();
        // A sign would be read, too.
        let is_number = size.bytes().all(|byte| byte.is_ascii_hexdigit());
        let size = usize::from_str_radix(size, 16).ok().filter(|_| is_number);
        let size = size.ok_or("the length of a chunk")?;
        if size == 0 {
            return Ok(skip_trailers(tail)?.map(|rest| (body, rest)));
        }
        let Some((data, tail)) = tail.split_at_checked(size) else { return Ok(None) };
        body.extend_from_slice(data);
        rest = match tail {
            [b'\r', b'\n', rest @ ..] => rest,
            [] | [b'\r'] => return Ok(None),
            _ => return Err("the end of a chunk"),
        };
    }
}

/// The bytes after the empty line that ends a chunked body.
fn skip_trailers(mut rest: &[u8]) -> Result<Option<&[u8]>, &'static str> {
    while let Some((line, tail)) = line(rest)? {
        if line.is_empty() {
            return Ok(Some(tail));
        }
        rest = tail;
    }
    Ok(None)
}

fn line(bytes: &[u8]) -> ParseResult<'_, String> {
    let Some(end) = bytes.windows(2).position(|two| two == b"\r\n") else { return Ok(None) };
    let line = text(&bytes[..end]);
    if has_control(&line) {
        return Err("a control character between chunks");
    }
    Ok(Some((line, &bytes[end + 2..])))
}

/// A character for each byte.
fn text(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| char::from(*byte)).collect()
}

/// A bare CR or LF counts as a control character.
fn has_control(line: &str) -> bool {
    line.contains(|char: char| char.is_ascii_control() && char != '\t')
}

/// RFC 9110 §5.6.2.
fn is_token(text: &str) -> bool {
    let is_tchar = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    !text.is_empty() && text.bytes().all(is_tchar)
}
