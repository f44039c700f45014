//! An HTTP server for tests that fake a service.

use std::io;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;

/// Responds to every request with status 200 and the body that `handler` returns. Runs until it is
/// dropped or the listener fails.
pub async fn serve(
    listener: TcpListener,
    handler: impl Fn(Request<Bytes>) -> String + Clone + Send + Sync + 'static,
) -> io::Result<()> {
    loop {
        let (stream, _) = listener.accept().await?;
        let handler = handler.clone();
        let service = service_fn(move |request: Request<Incoming>| {
            let handler = handler.clone();
            async move {
                let (head, body) = request.into_parts();
                let body = handler(Request::from_parts(head, body.collect().await?.to_bytes()));
                hyper::Result::Ok(Response::new(Full::<Bytes>::from(body)))
            }
        });
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}
