//! The gRPC services on the Raft port: the service for the nodes, and the standard services for
//! health (`grpc.health.v1.Health`) and reflection (`grpc.reflection.v1.ServerReflection`, and
//! `v1alpha` for older clients).
//!
//! All of them need the same authentication: a client that needs a certificate for Raft needs one
//! for health too.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::LazyLock;
use std::task::{Context, Poll};

use http_body::Frame;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tokio_util::task::TaskTracker;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, http};
use tonic::server::NamedService;
use tonic_health::ServingStatus;
use tonic_health::pb::health_server::HealthServer;
use tonic_health::server::{HealthReporter, HealthService};
use tonic_reflection::pb::v1::server_reflection_server::SERVICE_NAME as REFLECTION;
use tonic_reflection::pb::v1alpha::server_reflection_server::SERVICE_NAME as OLD_REFLECTION;
use tonic_reflection::server::Builder;
use tower_service::Service as Call;

use crate::links::allowance::{Allowance, OpenRequest};
use crate::links::connect::MESSAGE_BYTES_MAX;
use crate::links::service::PeerService;
use crate::links::simulated_date::with_simulated_date;
use crate::links::transport::Remote;
use crate::links::wire::raft_server::RaftServer;

/// The largest request to the health or reflection service: names are short.
const REQUEST_BYTES_MAX: usize = 4 << 10;

/// The services with a health status: the whole server, which has no name, and the Raft service.
/// Both have the same status.
const SERVICES_WITH_HEALTH: [&str; 2] = ["", RaftServer::<PeerService>::NAME];

/// The services of one port. Cheap to clone; each connection gets a clone.
#[derive(Clone)]
pub(crate) struct PortServices {
    raft: RaftServer<PeerService>,
    health: HealthServer<HealthService>,
    stop: CancellationToken,
}

/// Creates the services. Health is `SERVING` until `draining` is cancelled, which means that the
/// node refuses new requests. When `stop` is cancelled, the streams of the clients that watch the
/// health end.
pub(crate) async fn port_services(
    raft: PeerService,
    tasks: &TaskTracker,
    draining: CancellationToken,
    stop: CancellationToken,
) -> PortServices {
    let reporter = HealthReporter::new();
    set_health(&reporter, ServingStatus::Serving).await;
    let health = HealthServer::new(HealthService::from_health_reporter(reporter.clone()));
    tasks.spawn(report_shutdown(reporter, draining, stop.clone()));
    PortServices {
        raft: RaftServer::new(raft).max_decoding_message_size(MESSAGE_BYTES_MAX),
        health: health.max_decoding_message_size(REQUEST_BYTES_MAX),
        stop,
    }
}

fn reflection_builder() -> Builder<'static> {
    Builder::configure()
        .register_encoded_file_descriptor_set(crate::links::wire::DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
}

/// Answers a client of reflection. The services are built at their first use, because that takes
/// longer than the rest of a node's start.
fn serve_reflection(
    name: &str,
    request: http::Request<CancellableBody>,
) -> BoxFuture<http::Response<Body>, Infallible> {
    const VALID: &str = "the descriptors were made by the compiler that made the services";
    static V1: LazyLock<ReflectionHandler> = LazyLock::new(|| {
        let server = reflection_builder().build_v1().expect(VALID);
        let server = server.max_decoding_message_size(REQUEST_BYTES_MAX);
        Box::new(move |request| server.clone().call(request))
    });
    static V1ALPHA: LazyLock<ReflectionHandler> = LazyLock::new(|| {
        let server = reflection_builder().build_v1alpha().expect(VALID);
        let server = server.max_decoding_message_size(REQUEST_BYTES_MAX);
        Box::new(move |request| server.clone().call(request))
    });
    if name == REFLECTION { V1(request) } else { V1ALPHA(request) }
}

type ReflectionHandler = Box<
    dyn Fn(http::Request<CancellableBody>) -> BoxFuture<http::Response<Body>, Infallible>
        + Send
        + Sync,
>;

async fn set_health(reporter: &HealthReporter, status: ServingStatus) {
    for service in SERVICES_WITH_HEALTH {
        reporter.set_service_status(service, status).await;
    }
}

/// Reports when the node refuses new requests, and ends the streams of health watchers when the
/// node stops.
async fn report_shutdown(
    mut reporter: HealthReporter,
    draining: CancellationToken,
    stop: CancellationToken,
) {
    stop.run_until_cancelled(draining.cancelled()).await;
    set_health(&reporter, ServingStatus::NotServing).await;
    stop.cancelled().await;
    for service in SERVICES_WITH_HEALTH {
        reporter.clear_service_status(service).await;
    }
}

impl Call<http::Request<Body>> for PortServices {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(())) // These services are always ready.
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        // Until a caller has passed the Raft handshake, its connection may send only an *allowance*
        // of bytes. The count begins anew only while no request is open, because an open request
        // may have unread bytes in a buffer. A guard from `count_as_open` keeps a request open.
        let allowance = request.extensions().get::<Remote>().and_then(|it| it.allowance.clone());
        let count_as_open = || allowance.clone().map(Allowance::open_request);
        let until_stopped = |body| CancellableBody {
            body,
            stop: Box::pin(self.stop.clone().cancelled_owned()),
            _open: count_as_open(),
        };

        // The path is "/package.Service/Method".
        let answer = match request.uri().path().split('/').nth(1) {
            Some(HealthServer::<HealthService>::NAME) => self.health.call(request),
            Some(REFLECTION) => serve_reflection(REFLECTION, request.map(until_stopped)),
            Some(OLD_REFLECTION) => serve_reflection(OLD_REFLECTION, request.map(until_stopped)),
            // For an unknown path, the Raft service returns UNIMPLEMENTED.
            _ => self.raft.call(request),
        };

        // A request counts as open until its response begins. Only reflection goes on reading from
        // an unadmitted caller after that, so its body holds a guard of its own.
        let open = count_as_open();
        with_simulated_date(Box::pin(async move {
            let _open = open;
            answer.await
        }))
    }
}

/// The requests of one reflection client. They could go on for ever, so they end when the node
/// stops.
struct CancellableBody {
    body: Body,
    stop: Pin<Box<WaitForCancellationFutureOwned>>,
    /// Keeps the connection's allowance of bytes from being renewed while this body is read.
    _open: Option<OpenRequest>,
}

impl http_body::Body for CancellableBody {
    type Data = <Body as http_body::Body>::Data;
    type Error = <Body as http_body::Body>::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Self::Data>, Self::Error>>> {
        if self.stop.as_mut().poll(cx).is_ready() {
            return Poll::Ready(None);
        }
        Pin::new(&mut self.body).poll_frame(cx)
    }
}
