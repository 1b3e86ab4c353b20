//! Writes a subject as Envoy and `openssl x509 -nameopt RFC2253` do.
//!
//! The parser's own form has another order and no escapes, so two subjects could read alike.

use x509_parser::asn1_rs::{Tag, ToDer as _};
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

/// The short names of attribute types.
pub(super) const ATTRIBUTES: [(&str, &str); 22] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.4", "SN"),
    ("2.5.4.5", "serialNumber"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "street"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("2.5.4.12", "title"),
    ("2.5.4.13", "description"),
    ("2.5.4.15", "businessCategory"),
    ("2.5.4.17", "postalCode"),
    ("2.5.4.41", "name"),
    ("2.5.4.42", "GN"),
    ("2.5.4.43", "initials"),
    ("2.5.4.46", "dnQualifier"),
    ("2.5.4.65", "pseudonym"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
    ("1.2.840.113549.1.9.1", "emailAddress"),
    ("1.2.840.113549.1.9.2", "unstructuredName"),
];

/// The subject, last attribute first (RFC 2253 §2.1); `None` if it is malformed.
pub(super) fn format(subject: &X509Name<'_>) -> Option<String> {
    let mut parts = Vec::new();
    for part in subject.iter() {
        let mut attributes = part.iter().map(format_attribute).collect::<Option<Vec<_>>>()?;
        attributes.reverse();
        parts.push(attributes.join("+"));
    }
    parts.reverse();
    Some(parts.join(","))
}

fn format_attribute(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let oid = attribute.attr_type().to_id_string();
    let value = attribute.attr_value();
    let Some((_, name)) = ATTRIBUTES.iter().find(|(known, _)| *known == oid) else {
        let der = value.to_der_vec().ok()?;
        let digits: Vec<_> = der.iter().map(|byte| format!("{byte:02X}")).collect();
        return Some(format!("{oid}=#{}", digits.concat()));
    };
    let text = match value.tag() {
        Tag::T61String => value.data.iter().copied().map(char::from).collect(),
        Tag::BmpString => {
            let (pairs, []) = value.data.as_chunks() else { return None };
            let units = pairs.iter().copied().map(u16::from_be_bytes);
            char::decode_utf16(units).collect::<Result<String, _>>().ok()?
        }
        _ => attribute.as_str().ok()?.to_owned(),
    };
    Some(format!("{name}={}", escape(&text)))
}

/// RFC 2253 §2.4.
fn escape(value: &str) -> String {
    let mut text = String::new();
    for (at, byte) in value.bytes().enumerate() {
        let is_special = br#",+"\<>;"#.contains(&byte)
            || at == 0 && matches!(byte, b' ' | b'#')
            || at + 1 == value.len() && byte == b' ';
        match byte {
            _ if is_special => text.extend(['\\', byte.into()]),
            b' '..=b'~' => text.push(byte.into()),
            _ => text += &format!("\\{byte:02X}"),
        }
    }
    text
}
