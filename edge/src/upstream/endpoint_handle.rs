//! A service's endpoints, for a caller that balances and pools its connections itself.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use tokio::io::{AsyncRead, AsyncWrite};

use super::endpoint::Endpoint;
use super::{Service, transport};

/// One endpoint. It stays equal across reloads, unless they change how to connect to it.
#[derive(Clone, Debug)]
pub struct EndpointHandle(Arc<Endpoint>);

impl EndpointHandle {
    /// `HOST:PORT`, with an IP address once one is known.
    pub fn address(&self) -> &str {
        &self.0.addr.address
    }

    /// `HOST:PORT` as configured.
    pub fn name(&self) -> &str {
        &self.0.addr.name
    }

    /// Whether health checks mark it down.
    pub fn is_down(&self) -> bool {
        self.0.is_down.load(Relaxed)
    }

    /// Has its name looked up within a second, because the server may have moved.
    pub fn request_lookup(&self) {
        self.0.wants_lookup.store(true, Relaxed);
    }

    /// Opens a connection with its service's TLS settings, and without a timeout.
    ///
    /// # Errors
    /// Why the endpoint takes no connection.
    pub async fn connect(
        &self,
        service: &Service,
    ) -> io::Result<impl AsyncRead + AsyncWrite + Send + Unpin + use<>> {
        transport::open(&self.0.addr, service.tls.as_ref()).await
    }
}

impl PartialEq for EndpointHandle {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Service {
    /// The current endpoints.
    pub fn endpoint_handles(&self) -> Vec<EndpointHandle> {
        self.members().endpoints.iter().cloned().map(EndpointHandle).collect()
    }

    /// Whether these are still the endpoints.
    pub fn has_endpoints<'a>(&self, handles: impl Iterator<Item = &'a EndpointHandle>) -> bool {
        self.members().endpoints.iter().map(Arc::as_ptr).eq(handles.map(|it| Arc::as_ptr(&it.0)))
    }
}
