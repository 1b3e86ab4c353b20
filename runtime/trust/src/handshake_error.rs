//! Describes a failed handshake in words, where rustls prints the names of its variants.

use std::{fmt, io};

use rustls::pki_types::UnixTime;
use rustls::{CertificateError, Error, InvalidMessage};
use x509_parser::time::ASN1Time;

/// The names of a certificate that a message lists.
const NAMES_MAX: usize = 3;

const TRUST_ITSELF: &str = "add it to this connection's CA file (`ca`, or else `SSL_CERT_FILE`)";
const TRUST_ISSUER: &str = "add its CA or itself to this connection's CA file (`ca`, or else \
    `SSL_CERT_FILE`), and check that the server sends its intermediate certificates";
const REISSUE: &str = "issue a new one";
const ADD_NAME: &str = "issue one with `subjectAltName`";

/// A failed handshake. It displays the problem, and what the connecting side can do.
#[derive(Clone, Debug)]
pub struct HandshakeError(pub Error);

impl HandshakeError {
    /// The TLS error that `error` wraps, if any.
    #[must_use]
    pub fn from_io(error: &io::Error) -> Option<Self> {
        error.get_ref()?.downcast_ref().cloned().map(Self)
    }

    /// The problem alone, which suits both sides.
    #[must_use]
    pub fn problem(&self) -> String {
        match &self.0 {
            Error::InvalidCertificate(error) => {
                format!("invalid peer certificate: {}", explain(error).0)
            }
            Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
                "the peer is not using TLS".to_owned()
            }
            other => other.to_string(),
        }
    }
}

impl fmt::Display for HandshakeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Error::InvalidCertificate(error) => {
                write!(f, "{}; {}", self.problem(), explain(error).1)
            }
            _ => f.write_str(&self.problem()),
        }
    }
}

/// It has no source, which reports would append.
impl std::error::Error for HandshakeError {}

/// The problem and its remedy.
fn explain(error: &CertificateError) -> (String, &'static str) {
    use CertificateError as E;
    match error {
        E::UnknownIssuer => ("no trusted CA has signed it".into(), TRUST_ISSUER),
        E::BadSignature => (
            "its signature does not match the trusted CA of that name, or a key is too short"
                .into(),
            "check that the CA file is current, and that RSA keys have at least 2048 bits",
        ),
        E::ExpiredContext { not_after, .. } => (
            format!("it or its issuer expired on {}", date(*not_after)),
            "renew it, or check this machine's clock",
        ),
        E::NotValidYetContext { not_before, .. } => {
            (format!("it is not valid before {}", date(*not_before)), "check this machine's clock")
        }
        E::NotValidForNameContext { presented, .. } if presented.is_empty() => (
            "it has no subject alternative name, and its common name does not count".into(),
            ADD_NAME,
        ),
        E::NotValidForNameContext { expected, presented } => (
            format!("it is not valid for {}, only for {}", expected.to_str(), names(presented)),
            "connect by one of its names, or set an upstream's `server_name`",
        ),
        E::InvalidPurpose | E::InvalidPurposeContext { .. } => {
            ("its extended key usage forbids this use".into(), "issue one with `serverAuth`")
        }
        E::UnsupportedSignatureAlgorithmContext { .. }
        | E::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => (
            "it is signed with an unsupported algorithm, such as SHA-1".into(),
            "issue one with SHA-256",
        ),
        E::BadEncoding => ("it is malformed".into(), REISSUE),
        // rustls does not export these errors' type.
        E::Other(other) => match &*other.to_string() {
            "CaUsedAsEndEntity" => {
                ("it is self-signed or a CA's own, and is not trusted".into(), TRUST_ITSELF)
            }
            "UnsupportedCertVersion" => ("it is older than X.509 version 3".into(), ADD_NAME),
            "EndEntityUsedAsCa" => ("its issuer is not a CA".into(), REISSUE),
            "NameConstraintViolation" => ("its CA may not issue for its names".into(), REISSUE),
            "UnsupportedCriticalExtension" => {
                ("it has an unknown critical extension".into(), REISSUE)
            }
            rule => (format!("it breaks a rule of X.509 ({rule})"), REISSUE),
        },
        rule => (format!("it breaks a rule of X.509 ({rule})"), REISSUE),
    }
}

fn date(time: UnixTime) -> String {
    let date = ASN1Time::from_timestamp(time.as_secs().cast_signed());
    date.map_or_else(|_| time.as_secs().to_string(), |date| date.to_string())
}

/// Lists names that rustls writes as `DnsName("a")`. The peer has chosen them.
fn names(presented: &[String]) -> String {
    let mut names = Vec::new();
    for name in presented.iter().take(NAMES_MAX) {
        let bare = name.split_once('(').map_or(&**name, |(_, it)| it.trim_matches(['"', ')']));
        names.push(bare.escape_default().to_string());
    }
    if presented.len() > NAMES_MAX {
        names.push(format!("and {} more", presented.len() - NAMES_MAX));
    }
    names.join(", ")
}
