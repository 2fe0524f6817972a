//! Probes the other regions: each node reads their canary config once a second.
//!
//! A probe uses the public listener and the client library, so it takes the same path as an application.
//! Drained regions are skipped. A mismatch of certificates or versions is logged and not counted, because it
//! does not show whether the region serves.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt as _};
use meridian_client::proto::config::GetConfigRequest;
use meridian_client::tls::Identity;
use meridian_client::{Client, Endpoint, Error, Options, Secret, Tls};
use meridian_proto::text;
use meridian_replication::platform::offload;
use meridian_replication::{Handle, ListedMember};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::ServiceLevels;
use super::ledger::MAX_REGIONS;
use super::probe_key::{self, ProbeKeys};
use super::series::Counts;
use crate::config::{Config, PeerTls};

/// Probes start at this interval even while earlier ones are pending.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// An application would have failed over by then.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Delays the first probe, because the other nodes learn of a new member a little later.
const FIRST_PROBE_DELAY: Duration = Duration::from_secs(3);

/// A client is recreated at this age, because it reads renewed certificates only at creation.
const MAX_CLIENT_AGE: Duration = Duration::from_secs(3_600);

pub struct Prober {
    handle: Handle,
    levels: ServiceLevels,
    region: String,
    trust: Trust,
}

/// TLS settings for the public listeners of other nodes, assumed to match this node's.
#[derive(Clone)]
struct Trust {
    is_encrypted: bool,
    peers: Option<PeerTls>,
}

/// Another region.
struct Target {
    endpoints: Vec<String>,
    client: Client,
    made_at: Instant,
    /// When it was first seen.
    since: Instant,
    /// Trusts the system's roots instead of the peers' CA. A failed handshake flips it, because either may
    /// have signed the public certificate.
    uses_system_roots: bool,
    /// Suppresses repeats of the warning.
    is_inconclusive: bool,
}

/// An error is inconclusive: it says nothing about whether the region serves readers.
type ProbeResult = Result<Counts, Error>;

impl Prober {
    pub fn new(handle: Handle, levels: ServiceLevels, config: &Config) -> Self {
        let trust = Trust { is_encrypted: config.tls.is_some(), peers: config.peer_tls.clone() };
        Self { handle, levels, region: config.region.to_string(), trust }
    }

    /// Probes until cancelled, and keeps the keys that this node accepts in step with the membership.
    pub async fn run(self, probe_keys: ProbeKeys, stopping: CancellationToken) -> Result<(), Infallible> {
        let mut targets = BTreeMap::<String, Target>::new();
        let mut reads = FuturesUnordered::new();
        let mut ticks = crate::ticks(PROBE_INTERVAL);
        loop {
            tokio::select! {
                () = stopping.cancelled() => return Ok(()),
                Some((region, result)) = reads.next() => self.record(&mut targets, region, result),
                _ = ticks.tick() => {
                    let members = self.handle.members();
                    probe_keys.set_members(&members);
                    self.update_targets(&mut targets, &members).await;
                    let known = targets.iter().filter(|(_, target)| target.since.elapsed() >= FIRST_PROBE_DELAY);
                    for (region, target) in known {
                        reads.push(read(region.clone(), target.client.clone()));
                    }
                }
            }
        }
    }

    /// Creates and removes targets to match the membership.
    async fn update_targets(&self, targets: &mut BTreeMap<String, Target>, members: &[ListedMember]) {
        let Some(own) = members.iter().find(|listed| listed.node_id == self.handle.node_id()) else { return };
        let key = probe_key::key(&own.member.incarnation);
        let regions = self.others(members);
        self.levels
            .ledger()
            .retain_regions(|region| members.iter().any(|listed| listed.member.region == region));
        targets.retain(|region, _| regions.contains_key(region));
        for (region, endpoints) in regions {
            let known = targets.get(&region);
            let uses_system_roots = known.is_some_and(|target| target.uses_system_roots);
            if known.is_some_and(|it| it.endpoints == endpoints && it.made_at.elapsed() < MAX_CLIENT_AGE) {
                continue;
            }
            let is_inconclusive = known.is_some_and(|target| target.is_inconclusive);
            let made_at = Instant::now();
            let since = known.map_or(made_at, |target| target.since);
            match self.trust.client(endpoints.clone(), key.clone(), uses_system_roots).await {
                Ok(client) => {
                    let target =
                        Target { endpoints, client, made_at, since, uses_system_roots, is_inconclusive };
                    targets.insert(region, target);
                }
                Err(error) => tracing::debug!(region, %error, "cannot look at this region"),
            }
        }
    }

