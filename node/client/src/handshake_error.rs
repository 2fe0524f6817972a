//! Recognises permanent handshake failures, such as an untrusted certificate or TLS against plaintext.
//!
//! Unlike after a network failure, a retry cannot help and the request certainly had no effect.

use std::io;
use std::sync::{Arc, OnceLock};

use rustls::{AlertDescription, CertificateError, InvalidMessage};

/// The permanent failure of one connection, once it is known. It is set only before the node's first
/// response, so no request on the connection had an effect.
#[derive(Clone, Default)]
pub(crate) struct HandshakeFailure(Arc<OnceLock<String>>);

impl HandshakeFailure {
    pub(crate) fn why(&self) -> Option<&str> {
        self.0.get().map(String::as_str)
    }

    pub(crate) fn set(&self, why: String) -> io::Error {
        io::Error::other(self.0.get_or_init(|| why).clone())
    }

    /// Records and explains a permanent TLS error. Passes other errors through.
    pub(crate) fn record(&self, error: io::Error) -> io::Error {
        let Some(tls) = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) else {
            return error;
        };
        match explain(tls) {
            Some(why) => self.set(why),
            None => error,
        }
    }
}

/// Explains a TLS error, if it is permanent.
fn explain(error: &rustls::Error) -> Option<String> {
    use rustls::Error::{AlertReceived, InvalidCertificate, InvalidMessage as Invalid, PeerIncompatible};
    Some(match error {
        InvalidCertificate(CertificateError::UnknownIssuer) => {
            "the node's certificate is of an authority that is not trusted here: give the cluster's CA"
                .to_owned()
        }
        InvalidCertificate(CertificateError::Expired | CertificateError::ExpiredContext { .. }) => {
            format!("the node's certificate is not valid any more, or the clocks are apart: {error}")
        }
        InvalidCertificate(CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. }) => {
            format!("the node's certificate is not valid yet, or the clocks are apart: {error}")
        }
        InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        ) => format!("the node's certificate is for another name: {error}; a server name can be given"),
        InvalidCertificate(_) => format!("the node's certificate is refused: {error}"),
        Invalid(InvalidMessage::InvalidContentType) => {
            "the node does not speak TLS at this port: write http:// for plaintext".to_owned()
        }
        AlertReceived(AlertDescription::CertificateRequired | AlertDescription::NoCertificate) => {
            "the node wants a client certificate, and none was given".to_owned()
        }
        AlertReceived(
            AlertDescription::BadCertificate
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::CertificateRevoked
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnknownCA
            | AlertDescription::AccessDenied
            | AlertDescription::DecryptError,
        ) => format!("the node does not accept the client certificate, or that there is none: {error}"),
        AlertReceived(AlertDescription::HandshakeFailure | AlertDescription::ProtocolVersion)
        | PeerIncompatible(_) => format!("the node speaks TLS in a way that is not spoken here: {error}"),
        AlertReceived(AlertDescription::NoApplicationProtocol) => {
            "the node speaks TLS, but not gRPC, at this port".to_owned()
        }
        _ => return None,
    })
}
