//! A TLS client that does not verify, as the Java, Go, C++ and C# clients are by default.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use raftmq_client::Tls;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint};

async fn connect(address: SocketAddr) -> Result<TlsStream<TcpStream>> {
    let config = Tls::Unverified.config()?.context("no plaintext")?;
    let stream = TcpStream::connect(address).await?;
    let name = ServerName::from(address.ip());
    let stream = TlsConnector::from(config).connect(name, stream).await?;
    let protocol = stream.get_ref().1.alpn_protocol();
    ensure!(protocol == Some(b"h2"), "h2 is negotiated, not {protocol:?}");
    Ok(stream)
}

/// A channel over TLS that does not verify.
pub async fn channel(address: SocketAddr) -> Result<Channel> {
    let connector = tower::service_fn(move |_: tonic::codegen::http::Uri| async move {
        let stream = connect(address).await.map_err(std::io::Error::other)?;
        Ok::<_, std::io::Error>(hyper_util::rt::TokioIo::new(stream))
    });
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
    Ok(endpoint.connect_with_connector(connector).await?)
}

/// The certificate that the server at `address` shows, as PEM.
pub async fn certificate_of(address: SocketAddr) -> Result<String> {
    let stream = connect(address).await?;
    let shown = stream.get_ref().1.peer_certificates().and_then(|all| all.first());
    let text = BASE64_STANDARD.encode(shown.context("no certificate")?);
    let lines: Vec<&str> = text
        .as_bytes()
        .chunks(64)
        .map(|line| std::str::from_utf8(line).expect("base64 is ASCII"))
        .collect();
    let body = lines.join("\n");
    Ok(format!("-----BEGIN CERTIFICATE-----\n{body}\n-----END CERTIFICATE-----\n"))
}
