//! TLS for the listeners and peer connections of a node, with certificate reloading.
//!
//! A certificate that is replaced on disk applies to new connections within seconds. If the new files are
//! unusable, the node keeps the current certificate, and logs and counts the failure. A reload that drops an
//! authority closes the connections that rest on it.
//!
//! At startup an expired certificate is only a warning. Any other problem with the files is an error.

use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwap;
use meridian_replication::PeerTls;
use rustls::ServerConfig;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use tokio::sync::Notify;

mod files;
mod material;
mod metrics;
mod reload;
pub mod settings;
pub mod signing;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
pub mod validity;

pub use files::FileError;
use material::{CertificateInfo, Peers, Server};
pub use metrics::Metrics;
use reload::{FileSet, Fingerprint, Watched};
use settings::Settings;

/// The TLS configuration of one listener. All clones see a reload.
#[derive(Clone)]
pub struct ServerTls {
    loaded: Arc<ArcSwap<Loaded>>,
    replaced: Arc<Notify>,
}

struct Loaded {
    config: Arc<ServerConfig>,
    clients: Option<Arc<dyn ClientCertVerifier>>,
    valid_until: Option<UnixTime>,
}

impl ServerTls {
    fn new(loaded: Loaded) -> Self {
        Self { loaded: Arc::new(ArcSwap::from_pointee(loaded)), replaced: Arc::default() }
    }

    pub fn current(&self) -> Arc<ServerConfig> {
        self.loaded.load().config.clone()
    }

    /// Resolves when a reload drops the authority of a client's chain, which a handshake has just verified.
    pub(crate) async fn distrusts(
        &self,
        chain: Vec<CertificateDer<'static>>,
        verified_by: Arc<ServerConfig>,
    ) {
        let Some((own, intermediates)) = chain.split_first() else { return std::future::pending().await };
        // An expiry ends no connection, because its client could not open another.
        let verified_at = UnixTime::now();
        let is_refused = |loaded: &Loaded| {
            !Arc::ptr_eq(&loaded.config, &verified_by)
                && loaded.clients.as_ref().is_some_and(|clients| {
                    clients.verify_client_cert(own, intermediates, verified_at).is_err()
                })
        };
        loop {
            let replaced = self.replaced.notified();
            if is_refused(&self.loaded.load()) {
                return;
            }
            replaced.await;
        }
    }

    /// Whether a client that reconnects within a minute still finds valid certificates.
    pub fn is_valid(&self) -> bool {
        self.loaded.load().valid_until.is_none_or(|until| until.as_secs() > UnixTime::now().as_secs() + 60)
    }
}

impl fmt::Debug for ServerTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ServerTls(..)")
    }
}

#[derive(Clone, Debug)]
pub struct Tls {
    listeners: Option<Listeners>,
    peers: Option<PeerTls>,
    admin_uses_tls: bool,
    watched: Vec<Watched>,
    poll_requested: Arc<Notify>,
}

/// The listeners that share the public certificate.
#[derive(Clone, Debug)]
struct Listeners {
    grpc: ServerTls,
    http: ServerTls,
    admin: ServerTls,
}

impl Listeners {
    fn new(server: &Server) -> Result<Self, rustls::Error> {
        let [grpc, http, admin] = configs(server)?;
        Ok(Self { grpc: ServerTls::new(grpc), http: ServerTls::new(http), admin: ServerTls::new(admin) })
    }

    fn replace(&self, server: &Server) -> Result<(), rustls::Error> {
        let configs = configs(server)?;
        for (listener, config) in [&self.grpc, &self.http, &self.admin].into_iter().zip(configs) {
            listener.loaded.store(Arc::new(config));
            listener.replaced.notify_waiters();
        }
        Ok(())
    }
}

/// Returns the configurations for gRPC, HTTP and admin.
///
/// The admin listener asks for no client certificate, because health probes have none. It offers only
/// HTTP/1.1, because an HTTP/2 browser would hold one of its few connections.
fn configs(server: &Server) -> Result<[Loaded; 3], rustls::Error> {
    const BOTH: [&[u8]; 2] = [b"h2", b"http/1.1"];
    let valid_until = server.info.validities.iter().map(|(_, validity)| validity.until).min();
    let configs =
        [server.config(&BOTH[..1], true)?, server.config(&BOTH, true)?, server.config(&BOTH[1..], false)?];
    Ok(configs.map(|config| Loaded {
        config: Arc::new(config),
        clients: server.clients.clone(),
        valid_until,
    }))
}

