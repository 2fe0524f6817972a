//! Runs the agents, edges and balancers through which the SDKs read. Each has its own host, and speaks TLS.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, bail};
use futures::future::try_join_all;
use meridian_client::proto::admin::{CreateOperatorRequest, Role};
use meridian_client::proto::config::GetConfigRequest;
use meridian_client::{Client, Options, Resolver};
use tokio::process::Child;
use tokio::time::{Instant, sleep};

use super::balancer;
use crate::cluster::Cluster;
use crate::cluster::config::{ADMIN_PORT, GRPC_PORT, HTTP_PORT, host_name};
use crate::recording::Way;
use crate::scenario::Scenario;
use crate::tool;

/// Debug builds on a busy machine take seconds.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Outlasts the first three attempts of Statsig's and flagd's SDKs.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// By the name of their host.
pub(super) struct Ways(BTreeMap<String, Process>);

struct Process {
    way: Way,
    /// SDKs reach it only through a balancer.
    is_behind_balancer: bool,
    /// The number of its SDKs that hold a stream.
    streams: usize,
    /// For a client that reads from this host alone.
    reader: Options,
    launch: Launch,
    child: Child,
}

struct Launch {
    words: Vec<OsString>,
    log: File,
}

/// The host of an agent, an edge or a balancer.
struct Site<'a> {
    cluster: &'a Cluster,
    name: &'a str,
    region: &'a str,
    /// Reads one of the environments that it serves.
    key: &'a str,
    /// Set for an edge behind a balancer.
    balancer: Option<Ipv4Addr>,
}

impl Ways {
    /// Returns when each serves a config. `keys` has the SDK key of each family.
    pub(super) async fn start(
        scenario: &Scenario,
        cluster: &Cluster,
        client: &Client,
        keys: &[String],
        report: &Path,
    ) -> anyhow::Result<Self> {
        let token = format!("operator-{}", uuid::Uuid::new_v4().simple());
        let name = "edges".to_owned();
        let request = CreateOperatorRequest {
            name,
            role: Role::Edge.into(),
            token: token.clone(),
            ..Default::default()
        };
        client.create_operator(request).await.context("cannot make the token of the edges")?;
        let mut processes = BTreeMap::new();
        let mut checks = Vec::new();
        for (application, sdk) in scenario.sdks() {
            let name = application.way_site(sdk.through);
            let mut hosts = Vec::new();
            if sdk.through == Way::Balancer {
                let address = cluster.network.host(cluster.sites[&name]).address;
                hosts.extend(balancer::edges(&name).map(|edge| (edge, Way::Edge, Some(address))));
            }
            hosts.push((name.clone(), sdk.through, None));
            for (name, way, balancer) in hosts {
                if processes.contains_key(&name) {
                    continue;
                }
                let (region, key) = (&application.region, &keys[sdk.family as usize]);
                let site = Site { cluster, name: &name, region, key, balancer };
                let (launch, reader) = (site.launch(way, &token, report)?, site.reader()?);
                checks.push(until_it_serves(name.clone(), reader.clone()));
                let is_behind_balancer = balancer.is_some();
                processes.insert(
                    name,
                    Process { way, is_behind_balancer, streams: 0, reader, child: launch.spawn()?, launch },
                );
            }
            processes.entry(name).and_modify(|process| process.streams += usize::from(sdk.poll_ms.is_none()));
        }
        try_join_all(checks).await?;
        Ok(Self(processes))
    }

    pub(super) fn check_alive(&mut self) -> anyhow::Result<()> {
        for (name, process) in &mut self.0 {
            if let Some(status) = process.child.try_wait()? {
                bail!("{name} ended by itself ({status}): see {name}.log");
            }
        }
        Ok(())
    }

    /// Ends the streams of their SDKs, as an upgrade of an agent, an edge or a balancer does.
    pub(super) async fn restart(&mut self) -> anyhow::Result<()> {
        let nearest = self.0.iter_mut().filter(|(_, process)| !process.is_behind_balancer);
        let restarts = nearest.map(async |(name, process)| {
            process.restart().await?;
            until_it_serves(name.clone(), process.reader.clone()).await?;
            // An SDK that does not come back is no error of the run. The next stop does not reach it, which the report shows.
            process.until_sdks_return().await
        });
        try_join_all(restarts).await.map(drop)
    }
}

impl Process {
    async fn restart(&mut self) -> anyhow::Result<()> {
        self.child.kill().await?;
        self.child = self.launch.spawn()?;
        Ok(())
    }

