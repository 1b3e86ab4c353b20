//! The places in which a request can ask its upstream to run it as another method.
//!
//! Rack, Spring, ASP.NET and Express's `method-override` read them.

use std::borrow::Cow;

use crate::form::FormType;
use crate::query::values_read_as;

const HEADERS: [&str; 3] = ["x-http-method-override", "x-http-method", "x-method-override"];

const FIELD: &str = "_method";

/// The query parameter with which Google's APIs take another method.
const GOOGLE_PARAMETER: &str = "$httpMethod";

/// The encodings of HTML forms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// Like a query.
    UrlEncoded,
    /// RFC 7578.
    Multipart,
}

impl Form {
    /// The form that a body of this `Content-Type` is. Rack also parses a body without a type.
    pub fn from_content_type(value: &str) -> Option<Self> {
        let value = value.to_ascii_lowercase();
        let is_untyped = value.split([';', ',']).next().is_none_or(|it| it.trim().is_empty());
        if value.contains("multipart/") {
            return Some(Self::Multipart);
        }
        (is_untyped || value.contains("x-www-form-urlencoded")).then_some(Self::UrlEncoded)
    }

    /// The values of the form's `_method` fields.
    pub fn methods(self, content_type: &str, body: &[u8]) -> Vec<String> {
        let text = String::from_utf8_lossy(body);
        if self == Self::Multipart
            && let Some(methods) = in_plain_parts(content_type, &text)
        {
            return methods;
        }
        // Rack reads a multipart type without a boundary as a query.
        let mut methods: Vec<_> = in_query(&text).map(Cow::into_owned).collect();
        if self == Self::Multipart {
            // Parsers differ in quoting, so any head of a part that has the name counts.
            let blocks = || text.split("\r\n\r\n");
            for (head, content) in blocks().zip(blocks().skip(1)) {
                let head = head.replace('\\', "");
                let mut words = head.split(|c: char| !c.is_alphanumeric() && c != '_');
                if words.any(|word| word.eq_ignore_ascii_case(FIELD)) {
                    methods.extend(content.lines().next().map(str::to_owned));
                }
            }
        }
        methods
    }
}

/// The methods of a multipart form that every server reads alike. The word in an uploaded file or
/// in its name is then no field.
fn in_plain_parts(content_type: &str, body: &str) -> Option<Vec<String>> {
    let fields = FormType::parse(content_type)?.fields(body)?;
    let mut methods = Vec::new();
    for value in fields.values(FIELD) {
        methods.extend(value?.lines().next().map(str::to_owned));
    }
    Some(methods)
}

/// Whether a header, by its name in lower case, overrides the method. CGI reads `_` as `-`.
#[inline]
pub fn is_header(name: &str) -> bool {
    let dash = |byte: u8| if byte == b'_' { b'-' } else { byte };
    HEADERS.iter().any(|it| it.len() == name.len() && name.bytes().map(dash).eq(it.bytes()))
}

/// The methods that a query names.
pub fn in_query(query: &str) -> impl Iterator<Item = Cow<'_, str>> {
    // Each spelling of the name has this letter, or an escape.
    let may_have = query.bytes().any(|byte| matches!(byte, b'h' | b'H' | b'%'));
    let for_field = if may_have { query } else { "" };
    let for_google = if query.contains('$') || query.contains("%24") { query } else { "" };
    values_read_as(for_field, FIELD).chain(values_read_as(for_google, GOOGLE_PARAMETER))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forms_name_their_methods() {
        let methods = |content_type, body: &str| {
            Form::from_content_type(content_type)
                .map(|form| form.methods(content_type, body.as_bytes()).join(" "))
        };
        assert_eq!(methods("", "a=1&%5Fmethod=put&payment_method=x").unwrap(), "put");
        assert_eq!(methods("application/json", "_method=put"), None);
        for (name, expected) in [("_method", "put"), (r"_me\thod", "put"), ("pay_method", "")] {
            let body = format!(
                "--b\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\nput\r\n--b--"
            );
            assert_eq!(methods("Multipart/form-data; boundary=b", &body).unwrap(), expected);
        }
    }

    #[test]
    fn queries_name_their_methods() {
        for (query, expected) in [
            ("a=1&_method=put", "put"),
            ("$httpMethod=PUT&a=1", "PUT"),
            ("%24httpMethod=PUT", "PUT"),
            ("$filter=a&httpMethod=PUT", ""),
            ("", ""),
        ] {
            assert_eq!(in_query(query).collect::<String>(), expected, "{query}");
        }
    }

    #[test]
    fn uploaded_file_names_no_method() {
        let body = "--b\r\nContent-Disposition: form-data; name=f; filename=\"_method.html\"\r\n\r\n\
                    <a href=\"?id=1&_method=delete\">\r\n--b--";
        let methods = |content_type| Form::Multipart.methods(content_type, body.as_bytes());
        assert_eq!(methods("multipart/form-data; boundary=b"), Vec::<String>::new());
        // Without a boundary, Rack reads the body as a query.
        assert!(methods("multipart/form-data")[0].starts_with("delete"));
    }
}
