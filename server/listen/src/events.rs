//! The log events of this crate.

pub(crate) use tollgate_runtime::events::CONNECTION_FAILED;
pub(crate) use tollgate_runtime::log;

tollgate_runtime::declare_events! {
    Listeners {
        /// A connection that was due to close, for example by `max_connection_age`, exceeded its
        /// grace period.
        pub(crate) CONNECTION_CUT_OFF = DEBUG "connection_cut_off" [listener, peer],
        /// A call was rejected because calls in flight use their whole memory budget. Action: Raise
        /// `bounds.max_in_flight_size`, or find the caller that sends large or slow messages.
        pub(crate) NO_ROOM = WARN "no_room" [number, held],
        /// A listener rejected a connection from an address outside its `allow_from`. Action: If
        /// `peer` is legitimate, add it to `allow_from`.
        pub(crate) PEER_NOT_ALLOWED = WARN "peer_not_allowed" [listener, number, peer],
        /// Other users can access a file that holds a secret or a TLS key. Action: Run the `chmod`
        /// command in the message.
        pub(crate) SECRET_EXPOSED = WARN "secret_exposed" [path],
        /// A CRL is past its next update, and stays in use. Action: Replace the file in
        /// `tls.client_crl`; no restart is needed.
        pub(crate) TLS_CRL_OVERDUE = WARN "tls_crl_overdue" [listener, next_update],
        /// A CA in `tls.client_ca` or `cluster.tls.ca` has expired, so its certificates are
        /// rejected. Action: Renew it, or remove it from that file; no restart is needed.
        pub(crate) TLS_CA_EXPIRED = WARN "tls_ca_expired" [listener, not_after],
        /// The served certificate has expired. Peers that verify it reject it. Action: Replace the
        /// certificate files; no restart is needed.
        pub(crate) TLS_EXPIRED = ERROR "tls_expired" [listener, not_after, days_left],
        /// A client's TLS handshake failed or timed out. Action: If `peer` is legitimate, check its
        /// CA, its certificate and the listener's `tls`.
        pub(crate) TLS_HANDSHAKE_FAILED = WARN "tls_handshake_failed"
            [listener, number, peer, error],
        /// A listener loaded a certificate.
        pub(crate) TLS_LOADED = INFO "tls_loaded" [listener, not_after, days_left],
        /// The certificate files match the served certificate again.
        pub(crate) TLS_RECOVERED = INFO "tls_recovered" [listener],
        /// Changed certificate files are invalid. The previous certificate stays in use. Action:
        /// Fix the files; Tollgate rereads them every second.
        pub(crate) TLS_REJECTED = ERROR "tls_rejected" [listener, error],
    }
}
