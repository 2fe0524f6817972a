//! What happens during one fault.
//!
//! The fault stays until each SDK has the stop or is late. So no stop arrives in time because the fault has ended.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures::future::join_all;
use meridian_client::proto::admin::ListReleasesRequest;
use meridian_client::{Client, Options};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::operator::Operator;
use super::{Family, Flag, PROJECT, Reader, family, witness};
use crate::cluster::Cluster;
use crate::fault::Class;
use crate::recording::{Connections, Recorder, Stop, Version};

/// Bounds the wait for the release of a stop, at a node that the fault spares.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// An application prints at least once a second, so it has shown by then that it is late.
const MARGIN: Duration = Duration::from_secs(2);

pub(crate) struct Round {
    recorder: Recorder,
    work: Work,
}

enum Work {
    /// The task returns the stop's version of [`Family::WITNESSED`].
    Stop { flag: Flag, task: JoinHandle<Option<u64>> },
    /// Has the connections that each application had opened at first.
    Count { from_us: u64, before: Vec<(Reader, u64)> },
}

struct Stopping {
    flag: usize,
    on_call: Operator,
    unhindered: Operator,
    /// Of the nodes that the fault spares.
    options: Options,
    readers: Vec<Reader>,
    recorder: Recorder,
}

impl Round {
    pub(super) fn stop(
        cluster: &Cluster,
        class: Class,
        affected: &[usize],
        flag: Flag,
        readers: Vec<Reader>,
        recorder: Recorder,
    ) -> Self {
        let affected = if class.breaks_dns() { &[] } else { affected };
        let stopping = Stopping {
            flag: flag.number,
            on_call: Operator::on_call(cluster, class, affected),
            unhindered: Operator::unhindered(cluster, affected),
            options: cluster.operator_options(cluster.nodes_except(affected)),
            readers,
            recorder: recorder.clone(),
        };
        Self { recorder, work: Work::Stop { flag, task: tokio::spawn(stopping.run()) } }
    }

    pub(super) fn count_connections(cluster: &Cluster, readers: Vec<Reader>, recorder: Recorder) -> Self {
        let counts =
            readers.into_iter().filter_map(|reader| opened(cluster, &reader).map(|opened| (reader, opened)));
        let work = Work::Count { from_us: recorder.now_us(), before: counts.collect() };
        Self { recorder, work }
    }

    /// Comes before the fault is healed. Returns the tasks that watch the affected nodes come back.
    pub(crate) async fn end(self, cluster: &Cluster, affected: &[usize]) -> Vec<JoinHandle<()>> {
        let recorder = self.recorder;
        match self.work {
            Work::Stop { flag, task } => {
                let (Ok(Some(stopped)), Some(on_since)) = (task.await, flag.on_since) else {
                    return Vec::new();
                };
                let on = on_since..stopped;
                let witnesses = affected
                    .iter()
                    .map(|node| witness::start(cluster, *node, flag.number, on.clone(), &recorder));
                join_all(witnesses).await.into_iter().flatten().collect()
            }
            Work::Count { from_us, before } => {
                for (reader, before) in before {
                    let Some(after) = opened(cluster, &reader) else { continue };
                    let (application, until_us) = (reader.application, recorder.now_us());
                    recorder.record(Connections { application, from_us, until_us, opened: after - before });
                }
                Vec::new()
            }
        }
    }
}

/// A missing count leaves the promise undecided.
fn opened(cluster: &Cluster, reader: &Reader) -> Option<u64> {
    cluster.network.host(reader.host).connections_opened().ok()
}

impl Stopping {
    async fn run(self) -> Option<u64> {
        let sent_us = self.recorder.now_us();
        let operator = self.on_call.with_new_token(self.flag).await.map_err(|error| format!("{error:#}"));
        let releases = join_all(Family::ALL.map(|family| self.stop(family, &operator, sent_us))).await;
        releases[Family::WITNESSED as usize].map(|release| release.version)
    }

    async fn stop(
        &self,
        family: Family,
        operator: &Result<Operator, String>,
        sent_us: u64,
    ) -> Option<Version> {
        let flag = self.flag;
        let failure = match operator {
            Ok(operator) => operator.stop(family, flag).await.err().map(|error| format!("{error:#}")),
            Err(failure) => Some(failure.clone()),
        };
        let ended_us = self.recorder.now_us();
        if failure.is_some() {
            // The history of the environment tells whether this has worked.
            let _ = self.unhindered.stop(family, flag).await;
        }
        let release = timeout(RELEASE_TIMEOUT, self.release(family, sent_us)).await.ok().flatten();
        self.recorder.record(Stop { flag, family: family.to_string(), sent_us, ended_us, failure, release });
        let stopped_us = release?.at_us;
        for mut reader in self.readers.iter().filter(|reader| reader.family == family).cloned() {
            let passed = Duration::from_micros(self.recorder.now_us() - stopped_us);
            let is_stopped = reader.flags.wait_for(|flags| flags.get(flag) == Some(&Some(false)));
            let _ = timeout((reader.within + MARGIN).saturating_sub(passed), is_stopped).await;
        }
        release
    }

    /// Finds the stop's release. Its time is the leader's, because the command counts clients before it ends.
    async fn release(&self, family: Family, sent_us: u64) -> Option<Version> {
        let client = Client::new(self.options.clone()).ok()?;
        let name = family::flag_name(self.flag);
        let request = ListReleasesRequest {
            project: PROJECT.to_owned(),
            environment: family.to_string(),
            ..Default::default()
        };
        loop {
            let releases =
                client.releases(request.clone()).await.map(|page| page.releases).unwrap_or_default();
            if let Some(release) = releases.iter().rfind(|release| release.message.ends_with(&name)) {
                let age =
                    SystemTime::now().duration_since(UNIX_EPOCH + Duration::from_millis(release.time_ms));
                let age_us = u64::try_from(age.unwrap_or_default().as_micros()).ok()?;
                let at_us = self.recorder.now_us().saturating_sub(age_us).max(sent_us);
                return Some(Version { version: release.version, at_us });
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
