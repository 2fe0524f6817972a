//! The cluster under test: nodes with their own hosts and disks, and the operator's clients.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail};
use futures::future::{join_all, try_join_all};
use meridian_client::{Client, Endpoint, Options};
use tokio::time::{Instant, sleep};

use crate::cluster::certificates::Certificates;
use crate::cluster::config::{Founder, GRPC_PORT, host_name};
use crate::disk::Disk;
use crate::fault::Target;
use crate::network::name_server::NameServer;
use crate::network::{Network, OPERATOR, Route};
use crate::random::Random;
use crate::scenario::Scenario;

pub(crate) mod certificates;
pub(crate) mod config;
mod node;

pub(crate) use node::{Node, NodeExitError};

const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(20);
const STATUS_DEADLINE: Duration = Duration::from_secs(2);

/// Longer than an election with all voters up.
const LEADER_TIMEOUT: Duration = Duration::from_secs(20);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    pub(crate) regions: Vec<String>,
    /// The region of each node.
    pub(crate) region_of: Vec<usize>,
    /// The disk of each node; empty where this machine cannot make any.
    pub(crate) disks: Vec<Disk>,
    pub(crate) network: Network,
    /// The host of each region's clients.
    pub(crate) client_hosts: Vec<usize>,
    /// Floods have their own host, because nodes limit by address.
    pub(crate) flood_host: usize,
    /// The hosts of the scenario's `stops`, by name.
    pub(crate) sites: BTreeMap<String, usize>,
    /// `None` if the nodes have no names.
    pub(crate) name_server: Option<NameServer>,
    pub(crate) random: Random,
    /// Nodes affected by an enclosing fault. Nested faults neither target them nor wait for them.
    pub(crate) affected: Vec<usize>,
    /// The scratch directory, which is deleted after the run.
    pub(crate) files: PathBuf,
    /// `None` if the cluster runs without TLS.
    pub(crate) certificates: Option<Certificates>,
    pub(crate) operator_token: String,
    /// One client per node, on the operator's host.
    clients: Vec<Client>,
}

pub(crate) struct ClusterOptions<'a> {
    pub(crate) scenario: &'a Scenario,
    pub(crate) binary: &'a Path,
    /// The directory for configurations and logs.
    pub(crate) report: &'a Path,
    /// The scratch directory.
    pub(crate) files: &'a Path,
    pub(crate) seed: u64,
    pub(crate) with_disks: bool,
}

impl Cluster {
    /// Creates the network and the disks. An error is the machine's, because no node runs yet.
    pub(crate) fn create(parts: ClusterOptions<'_>) -> anyhow::Result<Self> {
        let ClusterOptions { scenario, binary, report, files, seed, with_disks } = parts;
        let regions = &scenario.regions;
        let region_of: Vec<usize> = regions
            .iter()
            .enumerate()
            .flat_map(|(index, region)| std::iter::repeat_n(index, region.nodes))
            .collect();
        let mut numbers = vec![0; regions.len()];
        let mut names: Vec<String> = region_of
            .iter()
            .map(|region| {
                numbers[*region] += 1;
                format!("{}-{}", regions[*region].name, numbers[*region])
            })
            .collect();
        let nodes = names.len();
        names.extend(regions.iter().map(|region| format!("{}-clients", region.name)));
        names.push("flood".to_owned());
        // The region of each host except the operator's.
        let mut hosts: Vec<usize> = region_of.iter().copied().chain(0..regions.len()).chain([0]).collect();
        let mut sites = BTreeMap::new();
        for (name, region) in scenario.sites() {
            names.push(name.clone());
            hosts.push(region);
            sites.insert(name, hosts.len());
        }
        let quality = |(from, to): Route| scenario.quality(hosts[from - 1], hosts[to - 1]);
        let network = Network::create(&names, quality, files, seed)?;

        let mut disks = Vec::new();
        let mut founders = Vec::with_capacity(nodes);
        for (index, name) in names[..nodes].iter().enumerate() {
            let data_dir = files.join(name);
            std::fs::create_dir(&data_dir).with_context(|| format!("cannot make {}", data_dir.display()))?;
            if with_disks {
                disks.push(Disk::create(&files.join(format!("{name}.img")), &data_dir)?);
            }
            let (region, ip) = (regions[region_of[index]].name.clone(), network.host(host_of(index)).address);
            let host = if scenario.names { host_name(name) } else { ip.to_string() };
            founders.push(Founder { id: index as u64 + 1, region, ip, host });
        }
        let records = founders.iter().map(|founder| (founder.host.clone(), founder.ip)).collect();
        let name_server =
            scenario.names.then(|| NameServer::start(network.host(OPERATOR).address, records, files));
        let operator_token = format!("operator-{}", uuid::Uuid::new_v4().simple());
        let certificates =
            scenario.needs_tls().then(|| Certificates::create(files, &founders)).transpose()?;
        let (scheme, mut security) = match &certificates {
            Some(certificates) => ("https", certificates.settings()),
            None => ("http", "insecure = true\n".to_owned()),
        };
        if scenario.expires_certificates() {
            // Connections grow old within seconds, because a node must keep them while its certificate is expired.
            security += "limits.stream_age_ms = 10000\n";
        }
        let mut created = Vec::with_capacity(nodes);
        for (index, name) in names[..nodes].iter().enumerate() {
            let profile = scenario.profile.as_deref();
            let text = security.clone()
                + &founders[index].config(&founders, &files.join(name), &operator_token, profile);
            let text = scenario.settings.apply(&text)?;
            let host = network.host(host_of(index));
            created.push(Node::new(founders[index].id, host, scheme, binary, report, &text)?);
        }
        let mut cluster = Self {
            nodes: created,
            regions: regions.iter().map(|region| region.name.clone()).collect(),
            region_of,
            disks,
            network,
            client_hosts: (1 + nodes..=nodes + regions.len()).collect(),
            flood_host: nodes + regions.len() + 1,
            sites,
            name_server: name_server.transpose()?,
            random: Random::new(seed, 0),
            affected: Vec::new(),
            files: files.to_owned(),
            operator_token,
            certificates,
            clients: Vec::new(),
        };
        for node in 0..nodes {
            let options = Options { deadline: STATUS_DEADLINE, ..cluster.operator_options([node]) };
            cluster.clients.push(Client::new(options)?);
        }
        Ok(cluster)
    }

