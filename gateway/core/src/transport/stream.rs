//! A TCP connection, with or without TLS.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};
use tokio_rustls::TlsStream;

/// The first byte of every TLS connection: a handshake record.
const TLS_HANDSHAKE: u8 = 0x16;

/// Label of the keying material that binds a node handshake to its TLS session (RFC 5705).
const BINDING_LABEL: &[u8] = b"EXPORTER-raftmq-node";

#[derive(Debug)]
pub(crate) enum Stream {
    Plain(TcpStream),
    // The TLS state is ten times the size of the other variant.
    Tls(Box<TlsStream<TcpStream>>),
}

impl Stream {
    pub(crate) fn tls(stream: impl Into<TlsStream<TcpStream>>) -> Self {
        Self::Tls(Box::new(stream.into()))
    }

    pub(crate) fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(socket) => socket,
            Self::Tls(stream) => stream.get_ref().0,
        }
    }

    pub(crate) fn socket_mut(&mut self) -> &mut TcpStream {
        match self {
            Self::Plain(socket) => socket,
            Self::Tls(stream) => stream.get_mut().0,
        }
    }

    /// Waits for the next byte, and leaves it unread.
    pub(crate) async fn first_byte(socket: &TcpStream) -> io::Result<u8> {
        let mut first = [0];
        match socket.peek(&mut first).await? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(first[0]),
        }
    }

    /// Whether the client begins a TLS handshake.
    pub(crate) async fn is_tls(socket: &TcpStream) -> io::Result<bool> {
        Ok(Self::first_byte(socket).await? == TLS_HANDSHAKE)
    }

    /// A value that is equal at both ends of a TLS session and unique to it; zeros for plaintext.
    pub(super) fn channel_binding(&self) -> io::Result<[u8; 32]> {
        let Self::Tls(stream) = self else { return Ok([0; 32]) };
        match &**stream {
            TlsStream::Client(s) => {
                s.get_ref().1.export_keying_material([0; 32], BINDING_LABEL, None)
            }
            TlsStream::Server(s) => {
                s.get_ref().1.export_keying_material([0; 32], BINDING_LABEL, None)
            }
        }
        .map_err(io::Error::other)
    }
}

macro_rules! either {
    ($stream:ident.$method:ident($($argument:expr),*)) => {
        match $stream.get_mut() {
            Self::Plain(socket) => Pin::new(socket).$method($($argument),*),
            Self::Tls(stream) => Pin::new(stream).$method($($argument),*),
        }
    };
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        either!(self.poll_read(cx, buf))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        either!(self.poll_write(cx, buf))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        either!(self.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        either!(self.poll_shutdown(cx))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        either!(self.poll_write_vectored(cx, parts))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }
}
