//! Builds the rustls configuration that all connections of a client share.
//!
//! Certificates and keys are parsed when the client is created, so that a wrong file fails early.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, LazyLock, Mutex};

use rustls::pki_types::pem::{Error as PemError, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ConfigBuilder, RootCertStore, WantsVerifier};

/// The TLS settings of a client. The default trusts the system's authorities and has no client certificate.
#[derive(Clone, Debug, Default)]
pub struct Tls {
    /// The only trusted authorities, in PEM. With `None` the client trusts those of the system.
    pub ca_pem: Option<Vec<u8>>,
    /// Shown to nodes that ask for a client certificate.
    pub identity: Option<Identity>,
    /// The DNS name or IP address that all node certificates must match. The default is the endpoint's host.
    pub server_name: Option<String>,
}

/// A client certificate and its key. `Debug` hides both.
#[derive(Clone)]
pub struct Identity {
    /// The certificate in PEM, followed by the intermediate ones, if any.
    pub certificate_pem: Vec<u8>,
    /// Its private key in PEM: PKCS#8, PKCS#1 or SEC1.
    pub key_pem: Vec<u8>,
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Identity(hidden)")
    }
}

/// Why [`Tls`] cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// There is no certificate in the PEM, or none that can be read.
    #[error("the {what} cannot be used: {why}")]
    Pem {
        /// The certificate or key that is affected.
        what: &'static str,
        /// The defect.
        why: String,
    },
    /// No authority of the system can be used.
    #[error("the system has no usable certificate authorities: give the cluster's own ({0})")]
    NoSystemRoots(String),
    /// The certificate is not that of the key, or the key is of a kind that is not supported.
    #[error("the client certificate and its key cannot be used together: {0}")]
    Identity(String),
    /// Neither a DNS name nor an IP address.
    #[error("{0:?} is neither a DNS name nor an IP address, so no certificate can be for it")]
    ServerName(String),
}

const HTTP_2: &[u8] = b"h2";

/// [`Tls`], ready for handshakes.
pub(crate) struct Ready {
    /// Replaced when certificates are renewed.
    pub(crate) current: Arc<Mutex<Trust>>,
    pub(crate) server_name: Option<ServerName<'static>>,
}

pub(crate) struct Trust {
    pub(crate) config: Arc<ClientConfig>,
    roots: RootCertStore,
    /// Set when one of the authorities is dropped.
    pub(crate) has_ended: Arc<AtomicBool>,
}

impl Trust {
    pub(crate) fn replace(&mut self, mut next: Self) {
        if self.roots.roots.iter().all(|root| next.roots.roots.contains(root)) {
            next.has_ended = self.has_ended.clone();
        } else {
            self.has_ended.store(true, Relaxed);
        }
        *self = next;
    }
}

impl Tls {
    /// Builds a rustls configuration without ALPN, for callers that open their own connections.
    pub fn rustls(&self) -> Result<ClientConfig, Error> {
        self.trusting(self.roots()?)
    }

    fn trusting(&self, roots: RootCertStore) -> Result<ClientConfig, Error> {
        let config = builder().with_root_certificates(roots);
        match &self.identity {
            None => Ok(config.with_no_client_auth()),
            Some(Identity { certificate_pem, key_pem }) => {
                let chain = certificates("client certificate", certificate_pem)?;
                let key = PrivateKeyDer::from_pem_slice(key_pem)
                    .map_err(|error| malformed("client key", &error))?;
                config.with_client_auth_cert(chain, key).map_err(|error| Error::Identity(error.to_string()))
            }
        }
    }

    pub(crate) fn trust(&self) -> Result<Trust, Error> {
        let roots = self.roots()?;
        let mut config = self.trusting(roots.clone())?;
        config.alpn_protocols = vec![HTTP_2.to_vec()];
        Ok(Trust { config: Arc::new(config), roots, has_ended: Arc::default() })
    }

    pub(crate) fn ready(&self) -> Result<Ready, Error> {
        let current = Arc::new(Mutex::new(self.trust()?));
        let server_name = self.server_name.as_deref().map(server_name).transpose()?;
        Ok(Ready { current, server_name })
    }

    fn roots(&self) -> Result<RootCertStore, Error> {
        let mut roots = RootCertStore::empty();
        let Some(pem) = &self.ca_pem else {
            let found = rustls_native_certs::load_native_certs();
            let (usable, _) = roots.add_parsable_certificates(found.certs);
            if usable == 0 {
                let why = found.errors.first().map_or("none were found".to_owned(), ToString::to_string);
                return Err(Error::NoSystemRoots(why));
            }
            return Ok(roots);
        };
        const WHAT: &str = "CA certificate";
        for certificate in certificates(WHAT, pem)? {
            roots.add(certificate).map_err(|error| Error::Pem { what: WHAT, why: error.to_string() })?;
        }
        Ok(roots)
    }
}

fn builder() -> ConfigBuilder<ClientConfig, WantsVerifier> {
    ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("the provider's own cipher suites fit its protocol versions")
}

