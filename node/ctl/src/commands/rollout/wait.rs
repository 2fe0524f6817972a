//! `--wait` and `meridian rollout wait`.
//!
//! The command polls any member for the progress of one version. It therefore outlasts leader changes, and
//! never takes a later rollout for its own.

use std::io::{self, Write};
use std::time::Duration;

use clap::Args;
use meridian_api::rollouts::DescribedRollout;
use meridian_api::views::{ClientCount, Rollout, is_running, state_name};
use meridian_client::proto::admin::rollout::State;
use meridian_client::proto::admin::{self, ListRolloutsRequest, RolloutProgress, rollout_progress};
use meridian_client::proto::admin_v2::ProgressAdditions;
use meridian_client::{Client, Error};
use serde::Serialize;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::goal::{Goal, is_lost};
use super::results::Results;
use crate::error::{CommandError, Kind};
use crate::flags;
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::table::{Column, write_table};
use crate::text::clean;
use crate::view::{View, line};

/// The default wait beyond the bake times, for elections and short holds.
pub(crate) const GRACE: Duration = Duration::from_secs(600);

/// Stages move on ticks, which come once a second.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A wait that has reached its goal looks once more after this time if reports are on their way.
const REPORT_PATIENCE: Duration = Duration::from_millis(600);

#[derive(Clone, Copy, Debug, Args)]
pub struct WaitArgs {
    /// Wait until the first stage serves the version (stage), all regions do (regions), that share of the
    /// streaming clients has it too (clients:99%), or the last stage has baked (done, the default). Exits with 13
    /// if the rollout is reverted, aborted or superseded
    #[arg(long, value_name = "WHAT", num_args = 0..=1, default_missing_value = "done")]
    wait: Option<Goal>,
    /// Wait at most this long, then list the laggards and exit with 11 [default: the sum of the bake times and 10
    /// minutes]
    #[arg(long, value_name = "TIME", value_parser = flags::wait_time)]
    wait_for: Option<Duration>,
}

impl WaitArgs {
    pub(crate) fn requested(self) -> Option<Wait> {
        let goal = self.wait.or(self.wait_for.map(|_| Goal::Done))?;
        Some(Wait { goal, limit: self.wait_for })
    }

    /// Prints the change that made a version, and then waits for that version if that was requested.
    pub(crate) async fn show_and_wait(
        self,
        client: &Client,
        at: &EnvironmentName,
        version: u64,
        change: &impl View,
        output: Output,
    ) -> Result<(), Exit> {
        let Some(wait) = self.requested() else { return output.show(change) };
        output.show_before_wait(change);
        wait.finish(client, at, version, change, output).await
    }
}

/// One line of JSON for both results. The text of the change comes before the wait.
#[derive(Serialize)]
struct AwaitedChange<'a, C> {
    #[serde(flatten)]
    change: &'a C,
    wait: &'a Waited,
}

impl<C: Serialize> View for AwaitedChange<'_, C> {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        self.wait.text(now_ms, to)
    }
}

pub(super) async fn run(
    client: &Client,
    at: &EnvironmentName,
    version: Option<u64>,
    mut wait: Wait,
    output: Output,
) -> Result<(), Exit> {
    let Some(version) = wait.find_version(client, at, version, output).await? else {
        return show_no_rollout(at, output);
    };
    let waited = wait.follow(client, at, version, output).await?;
    waited.show_as(&waited, output)
}

pub(super) fn show_no_rollout(at: &EnvironmentName, output: Output) -> Result<(), Exit> {
    let none = json!({ "reached": true, "rollout": null });
    output.show(&line(none, |_, _| format!("{at} has had no rollout")))
}

#[derive(Clone, Copy)]
pub(crate) struct Wait {
    pub(super) goal: Goal,
    pub(crate) limit: Option<Duration>,
}

