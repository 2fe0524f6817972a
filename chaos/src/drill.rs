//! An operator stops a flag during each fault, while real SDKs read it through agents, edges and balancers.
//!
//! This module only acts and records. [`check::stops`](crate::check::stops) judges.

use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use futures::future::{join_all, try_join_all};
use meridian_client::{Client, Options};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::cluster::Cluster;
use crate::cluster::config::host_name;
use crate::fault::{Class, Target};
use crate::output::note;
use crate::recording::{self, Recorder, Way};
use crate::scenario::{Application, Planned, Scenario, Sdk, Stops};
use crate::tool;

mod background;
pub(crate) mod balancer;
mod family;
mod operator;
mod pipeline;
mod round;
mod ways;
mod witness;

use background::Background;
pub(crate) use family::{Family, flag_name};
pub(crate) use operator::Operator;
use round::Round;
use ways::Ways;

pub(crate) const PROJECT: &str = "shop";

/// The promise of the manual, without an SDK's own interval.
const WITHIN_MS: u64 = 10_000;

/// A debug build takes seconds to check a large document.
const WRITE_DEADLINE: Duration = Duration::from_secs(30);

/// Nine interpreters start side by side.
const START_TIMEOUT: Duration = Duration::from_secs(90);

pub(crate) struct Drill {
    /// The harness's own client, whose routes have no faults.
    client: Client,
    recorder: Recorder,
    /// The SDK key of each family, in the order of [`Family::ALL`].
    keys: Vec<String>,
    stops: Stops,
    flags: usize,
    /// The number of the next fault's flag.
    next_flag: usize,
    ways: Ways,
    background: Background,
    readers: Vec<Reader>,
    /// The flag of the present fault, until it is stopped.
    flag: Option<Flag>,
}

/// An application with an SDK.
#[derive(Clone)]
struct Reader {
    application: u16,
    family: Family,
    host: usize,
    within: Duration,
    /// What it has printed last.
    flags: watch::Receiver<Vec<Option<bool>>>,
}

#[derive(Clone, Copy)]
struct Flag {
    number: usize,
    /// The first version of [`Family::WITNESSED`] that has it on. `None` while it is off.
    on_since: Option<u64>,
}

/// What an application with an SDK gets, beside or instead of what all applications get.
pub(crate) struct Seat {
    pub(crate) host: usize,
    pub(crate) variables: Vec<(&'static str, OsString)>,
    pub(crate) flags: watch::Sender<Vec<Option<bool>>>,
}

/// Returns the reason why this machine cannot run the scenario's stops.
pub(crate) fn skip_reason(scenario: &Scenario) -> Option<String> {
    let is_missing = scenario.balancers().next().is_some() && !tool::exists(balancer::PROGRAM);
    is_missing.then(|| "haproxy is not on PATH: run `apt-get install haproxy`".to_owned())
}

impl Drill {
    /// Returns `None` if the scenario has no `stops`.
    pub(crate) async fn start(
        scenario: &Scenario,
        plan: &[Planned],
        cluster: &Cluster,
        recorder: &Recorder,
        report: &Path,
    ) -> anyhow::Result<Option<Self>> {
        let Some(stops) = scenario.stops else { return Ok(None) };
        let options = cluster.operator_options(0..cluster.nodes.len());
        let client = Client::new(Options { deadline: WRITE_DEADLINE, ..options })?;
        let flags: Vec<bool> =
            plan.iter().filter(|planned| stops.covers(planned)).map(is_on_at_first).collect();
        let documents = Family::ALL.map(|family| family.document(&flags, stops.document_kb * 1_000));
        let keys = family::publish(&client, &documents).await.context("cannot publish the flags to stop")?;
        let document_bytes = documents.iter().map(String::len).min().unwrap_or_default();
        let background =
            Background::start(cluster, &client, recorder, document_bytes, scenario.kept_releases).await?;
        let ways = Ways::start(scenario, cluster, &client, &keys, report).await?;
        note(&format!("{PROJECT} has a document of {} KB for each family of SDKs", document_bytes / 1_000,));
        let recorder = recorder.clone();
        let flags = flags.len();
        Ok(Some(Self {
            client,
            recorder,
            keys,
            stops,
            flags,
            next_flag: 0,
            ways,
            background,
            readers: Vec::new(),
            flag: None,
        }))
    }

