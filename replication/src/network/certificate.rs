//! Maps certificates to nodes. `rustls` verifies the chains.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, VerifierBuilderError, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme,
};

use super::tls::peer_name;

/// A peer certificate that the handshake verified against an authority of the cluster.
#[derive(Clone, Debug)]
pub(crate) struct Certificate {
    der: Arc<CertificateDer<'static>>,
    /// False if only an authority of learners signed it.
    pub(crate) may_vote: bool,
}

impl Certificate {
    pub(crate) fn new(end_entity: &CertificateDer<'_>, may_vote: bool) -> Self {
        Self { der: Arc::new(end_entity.clone().into_owned()), may_vote }
    }

    #[cfg(test)]
    pub(crate) fn is(&self, certificate: &CertificateDer<'_>) -> bool {
        *self.der == *certificate
    }

    /// Checks that the certificate names this node. The error shows the actual and the expected names.
    pub(crate) fn check(&self, cluster_id: &str, node_id: u64) -> Result<(), String> {
        let expected = peer_name(cluster_id, node_id);
        let refused = |names: String| {
            format!("its certificate is of {names}, but it says that it is node {node_id} ({expected})")
        };
        let parsed = ParsedCertificate::try_from(&*self.der).map_err(|error| refused(error.to_string()))?;
        let name = ServerName::try_from(expected.as_str()).map_err(|error| refused(error.to_string()))?;
        verify_server_name(&parsed, &name).map_err(|_| refused(names(&self.der)))
    }
}

/// Explains the refusal of a learner's certificate where a voter's is needed.
pub(crate) fn cannot_vote(node_id: u64) -> String {
    format!(
        "the certificate of node {node_id} is from an authority in peer_tls.learner_ca_file, but a voter needs one \
         from peer_tls.ca_file"
    )
}

/// Bounds error messages, because a refused certificate may have thousands of names.
const MAX_NAMES_CHARS: usize = 400;

/// Lists the names in a certificate, which rustls exposes only in the error for a mismatch.
fn names(certificate: &CertificateDer<'_>) -> String {
    let unmatched = ServerName::try_from("nobody.invalid").expect("a DNS name");
    let checked = ParsedCertificate::try_from(certificate)
        .and_then(|certificate| verify_server_name(&certificate, &unmatched));
    match checked {
        Err(Error::InvalidCertificate(CertificateError::NotValidForNameContext { presented, .. }))
            if !presented.is_empty() =>
        {
            let plain = presented.iter().map(|name| {
                let quoted = name.strip_prefix("DnsName(\"").and_then(|name| name.strip_suffix("\")"));
                quoted.unwrap_or(name)
            });
            plain.collect::<Vec<_>>().join(", ").chars().take(MAX_NAMES_CHARS).collect()
        }
        _ => "no name".to_owned(),
    }
}

/// Requires a certificate of the cluster's authority that is valid for both server and client authentication.
/// That excludes the certificates of clients and of public listeners, which allow only one of the two.
#[derive(Clone, Debug)]
pub(super) struct NodeVerifier {
    authorities: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
    as_client: Arc<dyn ClientCertVerifier>,
}

impl NodeVerifier {
    /// Fails without an authority.
    pub(super) fn new(
        authorities: Arc<RootCertStore>,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self, VerifierBuilderError> {
        let as_client =
            WebPkiClientVerifier::builder_with_provider(authorities.clone(), provider.clone()).build()?;
        Ok(Self { authorities, algorithms: provider.signature_verification_algorithms, as_client })
    }

    pub(super) fn accepts(&self, chain: &[CertificateDer<'_>], at: UnixTime) -> bool {
        chain.split_first().is_some_and(|(own, intermediates)| self.verify(own, intermediates, at).is_ok())
    }

    fn verify(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.as_client.verify_client_cert(end_entity, intermediates, now)?;
        let certificate = ParsedCertificate::try_from(end_entity)?;
        verify_server_cert_signed_by_trust_anchor(
            &certificate,
            &self.authorities,
            intermediates,
            now,
            self.algorithms.all,
        )?;
        Ok(verified)
    }
}

/// Accepts any node of the cluster as a server.
#[derive(Debug)]
pub(super) struct ServerVerifier(pub(super) NodeVerifier);

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.0.verify(end_entity, intermediates, now)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.0.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.0.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.algorithms.supported_schemes()
    }
}

/// Rate-limits the warning, because a refused node retries about every second.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// Accepts any node of the cluster as a client. Logs refusals, because only the verifier sees both the
/// certificate and the reason.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    node: NodeVerifier,
    warned_at: Mutex<Option<Instant>>,
}

impl ClientVerifier {
    pub(super) fn new(node: NodeVerifier) -> Self {
        Self { node, warned_at: Mutex::default() }
    }

    fn warn(&self, certificate: &CertificateDer<'_>, error: &Error) {
        let mut warned_at = self.warned_at.lock();
        if warned_at.is_none_or(|warned_at| warned_at.elapsed() >= WARNING_INTERVAL) {
            *warned_at = Some(Instant::now());
            tracing::warn!(certificate = names(certificate), %error, "the certificate of a peer is refused");
        }
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.node.verify(end_entity, intermediates, now);
        verified.inspect_err(|error| self.warn(end_entity, error))
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.node.as_client.root_hint_subjects()
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.node.as_client.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.node.as_client.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.node.as_client.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn certificate_error_bounds_listed_names() {
        for (count, expected) in
            [(1, "of host-0.test, but"), (2, "of host-0.test, host-1.test, but"), (2_000, "of host-0.test, ")]
        {
            let names = (0..count).map(|n| format!("host-{n}.test")).collect::<Vec<_>>();
            let made = rcgen::generate_simple_self_signed(names).unwrap();
            let refused = Certificate::new(made.cert.der(), true).check("shop", 1).unwrap_err();
            assert!(refused.contains(expected) && refused.len() < 600, "{refused}");
        }
    }
}
