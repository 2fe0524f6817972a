//! Reads the files of a connection again, for a process that outlives its token or its certificate.
//!
//! The client itself asks for the token after a refusal. SIGHUP replaces it earlier.

use std::convert::Infallible;
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use meridian_client::proto::text;
use meridian_client::tls::{self, Identity};
use meridian_client::{Client, Error, Tls};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

/// Certificates are polled, because a node that refuses one may only close the connection.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, Default)]
pub struct TlsFiles {
    pub ca: Option<PathBuf>,
    pub certificate: Option<PathBuf>,
    pub key: Option<PathBuf>,
}

/// The result of a look at the files.
#[derive(Debug)]
pub enum Reloaded {
    Token,
    Certificates,
    Failed(Error),
}

impl fmt::Display for Reloaded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Token => f.write_str("the token is reloaded"),
            Self::Certificates => f.write_str("the client's certificates are reloaded"),
            Self::Failed(error) => write!(f, "the old credentials stay in use: {error}"),
        }
    }
}

impl TlsFiles {
    pub(crate) fn read(&self, server_name: Option<String>) -> Result<Tls, Error> {
        let ca_pem = self.ca.as_deref().map(|path| read("CA certificate", path)).transpose()?;
        let identity = match (&self.certificate, &self.key) {
            (None, None) => None,
            (Some(certificate), Some(key)) => Some(Identity {
                certificate_pem: read("client certificate", certificate)?,
                key_pem: read("client key", key)?,
            }),
            (Some(_), None) => {
                return Err(Error::Options("a client certificate takes its key: --client-key"));
            }
            (None, Some(_)) => {
                return Err(Error::Options("a client key takes its certificate: --client-certificate"));
            }
        };
        Ok(Tls { ca_pem, identity, server_name })
    }

    /// `None` unless all are regular files, because a pipe can be read only once.
    async fn read_again(&self) -> Option<Result<Tls, Error>> {
        let files = self.clone();
        let read = move || {
            let are_files =
                [&files.ca, &files.certificate, &files.key].into_iter().flatten().all(|it| it.is_file());
            are_files.then(|| files.read(None))
        };
        tokio::task::spawn_blocking(read).await.ok()?
    }
}

/// Keeps the credentials of `client` equal to their files. `tls` is what the client was made with.
pub(crate) async fn keep_loaded(
    client: Client,
    files: TlsFiles,
    mut tls: Option<Tls>,
    tell: impl Fn(Reloaded),
) -> Infallible {
    let mut hangups = signal(SignalKind::hangup()).ok();
    loop {
        let hangup = async { hangups.as_mut()?.recv().await };
        let is_hangup = tokio::select! {
            Some(()) = hangup => true,
            () = sleep(POLL_INTERVAL) => false,
        };
        if let Some(tls) = &mut tls
            && let Some(read) = files.read_again().await
        {
            match read {
                Ok(read) if contents(&read) == contents(tls) => {}
                Ok(read) => {
                    tell(
                        client
                            .replace_certificates(&read)
                            .map_or_else(Reloaded::Failed, |()| Reloaded::Certificates),
                    );
                    *tls = read;
                }
                Err(error) if is_hangup => tell(Reloaded::Failed(error)),
                Err(_) => {}
            }
        }
        if is_hangup {
            match client.renew_token().await {
                Ok(true) => tell(Reloaded::Token),
                Ok(false) => {}
                Err(error) => tell(Reloaded::Failed(error)),
            }
        }
    }
}

fn contents(tls: &Tls) -> [Option<&Vec<u8>>; 3] {
    let identity = tls.identity.as_ref();
    [tls.ca_pem.as_ref(), identity.map(|it| &it.certificate_pem), identity.map(|it| &it.key_pem)]
}

fn read(what: &'static str, path: &Path) -> Result<Vec<u8>, tls::Error> {
    text::read_pem(path)
        .map_err(|error| tls::Error::Pem { what, why: format!("cannot read {}: {error}", path.display()) })
}
