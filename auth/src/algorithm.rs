//! JWT signature algorithms (RFC 7518 §3.1, RFC 8037, RFC 9864).

tollgate_core::named_enum! {
    /// A JWT signature algorithm. Unlisted ones, including "none", are rejected. The names appear
    /// in headers and in the configuration.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub enum Algorithm {
        /// HMAC with SHA-256: only with keys that are configured here, never with fetched ones.
        Hs256 = "HS256",
        /// HMAC with SHA-384, likewise.
        Hs384 = "HS384",
        /// HMAC with SHA-512, likewise.
        Hs512 = "HS512",
        /// RSASSA-PKCS1-v1_5 with SHA-256.
        Rs256 = "RS256",
        /// RSASSA-PKCS1-v1_5 with SHA-384.
        Rs384 = "RS384",
        /// RSASSA-PKCS1-v1_5 with SHA-512.
        Rs512 = "RS512",
        /// RSASSA-PSS with SHA-256.
        Ps256 = "PS256",
        /// RSASSA-PSS with SHA-384.
        Ps384 = "PS384",
        /// RSASSA-PSS with SHA-512.
        Ps512 = "PS512",
        /// ECDSA on P-256 with SHA-256.
        Es256 = "ES256",
        /// ECDSA on P-384 with SHA-384.
        Es384 = "ES384",
        /// Ed25519, which tokens call `EdDSA` or `Ed25519`.
        EdDsa = "EdDSA",
    }
}

impl Algorithm {
    /// Parses a header's `alg`, which must match exactly.
    pub fn from_name(name: &str) -> Option<Self> {
        match name {
            "Ed25519" => Some(Self::EdDsa),
            _ => Self::ALL.into_iter().find(|algorithm| algorithm.name() == name),
        }
    }

    /// Whether the verification key can also sign.
    pub const fn is_symmetric(self) -> bool {
        self.secret_bytes_min().is_some()
    }

    /// The length of an HMAC's hash, which its secret must have at least (RFC 7518 §3.2).
    pub const fn secret_bytes_min(self) -> Option<usize> {
        match self {
            Self::Hs256 => Some(32),
            Self::Hs384 => Some(48),
            Self::Hs512 => Some(64),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn algorithm_names_must_match_exactly() {
        for algorithm in Algorithm::ALL {
            assert_eq!(Algorithm::from_name(algorithm.name()), Some(algorithm));
        }
        assert_eq!(Algorithm::from_name("Ed25519"), Some(Algorithm::EdDsa));
        for name in ["none", "None", "nOnE", "", "rs256", "RS256 ", "ES512", "ES256K", "Ed448"] {
            assert_eq!(Algorithm::from_name(name), None, "{name}");
        }
    }
}
