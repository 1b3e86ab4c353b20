//! The longest lists and texts. A key's doc comment names its bound in braces, as in `Range: at
//! most {ROUTES_MAX} entries.`, and the schema and the reference get the number.

macro_rules! declare_lengths {
    ($($(#[$doc:meta])* $name:ident = $value:expr;)+) => {
        $($(#[$doc])* pub(crate) const $name: usize = $value;)+

        #[cfg(test)]
        pub(crate) const ALL: &[(&str, u64)] = &[$((stringify!($name), $name as u64)),+];
    };
}

declare_lengths! {
    /// Names of one certificate at Let's Encrypt.
    ACME_HOSTS_MAX = 100;
    /// Networks of a listener; each is compared with every new connection.
    ALLOW_FROM_MAX = 1_000;
    CERTIFICATES_MAX = 1_000;
    CLIENT_SANS_MAX = 1_000;
    COMPRESSED_TYPES_MAX = 64;
    ENDPOINTS_MAX = 1_000;
    /// Entries of one descriptor.
    ENTRIES_MAX = 256;
    /// Addresses of the edge beside its first one.
    EXTRA_ADDRESSES_MAX = 15;
    /// Former names of one limit, tier or provider. Each of a limit's is a rule.
    FORMER_NAMES_MAX = 8;
    /// Maximum length of a header name, which every response repeats.
    HEADER_NAME_BYTES_MAX = 128;
    /// Headers of a health check, which needs few besides a credential.
    HEALTH_HEADERS_MAX = 16;
    /// More than there are registered final statuses.
    HEALTH_STATUSES_MAX = 64;
    /// Maximum named limits, and file or directory paths. Far more than a person writes; locating
    /// their errors takes quadratic time.
    LIST_LEN_MAX = 10_000;
    /// Bytes of a prefix of user or client IDs.
    ID_PREFIX_BYTES_MAX = 64;
    /// Files that `include` adds; each is watched.
    INCLUDED_FILES_MAX = 1_000;
    PROVIDERS_MAX = 64;
    THRESHOLDS_MAX = tollgate_core::limit::Thresholds::MAX;
    /// Maximum names, algorithms, sources or claims in one list.
    PROVIDER_LIST_MAX = 64;
    /// Requirements of a file.
    REQUIREMENTS_MAX = 1_000;
    ROLES_MAX = 1_000;
    ROLLOUTS_MAX = 100;
    ROUTES_MAX = 10_000;
    /// Limits of one route: each is a bucket that every request charges.
    ROUTE_LIMITS_MAX = 16;
    SEALING_KEYS_MAX = 8;
    /// The OS limit on a Unix socket path.
    SOCKET_PATH_BYTES_MAX = tollgate_runtime::os::SOCKET_PATH_BYTES_MAX;
    /// Tags, and rules; each is looked at in every flush.
    STATSD_TAGS_MAX = 100;
    STEPS_MAX = 50;
    /// Tenants of one issuer: all are compared with a token's.
    TENANTS_MAX = 1_000;
    UPGRADES_MAX = 16;
    UPSTREAMS_MAX = 1_000;
    VERSIONS_MAX = 16;
    /// Each has its own connections, and remembers which waiting events it has received.
    WEBHOOKS_MAX = 16;
}
