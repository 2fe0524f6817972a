//! Connects to the leader's gRPC port as any client does, for the commands of gRPC and of the console.
//!
//! Each command gets a connection of its own. The node thus keeps no token, notices renewed certificates, and sends
//! nothing to a leader that has gone, which would leave the outcome unknown.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use meridian_client::tls::Identity;
use meridian_client::{Client, Endpoint, Error, Options, Resolver, Secret, Tls, forward};
use meridian_proto::text;
use meridian_replication::Handle;
use meridian_replication::platform::offload;
use meridian_serve::tls::settings::{PeerTls, Settings};
use parking_lot::Mutex;
use rustls::RootCertStore;

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct Forwarder {
    /// `None` speaks plaintext.
    settings: Option<Arc<Settings>>,
    resolver: Resolver,
}

/// The sender of a command that is forwarded.
pub(crate) struct Behalf {
    pub(crate) address: Option<SocketAddr>,
    /// `None` for a sign-in, and for a call that has its token in its own headers.
    pub(crate) token: Option<Secret>,
}

impl Forwarder {
    /// Takes the addresses of names from the member, which remembers them while DNS fails.
    pub(crate) fn new(handle: Handle) -> Self {
        let resolver = Resolver::new(move |host, port| {
            let handle = handle.clone();
            async move { handle.resolve(&format!("{host}:{port}")).await }
        });
        Self { settings: None, resolver }
    }

    pub(crate) fn with_tls(self, settings: Settings) -> Self {
        Self { settings: Some(Arc::new(settings)), ..self }
    }

    /// Makes a client of these gRPC addresses, for one command.
    pub(crate) async fn client(
        &self,
        addresses: Vec<String>,
        Behalf { address, token }: Behalf,
        deadline: Duration,
    ) -> Result<Client, Error> {
        let settings = self.settings.clone().filter(|settings| settings.tls.is_some());
        let resolver = self.resolver.clone();
        let made = offload(move || {
            let tls = settings.map(|settings| tls(settings.peer_tls.as_ref()));
            let scheme = if tls.is_some() { "https" } else { "http" };
            let endpoints =
                addresses.iter().filter_map(|it| format!("{scheme}://{it}").parse::<Endpoint>().ok());
            let options = Options { token, tls, deadline, resolver, ..Options::new(endpoints) };
            forward::client(options, address.map(|address| address.ip()))
        });
        made.await.unwrap_or_else(|_| Err(Error::Unavailable { message: "this node is stopping".to_owned() }))
    }
}

/// Trusts the voters' CA and the system's, because either may have signed the leader's public certificate.
/// The learners' CA is left out, because its key is on machines that must not get a token.
fn tls(peers: Option<&PeerTls>) -> Tls {
    let Some(PeerTls { certificate_file, key_file, ca_file, .. }) = peers else { return Tls::default() };
    // The client's error names what is missing.
    let [certificate_pem, key_pem, mut ca_pem] =
        [certificate_file, key_file, ca_file].map(|path| text::read_pem(path).unwrap_or_default());
    ca_pem.extend_from_slice(system_roots().as_bytes());
    Tls { ca_pem: Some(ca_pem), identity: Some(Identity { certificate_pem, key_pem }), server_name: None }
}

/// The system's CAs as PEM. They are kept for a minute, because they lie in hundreds of files, and each change that
/// waits for an election asks a member to forward it.
fn system_roots() -> Arc<str> {
    const KEPT_FOR: Duration = Duration::from_secs(60);
    struct Roots {
        pem: Arc<str>,
        read_at: Instant,
    }
    static ROOTS: Mutex<Option<Roots>> = Mutex::new(None);

    let read = || {
        let all = rustls_native_certs::load_native_certs().certs.into_iter();
        let usable = all.filter(|root| RootCertStore::empty().add(root.clone()).is_ok());
        let blocks = usable.map(|root| {
            format!(
                "\n-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n",
                BASE64_STANDARD.encode(root)
            )
        });
        Roots { pem: blocks.collect::<String>().into(), read_at: Instant::now() }
    };
    let mut roots = ROOTS.lock();
    roots.take_if(|roots| roots.read_at.elapsed() >= KEPT_FOR);
    roots.get_or_insert_with(read).pem.clone()
}
