//! Client connections of a node: requests go to the routes, or the connection becomes a trunk.

use std::net::IpAddr;
use std::sync::Arc;

use http::{Request, Response};
use hyper::body::Incoming;

use crate::edge::body::Body;
use crate::edge::connection::exchange::Watched;
use crate::edge::connection::framing::FramingError;
use crate::edge::connection::slots::Busy;
use crate::edge::server::Handler;
use crate::edge::trunk::{TrunkServer, wants_trunk};
use crate::rest::Rest;

/// Answers one client.
#[derive(Clone)]
pub(super) struct ClientHandler {
    pub(super) rest: Arc<Rest>,
    pub(super) trunk_server: TrunkServer,
    pub(super) peer: IpAddr,
}

impl Handler for ClientHandler {
    type Body = Body;

    fn upgrade(
        &self,
        request: &mut Request<Incoming>,
        busy: impl FnOnce() -> Busy,
    ) -> Option<Response<Body>> {
        wants_trunk(request).then(|| {
            let refused = self.rest.refuse_trunk(request, self.peer);
            refused.unwrap_or_else(|| self.trunk_server.accept(request, self.peer, busy()))
        })
    }

    async fn answer(
        &self,
        request: Request<Watched<Incoming>>,
        refusal: Option<FramingError>,
    ) -> Response<Body> {
        match refusal {
            None => self.rest.answer(request.map(Body::new), self.peer).await,
            Some(refusal) => self.rest.refuse(refusal),
        }
    }
}
