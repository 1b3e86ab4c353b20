//! Runs the edge without sockets, for `tollgate test`.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http::{Method, Request, Response};
use http_body::Body as _;
use http_body_util::BodyExt as _;
use tollgate_runtime::drain::Drain;
use tollgate_runtime::share::CallerId;

use crate::client::Downstream;
use crate::client_body::ClientBody;
use crate::connection_context::ConnectionContext;
use crate::decide::Decide;
use crate::exchange::Edge;
use crate::framing::InterimWriter;
use crate::headers::forwarded::ForwardedInfo;
use crate::upstream::{Logins, StandIn};
use crate::watch::WatchPool;

impl<D: Decide> Edge<D> {
    /// An edge that connects to no upstream.
    #[must_use]
    pub fn with_stand_in(mut self, stand_in: Rc<dyn StandIn>) -> Self {
        self.upstreams.stand_in = Some(stand_in);
        self
    }

    /// Handles one request, and reads its response to the end. It must run in a `LocalSet`.
    pub async fn respond(
        &self,
        request: Request<Bytes>,
        client: Downstream,
        head_bytes_max: usize,
    ) -> Response<Bytes> {
        let drain = Drain::new();
        let conn = ConnectionContext {
            peer: CallerId::from_address(client.peer),
            forwarded: ForwardedInfo::new(&client),
            client,
            body_timeout: None,
            head_bytes_max,
            draining: drain.watch(),
            drain_timeout: Duration::ZERO,
            interim: InterimWriter::default(),
            logins: Logins::default(),
            watches: WatchPool::default(),
            tunnel: RefCell::default(),
        };
        let (head, body) = request.into_parts();
        let is_head = head.method == Method::HEAD;
        let watch = conn.watches.acquire(&self.watches, &conn.client.handle);
        let response =
            self.handle(head, ClientBody::Whole(body.into()), &conn, None, watch, None).await;
        let (mut head, body) = response.into_parts();
        let length = body.size_hint().exact();
        let body = body.collect().await.map(|all| all.to_bytes()).unwrap_or_default();
        // The rest is what hyper does on a connection.
        let has_content = !matches!(head.status.as_u16(), 204 | 304);
        if let Some(length) = length.filter(|_| has_content) {
            head.headers.entry(CONTENT_LENGTH).or_insert(length.into());
        }
        Response::from_parts(head, if has_content && !is_head { body } else { Bytes::new() })
    }
}