/// The configuration for endpoints without a scheme. Even with no system authorities, a handshake shows
/// whether the node speaks TLS.
pub(crate) fn system_config() -> Arc<ClientConfig> {
    static CONFIG: LazyLock<Arc<ClientConfig>> = LazyLock::new(|| {
        let roots = Tls::default().roots().unwrap_or_else(|_| RootCertStore::empty());
        let mut config = builder().with_root_certificates(roots).with_no_client_auth();
        config.alpn_protocols = vec![HTTP_2.to_vec()];
        Arc::new(config)
    });
    CONFIG.clone()
}

/// Converts the host of an endpoint to the name that its certificate must match.
pub fn server_name(host: &str) -> Result<ServerName<'static>, Error> {
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    ServerName::try_from(bare.to_owned()).map_err(|_| Error::ServerName(host.to_owned()))
}

/// Fails unless the PEM holds at least one certificate.
fn certificates(what: &'static str, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Error> {
    let certificates = CertificateDer::pem_slice_iter(pem)
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| malformed(what, &error))?;
    if certificates.is_empty() {
        return Err(Error::Pem { what, why: "it holds no certificate in PEM".to_owned() });
    }
    Ok(certificates)
}

/// Avoids the parser's own message, because that quotes the input, which may be a key.
fn malformed(what: &'static str, error: &PemError) -> Error {
    let why = match error {
        PemError::NoItemsFound => "it holds none in PEM",
        PemError::MissingSectionEnd { .. } => "a section has no END line of its own",
        PemError::IllegalSectionStart { .. } => "a BEGIN line is malformed",
        PemError::Base64Decode(_) => "it is not base64 between BEGIN and END",
        _ => "it is not PEM",
    };
    Error::Pem { what, why: why.to_owned() }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn pair() -> (String, String) {
        let made = rcgen::generate_simple_self_signed(["node.test".to_owned()]).unwrap();
        (made.cert.pem(), made.signing_key.serialize_pem())
    }

    fn identity(certificate: &str, key: &str) -> Option<Identity> {
        Some(Identity { certificate_pem: certificate.into(), key_pem: key.into() })
    }

    #[test]
    fn tls_wrong_files_give_distinct_errors() {
        let ((certificate, key), (_, other_key)) = (pair(), pair());
        let ca_pem = Some(certificate.clone().into_bytes());
        let good =
            Tls { ca_pem, identity: identity(&certificate, &key), server_name: Some("node.test".into()) };
        assert!(good.ready().is_ok());
        for (wrong, reported) in [
            (Tls { ca_pem: Some(Vec::new()), ..good.clone() }, "CA certificate cannot be used: it holds no"),
            (Tls { ca_pem: Some(key.clone().into()), ..good.clone() }, "CA certificate cannot be used"),
            (Tls { identity: identity(&key, &key), ..good.clone() }, "client certificate cannot be used"),
            (
                Tls { identity: identity(&certificate, &certificate), ..good.clone() },
                "client key cannot be used",
            ),
            (Tls { identity: identity(&certificate, &other_key), ..good.clone() }, "together"),
            (Tls { server_name: Some("no name".into()), ..good.clone() }, "neither a DNS name nor"),
        ] {
            let error = wrong.ready().map(|_| ()).unwrap_err().to_string();
            assert!(error.contains(reported), "{error}");
        }
    }

    #[test]
    fn tls_malformed_pem_is_not_quoted() {
        let (certificate, key) = pair();
        // Keys whose line ends were lost on the way: all of it is the first line.
        let (joined, cut) = (key.replace('\n', ""), key.replace('\n', "").replace("-----END", "END"));
        for malformed in [&joined, &cut, &key.replace('M', "!")] {
            for (tls, reported) in [
                (
                    Tls { identity: identity(&certificate, malformed), ..Tls::default() },
                    "client key cannot be used: ",
                ),
                (
                    Tls { ca_pem: Some(malformed.clone().into()), ..Tls::default() },
                    "CA certificate cannot be used: ",
                ),
            ] {
                let tls = Tls { ca_pem: tls.ca_pem.or_else(|| Some(certificate.clone().into())), ..tls };
                let error = tls.ready().map(|_| ()).unwrap_err().to_string();
                assert!(error.contains(reported) && error.len() < 100, "{error}");
            }
        }
    }

    #[test]
    fn server_name_accepts_names_and_addresses() {
        for host in ["node.test", "127.0.0.1", "[::1]", "::1"] {
            assert!(server_name(host).is_ok(), "{host}");
        }
    }

    #[test]
    fn identity_is_hidden_in_debug() {
        let (certificate, key) = pair();
        let tls = Tls { identity: identity(&certificate, &key), ..Tls::default() };
        assert_eq!(
            format!("{tls:?}"),
            "Tls { ca_pem: None, identity: Some(Identity(hidden)), server_name: None }"
        );
    }
}
