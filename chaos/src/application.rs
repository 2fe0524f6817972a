//! Runs the user's applications, each on the client host of its region.
//!
//! An application leads a process group, which is killed after it. A process that leaves the group ends with
//! the run's PID namespace.

use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context as _;
use futures::future::join_all;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::Child;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::clients::Served;
use crate::cluster::Cluster;
use crate::drill::Drill;
use crate::output::note;
use crate::recording::{self, ApplicationExit, Ending, Recorder};
use crate::scenario::Scenario;

mod launch;
mod log;
mod looks;
mod observer;
mod output;
mod tallies;
mod variables;

pub(crate) use launch::Launch;
use log::Log;
use looks::Looks;
use observer::Observer;
use output::Output;
use tallies::Tallies;

/// From the end file to SIGTERM, and from there to SIGKILL.
const END_TIMEOUT: Duration = Duration::from_secs(5);
const TERM_TIMEOUT: Duration = Duration::from_secs(10);

/// Bounds the wait for the first value, before the faults. An interpreter on a busy machine takes seconds.
const START_TIMEOUT: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct Applications {
    running: Vec<Running>,
    end_file: PathBuf,
    is_over: watch::Sender<bool>,
}

struct Running {
    judges: bool,
    /// `None` if the application does not observe.
    max_wait: Option<Duration>,
    /// The highest counter that it has reported. The sender ends with the application.
    seen: watch::Receiver<u64>,
    newest: watch::Receiver<u64>,
    task: JoinHandle<anyhow::Result<()>>,
}

impl Applications {
    /// Returns how long [`Self::start`] may hold the faults back, while the load runs.
    pub(crate) fn longest_start(scenario: &Scenario) -> Duration {
        let has_observer = scenario.applications.iter().any(|application| application.observes);
        if has_observer { START_TIMEOUT } else { Duration::ZERO }
    }

    /// Starts all applications. Returns when those that observe have their first value.
    pub(crate) async fn start(
        scenario: &Scenario,
        launch: &Launch,
        cluster: &Cluster,
        served: &[Served],
        mut drill: Option<&mut Drill>,
        recorder: &Recorder,
        report: &Path,
    ) -> anyhow::Result<Self> {
        let end_file = cluster.files.join("end");
        let (is_over, _) = watch::channel(false);
        if !scenario.applications.is_empty() {
            variables::name_regions(cluster)?;
        }
        let mut running = Vec::new();
        for (id, application) in (0..).zip(&scenario.applications) {
            let name = &application.name;
            let region = scenario.region_index(&application.region).expect("the scenario was validated");
            let served = &served[scenario.feed_of[usize::from(id)]];
            let log = Log::create(&report.join(recording::Application::log_file(name)))?;
            let mut host = cluster.client_hosts[region];
            let mut variables = variables::of(cluster, region, served, &end_file);
            let mut looks = None;
            if let Some(seat) = drill.as_mut().and_then(|drill| drill.seat(id, application, cluster)) {
                host = seat.host;
                variables.extend(seat.variables);
                looks = Some(Looks::new(id, recorder.clone(), seat.flags));
            }
            variables.push(("CHAOS_ADDRESSES", cluster.network.host(host).crowd().into()));
            let child = launch
                .command(cluster.network.host(host).launcher(), &application.command)
                .envs(variables)
                .stdout(Stdio::piped())
                .stderr(Stdio::piped())
                .process_group(0)
                .spawn()
                .with_context(|| format!("cannot start the application {name}"))?;
            recorder.record(recording::Application {
                id,
                name: name.clone(),
                region: u16::try_from(region)?,
                command: application.command.to_string(),
                environment: served.environment,
                max_wait_ms: application.max_wait_ms(),
            });
            note(&format!("the application {name} runs in {}", application.region));
            let (highest, seen) = watch::channel(0);
            let observer = application.observes.then(|| Observer::new(id, recorder.clone(), highest));
            let tallies = application.judges.then(|| Tallies::new(id, recorder.clone()));
            let supervisor = Supervisor {
                id,
                name: name.clone(),
                may_end_early: application.judges,
                recorder: recorder.clone(),
                is_over: is_over.subscribe(),
            };
            running.push(Running {
                judges: application.judges,
                max_wait: application.max_wait_ms().map(Duration::from_millis),
                seen,
                newest: served.newest.clone(),
                task: tokio::spawn(supervisor.run(child, Output { log, observer, looks, tallies })),
            });
        }
        join_all(running.iter_mut().map(|running| running.until_seen(1, START_TIMEOUT))).await;
        Ok(Self { running, end_file, is_over })
    }

