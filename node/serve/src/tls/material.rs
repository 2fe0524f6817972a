//! Loads the files of `[tls]` or `[peer_tls]`, and verifies that they belong together.

use std::sync::Arc;

use meridian_replication::Authorities;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, ServerConfig, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, Error, InconsistentKeys, RootCertStore};

use super::files::{File, FileError};
use super::settings::{Clients, PeerTls, Tls};
use super::validity::Validity;

/// Validity periods and warnings that were found while loading.
#[derive(Clone, Debug, Default)]
pub(super) struct CertificateInfo {
    /// By the setting that names the file.
    pub(super) validities: Vec<(&'static str, Validity)>,
    /// Certificates that are expired or not yet valid, and otherwise correct.
    pub(super) validity_errors: Vec<FileError>,
    pub(super) warnings: Vec<String>,
}

impl CertificateInfo {
    /// A CA file expires with its latest certificate, because it also holds the old CA during a rotation.
    fn note_authorities(&mut self, file: &File, authorities: &[CertificateDer<'_>], now: UnixTime) {
        self.note(
            file,
            authorities.iter().filter_map(Validity::of).max_by_key(|validity| validity.until),
            now,
        );
    }

    fn note(&mut self, file: &File, validity: Option<Validity>, now: UnixTime) {
        if let Some(validity) = validity {
            self.validities.push((file.key, validity));
            self.validity_errors.extend(validity.problem(now).map(|problem| file.wrong(problem)));
        }
    }
}

/// A certificate chain and its private key.
struct Identity {
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
}

impl Identity {
    fn read(
        certificate: &File,
        key: &File,
        info: &mut CertificateInfo,
        now: UnixTime,
    ) -> Result<Self, FileError> {
        let chain = certificate.certificates()?;
        let private = key.private_key()?;
        CertifiedKey::from_der(chain.clone(), private.clone_key(), &provider()).map_err(
            |error| match error {
                Error::InconsistentKeys(InconsistentKeys::KeyMismatch) => key.wrong(format!(
                    "does not belong to the first certificate in {}: put the node's own certificate first, and renew \
                     both together",
                    certificate.path.display()
                )),
                Error::InvalidCertificate(error) => {
                    certificate.wrong(format!("holds no usable certificate: {error}"))
                }
                error => key.wrong(format!("has an unsupported type: {error}")),
            },
        )?;
        // A chain expires with its first certificate to expire.
        info.note(certificate, chain.iter().filter_map(Validity::of).min_by_key(|it| it.until), now);
        info.warnings.extend(key.exposure());
        Ok(Self { chain, key: private })
    }
}

/// The content of the files of `[tls]`.
pub(super) struct Server {
    identity: Identity,
    pub(super) clients: Option<Arc<dyn ClientCertVerifier>>,
    pub(super) info: CertificateInfo,
}

impl Server {
    pub(super) fn files(config: &Tls) -> Vec<File> {
        let mut files = vec![
            File::new("tls.certificate_file", &config.certificate_file),
            File::new("tls.key_file", &config.key_file),
        ];
        files.extend(config.clients.authorities().map(|path| File::new("tls.client_ca_file", path)));
        files
    }

    pub(super) fn read(config: &Tls, now: UnixTime) -> Result<Self, FileError> {
        let files = Self::files(config);
        let mut info = CertificateInfo::default();
        let identity = Identity::read(&files[0], &files[1], &mut info, now)?;
        let clients = match (&config.clients, files.get(2)) {
            (Clients::Unasked, _) | (_, None) => None,
            (clients, Some(file)) => {
                let (authorities, certificates) = file.authorities()?;
                info.note_authorities(file, &certificates, now);
                let builder = WebPkiClientVerifier::builder_with_provider(authorities.into(), provider());
                let builder = match clients {
                    Clients::Required(_) => builder,
                    Clients::Optional(_) | Clients::Unasked => builder.allow_unauthenticated(),
                };
                Some(builder.build().map_err(|error| file.wrong(error.to_string()))?)
            }
        };
        Ok(Self { identity, clients, info })
    }

