//! Certificate and private key, which can be reloaded.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::{self, PemObject};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::cluster::{PeerKeys, PeerTls};
use crate::{Error, Result};

/// The certificate and key files, in PEM.
#[derive(Clone, Debug)]
pub struct TlsFiles {
    /// The certificate, followed by its chain.
    pub certificate: PathBuf,
    /// The certificate's private key.
    pub key: PathBuf,
}

/// The TLS configuration loaded from [`TlsFiles`].
pub(crate) struct TlsConfig {
    files: TlsFiles,
    config: ArcSwap<ServerConfig>,
    /// The TLS configuration for connections between the servers of a cluster, and the path of the
    /// file with their trusted certificates.
    peers: Option<(PeerTls, PathBuf)>,
}

impl std::fmt::Debug for TlsConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.files.fmt(f)
    }
}

impl TlsConfig {
    /// Reads the files.
    ///
    /// # Errors
    /// If the files cannot be read or are malformed.
    pub(crate) fn read(files: TlsFiles) -> Result<TlsConfig> {
        let config = ArcSwap::new(server_config(&files)?);
        Ok(TlsConfig { files, config, peers: None })
    }

    /// Makes reloads also renew the TLS configuration between the cluster's servers.
    #[must_use]
    pub(crate) fn with_peers(self, peers: Option<(PeerTls, PathBuf)>) -> TlsConfig {
        TlsConfig { peers, ..self }
    }

    /// Reloads the certificate and key for new connections.
    ///
    /// # Errors
    /// As [`TlsConfig::read`]. The previous configuration then stays in use.
    pub(crate) fn reload(&self) -> Result<()> {
        let config = server_config(&self.files)?;
        if let Some((peers, trusted)) = &self.peers {
            peers.renew(self.files.for_peers(trusted)?);
        }
        self.config.store(config);
        Ok(())
    }

    pub(crate) fn acceptor(&self) -> TlsAcceptor {
        TlsAcceptor::from(self.config.load_full())
    }
}

#[allow(
    deprecated,
    reason = "the other provider needs a C toolchain; ring lacks only post-quantum keys"
)]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

fn server_config(files: &TlsFiles) -> Result<Arc<ServerConfig>> {
    let (chain, key) = files.read()?;
    let config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(files.unusable())?
        .with_no_client_auth()
        .with_single_cert(chain, key)
        .map_err(files.unusable())?;
    Ok(Arc::new(config))
}

fn unreadable(path: &Path) -> impl FnOnce(pem::Error) -> Error {
    let path = path.to_owned();
    move |error| match error {
        pem::Error::Io(error) => Error::io("read", path, error),
        other => Error::InvalidArgument(format!("{}: {other}", path.display())),
    }
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let found = CertificateDer::pem_file_iter(path);
    found.and_then(Iterator::collect::<std::result::Result<_, _>>).map_err(unreadable(path))
}

impl TlsFiles {
    fn read(&self) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)> {
        let key = PrivateKeyDer::from_pem_file(&self.key).map_err(unreadable(&self.key))?;
        Ok((certificates(&self.certificate)?, key))
    }

    fn unusable<E: std::fmt::Display>(&self) -> impl Fn(E) -> Error {
        let files = format!("{} and {}", self.certificate.display(), self.key.display());
        move |error| Error::InvalidArgument(format!("{files} cannot be used: {error}"))
    }

    /// Builds the mutual TLS configuration for the servers of a cluster. Each server presents its
    /// certificate, which must be signed by a certificate in `trusted`.
    ///
    /// # Errors
    /// When the files cannot be read or are malformed.
    pub fn for_peers(&self, trusted: &Path) -> Result<PeerKeys> {
        let mut roots = RootCertStore::empty();
        for certificate in certificates(trusted)? {
            roots.add(certificate).map_err(self.unusable())?;
        }
        let roots = Arc::new(roots);

        let known = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), provider());
        let (chain, key) = self.read()?;
        let server = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(self.unusable())?
            .with_client_cert_verifier(known.build().map_err(self.unusable())?)
            .with_single_cert(chain.clone(), key.clone_key())
            .map_err(self.unusable())?;
        let client = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(self.unusable())?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, key)
            .map_err(self.unusable())?;

        Ok(PeerKeys {
            acceptor: TlsAcceptor::from(Arc::new(server)),
            connector: TlsConnector::from(Arc::new(client)),
        })
    }
}
