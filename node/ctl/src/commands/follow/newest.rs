//! Keeps the newest config of an environment. It goes on reading during a check or reload, so nothing queues up.

use std::path::Path;
use std::time::Duration;

use meridian_client::proto::config::{Demand, GetConfigRequest};
use meridian_client::{Client, Config, Error, Event, Fetched, Reporter, StaleAlarm, Watch};
use tokio::sync::watch;
use tokio::task::AbortHandle;

use crate::names::EnvironmentName;
use crate::output::Output;
use crate::text::{clean, millis};

/// As a node's `freshness.degraded_after_ms`.
const MAX_STALENESS: Duration = Duration::from_secs(5);

/// `None` before the first config. An error is a node's definite refusal, and is final.
type State = Result<Option<Config>, Error>;

/// Stops reading when it is dropped.
pub(super) struct Newest {
    state: watch::Receiver<State>,
    task: AbortHandle,
    pub(super) reporter: Reporter,
}

impl Newest {
    pub(super) fn start(client: &Client, environment: &EnvironmentName, file: &Path, output: Output) -> Self {
        let (project, environment) = environment.parts();
        let mut watch = client.watch(&project, &environment, 0).patched(None).keeping(file);
        let reporter = watch.manual_reports();
        let demand = Some(Demand { max_staleness_ms: Some(millis(MAX_STALENESS)), ..Demand::default() });
        let second_opinion =
            file.exists().then(|| GetConfigRequest { project, environment, demand, ..Default::default() });
        let (sender, state) = watch::channel(Ok(None));
        let reader = Reader {
            client: client.clone(),
            alarm: watch.stale_alarm(),
            watch,
            second_opinion,
            version: 0,
            output,
        };
        Self { state, task: tokio::spawn(reader.run(sender)).abort_handle(), reporter }
    }

    pub(super) fn config(&self) -> Option<Config> {
        self.state.borrow().as_ref().ok()?.clone()
    }

    pub(super) fn refusal(&self) -> Option<Error> {
        self.state.borrow().as_ref().err().cloned()
    }

    /// Cancel safe.
    pub(super) async fn changed(&mut self) {
        if self.state.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

impl Drop for Newest {
    fn drop(&mut self) {
        self.task.abort();
    }
}

struct Reader {
    client: Client,
    watch: Watch,
    alarm: StaleAlarm,
    /// Asks for a fresh node if the first config is stale, because that may be older than the file.
    second_opinion: Option<GetConfigRequest>,
    version: u64,
    output: Output,
}

impl Reader {
    async fn run(mut self, state: watch::Sender<State>) {
        while state.borrow().is_ok() {
            let next = self.next().await;
            state.send_modify(|state| *state = next.map(Some));
        }
    }

    async fn next(&mut self) -> Result<Config, Error> {
        loop {
            let event = tokio::select! {
                never = self.output.tell_staleness(&mut self.alarm) => match never {},
                event = self.watch.next() => event?,
            };
            match event {
                Event::Config(config) if config.release.version >= self.version => {
                    let config = self.freshest(config).await;
                    self.version = config.release.version;
                    return Ok(config);
                }
                Event::Config(_) => {}
                Event::Connected { endpoint } => self.output.note(&format!("following at {endpoint}")),
                Event::Disconnected { endpoint, why, .. } => {
                    self.output.note(&format!("lost {endpoint}: {}; the file stays as it is", clean(&why)));
                }
            }
        }
    }

    async fn freshest(&mut self, config: Config) -> Config {
        let Some(request) = self.second_opinion.take() else { return config };
        if config.freshness.degraded.is_empty() {
            return config;
        }
        self.output.note("the node is stale: asking for a fresh one before the file is replaced");
        match self.client.get_config(request).await {
            Ok(Fetched::Config(fresh)) if fresh.release.version > config.release.version => fresh,
            Ok(_) | Err(_) => config,
        }
    }
}
