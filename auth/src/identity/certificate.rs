//! The client certificate behind an identity. Few requests need its content, so it stays unparsed.

use serde::{Deserialize, Serialize};

/// A certificate that a provider has accepted. Nodes of other versions read its fields.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct CertificateProof {
    /// The name and then the report, in one allocation.
    text: Box<str>,
    name_bytes: u32,
    /// Whether the report is a value of `x-forwarded-client-cert`.
    pub(crate) is_xfcc: bool,
    /// Whether a proxy has reported it in a header.
    pub(crate) is_in_header: bool,
}

impl CertificateProof {
    pub(crate) fn new(name: &str, report: &str, is_xfcc: bool) -> Self {
        Self {
            text: [name, report].concat().into(),
            name_bytes: name.len() as u32,
            is_xfcc,
            is_in_header: false,
        }
    }

    /// The trusted name, and the certificate as its proxy reported it.
    pub(crate) fn name_and_report(&self) -> (&str, &str) {
        self.text.split_at_checked(self.name_bytes as usize).unwrap_or_default()
    }
}
