//! Certificates, and the rustls configurations built from them.

use std::{
    collections::BTreeSet,
    fmt, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use proto::address::{split_address, strip_brackets};
use rustls::{
    ClientConfig, RootCertStore, ServerConfig,
    crypto::CryptoProvider,
    pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, pem::PemObject},
    server::WebPkiClientVerifier,
};
use serde::{Deserialize, Serialize};
use tokio_rustls::TlsAcceptor;

/// The Go and .NET clients require a negotiated h2.
const ALPN: &[u8] = b"h2";

/// The TLS requirement for inbound and outbound connections.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TlsMode {
    /// Plaintext and TLS.
    #[default]
    Optional,
    /// TLS only.
    Required,
    /// TLS only, with a client certificate from the CA.
    Mutual,
}

/// A certificate chain with its key, ready to accept connections.
#[derive(Clone)]
pub struct TlsConfig(Arc<ServerConfig>);

/// Why there is no usable certificate.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("read certificates from {path}")]
    Certificates { path: PathBuf, source: rustls::pki_types::pem::Error },
    #[error("{path} holds no certificate")]
    NoCertificate { path: PathBuf },
    #[error("read private key from {path}")]
    Key { path: PathBuf, source: rustls::pki_types::pem::Error },
    #[error("generate a certificate for {names:?}")]
    Generate { names: Vec<String>, source: rcgen::Error },
    #[error("use the certificate")]
    Unusable(#[from] rustls::Error),
}

impl TlsConfig {
    /// Makes a certificate for these host names and addresses, valid as long as the process runs.
    /// Clients that verify cannot trust it; those that encrypt without verification can use it.
    pub fn self_signed(names: &[String]) -> Result<Self, TlsError> {
        Identity::self_signed(names)?.server(None)
    }

    /// Reads a certificate chain, the leaf first, and its private key, both as PEM.
    pub fn from_files(certificates: &Path, key: &Path) -> Result<Self, TlsError> {
        Identity::read(certificates, key)?.server(None)
    }

    pub(crate) fn acceptor(&self) -> TlsAcceptor {
        TlsAcceptor::from(Arc::clone(&self.0))
    }

    /// For a port that speaks HTTP/1.1.
    pub(crate) fn http1_acceptor(&self) -> TlsAcceptor {
        let mut config = ServerConfig::clone(&self.0);
        config.alpn_protocols.clear();
        TlsAcceptor::from(Arc::new(config))
    }
}

/// A certificate chain and its private key.
pub(super) struct Identity {
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
}

impl Identity {
    pub(super) fn self_signed(names: &[String]) -> Result<Self, TlsError> {
        let made = rcgen::generate_simple_self_signed(names)
            .map_err(|source| TlsError::Generate { names: names.to_vec(), source })?;
        let key = PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
        Ok(Self { chain: vec![made.cert.der().clone()], key: key.into() })
    }

    pub(super) fn read(certificates: &Path, key: &Path) -> Result<Self, TlsError> {
        let chain = read_certificates(certificates)?;
        let key = read_pem(key)
            .and_then(|pem| PrivateKeyDer::from_pem_slice(&pem))
            .map_err(|source| TlsError::Key { path: key.to_owned(), source })?;
        Ok(Self { chain, key })
    }

    /// With `client_roots`, clients must present a certificate issued by one of them.
    pub(super) fn server(
        &self,
        client_roots: Option<Arc<RootCertStore>>,
    ) -> Result<TlsConfig, TlsError> {
        let verifier = match client_roots {
            Some(roots) => WebPkiClientVerifier::builder_with_provider(roots, provider())
                .build()
                .map_err(|error| rustls::Error::General(error.to_string()))?,
            None => WebPkiClientVerifier::no_client_auth(),
        };
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(verifier)
            .with_single_cert(self.chain.clone(), self.key.clone_key())?;
        config.alpn_protocols = vec![ALPN.to_vec()];
        Ok(TlsConfig(Arc::new(config)))
    }

    /// The configuration for dialling nodes whose certificates are issued by `roots`.
    pub(super) fn client(&self, roots: Arc<RootCertStore>) -> Result<Arc<ClientConfig>, TlsError> {
        let mut config = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_client_auth_cert(self.chain.clone(), self.key.clone_key())?;
        config.alpn_protocols = vec![ALPN.to_vec()];
        Ok(Arc::new(config))
    }
}

fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// The loopback names, and the hosts of these `host:port`.
pub(super) fn host_names(addresses: &[String]) -> Vec<String> {
    let hosts = addresses.iter().filter_map(|address| split_address(address));
    let hosts = hosts.map(|(host, _)| strip_brackets(host));
    let names: BTreeSet<&str> = hosts.chain(["localhost", "127.0.0.1", "::1"]).collect();
    names.into_iter().map(str::to_owned).collect()
}

pub(super) fn read_roots(path: &Path) -> Result<Arc<RootCertStore>, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in read_certificates(path)? {
        roots.add(certificate)?;
    }
    Ok(Arc::new(roots))
}

fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let certificates = read_pem(path)
        .and_then(|pem| CertificateDer::pem_slice_iter(&pem).collect::<Result<Vec<_>, _>>())
        .map_err(|source| TlsError::Certificates { path: path.to_owned(), source })?;
    if certificates.is_empty() {
        return Err(TlsError::NoCertificate { path: path.to_owned() });
    }
    Ok(certificates)
}

/// Drops byte-order marks; a chain that was concatenated from several files can have several.
fn read_pem(path: &Path) -> Result<Vec<u8>, rustls::pki_types::pem::Error> {
    let bytes = std::fs::read(path).map_err(rustls::pki_types::pem::Error::Io)?;
    Ok(encoding_rs::UTF_8.decode(&bytes).0.replace('\u{feff}', "").into_bytes())
}

impl fmt::Debug for TlsConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsConfig").finish_non_exhaustive()
    }
}

impl From<TlsError> for io::Error {
    fn from(error: TlsError) -> Self {
        Self::new(io::ErrorKind::InvalidInput, error)
    }
}
