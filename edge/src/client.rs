//! The downstream peer of a connection: its address, TLS identity and listener settings.

use std::net::IpAddr;
use std::sync::Arc;

use http::StatusCode;
use tollgate_core::route::HostPattern;
use tollgate_runtime::connections;

use crate::failure::Failure;
use crate::proxies::Proxies;

/// Who is at the other end, and how.
#[derive(Clone, Debug, Default)]
pub struct Client {
    /// Its address; nothing for a Unix socket.
    pub peer: Option<IpAddr>,
    /// Whether it speaks TLS.
    pub is_secure: bool,
    /// The port that it connected to.
    pub port: u16,
    /// Whom its certificate belongs to, if it showed one that counts.
    pub principal: Option<Arc<str>>,
    /// Which hosts it may ask for; nothing: all.
    pub names: Option<Names>,
    /// Proxies whose requests say whom they come from, on the address that it connected to; nothing: those of the
    /// [`Table`](crate::Table).
    pub trusted_proxies: Option<Arc<Proxies>>,
    /// Where it is sent if it has to speak TLS; nothing: it need not.
    pub to_https: Option<ToHttps>,
    /// Its connection, whose use is marked there.
    pub own: connections::Connection,
}

/// What the certificates of a listener with several are for.
#[derive(Clone, Debug)]
pub struct Names {
    /// The one that this client was shown.
    pub shown: Arc<[HostPattern]>,
    /// All of them.
    pub all: Arc<[HostPattern]>,
}

impl Client {
    pub(crate) const fn scheme(&self) -> &'static str {
        if self.is_secure { "https" } else { "http" }
    }

    /// Refuses a host that another certificate is for: the client has taken this connection for that one's
    /// (RFC 9110 §7.4).
    pub(crate) fn speaks_for(&self, host: &str) -> Result<(), Failure> {
        let fits = |names: &[HostPattern]| names.iter().any(|name| name.fits(host));
        match &self.names {
            Some(Names { shown, all }) if !fits(shown) && fits(all) => Err(Failure::new(
                StatusCode::MISDIRECTED_REQUEST,
                "misdirected",
                "this connection is for another host",
            )),
            _ => Ok(()),
        }
    }
}

pub(crate) const HTTPS_PORT: u16 = 443;

/// Which port clients are sent to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ToHttps {
    /// The same for all, if it is known.
    pub port: Option<u16>,
    /// The port of TLS here, for clients that name the port of the address that they came to. Between others and
    /// this edge ports are mapped, and to them `https` has the port that it has everywhere.
    pub here: u16,
}

impl Default for ToHttps {
    fn default() -> Self {
        Self { port: None, here: HTTPS_PORT }
    }
}
