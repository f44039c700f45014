//! Reads a node's HTTP endpoints, with a timeout for nodes that hang.

use std::net::SocketAddr;
use std::time::Duration;
use std::{panic, thread};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper::client::conn::http1;
use hyper::{Request, StatusCode, header};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// For each of connecting, the response's head and its body. A node that takes longer is paused or
/// overloaded.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The body of `GET path`; any status but 200 is an error. Blocks for at most a few seconds.
pub fn get(address: SocketAddr, path: &str) -> Result<String> {
    // The caller may be inside a runtime, where no other one can be started.
    thread::scope(|scope| scope.spawn(|| get_on_new_runtime(address, path)).join())
        .unwrap_or_else(|payload| panic::resume_unwind(payload))
}

/// [`get`] without blocking the executor. A busy executor cannot make it time out.
pub async fn get_async(address: SocketAddr, path: &'static str) -> Result<String> {
    tokio::task::spawn_blocking(move || get_on_new_runtime(address, path)).await?
}

/// The series and values of a response in Prometheus's text format.
pub fn samples(metrics: &str) -> impl Iterator<Item = (&str, f64)> {
    metrics.lines().filter(|line| !line.starts_with('#')).filter_map(|line| {
        let (series, value) = line.rsplit_once(' ')?;
        Some((series, value.parse().ok()?))
    })
}

fn get_on_new_runtime(address: SocketAddr, path: &str) -> Result<String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let stream = within_timeout(TcpStream::connect(address)).await.context("connect")?;
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        let request = Request::get(path)
            .header(header::HOST, address.to_string())
            .header(header::CONNECTION, "close")
            .body(Empty::<Bytes>::new())?;
        let response = within_timeout(sender.send_request(request)).await;
        let (head, body) = response.context("read the response")?.into_parts();
        let body = within_timeout(body.collect()).await.context("read the body")?.to_bytes();
        let body = String::from_utf8_lossy(&body).into_owned();
        ensure!(
            head.status == StatusCode::OK,
            "{path}: {:?} {}: {body}",
            head.version,
            head.status
        );
        Ok(body)
    })
}

async fn within_timeout<T, E>(step: impl Future<Output = Result<T, E>>) -> Result<T>
where
    anyhow::Error: From<E>,
{
    timeout(TIMEOUT, step).await.context("timed out")?.map_err(Into::into)
}