    /// Starts all nodes, and waits for them to be healthy.
    pub(crate) async fn start(&mut self) -> anyhow::Result<()> {
        self.nodes.iter_mut().try_for_each(Node::start)?;
        self.until_healthy().await
    }

    /// Returns the options for a client in a region.
    pub(crate) fn options(&self, region: &str) -> anyhow::Result<Options> {
        let endpoints = (0..self.nodes.len()).map(|node| self.endpoint(node).parse());
        let endpoints: Vec<Endpoint> = endpoints.collect::<Result<_, _>>()?;
        Ok(Options { endpoints, region: Some(region.to_owned()), ..self.operator_options([]) })
    }

    /// Returns a node as `region=URL`, by its name if it has one.
    pub(crate) fn endpoint(&self, node: usize) -> String {
        let region = &self.regions[self.region_of[node]];
        let Node { name, grpc, .. } = &self.nodes[node];
        match self.name_server {
            Some(_) => format!("{region}=https://{}:{GRPC_PORT}", host_name(name)),
            None => format!("{region}={grpc}"),
        }
    }

    pub(crate) fn operator_options(&self, nodes: impl IntoIterator<Item = usize>) -> Options {
        let token = Some(self.operator_token.as_str().into());
        let tls = self.certificates.as_ref().map(Certificates::trust);
        Options { token, tls, ..Options::new(nodes.into_iter().map(|node| self.nodes[node].grpc.clone())) }
    }

    pub(crate) fn clients(&self) -> impl Iterator<Item = (&str, &Client)> {
        self.nodes.iter().map(|node| &*node.name).zip(&self.clients)
    }

    pub(crate) async fn until_healthy(&mut self) -> anyhow::Result<()> {
        for index in 0..self.nodes.len() {
            if !self.affected.contains(&index) {
                self.nodes[index].until_healthy(&self.clients[index]).await?;
            }
        }
        Ok(())
    }

    /// Fails if a node exited unexpectedly.
    pub(crate) fn check_alive(&mut self) -> anyhow::Result<()> {
        let nodes = self.nodes.iter_mut().enumerate();
        nodes.filter(|(index, _)| !self.affected.contains(index)).try_for_each(|(_, node)| node.check_alive())
    }

    /// Waits for a leader. Of several nodes that claim to lead, the highest term wins.
    pub(crate) async fn leader(&self, may_lead: impl Fn(usize) -> bool) -> anyhow::Result<usize> {
        let deadline = Instant::now() + LEADER_TIMEOUT;
        while Instant::now() < deadline {
            // In parallel, because a suspended node does not respond.
            let reported = join_all(self.clients.iter().map(Client::cluster_status)).await;
            let leaders = reported.into_iter().enumerate().filter_map(|(index, status)| {
                let own = status.ok()?.nodes.into_iter().find(|node| node.id == self.nodes[index].id)?;
                own.is_leader.then_some((own.term, index))
            });
            if let Some((_, index)) = leaders.max().filter(|(_, index)| may_lead(*index)) {
                return Ok(index);
            }
            sleep(POLL_INTERVAL).await;
        }
        bail!("there was no leader for {LEADER_TIMEOUT:?}")
    }