    /// The addresses of the nodes in service, for each other region.
    fn others(&self, members: &[ListedMember]) -> BTreeMap<String, Vec<String>> {
        let view = self.handle.catalog().view();
        let fleet = view.directory.fleet();
        let mut regions = BTreeMap::<String, Vec<String>>::new();
        for ListedMember { node_id, member, .. } in members {
            if member.region != self.region && fleet.drained_since_ms(*node_id).is_none() {
                regions.entry(member.region.clone()).or_default().push(member.grpc_address.clone());
            }
        }
        while regions.len() > MAX_REGIONS {
            regions.pop_last();
        }
        regions
    }

    fn record(&self, targets: &mut BTreeMap<String, Target>, region: String, result: ProbeResult) {
        let Some(target) = targets.get_mut(&region) else { return };
        match result {
            Ok(counts) => {
                target.is_inconclusive = false;
                self.levels.ledger().reached(region, counts);
            }
            Err(error) => {
                // Clearing the endpoints recreates the client, and keeps pending probes from flipping back.
                if matches!(error, Error::Handshake { .. }) && !target.endpoints.is_empty() {
                    target.uses_system_roots = !target.uses_system_roots;
                    target.endpoints.clear();
                }
                if !std::mem::replace(&mut target.is_inconclusive, true) {
                    tracing::warn!(region, %error, "cannot determine whether this region answers readers");
                }
            }
        }
    }
}

async fn read(region: String, client: Client) -> (String, ProbeResult) {
    let result = match client.get_config(GetConfigRequest::default()).await {
        Ok(_) => Ok(Counts::one(true)),
        Err(error) => match error {
            Error::Unavailable { .. }
            | Error::Busy { .. }
            | Error::Stale { .. }
            | Error::CutShort { .. }
            | Error::Unknown { .. }
            | Error::MaybeDone { .. } => Ok(Counts::one(false)),
            Error::Refused { .. }
            | Error::NotFound { .. }
            | Error::Invalid { .. }
            | Error::Unauthenticated { .. }
            | Error::PermissionDenied { .. }
            | Error::Malformed { .. }
            | Error::Handshake { .. }
            | Error::Options(_)
            | Error::Tls(_) => Err(error),
        },
    };
    (region, result)
}

impl Trust {
    async fn client(
        &self,
        addresses: Vec<String>,
        key: String,
        uses_system_roots: bool,
    ) -> Result<Client, Error> {
        let trust = self.clone();
        // Offloaded because it reads files.
        let made = offload(move || {
            let scheme = if trust.is_encrypted { "https://" } else { "http://" };
            let endpoints =
                addresses.iter().filter_map(|it| format!("{scheme}{it}").parse::<Endpoint>().ok());
            Client::new(Options {
                token: Some(Secret::from(key)),
                deadline: PROBE_TIMEOUT,
                tls: trust.is_encrypted.then(|| trust.tls(uses_system_roots)),
                ..Options::new(endpoints)
            })
        });
        made.await.unwrap_or(Err(Error::Options("making the client failed")))
    }

    /// Uses the peer certificate as the client certificate. An unreadable file makes probes inconclusive.
    fn tls(&self, uses_system_roots: bool) -> Tls {
        let Some(PeerTls { certificate_file, key_file, ca_file, learner_ca_file }) = &self.peers else {
            return Tls::default();
        };
        let read = |path| text::read_pem(path).ok();
        let identity = read(certificate_file).zip(read(key_file));
        let identity = identity.map(|(certificate_pem, key_pem)| Identity { certificate_pem, key_pem });
        let learners = learner_ca_file.as_ref().and_then(read).unwrap_or_default();
        let ca_pem = read(ca_file).map(|voters| [voters, learners].join(&b'\n'));
        Tls { ca_pem: if uses_system_roots { None } else { ca_pem }, identity, server_name: None }
    }
}
