//! Mutual TLS between nodes.
//!
//! Peers use TLS 1.3 only. Both sides present a certificate of the cluster's authority with their
//! [`peer_name`]. Sessions are not resumed, because that saves no round trip and would accept a certificate
//! that has since expired. A connection ends when its authority is dropped.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use meridian_proto::raft::TrustedAuthority;
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use sha2::{Digest as _, Sha256};
use tokio::sync::Notify;

use super::certificate::{Certificate, ClientVerifier, NodeVerifier, ServerVerifier};

/// The only protocol on the peer port.
const ALPN: &[u8] = b"h2";

/// The DNS name that the certificate of a node carries, for both ends of a connection.
pub fn peer_name(cluster_id: &str, node_id: u64) -> String {
    format!("node-{node_id}.{cluster_id}.meridian")
}

#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("there is no certificate of an authority to know the other nodes by")]
    NoAuthority,
    /// The certificate and its key do not fit, or are of a kind that is not supported.
    #[error(transparent)]
    Unusable(#[from] rustls::Error),
}

/// The authorities whose certificates a node accepts from its peers.
#[derive(Clone, Debug)]
pub struct Authorities {
    /// These sign for any node.
    pub voters: RootCertStore,
    /// These sign only for nodes without a vote, so machines that face clients may hold the right to use them.
    pub learners: RootCertStore,
}

impl Authorities {
    pub fn all(&self) -> RootCertStore {
        self.voters.roots.iter().chain(&self.learners.roots).cloned().collect()
    }

    fn describe(
        &self,
        chain: &[CertificateDer<'_>],
        provider: &Arc<CryptoProvider>,
    ) -> Vec<TrustedAuthority> {
        let mut described = Vec::new();
        for (store, is_for_learners) in [(&self.voters, false), (&self.learners, true)] {
            for root in &store.roots {
                let alone =
                    NodeVerifier::new(Arc::new(RootCertStore { roots: vec![root.clone()] }), provider);
                let digest = Sha256::digest(&*root.subject_public_key_info);
                described.push(TrustedAuthority {
                    id: format!("{:08x}", u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]])),
                    is_for_learners,
                    is_own: alone.is_ok_and(|alone| alone.accepts(chain, UnixTime::now())),
                });
            }
        }
        described
    }
}

impl From<RootCertStore> for Authorities {
    fn from(voters: RootCertStore) -> Self {
        Self { voters, learners: RootCertStore::empty() }
    }
}

/// This node's certificate, and the authorities of the others. Cheap to clone; all clones see a replacement.
#[derive(Clone)]
pub struct PeerTls {
    shared: Arc<Shared>,
}

struct Shared {
    configs: ArcSwap<TlsConfigs>,
    replaced: Notify,
    refused: AtomicU64,
}

pub(crate) struct TlsConfigs {
    pub(crate) accept: Arc<ServerConfig>,
    /// For a known node id. Verifies the name too.
    pub(crate) dial: Arc<ClientConfig>,
    /// For an unknown node of this cluster.
    pub(crate) identify: Arc<ClientConfig>,
    /// Present if learners have authorities of their own.
    pub(super) voters: Option<NodeVerifier>,
    nodes: NodeVerifier,
    pub(super) authorities: Vec<TrustedAuthority>,
}

/// What a handshake has found out about the peer.
pub(super) struct Trust {
    pub(super) certificate: Certificate,
    /// Resolves when no authority grants the peer these rights any more.
    pub(super) ended: BoxFuture<'static, ()>,
}

impl PeerTls {
    /// `chain` begins with this node's certificate, which must be valid for servers and clients.
    /// `authorities` has several entries during a rotation. Expiry is not checked here, because peers check
    /// it.
    pub fn new(
        chain: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
        authorities: impl Into<Authorities>,
    ) -> Result<Self, TlsError> {
        let configs = ArcSwap::from_pointee(TlsConfigs::new(chain, key, &authorities.into())?);
        Ok(Self { shared: Arc::new(Shared { configs, replaced: Notify::new(), refused: AtomicU64::new(0) }) })
    }

    /// Keeps the connections whose authority stays. An error changes nothing.
    pub fn replace(
        &self,
        chain: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
        authorities: impl Into<Authorities>,
    ) -> Result<(), TlsError> {
        self.shared.configs.store(Arc::new(TlsConfigs::new(chain, key, &authorities.into())?));
        self.shared.replaced.notify_waiters();
        Ok(())
    }

    /// Counts the incoming connections that failed before or in the handshake.
    pub fn refused(&self) -> u64 {
        self.shared.refused.load(Ordering::Relaxed)
    }

    pub(crate) fn count_refused(&self) {
        self.shared.refused.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn configs(&self) -> Arc<TlsConfigs> {
        self.shared.configs.load_full()
    }

    /// Classifies the chain that a handshake has just verified.
    pub(super) fn trust(
        &self,
        verified_by: Arc<TlsConfigs>,
        chain: Option<&[CertificateDer<'static>]>,
    ) -> Option<Trust> {
        let chain = chain?.to_vec();
        // An expiry ends no connection, because the peer could not open another.
        let verified_at = UnixTime::now();
        let may_vote = verified_by.voters.as_ref().is_none_or(|voters| voters.accepts(&chain, verified_at));
        let certificate = Certificate::new(chain.first()?, may_vote);
        let tls = self.clone();
        let ended = async move {
            loop {
                let replaced = tls.shared.replaced.notified();
                let configs = tls.configs();
                let verifier = match &configs.voters {
                    Some(voters) if may_vote => voters,
                    _ => &configs.nodes,
                };
                if !Arc::ptr_eq(&configs, &verified_by) && !verifier.accepts(&chain, verified_at) {
                    return;
                }
                replaced.await;
            }
        };
        Some(Trust { certificate, ended: ended.boxed() })
    }
}

/// Omits the key.
impl fmt::Debug for PeerTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerTls").field("refused", &self.refused()).finish_non_exhaustive()
    }
}

impl TlsConfigs {
    fn new(
        chain: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
        authorities: &Authorities,
    ) -> Result<Self, TlsError> {
        let provider = Arc::new(aws_lc_rs::default_provider());
        let no_authority = |_| TlsError::NoAuthority;
        let voters =
            NodeVerifier::new(Arc::new(authorities.voters.clone()), &provider).map_err(no_authority)?;
        let voters = (!authorities.learners.is_empty()).then_some(voters);
        let described = authorities.describe(&chain, &provider);
        let authorities = Arc::new(authorities.all());

        let node = NodeVerifier::new(authorities.clone(), &provider).map_err(no_authority)?;
        let mut accept = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(Arc::new(ClientVerifier::new(node.clone())))
            .with_single_cert(chain.clone(), key.clone_key())?;
        accept.alpn_protocols = vec![ALPN.to_vec()];
        accept.session_storage = Arc::new(NoServerSessionStorage {});
        accept.send_tls13_tickets = 0;

        let named = WebPkiServerVerifier::builder_with_provider(authorities, provider.clone());
        let mut dial = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])?
            .with_webpki_verifier(named.build().map_err(no_authority)?)
            .with_client_auth_cert(chain, key)?;
        dial.alpn_protocols = vec![ALPN.to_vec()];
        dial.resumption = Resumption::disabled();

        let mut identify = dial.clone();
        identify.dangerous().set_certificate_verifier(Arc::new(ServerVerifier(node.clone())));
        Ok(Self {
            accept: Arc::new(accept),
            dial: Arc::new(dial),
            identify: Arc::new(identify),
            voters,
            nodes: node,
            authorities: described,
        })
    }
}

#[cfg(test)]
mod tests;