    /// `protocols` is the ALPN list in order of preference. `asks` turns on the configured client
    /// verification.
    pub(super) fn config(&self, protocols: &[&[u8]], asks: bool) -> Result<ServerConfig, Error> {
        let builder =
            ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
        let clients = if asks { self.clients.clone() } else { None };
        let resumes = clients.is_none();
        let builder = match clients {
            Some(clients) => builder.with_client_cert_verifier(clients),
            None => builder.with_no_client_auth(),
        };
        let Identity { chain, key } = &self.identity;
        let mut config = builder.with_single_cert(chain.clone(), key.clone_key())?;
        config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
        config.session_storage = Arc::new(NoServerSessionStorage {});
        if resumes {
            // Clients store the tickets, so mass reconnects cost the node neither signatures nor memory.
            config.ticketer = aws_lc_rs::Ticketer::new()?;
        } else {
            // No resumption, because a resumed session would accept an expired client certificate.
            config.send_tls13_tickets = 0;
        }
        Ok(config)
    }
}

/// The content of the files of `[peer_tls]`.
pub(super) struct Peers {
    pub(super) chain: Vec<CertificateDer<'static>>,
    pub(super) key: PrivateKeyDer<'static>,
    pub(super) authorities: Authorities,
    pub(super) info: CertificateInfo,
}

impl Peers {
    pub(super) fn files(config: &PeerTls) -> Vec<File> {
        let mut files = vec![
            File::new("peer_tls.certificate_file", &config.certificate_file),
            File::new("peer_tls.key_file", &config.key_file),
            File::new("peer_tls.ca_file", &config.ca_file),
        ];
        files.extend(config.learner_ca_file.iter().map(|path| File::new("peer_tls.learner_ca_file", path)));
        files
    }

    /// `name` is this node's [`meridian_replication::peer_name`].
    pub(super) fn read(config: &PeerTls, name: &str, now: UnixTime) -> Result<Self, FileError> {
        let files = Self::files(config);
        let mut info = CertificateInfo::default();
        let Identity { chain, key } = Identity::read(&files[0], &files[1], &mut info, now)?;
        let (authorities, certificates) = files[2].authorities()?;
        info.note_authorities(&files[2], &certificates, now);
        let mut authorities = Authorities::from(authorities);
        if let Some(file) = files.get(3) {
            let (learners, certificates) = file.authorities()?;
            info.note_authorities(file, &certificates, now);
            if learners.roots.iter().any(|root| authorities.voters.roots.contains(root)) {
                info.warnings.push(
                    "an authority of peer_tls.learner_ca_file can sign for voters: take it out of peer_tls.ca_file".to_owned(),
                );
            }
            authorities.learners = learners;
        }
        match verify(&chain, &authorities.all(), name, now) {
            Ok(()) => {}
            Err(error) if is_validity_error(&error) => {
                // The error may concern an intermediate that has not been noted yet.
                if info.validity_errors.is_empty() {
                    info.validity_errors.push(files[0].wrong(error.to_string()));
                }
            }
            Err(error) => return Err(refused(&files, name, &error)),
        }
        Ok(Self { chain, key, authorities, info })
    }
}

/// Verifies the chain as peers will, both as a server and as a client certificate.
fn verify(
    chain: &[CertificateDer<'_>],
    authorities: &RootCertStore,
    name: &str,
    now: UnixTime,
) -> Result<(), Error> {
    let unbuilt = |error: rustls::client::VerifierBuilderError| Error::General(error.to_string());
    let authorities = Arc::new(authorities.clone());
    let (own, between) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
    // Uses a time within the validity period, so that expiry does not hide other errors.
    let at = Validity::of(own).map_or(now, |validity| validity.nearest(now));
    let name = ServerName::try_from(name).map_err(|error| Error::General(error.to_string()))?;
    let server = WebPkiServerVerifier::builder_with_provider(authorities.clone(), provider());
    server.build().map_err(unbuilt)?.verify_server_cert(own, between, &name, &[], at)?;
    let client = WebPkiClientVerifier::builder_with_provider(authorities, provider());
    client.build().map_err(unbuilt)?.verify_client_cert(own, between, at)?;
    Ok(())
}

fn is_validity_error(error: &Error) -> bool {
    use CertificateError as Is;
    matches!(
        error,
        Error::InvalidCertificate(
            Is::Expired | Is::ExpiredContext { .. } | Is::NotValidYet | Is::NotValidYetContext { .. }
        )
    )
}

/// Explains why peers would refuse this node's certificate.
fn refused(files: &[File], name: &str, error: &Error) -> FileError {
    use CertificateError as Is;
    let (certificate, authority) = (&files[0], &files[2]);
    certificate.wrong(match error {
        Error::InvalidCertificate(error @ (Is::NotValidForName | Is::NotValidForNameContext { .. })) => format!(
            "does not name this node: it needs the DNS name {name}, by cluster_id and node_id ({error})"
        ),
        Error::InvalidCertificate(Is::UnknownIssuer | Is::BadSignature) => format!(
            "is not signed by an authority in peer_tls.ca_file ({}): name the one that signed it, and put intermediate \
             certificates into this file",
            authority.path.display()
        ),
        Error::InvalidCertificate(Is::InvalidPurpose | Is::InvalidPurposeContext { .. }) => {
            "is not valid for both ends of a connection: it needs the extended key usages serverAuth and clientAuth"
                .to_owned()
        }
        error => format!("would be refused by the other nodes: {error}"),
    })
}

/// Avoids the process-wide default provider, because any library can set it.
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(aws_lc_rs::default_provider())
}
