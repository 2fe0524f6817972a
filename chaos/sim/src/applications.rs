//! The applications of a region. They read, publish and watch at random times through the client library.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use meridian_chaos::actor::{Actor, Record as _};
use meridian_chaos::random::Random;
use meridian_chaos::recording::{Demand, ReadOutcome};
use meridian_client::proto::admin::{CreateEnvironmentRequest, CreateProjectRequest};
use meridian_client::proto::admin_v2::WriteRequest;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::documents::Format;
use meridian_client::{Client, Options};
use sha2::{Digest as _, Sha256};
use tokio::time::sleep;

use crate::history::History;
use crate::nodes::{TOKEN, endpoint};
use crate::plan::Plan;

mod flood;
mod operator;
pub(crate) mod rollouts;

pub(crate) const PROJECT: &str = "simulated";

/// Few, so that publishes conflict.
pub(crate) const ENVIRONMENTS: u32 = 2;

/// Outlasts an election.
const DEADLINE: Duration = Duration::from_secs(4);

const MAX_STALENESS_MS: u64 = 2_000;

/// One in this many publishes is a compare-and-set.
const COMPARE_AND_SET_EVERY: u64 = 4;

/// The name of an environment, by its number in the recording.
pub(crate) fn environment(number: u32) -> String {
    format!("environment-{number}")
}

/// The state that the applications of all regions share.
#[derive(Clone)]
pub(crate) struct Workload {
    pub(crate) plan: Arc<Plan>,
    pub(crate) history: History,
    /// The newest acknowledged version of each environment.
    newest: Arc<[AtomicU64; ENVIRONMENTS as usize]>,
    /// Set when all faults have ended. The operator then stops too.
    is_healed: Arc<AtomicBool>,
    /// The number of regions that still publish.
    publishing: Arc<AtomicUsize>,
    publishing_is_over: Arc<AtomicBool>,
}

impl Workload {
    pub(crate) fn new(plan: Arc<Plan>, history: History) -> Self {
        let publishing = Arc::new(AtomicUsize::new(plan.regions().len()));
        Self {
            plan,
            history,
            newest: Arc::default(),
            is_healed: Arc::default(),
            publishing,
            publishing_is_over: Arc::default(),
        }
    }

    pub(crate) fn heal(&self) {
        self.is_healed.store(true, Ordering::Relaxed);
    }

    pub(crate) fn stop_publishing(&self) {
        self.publishing_is_over.store(true, Ordering::Relaxed);
    }

    pub(crate) fn publishers_have_stopped(&self) -> bool {
        self.publishing.load(Ordering::Relaxed) == 0
    }

    /// An operator's client that prefers a region, and knows all nodes.
    pub(crate) fn client(&self, region: usize) -> Client {
        let region = Some(self.plan.regions()[region].to_owned());
        client(Options { region, ..self.options(0..self.plan.nodes()) })
    }

    /// An operator's client that knows one node only.
    pub(crate) fn client_of(&self, node: usize) -> Client {
        client(self.options(node..node + 1))
    }

    /// An operator's client that knows these nodes.
    pub(crate) fn operator(&self, nodes: &[usize], deadline: Duration) -> Client {
        client(Options { deadline, ..self.options(nodes.iter().copied()) })
    }

    fn options(&self, nodes: impl Iterator<Item = usize>) -> Options {
        let endpoints = nodes.map(|node| endpoint(&self.plan, node).parse().expect("it is an endpoint"));
        Options {
            token: Some(TOKEN.into()),
            deadline: DEADLINE,
            ..Options::new(endpoints.collect::<Vec<_>>())
        }
    }
}

fn client(options: Options) -> Client {
    Client::new(options).expect("the options are good")
}

fn digest(bytes: impl AsRef<[u8]>) -> [u8; 32] {
    Sha256::digest(bytes).into()
}

