//! Gets a request's body from Envoy in any of its modes, and has it forwarded after the decision.
//!
//! | mode | the reply to the headers | the body |
//! |---|---|---|
//! | full duplex | follows the decision | is sent back |
//! | buffered | comes first; the reply to the body has the edits | stays in Envoy |
//! | streamed | releases the headers, so the decision cannot read the body | is cleared, and replaces the last piece |

use tokio::time::timeout;
use tollgate_edge::{BufferError, BufferedBody, EdgeError, READ_TIMEOUT};
use tollgate_proto::ext_proc::BodySendMode::{
    self, Buffered, BufferedPartial, FullDuplexStreamed, Streamed,
};
use tollgate_proto::ext_proc::Direction::{Request, Response};
use tollgate_proto::ext_proc::{BodyEdit, Chunk, Head, HeaderEdits, Message, Modes, Reply};

use super::channel::Channel;
use super::stop::Stop;

/// The size that Envoy recommends for a piece in full duplex.
const CHUNK_BYTES: usize = 64 << 10;

/// Envoy forwards a buffered request that has trailers and no body, unless it is set to send
/// trailers. So a request has this path until it is decided.
const UNDECIDED_PATH: &str = "/.tollgate/undecided";

/// The body of a request that Envoy holds back.
pub(super) struct Upload {
    /// Envoy's modes, as configured or as switched.
    pub(super) modes: Modes,
    may_switch: bool,
    pub(super) body: BufferedBody,
    pub(super) bytes_max: u64,
    /// Whether `body` differs from the bytes that Envoy would forward.
    pub(super) is_changed: bool,
    /// The `Content-Length`.
    pub(super) length: Option<u64>,
    pub(super) is_upgrade: bool,
    progress: Progress,
    has_answered_headers: bool,
    /// The pieces that still need a reply.
    unanswered: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    /// The headers were the whole request.
    NoBody,
    Open,
    /// The last piece has come.
    Ended,
    /// Trailers have come, and need a reply.
    Trailers,
}

impl Upload {
    pub(super) fn new(head: &Head, modes: Modes, on_demand: bool, body: BufferedBody) -> Self {
        Self {
            modes,
            // Envoy changes no mode while one of them is full duplex.
            may_switch: on_demand
                && matches!(modes.request, BodySendMode::None | Streamed)
                && modes.response != FullDuplexStreamed,
            body,
            bytes_max: crate::snapshot::RouteSettings::default().body_bytes_max,
            is_changed: false,
            length: head.text("content-length").and_then(|text| text.parse().ok()),
            is_upgrade: head.text("upgrade").is_some() || head.text(":method") == Some("CONNECT"),
            progress: if head.is_end { Progress::NoBody } else { Progress::Open },
            has_answered_headers: false,
            unanswered: 0,
        }
    }

    /// Whether the request has a body. The bytes after an upgrade are none.
    pub(super) fn has_body(&self) -> bool {
        self.progress != Progress::NoBody && self.length.map_or(!self.is_upgrade, |it| it > 0)
    }

    /// Whether Envoy has nothing more to send of the request.
    pub(super) fn has_ended(&self) -> bool {
        self.progress != Progress::Open
    }

    /// Whether Envoy can send the body while it holds the headers back.
    pub(super) fn can_read_first(&self) -> bool {
        self.may_switch
            || matches!(self.modes.request, Buffered | BufferedPartial | FullDuplexStreamed)
    }

    /// Reads the whole body, if [`Self::can_read_first`] or after [`Self::release_headers`].
    pub(super) async fn read(&mut self, channel: &mut Channel, path: &str) -> Result<(), Stop> {
        if self.length > Some(self.bytes_max) {
            return Err(BufferError::TooLong.into());
        }
        if std::mem::take(&mut self.may_switch) {
            self.modes.request = FullDuplexStreamed;
            channel.send(&Reply::default().with_modes(self.modes)).await?;
        } else if self.is_buffered() && !self.has_answered_headers {
            let mut edits = HeaderEdits::default();
            // Envoy replaces the prefix that its route has matched, however long the path is.
            edits.set(":path", format!("{UNDECIDED_PATH:-<0$}", path.len()).as_bytes());
            self.has_answered_headers = true;
            channel.send(&Reply::headers(Request, edits).with_modes(self.modes)).await?;
        }
        let late = || EdgeError::request_timeout().into();
        timeout(READ_TIMEOUT, self.read_rest(channel)).await.unwrap_or_else(|_| Err(late()))
    }

