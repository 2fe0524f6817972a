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
use meridian_replication::platform::offload;
use meridian_replication::{Handle, ListedMember};
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use super::Levels;
use super::ledger::REGIONS;
use super::probe_key::{self, Canaries};
use super::series::Counts;
use crate::config::{Config, PeerTls};

/// Probes start at this interval even while earlier ones are pending.
const INTERVAL: Duration = Duration::from_secs(1);

/// An application would have failed over by then.
const DEADLINE: Duration = Duration::from_secs(2);

/// Delays the first probe, because the other nodes learn of a new member a little later.
const KNOWN_AFTER: Duration = Duration::from_secs(3);

/// A client is recreated at this age, because it reads renewed certificates only at creation.
const REMADE_AFTER: Duration = Duration::from_secs(3_600);

pub(crate) struct Prober {
    handle: Handle,
    levels: Levels,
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
    by_system: bool,
    /// Suppresses repeats of the warning.
    untold: bool,
}

enum Verdict {
    Counts(Counts),
    Untold(Error),
}

impl Prober {
    pub(crate) fn new(handle: Handle, levels: Levels, config: &Config) -> Self {
        let trust = Trust { is_encrypted: config.tls.is_some(), peers: config.peer_tls.clone() };
        Self { handle, levels, region: config.region.to_string(), trust }
    }

    /// Probes until cancelled, and keeps the keys that this node accepts in step with the membership.
    pub(crate) async fn run(self, canaries: Canaries, stopping: CancellationToken) -> Result<(), Infallible> {
        let mut targets = BTreeMap::<String, Target>::new();
        let mut reads = FuturesUnordered::new();
        let mut ticks = tokio::time::interval(INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                () = stopping.cancelled() => return Ok(()),
                Some((region, verdict)) = reads.next() => self.note(&mut targets, region, verdict),
                _ = ticks.tick() => {
                    let members = self.handle.members();
                    canaries.follow(&members);
                    self.aim(&mut targets, &members).await;
                    let known = targets.iter().filter(|(_, target)| target.since.elapsed() >= KNOWN_AFTER);
                    for (region, target) in known {
                        reads.push(read(region.clone(), target.client.clone()));
                    }
                }
            }
        }
    }

    /// Creates and removes targets to match the membership.
    async fn aim(&self, targets: &mut BTreeMap<String, Target>, members: &[ListedMember]) {
        let Some(own) = members.iter().find(|listed| listed.node_id == self.handle.node_id()) else { return };
        let key = probe_key::key(&own.member.incarnation);
        let regions = self.others(members);
        self.levels.book().keep_regions(|region| members.iter().any(|listed| listed.member.region == region));
        targets.retain(|region, _| regions.contains_key(region));
        for (region, endpoints) in regions {
            let known = targets.get(&region);
            let by_system = known.is_some_and(|target| target.by_system);
            if known.is_some_and(|it| it.endpoints == endpoints && it.made_at.elapsed() < REMADE_AFTER) {
                continue;
            }
            let untold = known.is_some_and(|target| target.untold);
            let made_at = Instant::now();
            let since = known.map_or(made_at, |target| target.since);
            match self.trust.client(endpoints.clone(), key.clone(), by_system).await {
                Ok(client) => {
                    let target = Target { endpoints, client, made_at, since, by_system, untold };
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
        while regions.len() > REGIONS {
            regions.pop_last();
        }
        regions
    }

    fn note(&self, targets: &mut BTreeMap<String, Target>, region: String, verdict: Verdict) {
        let Some(target) = targets.get_mut(&region) else { return };
        match verdict {
            Verdict::Counts(counts) => {
                target.untold = false;
                self.levels.book().reached(region, counts);
            }
            Verdict::Untold(error) => {
                // Clearing the endpoints recreates the client, and keeps pending probes from flipping back.
                if matches!(error, Error::Handshake { .. }) && !target.endpoints.is_empty() {
                    target.by_system = !target.by_system;
                    target.endpoints.clear();
                }
                if !std::mem::replace(&mut target.untold, true) {
                    tracing::warn!(region, %error, "cannot tell whether this region answers readers");
                }
            }
        }
    }
}

async fn read(region: String, client: Client) -> (String, Verdict) {
    let verdict = match client.get_config(GetConfigRequest::default()).await {
        Ok(_) => Verdict::Counts(Counts::one(true)),
        Err(error) => match error {
            Error::Unavailable { .. }
            | Error::Busy { .. }
            | Error::Stale { .. }
            | Error::CutShort { .. }
            | Error::Unknown { .. }
            | Error::MaybeDone { .. } => Verdict::Counts(Counts::one(false)),
            // A node of an older release has no canary.
            Error::Refused { .. }
            | Error::NotFound { .. }
            | Error::Invalid { .. }
            | Error::Unauthenticated { .. }
            | Error::PermissionDenied { .. }
            | Error::Malformed { .. }
            | Error::Handshake { .. }
            | Error::Options(_)
            | Error::Tls(_) => Verdict::Untold(error),
        },
    };
    (region, verdict)
}

impl Trust {
    async fn client(&self, addresses: Vec<String>, key: String, by_system: bool) -> Result<Client, Error> {
        let trust = self.clone();
        // Offloaded because it reads files.
        let made = offload(move || {
            let scheme = if trust.is_encrypted { "https://" } else { "http://" };
            let endpoints =
                addresses.iter().filter_map(|it| format!("{scheme}{it}").parse::<Endpoint>().ok());
            Client::new(Options {
                token: Some(Secret::from(key)),
                deadline: DEADLINE,
                tls: trust.is_encrypted.then(|| trust.tls(by_system)),
                ..Options::new(endpoints)
            })
        });
        made.await.unwrap_or(Err(Error::Options("making the client failed")))
    }

    /// Uses the peer certificate as the client certificate. An unreadable file makes probes inconclusive.
    fn tls(&self, by_system: bool) -> Tls {
        let Some(PeerTls { certificate_file, key_file, ca_file }) = &self.peers else {
            return Tls::default();
        };
        let read = |path| std::fs::read(path).ok();
        let identity = read(certificate_file).zip(read(key_file));
        let identity = identity.map(|(certificate_pem, key_pem)| Identity { certificate_pem, key_pem });
        Tls { ca_pem: read(ca_file).filter(|_| !by_system), identity, server_name: None }
    }
}