    async fn until_sdks_return(&self) -> anyhow::Result<()> {
        let deadline = Instant::now() + RECONNECT_TIMEOUT;
        while self.connected_sdks()? < self.streams && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    fn connected_sdks(&self) -> anyhow::Result<usize> {
        const ESTABLISHED: &str = "01";
        let pid = self.child.id().context("the process has ended")?;
        // Until `nsenter` has made way for the program, the process is on the harness's host.
        if self.way == Way::Balancer
            && fs::read_to_string(format!("/proc/{pid}/comm"))?.trim() != balancer::PROGRAM
        {
            return Ok(0);
        }
        let has_port = |address: &str, port: u16| address.ends_with(&format!(":{port:04X}"));
        let sockets = fs::read_to_string(format!("/proc/{pid}/net/tcp"))?;
        let of_sdks = sockets.lines().filter(|line| {
            let [_, local, remote, ESTABLISHED, ..] = line.split_whitespace().collect::<Vec<_>>()[..] else {
                return false;
            };
            match self.way {
                // A stream has arrived only when the balancer has passed it on to an edge.
                Way::Balancer => has_port(remote, GRPC_PORT),
                Way::Agent | Way::Edge => has_port(local, GRPC_PORT) || has_port(local, HTTP_PORT),
            }
        });
        Ok(of_sdks.count())
    }
}

impl Launch {
    fn spawn(&self) -> anyhow::Result<Child> {
        let mut command = tool::without_own_variables(&self.words[0]);
        command.args(&self.words[1..]).stdin(Stdio::null()).process_group(0);
        let child = command.stdout(self.log.try_clone()?).stderr(self.log.try_clone()?).spawn();
        child.with_context(|| format!("cannot start {}", self.words[0].display()))
    }
}

impl Site<'_> {
    fn launch(&self, way: Way, edge_token: &str, report: &Path) -> anyhow::Result<Launch> {
        let Self { cluster, name, region, key, balancer } = *self;
        let certificates = cluster.certificates.as_ref().context("the cluster has no TLS")?;
        let authority = certificates.authority_file();
        let host = cluster.network.host(cluster.sites[name]);
        let dir = cluster.files.join(name);
        let endpoints: Vec<String> = (0..cluster.nodes.len()).map(|node| cluster.endpoint(node)).collect();
        let listeners = format!(
            "tls = {{ {} }}\nlisten = {{ grpc = \"{}\", http = \"{}\", admin = \"{}\" }}\n",
            certificates.files(),
            host.at(GRPC_PORT),
            host.at(HTTP_PORT),
            host.at(ADMIN_PORT)
        );
        let write = |ending: &str, text: &str| -> anyhow::Result<PathBuf> {
            let file = report.join(format!("{name}.{ending}"));
            fs::write(&file, text).with_context(|| format!("cannot write {}", file.display()))?;
            Ok(file)
        };
        let daemon = &cluster.nodes[0].binary;
        let mut words = host.launcher();
        match way {
            Way::Agent => {
                words.extend([daemon.into(), "agent".into()]);
                words.extend(
                    ["--region", region, "--key", key, "--endpoints", &endpoints.join(",")].map(Into::into),
                );
                words.extend(["--ca".into(), authority.into(), "--cache-dir".into(), dir.into()]);
                words.extend(["--config".into(), write("toml", &listeners)?.into()]);
            }
            Way::Edge => {
                let config = format!(
                    "cluster_id = \"chaos\"\nregion = {region:?}\ndata_dir = {dir:?}\n{listeners}\
                     upstream = {{ endpoints = {endpoints:?}, token = {edge_token:?}, ca_file = {authority:?} }}\n{}",
                    balancer.map(balancer::edge_settings).transpose()?.unwrap_or_default()
                );
                words.extend([
                    daemon.into(),
                    "edge".into(),
                    "--config".into(),
                    write("toml", &config)?.into(),
                ]);
            }
            Way::Balancer => {
                let edges =
                    balancer::edges(name).map(|edge| cluster.network.host(cluster.sites[&edge]).address);
                let config = write("cfg", &balancer::config(edges, &authority)?)?;
                words.extend([balancer::PROGRAM.into(), "-db".into(), "-f".into(), config.into()]);
            }
        }
        Ok(Launch { words, log: File::create(report.join(format!("{name}.log")))? })
    }

    fn reader(&self) -> anyhow::Result<Options> {
        let address = self.cluster.network.host(self.cluster.sites[self.name]).address;
        Ok(Options {
            endpoints: vec![format!("https://{}:{GRPC_PORT}", host_name(self.name)).parse()?],
            resolver: Resolver::new(
                move |_, port| async move { Ok(vec![SocketAddr::from((address, port))]) },
            ),
            token: Some(self.key.into()),
            ..self.cluster.operator_options([])
        })
    }
}

async fn until_it_serves(name: String, reader: Options) -> anyhow::Result<()> {
    let reader = Client::new(reader)?;
    let deadline = Instant::now() + START_TIMEOUT;
    while let Err(error) = reader.get_config(GetConfigRequest::default()).await {
        if Instant::now() > deadline {
            bail!("{name} served no config within {START_TIMEOUT:?} ({error}): see {name}.log");
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