    async fn read_rest(&mut self, channel: &mut Channel) -> Result<(), Stop> {
        while self.progress == Progress::Open {
            // Envoy stops reading from its client while many pieces have no reply.
            while self.modes.request == Streamed && self.unanswered > 0 {
                self.unanswered -= 1;
                self.is_changed = true;
                channel.send(&body_reply(BodyEdit::Replace(Vec::new()))).await?;
            }
            self.receive(channel.next().await?)?;
        }
        // No reply is left that could carry the edits, or the body.
        if self.progress == Progress::Trailers && self.modes.request != FullDuplexStreamed {
            return Err(EdgeError::unreadable_trailers().into());
        }
        Ok(())
    }

    /// Takes what Envoy sends during a decision, so that it does not block the other streams of its
    /// connection. Returns only if the request cannot go on.
    pub(super) async fn read_ahead(&mut self, channel: &mut Channel) -> Stop {
        loop {
            if let Err(stop) = channel.next().await.and_then(|message| self.receive(message)) {
                return stop;
            }
        }
    }

    fn receive(&mut self, message: Message) -> Result<(), Stop> {
        match message {
            Message::Body(Request, Chunk { data, is_end }) if self.progress == Progress::Open => {
                let is_whole = self.length == Some(data.len() as u64);
                if self.modes.request == BufferedPartial && !is_end && !is_whole {
                    return Err(BufferError::TooLong.into());
                }
                self.body.push(&data, self.bytes_max)?;
                self.unanswered += 1;
                if is_end || self.is_buffered() {
                    self.progress = Progress::Ended;
                }
            }
            Message::Trailers(Request, _) if self.progress == Progress::Open => {
                self.progress = Progress::Trailers;
            }
            // Envoy has given up on the request. Any other reply could let it go on.
            Message::Headers(Response, head) => {
                return Err(match head.text(":status") {
                    Some("408" | "504") => EdgeError::request_timeout().into(),
                    Some("413") => BufferError::TooLong.into(),
                    _ => Stop::Unreadable,
                });
            }
            _ => return Err(Stop::Unreadable),
        }
        Ok(())
    }

    /// Lets the headers of an admitted request pass before its streamed body is read.
    pub(super) async fn release_headers(
        &mut self,
        channel: &mut Channel,
        edits: HeaderEdits,
    ) -> Result<(), Stop> {
        self.has_answered_headers = true;
        channel.send(&Reply::headers(Request, edits)).await
    }

    /// Whether the request has [`UNDECIDED_PATH`].
    pub(super) fn lacks_path(&self) -> bool {
        self.has_answered_headers && self.is_buffered()
    }

    /// Has Envoy forward the request, and send no more of it than it must. `response` is the mode
    /// that the response needs.
    pub(super) async fn forward(
        mut self,
        channel: &mut Channel,
        mut edits: HeaderEdits,
        mut metadata: Vec<(String, String)>,
        response: BodySendMode,
    ) -> Result<(), Stop> {
        if !self.has_answered_headers {
            let is_sending = self.modes.request == FullDuplexStreamed || self.unanswered > 0;
            let request = if is_sending { self.modes.request } else { BodySendMode::None };
            let reply = Reply::headers(Request, std::mem::take(&mut edits))
                .with_modes(Modes { request, response })
                .with_metadata(std::mem::take(&mut metadata));
            channel.send(&reply).await?;
        }
        if self.modes.request == FullDuplexStreamed {
            self.send_back(channel).await?;
        } else if self.unanswered > 0 {
            let piece = |bytes: &[u8]| match self.is_changed {
                true => BodyEdit::Replace(bytes.to_vec()),
                false => BodyEdit::Keep,
            };
            for _ in 1..self.unanswered {
                channel.send(&body_reply(piece(b""))).await?;
            }
            let last = Reply::body(Request, edits, piece(self.body.as_ref()));
            channel.send(&last.with_metadata(metadata)).await?;
        }
        if self.progress == Progress::Trailers {
            channel.send(&Reply::trailers(Request)).await?;
        }
        Ok(())
    }

    async fn send_back(&mut self, channel: &mut Channel) -> Result<(), Stop> {
        let has_end = self.progress == Progress::Ended;
        let mut rest = self.body.as_ref();
        if rest.is_empty() && has_end {
            return channel.send(&body_reply(BodyEdit::Stream(Vec::new(), true))).await;
        }
        while let Some(piece) = rest.split_off(..rest.len().min(CHUNK_BYTES))
            && !piece.is_empty()
        {
            let is_end = has_end && rest.is_empty();
            channel.send(&body_reply(BodyEdit::Stream(piece.to_vec(), is_end))).await?;
        }
        Ok(())
    }

    fn is_buffered(&self) -> bool {
        matches!(self.modes.request, Buffered | BufferedPartial)
    }
}

fn body_reply(body: BodyEdit) -> Reply {
    Reply::body(Request, HeaderEdits::default(), body)
}
