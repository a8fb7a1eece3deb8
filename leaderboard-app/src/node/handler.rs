//! Client connections of a node: requests go to the routes, or the connection becomes multiplexed.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use http::{Request, Response};
use hyper::body::Incoming;
use leaderboard_app_http::body::Body;
use leaderboard_app_http::budget::{AnswerBudget, AnswerKind, BodyBudget};
use leaderboard_app_http::connection::exchange::TrackedBody;
use leaderboard_app_http::connection::framing::FramingError;
use leaderboard_app_http::connection::slots::BusyGuard;
use leaderboard_app_http::mux::{MuxServer, is_mux_upgrade};
use leaderboard_app_http::protection::Guard;
use leaderboard_app_http::routes;
use leaderboard_app_http::server::Handler;
use raft_grpc::NodeId;
use tokio::sync::{SetOnce, watch};
use tokio::time::timeout;

use crate::rest::{Rest, is_event_stream, starting};

/// How long a request waits for a node that starts, so that clients do not notice a quick start.
/// It is less than the time limit of the balancer's probes.
const STARTUP_TIMEOUT: Duration = Duration::from_millis(250);

/// The room for the bodies of requests on separate connections: so much for each connection, but
/// enough for the lists of two balancers.
const BODY_BYTES_PER_CONNECTION: usize = 16 << 10;
const BODY_BYTES_MIN: usize = 16 << 20;

/// The shared state of the connections of a node.
pub(super) struct Service {
    node: NodeId,
    pub(super) guard: Arc<Guard>,
    pub(super) answers: AnswerBudget,
    bodies: Arc<BodyBudget>,
    /// Empty while the node loads its log and snapshot.
    started: SetOnce<(Arc<Rest>, MuxServer)>,
}

impl Service {
    pub(super) fn new_in_startup(node: NodeId, guard: Arc<Guard>, connections_max: usize) -> Self {
        let body_bytes = connections_max.saturating_mul(BODY_BYTES_PER_CONNECTION);
        let bodies = BodyBudget::new(body_bytes.max(BODY_BYTES_MIN));
        Self { node, guard, answers: AnswerBudget::default(), bodies, started: SetOnce::new() }
    }

    /// Passes requests to the routes from now on, also on connections that are open.
    pub(super) fn start_routing(
        &self,
        rest: Rest,
        head_timeout: Duration,
        drain: watch::Receiver<bool>,
    ) {
        let rest = Arc::new(rest);
        let for_mux = Arc::clone(&rest);
        let answer = move |request, peer| Arc::clone(&for_mux).handle(request, peer);
        let mux = MuxServer::new(answer, head_timeout, drain);
        let opened = self.started.set((rest, mux.with_answer_budget(self.answers.clone())));
        assert!(opened.is_ok(), "a node starts once");
    }
}

/// Answers one client.
#[derive(Clone)]
pub(super) struct ClientHandler {
    pub(super) service: Arc<Service>,
    pub(super) peer: IpAddr,
}

impl Handler for ClientHandler {
    type Body = Body;

    fn upgrade(
        &self,
        request: &mut Request<Incoming>,
        busy: impl FnOnce() -> BusyGuard,
    ) -> Option<Response<Body>> {
        let Service { node, guard, started, .. } = &*self.service;
        is_mux_upgrade(request).then(|| {
            let Some((rest, mux_server)) = started.get() else {
                return starting::respond_during_startup(*node, guard, request, None);
            };
            let refused = rest.check_mux_upgrade(request, self.peer);
            refused.unwrap_or_else(|| mux_server.accept(request, self.peer, busy()))
        })
    }

    async fn answer(
        &self,
        mut request: Request<TrackedBody<Incoming>>,
        refusal: Option<FramingError>,
    ) -> Response<Body> {
        let Service { node, guard, started, answers, bodies } = &*self.service;
        if !started.initialized() {
            let _ = timeout(STARTUP_TIMEOUT, started.wait()).await;
        }
        match (started.get(), refusal) {
            (None, refusal) => {
                starting::respond_during_startup(*node, guard, &mut request, refusal)
            }
            (Some((rest, _)), None) => {
                let mut request = request.map(Body::new);
                let _lease = bodies.meter(request.body_mut());
                let kind = AnswerKind::of(routes::find(request.uri().path()), request.method());
                let response = Arc::clone(rest).handle(request, self.peer).await;
                match kind {
                    AnswerKind::File => response, // All its readers share one copy.
                    _ if is_event_stream(&response) => response.map(|it| answers.hold_events(it)),
                    _ => response.map(|body| answers.hold(body, usize::MAX, kind)),
                }
            }
            (Some((rest, _)), Some(refusal)) => rest.framing_error_response(refusal),
        }
    }
}
