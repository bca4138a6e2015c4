//! Certificate and private key, which can be reloaded.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use tokio_rustls::rustls::client::WebPkiServerVerifier;
use tokio_rustls::rustls::client::danger::ServerCertVerifier;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::{self, PemObject};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::cluster::{PeerKeys, PeerTls, server_name};
use crate::server::clients::secret_files::check_not_world_writable;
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
    peers: Option<PeerTrust>,
}

/// The TLS configuration between the servers of a cluster, and what they demand of this server.
pub(crate) struct PeerTrust {
    pub(crate) tls: PeerTls,
    /// The file with the certificates that the servers trust.
    pub(crate) trusted: PathBuf,
    /// The address at which the other servers reach this one.
    pub(crate) address: String,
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
    /// If the files cannot be read or are malformed, or if `peers` would reject the certificate.
    pub(crate) fn read(files: TlsFiles, peers: Option<PeerTrust>) -> Result<TlsConfig> {
        let config = ArcSwap::new(server_config(&files)?);
        if let Some(peers) = &peers {
            files.verify_as_peer(peers)?;
        }
        Ok(TlsConfig { files, config, peers })
    }

    /// Reloads the certificate and key for new connections.
    ///
    /// # Errors
    /// As [`TlsConfig::read`]. The previous configuration then stays in use.
    pub(crate) fn reload(&self) -> Result<()> {
        let config = server_config(&self.files)?;
        if let Some(peers) = &self.peers {
            self.files.verify_as_peer(peers)?;
            peers.tls.renew(self.files.for_peers(&peers.trusted)?);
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
    reason = "the server already needs ring for Lua, and ring lacks only post-quantum keys"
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
    check_not_world_writable(path)?;
    let found = CertificateDer::pem_file_iter(path);
    found.and_then(Iterator::collect::<std::result::Result<_, _>>).map_err(unreadable(path))
}

impl TlsFiles {
    fn read(&self) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)> {
        check_not_world_writable(&self.key)?;
        let key = PrivateKeyDer::from_pem_file(&self.key).map_err(unreadable(&self.key))?;
        Ok((certificates(&self.certificate)?, key))
    }

    fn unusable<E: std::fmt::Display>(&self) -> impl Fn(E) -> Error {
        let files = format!("{} and {}", self.certificate.display(), self.key.display());
        move |error| Error::InvalidArgument(format!("{files} cannot be used: {error}"))
    }

    fn roots(&self, trusted: &Path) -> Result<Arc<RootCertStore>> {
        let mut roots = RootCertStore::empty();
        for certificate in certificates(trusted)? {
            roots.add(certificate).map_err(self.unusable())?;
        }
        Ok(Arc::new(roots))
    }

    /// Verifies the certificate as the other servers do, both when they connect and when they accept.
    /// Their open connections would otherwise hide a bad certificate until the next failure.
    fn verify_as_peer(&self, peers: &PeerTrust) -> Result<()> {
        let chain = certificates(&self.certificate)?;
        let (own, intermediates) =
            chain.split_first().ok_or("there is no certificate").map_err(self.unusable())?;
        let name = server_name(&peers.address).map_err(self.unusable())?;
        let roots = self.roots(&peers.trusted)?;
        let now = UnixTime::now();
        let rejected = |error: tokio_rustls::rustls::Error| {
            Error::InvalidArgument(format!(
                "the other servers would reject {} ({error}): it must be signed by a certificate in {} (which may be itself), be valid for {}, allow both serverAuth and clientAuth, and not be a CA certificate (for openssl req, add: -addext basicConstraints=CA:FALSE)",
                self.certificate.display(),
                peers.trusted.display(),
                name.to_str()
            ))
        };

        let of_servers =
            WebPkiServerVerifier::builder_with_provider(Arc::clone(&roots), provider());
        let of_servers = of_servers.build().map_err(self.unusable())?;
        of_servers.verify_server_cert(own, intermediates, &name, &[], now).map_err(rejected)?;

        let of_clients = WebPkiClientVerifier::builder_with_provider(roots, provider());
        let of_clients = of_clients.build().map_err(self.unusable())?;
        of_clients.verify_client_cert(own, intermediates, now).map_err(rejected)?;
        Ok(())
    }

    /// Builds the mutual TLS configuration for the servers of a cluster. Each server presents its
    /// certificate, which must be signed by a certificate in `trusted`.
    ///
    /// # Errors
    /// When the files cannot be read or are malformed.
    pub fn for_peers(&self, trusted: &Path) -> Result<PeerKeys> {
        let roots = self.roots(trusted)?;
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
