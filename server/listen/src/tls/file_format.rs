//! Reads PEM as editors save it, and says what a file holds in place of the expected PEM.
//!
//! No message repeats any part of a file, which may be a private key.

use rustls::pki_types::PrivateKeyDer;
use x509_parser::prelude::{
    CertificateRevocationList, FromDer as _, SubjectPublicKeyInfo, X509Certificate,
    X509CertificationRequest,
};

const BOM: &[u8] = "\u{feff}".as_bytes();
const BEGIN: &str = "-----BEGIN ";
const DASHES: &str = "-----";

/// [`BEGIN`] in Base64, as in the `data` of a Kubernetes Secret.
const ENCODED_BEGIN: &str = "LS0tLS1CRUdJT";

/// What a setting's file must hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected {
    /// One or more certificates.
    Certificate,
    /// The private key of a certificate.
    PrivateKey,
    /// Revocation lists.
    Crl,
    /// Public keys, by themselves or in certificates.
    PublicKey,
}

/// The kind of object in a file or in one of its PEM blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Content {
    Certificate,
    TrustedCertificate,
    SigningRequest,
    PrivateKey,
    EncryptedKey,
    PublicKey,
    SshKey,
    Crl,
    Pkcs7,
    Pkcs12,
    Other,
}

/// The text of a file in UTF-8, without byte order marks. PowerShell's `>` writes UTF-16, and a
/// bundle has a mark wherever one of its parts had one. A PEM parser would skip the block behind it.
pub fn normalize(bytes: &[u8]) -> Vec<u8> {
    let decoded;
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => {
            decoded = utf16(rest, u16::from_le_bytes);
            decoded.as_bytes()
        }
        [0xfe, 0xff, rest @ ..] => {
            decoded = utf16(rest, u16::from_be_bytes);
            decoded.as_bytes()
        }
        _ => bytes,
    };
    let lines = text.split_inclusive(|byte| *byte == b'\n');
    lines.flat_map(|line| line.strip_prefix(BOM).unwrap_or(line)).copied().collect()
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> String {
    let units: Vec<_> = bytes.as_chunks::<2>().0.iter().map(|pair| unit(*pair)).collect();
    String::from_utf16_lossy(&units)
}

/// Whether a setting has the PEM text itself in place of a path.
pub fn is_pasted(path: &str) -> bool {
    path.contains(BEGIN) || path.contains(ENCODED_BEGIN)
}

/// Why a [normalized](normalize) file lacks what is expected; `None` if it seems to have it.
pub fn find_mistake(bytes: &[u8], expected: Expected) -> Option<String> {
    let text = String::from_utf8_lossy(bytes);
    if let Some(problem) = find_damage(&text) {
        return Some(problem.to_owned());
    }
    let blocks: Vec<_> = text.split(BEGIN).skip(1).map(Content::from_pem).collect();
    if blocks.iter().any(|content| expected.accepts(*content)) {
        return None;
    }
    let is_pem = !blocks.is_empty();
    let known = blocks.into_iter().find(|content| *content != Content::Other);
    let found = known.unwrap_or_else(|| Content::from_other_format(bytes));
    let wanted = expected.name();
    if !is_pem && let Some(command) = expected.der_command(found) {
        return Some(format!(
            "expected {wanted}, but the file is in DER; convert it with `openssl {command} -inform \
             der -in FILE`"
        ));
    }
    Some(format!(
        "expected {wanted}, but the file holds {}; {}",
        found.name(),
        found.remedy(expected)
    ))
}

/// What has happened to PEM text on its way into the file.
fn find_damage(text: &str) -> Option<&'static str> {
    if text.trim().is_empty() {
        return Some("the file is empty");
    }
    if text.trim_start().starts_with(ENCODED_BEGIN) {
        return Some("the PEM text is encoded in Base64 once more; decode it with `base64 -d`");
    }
    for line in text.split(['\n', '\r']).filter(|line| line.contains(BEGIN)) {
        if line.contains(r"-----\n") || line.contains(r"-----\r") {
            return Some(r"the PEM text has `\n` in place of its line breaks; restore them");
        }
        if line.matches(DASHES).count() > 2 {
            return Some(
                "the PEM text lacks line breaks; put each `BEGIN` and `END` on its own line",
            );
        }
        if !line.starts_with(BEGIN) {
            return Some("the PEM text is indented or quoted; remove all that precedes `BEGIN`");
        }
    }
    if text.matches(BEGIN).count() > text.matches("-----END ").count() {
        return Some("the file is truncated: a PEM block has no `END` line");
    }
    None
}