/// Reads the files that the configuration names.
pub fn open(config: &Settings) -> Result<Tls, FileError> {
    let now = UnixTime::now();
    let admin_uses_tls = !config.admin_is_loopback;
    let mut tls = Tls {
        listeners: None,
        peers: None,
        admin_uses_tls,
        watched: Vec::new(),
        poll_requested: Arc::default(),
    };
    if let Some(files) = &config.tls {
        tls.open_listeners(files, now)?;
    }
    if let Some(files) = &config.peer_tls {
        tls.open_peers(files, config.own_name.clone(), now)?;
    }
    Ok(tls)
}

impl Tls {
    fn open_listeners(&mut self, files: &settings::Tls, now: UnixTime) -> Result<(), FileError> {
        // Fingerprint first, so that a file replaced during the read counts as changed.
        let seen = Fingerprint::of(&Server::files(files));
        let server = Server::read(files, now)?;
        let listeners = Listeners::new(&server).map_err(|error| unusable(&Server::files(files), &error))?;
        self.watched.push(Watched::new(FileSet::Listeners(files.clone(), listeners.clone()), seen));
        self.listeners = Some(listeners);
        Ok(())
    }

    fn open_peers(
        &mut self,
        files: &settings::PeerTls,
        name: String,
        now: UnixTime,
    ) -> Result<(), FileError> {
        let seen = Fingerprint::of(&Peers::files(files));
        let Peers { chain, key, authorities, info: _ } = Peers::read(files, &name, now)?;
        let peers = PeerTls::new(chain, key, authorities);
        let peers = peers.map_err(|error| unusable(&Peers::files(files), &error))?;
        self.watched.push(Watched::new(FileSet::Peers(files.clone(), peers.clone(), name), seen));
        self.peers = Some(peers);
        Ok(())
    }

    pub fn grpc(&self) -> Option<ServerTls> {
        self.listeners.as_ref().map(|listeners| listeners.grpc.clone())
    }

    pub fn http(&self) -> Option<ServerTls> {
        self.listeners.as_ref().map(|listeners| listeners.http.clone())
    }

    /// The admin listener uses TLS only if it is not on loopback.
    pub fn admin(&self) -> Option<ServerTls> {
        let listeners = self.listeners.as_ref()?;
        self.admin_uses_tls.then(|| listeners.admin.clone())
    }

    /// Like the admin listener, the console's asks for no client certificate.
    pub fn console(&self) -> Option<ServerTls> {
        self.listeners.as_ref().map(|listeners| listeners.admin.clone())
    }

    pub fn peers(&self) -> Option<PeerTls> {
        self.peers.clone()
    }
}

/// Checks the certificate files of a configuration, and returns errors and warnings.
pub(crate) fn examine(config: &Settings) -> (Vec<FileError>, Vec<String>) {
    let now = UnixTime::now();
    let (mut wrong, mut warnings) = (Vec::new(), Vec::new());
    for read in read_info(config, now) {
        match read {
            Ok(info) => warnings.extend(warnings_of(info, now)),
            Err(error) => wrong.push(error),
        }
    }
    (wrong, warnings)
}

/// Returns the expiry of each readable certificate file.
pub(crate) fn certificates(config: &Settings) -> metrics::Expiries {
    metrics::Expiries::of(read_info(config, UnixTime::now()).flatten().flat_map(|info| info.validities))
}

fn read_info(config: &Settings, now: UnixTime) -> impl Iterator<Item = Result<CertificateInfo, FileError>> {
    let server = config.tls.iter().map(move |files| Ok(Server::read(files, now)?.info));
    server.chain(config.peer_tls.iter().map(move |files| Ok(Peers::read(files, &config.own_name, now)?.info)))
}

fn warnings_of(info: CertificateInfo, now: UnixTime) -> Vec<String> {
    let ending = info.validities.iter().filter(|(_, validity)| validity.ends_soon(now));
    let ending = ending.map(|(key, validity)| {
        let left = validity::about(validity.left(now).as_secs());
        format!("{key} holds a certificate that expires in {left}: renew it")
    });
    let ending: Vec<String> = ending.collect();
    let validity_errors = info.validity_errors.into_iter().map(|wrong| wrong.to_string());
    validity_errors.chain(ending).chain(info.warnings).collect()
}

/// The error for files that pass our checks and that rustls still refuses.
fn unusable(files: &[files::File], error: &dyn fmt::Display) -> FileError {
    files[0].wrong(format!("cannot be used: {error}"))
}