    /// Returns when all applications that judge have exited. Never returns if there is none.
    pub(crate) async fn until_judged(&self) {
        let judges = || self.running.iter().filter(|running| running.judges);
        if judges().next().is_none() {
            return std::future::pending().await;
        }
        while !judges().all(|running| running.task.is_finished()) {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Gives the applications their time to see the last change. Call it after the publishes have stopped.
    pub(crate) async fn catch_up(&mut self) {
        let started = self.running.iter_mut().filter(|running| *running.seen.borrow() > 0);
        let waits = started.map(|running| {
            let newest = *running.newest.borrow();
            running.until_seen(newest, running.max_wait.unwrap_or_default())
        });
        join_all(waits).await;
    }

    /// Tells the applications that the run is over, and waits until they are gone.
    pub(crate) async fn stop(self) -> anyhow::Result<()> {
        // First the supervisors, so that they do not take an exit for an early one.
        self.is_over.send_replace(true);
        std::fs::write(&self.end_file, "").context("cannot write the end file")?;
        for running in self.running {
            running.task.await.context("the supervisor of an application panicked")??;
        }
        Ok(())
    }
}

impl Running {
    async fn until_seen(&mut self, counter: u64, limit: Duration) {
        if self.max_wait.is_some() {
            // The checks report an application that is late or gone.
            let _ = timeout(limit, self.seen.wait_for(|seen| *seen >= counter)).await;
        }
    }
}

/// Records how one application ends.
struct Supervisor {
    id: u16,
    name: String,
    may_end_early: bool,
    recorder: Recorder,
    is_over: watch::Receiver<bool>,
}

impl Supervisor {
    async fn run(mut self, mut child: Child, mut output: Output) -> anyhow::Result<()> {
        let (stdout, stderr) = child.stdout.take().zip(child.stderr.take()).context("its output is piped")?;
        let mut ending = None;
        let ended = async { ending = Some(self.until_gone(&mut child).await) };
        output.read(stdout, stderr, ended).await;
        let (is_early, ending) = ending.context("reading outlasts the application")??;
        let dropped = output.observer.map_or(0, Observer::finish) + output.looks.map_or(0, Looks::finish);
        if let Some(tallies) = output.tallies {
            tallies.finish(&self.name);
        }
        let (at_us, kept) = (self.recorder.now_us(), output.log.finish());
        if is_early {
            note(&format!("{:>5} s  the application {} ENDED EARLY", at_us / 1_000_000, self.name));
        }
        let output_tail = kept.with_context(|| format!("cannot keep the output of {}", self.name))?;
        let exit = ApplicationExit { application: self.id, at_us, is_early, ending, dropped, output_tail };
        self.recorder.record(exit);
        Ok(())
    }

    /// Returns whether the application ended early, and how.
    async fn until_gone(&mut self, child: &mut Child) -> anyhow::Result<(bool, Ending)> {
        let group = child.id().and_then(|pid| Pid::from_raw(i32::try_from(pid).ok()?));
        let group = group.context("a process that was just started has a number")?;
        // An error means that the group is empty.
        let signal = |signal| _ = kill_process_group(group, signal);
        tokio::select! {
            _ = child.wait() => {}
            _ = self.is_over.changed() => {}
        }
        let is_early = !self.may_end_early && !*self.is_over.borrow();
        if timeout(END_TIMEOUT, child.wait()).await.is_err() {
            signal(Signal::TERM);
        }
        let ended = timeout(TERM_TIMEOUT, child.wait()).await;
        signal(Signal::KILL);
        let Ok(status) = ended else {
            child.kill().await?;
            return Ok((is_early, Ending::Killed));
        };
        let status = status?;
        let ending = status.code().map(Ending::Code).or(status.signal().map(Ending::Signal));
        Ok((is_early, ending.context("a process ends with a code or a signal")?))
    }
}