impl Expected {
    fn accepts(self, content: Content) -> bool {
        match self {
            Self::Certificate => content == Content::Certificate,
            Self::PrivateKey => content == Content::PrivateKey,
            Self::Crl => content == Content::Crl,
            Self::PublicKey => matches!(content, Content::PublicKey | Content::Certificate),
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Certificate => "a PEM certificate",
            Self::PrivateKey => "a PEM private key",
            Self::Crl => "a CRL in PEM or DER",
            Self::PublicKey => "a JWKS, a PEM public key or a PEM certificate",
        }
    }

    /// The `openssl` command that converts the right content to PEM.
    fn der_command(self, content: Content) -> Option<&'static str> {
        match content {
            _ if !self.accepts(content) => None,
            Content::Certificate => Some("x509"),
            Content::PrivateKey => Some("pkey"),
            Content::PublicKey => Some("pkey -pubin"),
            _ => None,
        }
    }
}

impl Content {
    /// `block` is the text behind [`BEGIN`]. The labels are those of RFC 7468 and of OpenSSL.
    fn from_pem(block: &str) -> Self {
        match block.split(DASHES).next().unwrap_or_default() {
            "CERTIFICATE" => Self::Certificate,
            "TRUSTED CERTIFICATE" => Self::TrustedCertificate,
            "CERTIFICATE REQUEST" | "NEW CERTIFICATE REQUEST" => Self::SigningRequest,
            "ENCRYPTED PRIVATE KEY" => Self::EncryptedKey,
            _ if block.contains("Proc-Type: 4,ENCRYPTED") => Self::EncryptedKey,
            "PRIVATE KEY" | "RSA PRIVATE KEY" | "EC PRIVATE KEY" => Self::PrivateKey,
            "OPENSSH PRIVATE KEY" => Self::SshKey,
            "PUBLIC KEY" | "RSA PUBLIC KEY" => Self::PublicKey,
            "X509 CRL" => Self::Crl,
            "PKCS7" => Self::Pkcs7,
            _ => Self::Other,
        }
    }

    fn from_other_format(bytes: &[u8]) -> Self {
        if bytes.starts_with(b"ssh-") || bytes.starts_with(b"ecdsa-sha2-") {
            Self::SshKey
        } else if is_pkcs12(bytes) {
            Self::Pkcs12
        } else if X509Certificate::from_der(bytes).is_ok() {
            Self::Certificate
        } else if X509CertificationRequest::from_der(bytes).is_ok() {
            Self::SigningRequest
        } else if CertificateRevocationList::from_der(bytes).is_ok() {
            Self::Crl
        } else if SubjectPublicKeyInfo::from_der(bytes).is_ok() {
            Self::PublicKey
        } else if PrivateKeyDer::try_from(bytes).is_ok() {
            Self::PrivateKey
        } else {
            Self::Other
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Certificate => "a certificate",
            Self::TrustedCertificate => "a certificate with OpenSSL's trust settings",
            Self::SigningRequest => "a certificate signing request",
            Self::PrivateKey => "a private key",
            Self::EncryptedKey => "an encrypted private key",
            Self::PublicKey => "a public key",
            Self::SshKey => "an SSH key",
            Self::Crl => "a CRL",
            Self::Pkcs7 => "a PKCS #7 bundle",
            Self::Pkcs12 => "a PKCS #12 archive",
            Self::Other => "something else",
        }
    }

