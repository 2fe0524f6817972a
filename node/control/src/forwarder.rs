//! Connects to the leader's gRPC port as any client does, for the commands of gRPC and of the console.
//!
//! Each command gets a connection of its own. The node thus keeps no token, notices renewed certificates, and sends
//! nothing to a leader that has gone, which would leave the outcome unknown.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use meridian_client::tls::Identity;
use meridian_client::{Client, Endpoint, Error, Options, Resolver, Secret, Tls, forward};
use meridian_replication::platform::offload;
use meridian_serve::tls::settings::{PeerTls, Settings};
use parking_lot::Mutex;
use rustls::RootCertStore;
use tokio::sync::watch;

/// Exceeds the voters of a cluster. The node forgets all names when it is reached.
const MAX_NAMES: usize = 64;

/// Cheap to clone. The default speaks plaintext.
#[derive(Clone, Default)]
pub(crate) struct Forwarder {
    settings: Option<Arc<Settings>>,
    names: Arc<Mutex<HashMap<(String, u16), Name>>>,
}

/// The sender of a command that is forwarded.
pub(crate) struct Behalf {
    pub(crate) address: Option<SocketAddr>,
    /// `None` for a sign-in, and for a call that has its token in its own headers.
    pub(crate) token: Option<Secret>,
}

type Name = watch::Sender<Lookup>;

#[derive(Default)]
struct Lookup {
    is_under_way: bool,
    /// A failed look-up keeps the earlier ones.
    addresses: Vec<SocketAddr>,
}

impl Forwarder {
    pub(crate) fn new(settings: Settings) -> Self {
        Self { settings: Some(Arc::new(settings)), names: Arc::default() }
    }

    /// Makes a client of these gRPC addresses, for one command.
    pub(crate) async fn client(
        &self,
        addresses: Vec<String>,
        Behalf { address, token }: Behalf,
        deadline: Duration,
    ) -> Result<Client, Error> {
        let settings = self.settings.clone().filter(|settings| settings.tls.is_some());
        let this = self.clone();
        let resolver = Resolver::new(move |host, port| this.clone().look_up(host, port));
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

    /// Renews the addresses of a name in the background. A slow name server gets a moment, and then the last ones serve.
    async fn look_up(self, host: String, port: u16) -> io::Result<Vec<SocketAddr>> {
        const PATIENCE: Duration = Duration::from_millis(200);
        let name = self.name(&host, port);
        if name.send_if_modified(|lookup| !std::mem::replace(&mut lookup.is_under_way, true)) {
            let name = name.clone();
            tokio::spawn(async move {
                let found = tokio::net::lookup_host((host, port)).await;
                name.send_modify(|lookup| {
                    lookup.is_under_way = false;
                    if let Ok(found) = found {
                        lookup.addresses = found.collect();
                    }
                });
            });
        }
        let patience = if name.borrow().addresses.is_empty() { Duration::MAX } else { PATIENCE };
        let _ =
            tokio::time::timeout(patience, name.subscribe().wait_for(|lookup| !lookup.is_under_way)).await;
        Ok(name.borrow().addresses.clone())
    }

    fn name(&self, host: &str, port: u16) -> Name {
        let mut names = self.names.lock();
        if names.len() >= MAX_NAMES {
            names.clear();
        }
        names.entry((host.to_owned(), port)).or_default().clone()
    }
}

/// Trusts the voters' CA and the system's, because either may have signed the leader's public certificate.
/// The learners' CA is left out, because its key is on machines that must not get a token.
fn tls(peers: Option<&PeerTls>) -> Tls {
    let Some(PeerTls { certificate_file, key_file, ca_file, .. }) = peers else { return Tls::default() };
    // The client's error names what is missing.
    let [certificate_pem, key_pem, mut ca_pem] =
        [certificate_file, key_file, ca_file].map(|path| std::fs::read(path).unwrap_or_default());
    for root in rustls_native_certs::load_native_certs().certs {
        let text = BASE64_STANDARD.encode(&root);
        if RootCertStore::empty().add(root).is_ok() {
            ca_pem.extend_from_slice(
                format!("\n-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n").as_bytes(),
            );
        }
    }
    Tls { ca_pem: Some(ca_pem), identity: Some(Identity { certificate_pem, key_pem }), server_name: None }
}