    /// Returns `None` for an application without an SDK.
    pub(crate) fn seat(&mut self, id: u16, application: &Application, cluster: &Cluster) -> Option<Seat> {
        let sdk = application.sdk?;
        let Sdk { family, through, .. } = sdk;
        let within_ms = within_ms(sdk);
        self.recorder.record(recording::Sdk {
            application: id,
            family: family.to_string(),
            way: through,
            poll_ms: sdk.poll_ms,
            within_ms,
        });
        let host = cluster.sites[&application.site()];
        let (sender, flags) = watch::channel(Vec::new());
        self.readers.push(Reader {
            application: id,
            family,
            host,
            within: Duration::from_millis(within_ms),
            flags,
        });
        let key = &self.keys[family as usize];
        let names: Vec<String> = (0..self.flags).map(family::flag_name).collect();
        let mut variables = vec![
            ("MERIDIAN_SDK_KEY", key.into()),
            ("MERIDIAN_TOKEN", key.into()),
            ("CHAOS_HOST", host_name(&application.way_site(through)).into()),
            ("CHAOS_ENVIRONMENT", format!("{PROJECT}/{family}").into()),
            ("CHAOS_FAMILY", family.to_string().into()),
            ("CHAOS_FLAGS", names.join(",").into()),
        ];
        variables.extend(sdk.poll_ms.map(|poll_ms| ("CHAOS_POLL_MS", poll_ms.to_string().into())));
        Some(Seat { host, variables, flags: sender })
    }

    pub(crate) async fn until_sdks_read(&mut self) {
        // Each result is dropped at once, because it holds a lock that the application's next line needs.
        let first = self
            .readers
            .iter_mut()
            .map(async |it| it.flags.wait_for(|flags| !flags.is_empty()).await.is_ok());
        // The checks report an application that is late or gone.
        let _ = timeout(START_TIMEOUT, join_all(first)).await;
    }

    /// Comes before the fault with this number in the plan.
    pub(crate) async fn prepare(&mut self, number: usize, planned: &Planned) -> anyhow::Result<()> {
        self.ways.check_alive()?;
        // A fault seldom ends an SDK's stream, so an application that never reconnects would pass.
        if number == 0 {
            self.ways.restart().await?;
        }
        self.flag = None;
        if self.stops.covers(planned) {
            let flag = Flag { number: self.next_flag, on_since: is_on_at_first(planned).then_some(1) };
            self.flag = leaves_majority(planned).then_some(flag);
            self.next_flag += 1;
        }
        Ok(())
    }

    /// Switches the fault's flag on, if it is still off.
    pub(crate) async fn launch(&mut self) -> anyhow::Result<()> {
        let Some(flag) = self.flag.as_mut().filter(|flag| flag.on_since.is_none()) else { return Ok(()) };
        let launches = Family::ALL.map(|family| family.launch(&self.client, flag.number));
        let versions = try_join_all(launches).await.context("cannot switch the flag on")?;
        flag.on_since = Some(versions[Family::WITNESSED as usize]);
        Ok(())
    }

    /// Comes when the fault is proved. Returns `None` if there is nothing to do during it.
    pub(crate) fn begin(
        &mut self,
        cluster: &Cluster,
        planned: &Planned,
        affected: &[usize],
    ) -> Option<Round> {
        let (readers, recorder) = (self.readers.clone(), self.recorder.clone());
        if planned.class == Class::MajorityLoss {
            return Some(Round::count_connections(cluster, readers, recorder));
        }
        let flag = self.flag.take()?;
        Some(Round::stop(cluster, planned.class, affected, flag, readers, recorder))
    }

    /// Fails if an agent, an edge or a balancer has ended by itself.
    pub(crate) async fn end(&mut self) -> anyhow::Result<()> {
        self.recorder.record(self.background.end().await);
        self.ways.check_alive()
    }
}

/// A region with a backlog misses both the launch of its flag and the stop.
fn is_on_at_first(planned: &Planned) -> bool {
    planned.class != Class::Backlog
}

fn leaves_majority(planned: &Planned) -> bool {
    planned.target != Target::All || planned.class.breaks_dns()
}

/// An agent or an edge keeps the streams of its SDKs, so only a balancer's clients get the time to reconnect.
fn within_ms(sdk: Sdk) -> u64 {
    match sdk.through {
        Way::Agent | Way::Edge => WITHIN_MS.saturating_add(sdk.poll_ms.unwrap_or(0)),
        Way::Balancer => WITHIN_MS.saturating_add(sdk.poll_ms.or(sdk.reconnect_ms).unwrap_or(0)),
    }
}