    const fn remedy(self, expected: Expected) -> &'static str {
        match (self, expected) {
            (Self::EncryptedKey, Expected::PrivateKey) => "decrypt it with `openssl pkey -in FILE`",
            (Self::PrivateKey | Self::EncryptedKey, Expected::PublicKey) => {
                "export its public key with `openssl pkey -pubout -in FILE`"
            }
            (Self::Certificate, Expected::PrivateKey)
            | (Self::PrivateKey, Expected::Certificate) => {
                "check whether the certificate and the key are swapped"
            }
            (Self::Certificate, Expected::Crl) => "create the CA's list with `openssl ca -gencrl`",
            (Self::SshKey, Expected::PublicKey) => {
                "convert it with `ssh-keygen -e -m PKCS8 -f FILE`"
            }
            (Self::Pkcs12, Expected::PrivateKey) => {
                "extract the key with `openssl pkcs12 -nocerts -nodes -in FILE`"
            }
            (Self::Other, Expected::PublicKey) => "an HMAC secret belongs in `keys.secret`",
            (_, Expected::PrivateKey | Expected::Crl) => "check the path",
            (Self::SigningRequest, _) => "use the certificate that your CA issues for it",
            (Self::TrustedCertificate, _) => "remove them with `openssl x509 -in FILE`",
            (Self::Pkcs7, _) => {
                "extract its certificates with `openssl pkcs7 -print_certs -in FILE`"
            }
            (Self::Pkcs12, _) => "extract its certificates with `openssl pkcs12 -nokeys -in FILE`",
            _ => "check the path",
        }
    }
}

/// A sequence that begins with the version 3 (RFC 7292 §4). Some tools leave its length open.
fn is_pkcs12(bytes: &[u8]) -> bool {
    matches!(bytes, [0x30, 0x82, _, _, 2, 1, 3, ..] | [0x30, 0x80, 2, 1, 3, ..])
}

#[cfg(test)]
mod tests {
    use super::Expected::{Certificate, Crl, PrivateKey, PublicKey};
    use super::*;

    fn block(label: &str) -> String {
        format!("-----BEGIN {label}-----\nc2VjcmV0\n-----END {label}-----\n")
    }

    #[test]
    fn mistakes_are_named() {
        let made = rcgen::generate_simple_self_signed(["a".to_owned()]).unwrap();
        let key = block("PRIVATE KEY");
        let legacy = block("RSA PRIVATE KEY").replacen('\n', "\nProc-Type: 4,ENCRYPTED\n\n", 1);
        let cases: [(Vec<u8>, _, _); 15] = [
            (block("ENCRYPTED PRIVATE KEY").into(), PrivateKey, "decrypt it"),
            (legacy.into(), PrivateKey, "decrypt it"),
            (block("CERTIFICATE").into(), PrivateKey, "swapped"),
            ((block("EC PARAMETERS") + &block("EC PRIVATE KEY")).into(), Certificate, "swapped"),
            (block("CERTIFICATE REQUEST").into(), Certificate, "signing request"),
            (block("PUBLIC KEY").into(), Certificate, "holds a public key"),
            (block("CERTIFICATE").into(), Crl, "holds a certificate"),
            (key.clone().into(), PublicKey, "-pubout"),
            (made.cert.der().to_vec(), Certificate, "openssl x509 -inform der"),
            (made.signing_key.serialize_der(), PrivateKey, "openssl pkey -inform der"),
            (vec![0x30, 0x82, 9, 0, 2, 1, 3], PrivateKey, "PKCS #12"),
            (key.replace('\n', r"\n").into(), PrivateKey, r"has `\n`"),
            (key.replace('\n', " ").into(), PrivateKey, "lacks line breaks"),
            (format!("  {key}").into(), PrivateKey, "indented"),
            (key[..37].into(), PrivateKey, "truncated"),
        ];
        for (bytes, expected, words) in cases {
            let message = find_mistake(&bytes, expected).unwrap();
            assert!(message.contains(words) && !message.contains("c2Vj"), "{words}: {message}");
        }
        assert_eq!(find_mistake(key.as_bytes(), PrivateKey), None);
    }

    #[test]
    fn encodings_give_the_same_text() {
        let text = block("CERTIFICATE").replace('\n', "\r\n");
        let marked = format!("\u{feff}{text}");
        assert_eq!(normalize(marked.repeat(2).as_bytes()), text.repeat(2).as_bytes());
        for unit in [u16::to_le_bytes, u16::to_be_bytes] {
            let bytes: Vec<_> = marked.encode_utf16().flat_map(unit).collect();
            assert_eq!(normalize(&bytes), text.as_bytes());
        }
    }
}
