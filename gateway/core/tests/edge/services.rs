//! The gRPC server that `Services` assembles.

use std::{sync::Arc, time::Duration};

use gateway_core::NoLocal;
use proto::{forward::forward_client::ForwardClient, v2::HeartbeatRequest};
use tokio::{net::TcpListener, sync::oneshot, time::timeout};
use tonic::{Code, Status, body::Body};
use tower::{layer::layer_fn, service_fn};

use crate::mocks::{access_point, client, config, gateway, incoming, services};

#[tokio::test]
async fn the_last_layer_sees_calls_first_and_shutdown_ends_the_server() {
    let port = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = port.local_addr().expect("bound").to_string();
    let gateway = gateway(config(), NoLocal, Arc::default());

    let rejecting = |message: &'static str| {
        layer_fn(move |_inner| {
            service_fn(move |_: http::Request<Body>| {
                std::future::ready(Ok(Status::unauthenticated(message).into_http::<Body>()))
            })
        })
    };
    let (stop, stopped) = oneshot::channel::<()>();
    let server = tokio::spawn(
        services(&gateway)
            .layer(rejecting("inner"))
            .layer(rejecting("outer"))
            .serve(incoming(port), async { stopped.await.unwrap_or(()) }),
    );

    let status = client(&address).await.heartbeat(HeartbeatRequest::default()).await.unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::Unauthenticated, "outer"));

    drop(stop);
    let ended = timeout(Duration::from_secs(10), server).await.expect("it stops in time");
    ended.expect("no panic").expect("no error");
}

#[tokio::test]
async fn a_node_without_a_broker_does_not_serve_forwarded_sends() {
    let (access, _directory) = access_point();
    let mut peer = ForwardClient::connect(format!("http://{}", access.address)).await.unwrap();
    let status = peer.open(futures::stream::empty()).await.unwrap_err();
    assert_eq!(status.code(), Code::Unimplemented);
}