    /// Returns the highest term of these nodes, or `None` if one does not answer.
    pub(crate) async fn term(&self, nodes: &[usize]) -> Option<u64> {
        let mut highest = None;
        for node in nodes {
            let status = self.clients[*node].cluster_status().await.ok()?;
            let own = status.nodes.into_iter().find(|other| other.id == self.nodes[*node].id)?;
            highest = highest.max(Some(own.term));
        }
        highest
    }

    /// Chooses the nodes for a fault, avoiding the ones that an enclosing fault affects.
    pub(crate) async fn victims(
        &mut self,
        target: Target,
        region: Option<&str>,
    ) -> anyhow::Result<Vec<usize>> {
        let is_sound = |node: usize| !self.affected.contains(&node);
        Ok(match target {
            Target::Leader => vec![self.leader(is_sound).await?],
            Target::Follower => {
                let leader = self.leader(|_| true).await?;
                let followers = (0..self.nodes.len()).filter(|node| *node != leader && is_sound(*node));
                let followers: Vec<usize> = followers.collect();
                vec![followers[self.random.below(followers.len())]]
            }
            Target::FirstStage => vec![0],
            Target::Region => {
                let is_there = |node: &usize| Some(&*self.regions[self.region_of[*node]]) == region;
                let first = (0..self.nodes.len()).filter(is_there).find(|node| is_sound(*node));
                vec![first.context("the enclosing fault has left the region no node")?]
            }
            Target::All => (0..self.nodes.len()).collect(),
        })
    }

    /// Kills these nodes, all at once.
    pub(crate) async fn kill(&mut self, nodes: &[usize]) -> anyhow::Result<()> {
        let victims = self.nodes.iter_mut().enumerate().filter(|(index, _)| nodes.contains(index));
        try_join_all(victims.map(|(_, node)| node.kill())).await?;
        Ok(())
    }

    /// Starts the given nodes if they are down. Fails if any node exited unexpectedly.
    pub(crate) fn revive(&mut self, nodes: &[usize]) -> anyhow::Result<()> {
        self.check_alive()?;
        let down = nodes.iter().filter(|node| self.nodes[**node].pid().is_none());
        down.copied().collect::<Vec<_>>().into_iter().try_for_each(|node| self.nodes[node].start())
    }

    pub(crate) async fn until_it_writes(&mut self, node: usize) -> anyhow::Result<()> {
        self.nodes[node].until_it_writes(&self.clients[node]).await
    }

    /// After a fault that may end a node, waits until the node writes again, or restarts it.
    pub(crate) async fn recover(&mut self, node: usize) -> anyhow::Result<()> {
        let (node, client) = (&mut self.nodes[node], &self.clients[node]);
        node.ended()?;
        if node.pid().is_some() {
            match node.until_it_writes(client).await {
                Err(error) if error.is::<NodeExitError>() => {}
                other => return other,
            }
        }
        node.start()
    }

    pub(crate) fn pid(&self, node: usize) -> anyhow::Result<u32> {
        self.nodes[node].pid().with_context(|| format!("{} has no process", self.nodes[node].name))
    }

    pub(crate) fn address(&self, node: usize, port: u16) -> SocketAddr {
        self.network.host(host_of(node)).at(port)
    }

    /// Makes a node write a snapshot, by asking it for a backup.
    pub(crate) async fn snapshot(&self, node: usize) -> anyhow::Result<()> {
        let client = Client::new(Options { deadline: SNAPSHOT_TIMEOUT, ..self.operator_options([node]) })?;
        client.backup().await.map(drop).context("the node did not write a snapshot")
    }

    pub(crate) fn names(&self, nodes: &[usize]) -> String {
        nodes.iter().map(|node| &*self.nodes[*node].name).collect::<Vec<_>>().join(", ")
    }

    pub(crate) fn nodes_except(&self, nodes: &[usize]) -> Vec<usize> {
        (0..self.nodes.len()).filter(|other| !nodes.contains(other)).collect()
    }

    pub(crate) fn nodes_in_region_of(&self, node: usize) -> Vec<usize> {
        (0..self.nodes.len()).filter(|other| self.region_of[*other] == self.region_of[node]).collect()
    }

    /// Returns all routes between these nodes and the others, in both directions. Proofs use the first route, so those
    /// of an enclosing fault come last.
    pub(crate) fn routes_around(&self, nodes: &[usize]) -> Vec<Route> {
        let mut others = self.nodes_except(nodes);
        others.sort_by_key(|other| self.affected.contains(other));
        others
            .into_iter()
            .flat_map(|other| nodes.iter().flat_map(move |node| both_routes(*node, other)))
            .collect()
    }
}

pub(crate) fn host_of(node: usize) -> usize {
    node + 1
}

pub(crate) fn both_routes(one: usize, other: usize) -> [Route; 2] {
    let (one, other) = (host_of(one), host_of(other));
    [(one, other), (other, one)]
}