impl Wait {
    /// The named version, or else that of the last rollout. The wait for a leader counts against the limit.
    pub(super) async fn find_version(
        &mut self,
        client: &Client,
        at: &EnvironmentName,
        named: Option<u64>,
        output: Output,
    ) -> Result<Option<u64>, Error> {
        const NO_LEADER: &str = "the node cannot reach a leader, so it may not know the last rollout";
        if named.is_some() {
            return Ok(named);
        }
        let (project, environment) = at.parts();
        let request = ListRolloutsRequest { project, environment, ..Default::default() };
        let began = Instant::now();
        loop {
            let mut listed = client.rollouts(request.clone()).await?;
            if !listed.may_be_stale {
                self.limit = self.limit.map(|limit| limit.saturating_sub(began.elapsed()));
                return Ok(listed.environments.pop().and_then(|it| Some(it.rollout?.version)));
            }
            if began.elapsed() >= self.limit.unwrap_or(GRACE) {
                return Err(Error::Unavailable { message: NO_LEADER.to_owned() });
            }
            output.note(&format!("still waiting: {NO_LEADER}"));
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits for the version that a change has made, and prints the result.
    pub(crate) async fn finish(
        self,
        client: &Client,
        at: &EnvironmentName,
        version: u64,
        change: &impl View,
        output: Output,
    ) -> Result<(), Exit> {
        let published = format!("{at} version {version} is published, but the wait failed");
        let waited =
            self.follow(client, at, version, output).await.map_err(|error| error.about(&published))?;
        waited.show_as(&AwaitedChange { change, wait: &waited }, output)
    }

    /// Polls until the goal is reached or lost, or the time is over. Notes each step of the rollout.
    pub(crate) async fn follow(
        self,
        client: &Client,
        at: &EnvironmentName,
        version: u64,
        output: Output,
    ) -> Result<Waited, CommandError> {
        let began = Instant::now();
        let mut limit = self.limit.unwrap_or(GRACE);
        let mut noted = None;
        let mut has_noted_missing = false;
        loop {
            match poll(client, at, version).await {
                Ok(seen) => {
                    if let (None, Some(rollout)) = (self.limit, &seen.rollout) {
                        limit = GRACE + rollout.total_bake_time();
                    }
                    if seen.reaches(self.goal) {
                        let later = seen.with_reports(client, at, version).await;
                        let seen = later.filter(|later| later.reaches(self.goal)).unwrap_or(seen);
                        return Ok(Waited::new(self.goal, at, version, seen));
                    }
                    if is_lost(seen.progress.state()) || began.elapsed() >= limit {
                        return Ok(Waited::new(self.goal, at, version, seen));
                    }
                    // A client is missing only for some time, so the last line may no longer name it.
                    if matches!(self.goal, Goal::Clients { .. })
                        && seen
                            .additions
                            .as_ref()
                            .is_some_and(|it| it.missing_clients > 0 || it.has_silent_node)
                        && !std::mem::replace(&mut has_noted_missing, true)
                    {
                        output.note(&format!("still waiting: {}", share(&seen.count(), version)));
                    }
                    let rollout = seen.rollout.map(|it| it.base);
                    let step = rollout.as_ref().map(|it| (it.state, it.stage, it.hold.is_empty()));
                    if let Some(rollout) = rollout.filter(|it| step != noted && is_running(it.state())) {
                        output.note(&clean(&position(rollout)));
                    }
                    noted = step;
                }
                Err(error) if !error.is_retryable() => return Err(error.into()),
                // Exit code 7 would say that the version was not published.
                Err(error) if began.elapsed() >= limit => {
                    let message =
                        format!("not in time: the progress of version {version} is unknown: {error}");
                    return Err(
                        CommandError::new(Kind::NotInTime, message).hint(wait_again(at, version, None))
                    );
                }
                Err(error) => output.note(&clean(&format!("still waiting: {error}"))),
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// One look at a version.
#[derive(Default)]
pub(crate) struct Seen {
    pub(crate) progress: RolloutProgress,
    additions: Option<ProgressAdditions>,
    pub(crate) is_rollout_rejected: bool,
    /// The rollout of the version, unless a later one has begun.
    pub(super) rollout: Option<DescribedRollout>,
    results: Results,
}

impl Seen {
    pub(crate) fn count(&self) -> ClientCount {
        ClientCount::new(&self.progress, self.additions.as_ref())
    }

    fn reaches(&self, goal: Goal) -> bool {
        let has_uncounted = self.additions.as_ref().is_some_and(|it| it.has_overflowed || it.has_silent_node);
        goal.is_reached(&self.progress) && !(has_uncounted && goal.is_for_all_clients())
    }

    /// A later look, if clients are about to report.
    async fn with_reports(&self, client: &Client, at: &EnvironmentName, version: u64) -> Option<Self> {
        self.additions.as_ref().filter(|it| it.awaited_clients > 0 && self.progress.in_all_regions)?;
        sleep(REPORT_PATIENCE).await;
        poll(client, at, version).await.ok()
    }
}

pub(crate) async fn poll(client: &Client, at: &EnvironmentName, version: u64) -> Result<Seen, Error> {
    let (project, environment) = at.parts();
    let described = client
        .describe_rollouts(ListRolloutsRequest { project, environment, running: false, version })
        .await?;
    let results = Results::of(&described, version);
    let rollout = DescribedRollout::all(&described).last().filter(|it| it.has_version(version));
    let progress =
        described.base.and_then(|it| it.progress).ok_or(Error::Malformed { missing: "progress" })?;
    Ok(Seen {
        progress,
        additions: described.progress,
        is_rollout_rejected: described.is_rollout_rejected,
        rollout,
        results,
    })
}

fn position(rollout: admin::Rollout) -> String {
    let hold = if rollout.hold.is_empty() { String::new() } else { format!("; held: {}", rollout.hold) };
    super::status::position(&DescribedRollout::new(rollout, None).into()) + &hold
}

pub(crate) fn wait_again(at: &EnvironmentName, version: u64, state: Option<State>) -> String {
    let resume = match state {
        Some(State::Paused) => format!("`meridian rollout resume {at} --reason TEXT` ends the pause, and "),
        _ => String::new(),
    };
    format!(
        "the version stays published; {resume}`meridian rollout wait {at} --version {version}` waits again"
    )
}

/// The end of a wait.
#[derive(Serialize)]
pub(crate) struct Waited {
    #[serde(skip)]
    result: Result<String, CommandError>,
    pub(super) reached: bool,
    state: String,
    reason: String,
    #[serde(flatten)]
    count: ClientCount,
    laggards: Vec<Laggard>,
    rollout: Option<Rollout>,
    #[serde(flatten)]
    results: Results,
}

#[derive(Serialize)]
pub(crate) struct Laggard {
    name: String,
    region: String,
    key: String,
    version: u64,
    why: String,
}

const LAGGARD_COLUMNS: &[Column<Laggard>] = &[
    ("LAGGARD", |it, _| it.name.clone()),
    ("REGION", |it, _| it.region.clone()),
    ("KEY", |it, _| it.key.clone()),
    ("HAS", |it, _| if it.version == 0 { "-".to_owned() } else { it.version.to_string() }),
    ("WHY", |it, _| it.why.clone()),
];

impl From<rollout_progress::Laggard> for Laggard {
    fn from(
        rollout_progress::Laggard { name, region, key, version, why }: rollout_progress::Laggard,
    ) -> Self {
        Self { name, region, key, version, why }
    }
}

impl Laggard {
    pub(crate) fn write_all(laggards: &[Self], now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        write_table(LAGGARD_COLUMNS, laggards, now_ms, to)
    }
}

impl Waited {
    fn new(goal: Goal, at: &EnvironmentName, version: u64, seen: Seen) -> Self {
        let reached = seen.reaches(goal);
        let count = seen.count();
        let Seen { progress, rollout, results, .. } = seen;
        let state = progress.state();
        let share = share(&count, version);
        let RolloutProgress { reason, laggards, in_all_regions, .. } = progress;
        let ended = rollout
            .as_ref()
            .map(|it| it.base.clone())
            .filter(|it| it.state() == state)
            .map_or_else(|| format!("{}: {reason}", state_name(state)), position);
        let late =
            |why: String| {
                Err(CommandError::new(Kind::NotInTime, format!("not in time: {share}{why}"))
                    .hint(wait_again(at, version, Some(state))))
            };
        let result = match state {
            State::Unspecified => Err(CommandError::local(format!(
                "{at} has had two rollouts since version {version}, so its end is no longer kept"
            ))
            .hint("`meridian audit tail` shows it")),
            State::Reverted | State::Aborted | State::Superseded => {
                Err(CommandError::new(Kind::RolloutEnded, format!("{at} version {version} was {ended}"))
                    .reason(&state_name(state))
                    .hint(format!("`meridian history {at}` shows what is served now")))
            }
            State::Baking if !reached => late(format!("; the rollout goes on: {ended}")),
            State::Paused if !reached => late(format!("; the rollout waits: {ended}")),
            State::Done if !reached && in_all_regions => late(String::new()),
            State::Done if !reached => {
                late(format!("; not all regions are known to serve version {version}"))
            }
            State::Done if !count.unconfirmed.is_empty() => {
                Ok(format!("done: {at} version {version} is served; {share}"))
            }
            State::Baking | State::Paused if !count.unconfirmed.is_empty() => {
                Ok(format!("{at} version {version} is served; {share}"))
            }
            State::Done if in_all_regions => {
                Ok(format!("done: all regions serve {at} version {version}; {share}"))
            }
            State::Baking | State::Paused | State::Done => {
                let regions = if in_all_regions { "all regions serve" } else { "the first stage serves" };
                Ok(format!("{regions} {at} version {version}; {share}"))
            }
        };
        Self {
            result: result.map(|line| results.after(line)),
            results,
            reached,
            state: state_name(state),
            reason,
            count,
            laggards: laggards.into_iter().map(Laggard::from).collect(),
            rollout: rollout.map(Rollout::from),
        }
    }

    /// Prints the error, if there is one, and then the view. A closed pipe does not hide the exit code.
    pub(crate) fn show_as(&self, view: &impl View, output: Output) -> Result<(), Exit> {
        let failure = self.result.as_ref().err().map(|error| output.error(error));
        let shown = output.show(view);
        failure.map_or(shown, |code| Err(Exit::Code(code)))
    }
}

fn share(count: &ClientCount, version: u64) -> String {
    let sentence = count.sentence_with_share(&format!("version {version}"));
    clean(sentence.as_deref().unwrap_or("no client has a config stream")).into_owned()
}

impl View for Waited {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        match &self.result {
            Ok(line) => writeln!(to, "{line}"),
            Err(_) if self.laggards.is_empty() => Ok(()),
            Err(_) => Laggard::write_all(&self.laggards, now_ms, to),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::view::golden::check;

    fn waited(goal: &str, state: State, in_all_regions: bool, updated_clients: u64) -> Waited {
        let progress = RolloutProgress {
            state: state.into(),
            reason: String::new(),
            in_first_stage: true,
            in_all_regions,
            clients: 1_000,
            updated_clients,
            laggards: vec![rollout_progress::Laggard {
                name: "node 5".into(),
                region: "eu-west".into(),
                why: "does not answer".into(),
                ..Default::default()
            }],
        };
        Waited::new(
            goal.parse().unwrap(),
            &"shop/live".parse().unwrap(),
            42,
            Seen { progress, ..Seen::default() },
        )
    }

    #[test]
    fn exit_code_follows_goal_and_progress() {
        for (goal, state, in_all_regions, updated_clients, expected) in [
            ("stage", State::Paused, false, 0, 0),
            ("regions", State::Baking, false, 0, 11),
            ("regions", State::Baking, true, 0, 0),
            ("clients:99.9%", State::Baking, true, 999, 0),
            ("clients:99.9%", State::Done, true, 998, 11),
            ("clients:50%", State::Baking, false, 999, 11),
            ("done", State::Baking, true, 1_000, 11),
            ("done", State::Done, false, 1_000, 11),
            ("done", State::Done, true, 0, 0),
            ("stage", State::Reverted, true, 1_000, 13),
            ("regions", State::Aborted, true, 1_000, 13),
            ("done", State::Superseded, true, 1_000, 13),
            ("stage", State::Unspecified, true, 1_000, 1),
        ] {
            let result = waited(goal, state, in_all_regions, updated_clients).result;
            assert_eq!(result.err().map_or(0, |error| error.exit_code()), expected, "{goal}, {state:?}");
        }
    }

    #[test]
    fn late_wait_matches_golden() {
        let late = waited("clients:99%", State::Done, true, 970);
        check(
            &late,
            "LAGGARD  REGION   KEY  HAS  WHY\nnode 5   eu-west       -    does not answer\n",
            r#"{"reached":false,"state":"done","reason":"","clients":1000,"updated_clients":970,"unconfirmed":["node 5 in eu-west does not answer"],"laggards":[{"name":"node 5","region":"eu-west","key":"","version":0,"why":"does not answer"}],"rollout":null}"#,
        );
        assert!(late.result.unwrap_err().text().contains(
            "not in time: version 42 was sent to 970 of 1000 counted clients; node 5 in eu-west does not answer"
        ));
    }

    #[test]
    fn wait_says_all_only_without_a_silent_node() {
        assert_eq!(
            waited("done", State::Done, true, 1_000).result.ok().unwrap(),
            "done: shop/live version 42 is served; version 42 was sent to 1000 of 1000 counted clients; node 5 in eu-west does not \
             answer, so its clients may lack it"
        );
    }

    #[test]
    fn overflowed_roster_or_silent_node_holds_only_the_wait_for_all_clients() {
        let progress =
            RolloutProgress { state: State::Done.into(), in_all_regions: true, ..Default::default() };
        let mut seen = Seen { progress, ..Seen::default() };
        for has_overflowed in [true, false] {
            let additions = seen.additions.get_or_insert_default();
            additions.has_overflowed = has_overflowed;
            additions.has_silent_node = !has_overflowed;
            let reached =
                ["done", "clients:99%", "clients:100%"].map(|goal| seen.reaches(goal.parse().unwrap()));
            assert_eq!(reached, [true, true, false]);
        }
    }
}
