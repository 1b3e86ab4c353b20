//! The client crate as benches use it: one endpoint, and time for answers that come late.

use std::net::SocketAddr;
use std::time::Duration;

use tollgate_client::{Client, Error, Transport};

/// A slower call means that the server is not responding.
const TIMEOUT: Duration = Duration::from_secs(10);

/// A client of the node at this address; it connects when it is first used.
pub(crate) fn client(address: SocketAddr, transport: Transport) -> Result<Client, Error> {
    let builder = Client::builder().endpoint(format!("http://{address}"));
    builder.transport(transport).timeout(TIMEOUT).build()
}
