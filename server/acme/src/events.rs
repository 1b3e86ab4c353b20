//! The log events of this crate.

pub(crate) use tollgate_runtime::log;

tollgate_runtime::declare_events! {
    Listeners {
        /// The leader has ordered a certificate from the ACME CA.
        pub(crate) ACME_ORDERED = INFO "acme_ordered" [hosts, order],
        /// This process now serves a certificate from the ACME CA.
        pub(crate) ACME_INSTALLED = INFO "acme_installed" [hosts, not_after],
        /// The CA has advised another time for the renewal, in seconds since 1970. `explanation` is
        /// the URL of its reasons, if it gives any.
        pub(crate) ACME_ADVISED = INFO "acme_advised" [renew_at, explanation],
        /// The leader cannot ask the CA when to renew, and tries again within an hour. Action: If
        /// this lasts, check that the nodes reach the CA, since the renewal would fail too.
        pub(crate) ACME_ADVICE_FAILED = WARN "acme_advice_failed" [error],
        /// The leader cannot obtain or renew the certificate. The previous one stays in use. Action:
        /// Check that each host resolves to the edge, and that the CA reaches port 443 or 80.
        pub(crate) ACME_FAILED = WARN "acme_failed" [error, failures, retry_in_seconds],
        /// This process cannot use the stored certificate, or nobody orders one for its hosts. Action:
        /// Give all nodes and edges the same `tls.acme`, including its `sealing_keys`.
        pub(crate) ACME_UNUSABLE = WARN "acme_unusable" [error],
        /// A standalone edge cannot keep a copy of its certificate, so after a restart it needs a
        /// node for HTTPS. Action: Create the directory of `path`, and let the edge write to it.
        pub(crate) ACME_NOT_SAVED = WARN "acme_not_saved" [path, error],
        /// The leader encrypts the stored keys with a new sealing key or cluster secret.
        pub(crate) ACME_RESEALED = INFO "acme_resealed" [],
        /// The leader cannot unseal the stored keys, and orders a new certificate. Action: Unless
        /// you replaced the sealing key, give all nodes the same one.
        pub(crate) ACME_DISCARDED = WARN "acme_discarded" [],
    }
}