/// Runs a region's applications until the end. The first region also creates the project.
pub(crate) async fn run(workload: Workload, region: usize) -> turmoil::Result {
    let client = workload.client(region);
    let application = |number: u32| Application {
        client_id: u32::try_from(region).expect("regions are few") * 100 + number,
        region: u16::try_from(region).expect("regions are few"),
        workload: workload.clone(),
        client: client.clone(),
        random: Random(workload.plan.seed ^ (region as u64 * 1_000 + u64::from(number)).wrapping_mul(0x9e37)),
    };
    if region == 0 {
        prepare(&client).await;
    }
    // A scene and the test of liveness decide by themselves which node leads.
    if region == 0 && workload.plan.scene.is_none() && !workload.plan.tests_liveness {
        tokio::spawn(flood::run(workload.clone(), client.clone()));
        tokio::spawn(operator::run(workload.clone(), client.clone()));
        if workload.plan.has_rollouts() {
            tokio::spawn(rollouts::run(workload.clone(), client.clone()));
        }
    }
    for environment in 0..ENVIRONMENTS {
        let demands = [Demand::Any, Demand::MaxStalenessMs(MAX_STALENESS_MS), Demand::Linearizable];
        for (number, demand) in (0..).zip(demands) {
            // The test of liveness keeps only reads that a wrong lease would break, because reads take most of a run's time.
            if !workload.plan.tests_liveness || (environment == 0 && !matches!(demand, Demand::Any)) {
                tokio::spawn(application(10 + environment * 10 + number).read(environment, demand));
            }
        }
        tokio::spawn(application(50 + environment).watch(environment));
    }
    application(0).publish().await?;
    workload.publishing.fetch_sub(1, Ordering::Relaxed);
    std::future::pending().await
}

/// Creates the project and its environments. Other regions retry until they exist.
async fn prepare(client: &Client) {
    let project = || CreateProjectRequest { project: PROJECT.to_owned(), ..Default::default() };
    while client.create_project(project()).await.is_err_and(|error| !exists(&error)) {
        sleep(Duration::from_millis(50)).await;
    }
    for number in 0..ENVIRONMENTS {
        let message = || CreateEnvironmentRequest {
            project: PROJECT.to_owned(),
            environment: environment(number),
            ..Default::default()
        };
        while client.create_environment(message()).await.is_err_and(|error| !exists(&error)) {
            sleep(Duration::from_millis(50)).await;
        }
    }
}

pub(crate) fn exists(error: &meridian_client::Error) -> bool {
    matches!(error, meridian_client::Error::Refused { .. })
}

struct Application {
    client_id: u32,
    region: u16,
    workload: Workload,
    client: Client,
    random: Random,
}

impl Application {
    fn actor<'a>(&self, history: &'a History, environment: u32) -> Actor<'a> {
        Actor { history, client: self.client_id, region: self.region, environment }
    }

    async fn pause(&mut self, up_to_ms: u64) {
        sleep(Duration::from_millis(self.random.within(1..up_to_ms))).await;
    }

    async fn read(mut self, environment: u32, demand: Demand) {
        let reader = self.client.reader(PROJECT, &self::environment(environment)).consistency(demand.into());
        let history = self.workload.history.clone();
        loop {
            self.pause(400).await;
            let read = async { ReadOutcome::of(reader.read().await.as_deref()) };
            self.actor(&history, environment).read(demand, history.now_us(), read).await;
        }
    }

    async fn publish(mut self) -> turmoil::Result {
        let history = self.workload.history.clone();
        while !self.workload.publishing_is_over.load(Ordering::Relaxed) {
            self.pause(500).await;
            let environment = u32::try_from(self.random.below(ENVIRONMENTS as usize))?;
            let newest = &self.workload.newest.clone()[environment as usize];
            let expect_version = self
                .random
                .one_in(COMPARE_AND_SET_EVERY)
                .then(|| newest.load(Ordering::Relaxed))
                .filter(|newest| *newest > 0);
            let request_id = uuid::Uuid::new_v4().to_string();
            // Long enough for a snapshot to store it as a patch.
            let padding = if self.workload.plan.scene.is_some() { 400 } else { 0 };
            let document = format!("{{\"published_as\":\"{request_id}\"}}{:padding$}", "");
            let document = What::document(Format::Json, document);
            let mut message = WriteRequest::new(PROJECT, self::environment(environment), document)
                .with_options(|it| it.expect_version = expect_version);
            message.request_id = request_id;
            let actor = self.actor(&history, environment);
            newest.fetch_max(actor.publish(&self.client, message, history.now_us()).await, Ordering::Relaxed);
        }
        Ok(())
    }

    async fn watch(mut self, environment: u32) {
        let history = self.workload.history.clone();
        let actor = self.actor(&history, environment);
        let mut watch = self.client.watch(PROJECT, &self::environment(environment), 0);
        // A heartbeat hides a lost wake-up, because the node looks at its view again.
        if environment == 0 {
            watch = watch.without_heartbeats();
        }
        loop {
            // Fails until the environment exists.
            history.record(actor.next_link(&mut watch, self.pause(500)).await.into());
        }
    }
}
