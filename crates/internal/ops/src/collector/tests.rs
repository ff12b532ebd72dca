//! Tests against a collector that accepts pushes, rejects them or is unreachable.

use std::net::SocketAddr;

use hyper::server::conn::http2;
use hyper::service::service_fn;
use tokio::net::{TcpListener, TcpSocket};
use tonic::server::UnaryService;

use super::*;

/// Opens a gRPC connection for a test, and returns it with its origin URI.
pub(crate) async fn connection(address: SocketAddr) -> (Connection, Uri) {
    let connection = Connection::open(&address.to_string()).await.expect("a connection");
    (connection, format!("http://{address}/").parse().expect("an address"))
}

/// A collector that reports each push to the test and then returns a fixed result.
#[derive(Clone)]
struct Takes(mpsc::UnboundedSender<ExportMetricsServiceRequest>, Result<(), Code>);

impl UnaryService<ExportMetricsServiceRequest> for Takes {
    type Response = ExportMetricsServiceResponse;
    type Future = BoxFuture<tonic::Response<ExportMetricsServiceResponse>, Status>;

    fn call(&mut self, request: tonic::Request<ExportMetricsServiceRequest>) -> Self::Future {
        let logged = self.1.map_err(|code| Status::new(code, "no"));
        let _ = self.0.send(request.into_inner());
        Box::pin(
            async move { logged.map(|()| tonic::Response::new(ExportMetricsServiceResponse::default())) },
        )
    }
}

async fn serve(listener: TcpListener, takes: Takes) {
    while let Ok((stream, _)) = listener.accept().await {
        let takes = takes.clone();
        let responses = service_fn(move |request: Request<Incoming>| {
            let takes = takes.clone();
            async move {
                assert_eq!(request.uri().path(), EXPORT);
                let codec =
                    ProstCodec::<ExportMetricsServiceResponse, ExportMetricsServiceRequest>::default();
                Ok::<_, std::convert::Infallible>(tonic::server::Grpc::new(codec).unary(takes, request).await)
            }
        });
        tokio::spawn(
            http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), responses),
        );
    }
}

fn push(text: &'static str) -> ExportMetricsServiceRequest {
    ExportMetricsServiceRequest { resource_metrics: vec![Bytes::from_static(text.as_bytes())] }
}

#[tokio::test]
async fn client_metrics_are_exported_once_the_collector_is_up() {
    // The port is bound, but refuses connections until it listens.
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind(SocketAddr::from(([127, 0, 0, 1], 0))).expect("a port");
    let address = socket.local_addr().expect("its address");
    let collector = Collector::start(address.to_string()).expect("a thread");
    let intake = collector.intake();
    assert!(intake(push("one").encode_to_vec()) && intake(push("two").encode_to_vec()));
    sleep(INITIAL_BACKOFF / 2).await;
    let (reported, mut came) = mpsc::unbounded_channel();
    let listener = socket.listen(16).expect("it listens");
    tokio::spawn(serve(listener, Takes(reported, Ok(()))));
    for expected in ["one", "two"] {
        assert_eq!(came.recv().await, Some(push(expected)));
    }
}

#[tokio::test]
async fn non_retriable_errors_do_not_block_the_queue() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("its address");
    let (reported, mut came) = mpsc::unbounded_channel();
    tokio::spawn(serve(listener, Takes(reported, Err(Code::InvalidArgument))));
    let collector = Collector::start(address.to_string()).expect("a thread");
    let intake = collector.intake();
    assert!(intake(push("one").encode_to_vec()) && intake(push("two").encode_to_vec()));
    for expected in ["one", "two"] {
        assert_eq!(came.recv().await, Some(push(expected)));
    }
}

#[test]
fn queue_is_bounded_when_the_collector_hangs() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = silent.local_addr().expect("its address");
    let collector = Collector::start(address.to_string()).expect("a thread");
    let intake = collector.intake();
    let taken = (0..10 * QUEUE_CAPACITY).filter(|_| intake(push("one").encode_to_vec())).count();
    assert!((QUEUE_CAPACITY..=QUEUE_CAPACITY + 1).contains(&taken), "{taken}");
}
