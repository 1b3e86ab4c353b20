//! Builds a leg's request from the client's request and the responses of earlier legs.

use http::header::{CONTENT_TYPE, HOST};
use http::{HeaderMap, HeaderValue, Uri};

use super::ComposeState;
use super::target::RenderError;
use crate::buffer::{Encoding, decompress};
use crate::failure::EdgeError;
use crate::forward::{set_identity_headers, upstream_host};
use crate::route_table::Leg;
use crate::template::{Piece, TemplateVars};
use crate::transform::{
    BodyEdits, NOT_JSON, TransformError, json_request_type, strip_body_headers,
};
use crate::upstream::{RequestHead, Service, Upload};

impl Leg {
    /// Bitmask of the legs whose responses the request uses.
    pub fn references(&self) -> u32 {
        let body = self.request.iter().flat_map(BodyEdits::pieces);
        let pieces = self.target.pieces().chain(self.request_headers.pieces()).chain(body);
        pieces.fold(0, |all, piece| match piece {
            Piece::Leg { leg, .. } => all | 1 << leg,
            _ => all,
        })
    }

    /// Requires the values of earlier legs in the headers and the body. Without one, a service
    /// might return everybody's data.
    fn check_references(&self, vars: &TemplateVars<'_>) -> Result<(), RenderError> {
        let is_leg = |piece: &&Piece| matches!(piece, Piece::Leg { .. });
        let is_header =
            |text: &str| !text.is_empty() && HeaderValue::from_bytes(text.as_bytes()).is_ok();
        let mut in_headers = self.request_headers.pieces().filter(is_leg);
        let missing = in_headers.find(|piece| !piece.value(vars).is_some_and(|it| is_header(&it)));
        let mut in_body = self.request.iter().flat_map(|edits| &edits.edits.set);
        let missing = missing.or_else(|| in_body.find_map(|(_, value)| value.missing_leg(vars)));
        missing.map_or(Ok(()), |piece| Err(RenderError::Missing(piece.clone())))
    }
}

impl ComposeState<'_> {
    pub(super) fn vars<'a>(&'a self, legs: &'a [Option<&'a str>]) -> TemplateVars<'a> {
        let (identity, stripped) = (&*self.allowed.identity, &*self.allowed.stripped_parameters);
        TemplateVars { identity, stripped, legs, ..TemplateVars::new(self.ctx) }
    }

    /// Builds a leg's request head.
    pub(super) fn head(
        &self,
        leg: &Leg,
        vars: &TemplateVars<'_>,
    ) -> Result<RequestHead, RenderError> {
        let target = leg.target.render(vars, self.tolerated)?;
        let uri =
            Uri::try_from(target).map_err(|_| RenderError::Ambiguous { from_client: false })?;
        leg.check_references(vars)?;
        let mut headers = self.headers.clone();
        leg.adapt_headers(&mut headers, self.ctx.method, self.body.is_some());
        if !leg.request_headers.is_empty() {
            leg.request_headers.apply_to_request(&mut headers, vars);
            // The client's values are gone already, unless a rename has brought one back.
            let renamed = leg.request_headers.rename.iter().map(|(_, to)| to);
            let remove = renamed.filter(|name| self.allowed.remove.contains(name)).cloned();
            set_identity_headers(&mut headers, self.allowed, &remove.collect::<Vec<_>>());
        }
        Ok(RequestHead { method: leg.method.clone(), uri, headers })
    }

    /// Sets the `Host` for the version that the leg goes to.
    pub(super) fn set_host(&self, leg: &Leg, service: &Service, headers: &mut HeaderMap) {
        headers.insert(HOST, upstream_host(self.ctx, &leg.forward, service));
    }

    /// Builds a leg's request body, and corrects the headers that describe it.
    pub(super) async fn upload(
        &self,
        leg: &Leg,
        headers: &mut HeaderMap,
        vars: &TemplateVars<'_>,
    ) -> Result<Upload, EdgeError> {
        let body = self.body.clone().filter(|_| leg.sends_body(self.ctx.method));
        let Some(edits) = &leg.request else {
            return Ok(body.map_or_else(Upload::empty, Upload::from_bytes));
        };
        let content_type = match (json_request_type(headers), &body) {
            (Some(content_type), _) => content_type,
            (None, Some(body)) if edits.passes_non_json => {
                return Ok(Upload::from_bytes(body.clone()));
            }
            (None, _) => return Err(NOT_JSON),
        };
        let encoding = Encoding::from_headers(headers)?;
        let sent = self.buffers.hold(body.as_deref().unwrap_or(b"{}").to_vec())?;
        let rendered = edits.render(vars);
        let bytes_max = edits.bytes_max;
        let edit = move |sent| rendered.apply(decompress(sent, encoding, bytes_max)?);
        let edited = sent.process(encoding, edit).await;
        let edited = edited.map_err(TransformError::to_request_error)?;
        strip_body_headers(headers);
        headers.insert(CONTENT_TYPE, content_type);
        Ok(Upload::from_bytes(edited.into()))
    }
}
