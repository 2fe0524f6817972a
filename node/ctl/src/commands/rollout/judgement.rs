//! Judges whether a version has arrived. Every command that waits uses [`Watch`], so they all agree on the result.

use std::io::{self, Write};
use std::time::Duration;

use meridian_api::rollouts::DescribedRollout;
use meridian_api::views::{ClientCount, Rollout, state_name};
use meridian_client::proto::admin::rollout::State;
use meridian_client::proto::admin::{ListRolloutsRequest, RolloutProgress};
use meridian_client::proto::admin_v2::ProgressAdditions;
use meridian_client::{Client, Error};
use serde::Serialize;
use tokio::time::Instant;

use super::goal::{Goal, is_lost};
use super::laggard::Laggard;
use super::results::Results;
use super::status::position;
use crate::error::{CommandError, Kind};
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::text::{clean, counted, shell_word};
use crate::view::View;

/// How long the default wait gives clients to accept or reject a version. The guards of a rollout allow the same time.
const REPORT_TIME: Duration = Duration::from_secs(15);

/// The other goals do not depend on late reports. They only look once more, so that their count is current.
const SECOND_LOOK: Duration = Duration::from_millis(400);

/// One look at a version.
#[derive(Default)]
pub(crate) struct Seen {
    pub(crate) progress: RolloutProgress,
    additions: ProgressAdditions,
    pub(crate) is_rollout_rejected: bool,
    /// The rollout of the version, unless a later one has begun.
    pub(super) rollout: Option<DescribedRollout>,
    results: Results,
}

impl Seen {
    pub(crate) fn count(&self) -> ClientCount {
        ClientCount::new(&self.progress, &self.additions)
    }

    pub(super) fn unreachable_regions(&self) -> &[String] {
        &self.additions.unreachable_regions
    }

    fn reaches(&self, goal: Goal) -> bool {
        let has_uncounted = self.additions.has_overflowed || self.additions.has_silent_node;
        goal.is_reached(&self.progress) && !(has_uncounted && goal.is_for_all_clients())
    }
}

/// Asks any member, so a wait outlasts a change of leader. It names the version, and so never takes a later rollout for its own.
pub(crate) async fn poll(client: &Client, at: &EnvironmentName, version: u64) -> Result<Seen, Error> {
    let (project, environment) = at.parts();
    let described = client
        .describe_rollouts(ListRolloutsRequest { project, environment, running: false, version })
        .await?;
    let results = Results::of(&described);
    let rollout = DescribedRollout::all(&described).last().filter(|it| it.has_version(version));
    let progress =
        described.base.and_then(|it| it.progress).ok_or(Error::Malformed { missing: "progress" })?;
    Ok(Seen {
        progress,
        additions: described.progress.unwrap_or_default(),
        is_rollout_rejected: described.is_rollout_rejected,
        rollout,
        results,
    })
}

/// Follows one version toward a goal.
pub(crate) struct Watch {
    at: EnvironmentName,
    pub(crate) version: u64,
    goal: Goal,
    /// When the nodes first had the version as the goal asks. The clients' time for their reports begins then.
    served_at: Option<Instant>,
}

/// What a wait reports if it ends after this look.
#[derive(Serialize)]
pub(crate) struct Judgement {
    #[serde(skip)]
    pub(crate) result: Result<String, CommandError>,
    /// False while a longer wait can still change the result.
    #[serde(skip)]
    pub(crate) is_final: bool,
    /// The version went to all regions, and too many clients reject it.
    #[serde(skip)]
    pub(crate) is_rejected: bool,
    /// What holds the wait, if that is unlikely to pass by itself.
    #[serde(skip)]
    pub(crate) obstacle: Option<String>,
    #[serde(skip)]
    pub(super) total_bake_time: Option<Duration>,
    pub(super) reached: bool,
    state: String,
    reason: String,
    #[serde(flatten)]
    pub(crate) count: ClientCount,
    laggards: Vec<Laggard>,
    pub(super) rollout: Option<Rollout>,
    #[serde(flatten)]
    pub(crate) results: Results,
}

impl Watch {
    pub(crate) fn new(at: &EnvironmentName, version: u64, goal: Goal) -> Self {
        Self { at: at.clone(), version, goal, served_at: None }
    }

    pub(crate) async fn look(&mut self, client: &Client) -> Result<Judgement, Error> {
        let seen = poll(client, &self.at, self.version).await?;
        Ok(self.judge(seen))
    }

    /// The error of a wait whose time ran out while no node answered. Exit code 7 would say that nothing was published.
    pub(crate) fn unknown(&self, why: &str) -> CommandError {
        let message = format!("not in time: the progress of version {} is unknown: {why}", self.version);
        CommandError::new(Kind::NotInTime, message).hint(self.wait_again(State::Unspecified, None))
    }

    fn judge(&mut self, seen: Seen) -> Judgement {
        let is_served = seen.reaches(self.goal);
        let count = seen.count();
        let Seen { progress, additions, rollout, results, .. } = seen;
        let total_bake_time = rollout.as_ref().map(DescribedRollout::total_bake_time);
        let rollout = rollout.map(Rollout::from);
        let state = progress.state();

        let heeds_reports = self.goal == Goal::Done;
        let is_rejected = is_served && heeds_reports && additions.is_rejected;
        let is_final = if is_served {
            let waited = self.served_at.get_or_insert_with(Instant::now).elapsed();
            additions.awaited_clients == 0 || waited >= if heeds_reports { REPORT_TIME } else { SECOND_LOOK }
        } else {
            is_lost(state)
        };

        let clients = count.sentence_with_share(&format!("version {}", self.version));
        let clients = clean(clients.as_deref().unwrap_or("no client is connected")).into_owned();
        let drain = if progress.in_all_regions {
            None
        } else {
            drain_hint(&additions.unreachable_regions, self.goal)
        };
        let position = match &rollout {
            Some(rollout) if rollout.state == state => position_with_hold(rollout),
            _ => format!("{}: {}", state_name(state), progress.reason),
        };
        let result = if is_lost(state) {
            Err(self.ended(state, &position))
        } else if is_rejected {
            Err(self.rejected(&clients))
        } else if is_served {
            let warnings = if heeds_reports { warnings(&additions, self.version) } else { String::new() };
            Ok(results.after(format!("{}; {clients}{warnings}", self.arrived(&progress, &count))))
        } else {
            let why = match state {
                State::Baking => format!("; the rollout continues: {position}"),
                State::Paused => format!("; the rollout waits: {position}"),
                _ if progress.in_all_regions => String::new(),
                _ => format!("; not all regions are known to serve version {}", self.version),
            };
            let error = CommandError::new(Kind::NotInTime, format!("not in time: {clients}{why}"));
            Err(error.hint(self.wait_again(state, drain.as_deref())))
        };
        // A client is missing only for some time, so the last line may no longer name it.
        let misses_clients = matches!(self.goal, Goal::Clients { .. })
            && (additions.missing_clients > 0 || additions.has_silent_node);
        Judgement {
            result,
            is_final,
            is_rejected,
            obstacle: if is_served { None } else { drain.or(misses_clients.then_some(clients)) },
            total_bake_time,
            reached: is_served && !is_rejected,
            state: state_name(state),
            reason: progress.reason,
            count,
            laggards: progress.laggards.into_iter().map(Laggard::from).collect(),
            rollout,
            results,
        }
    }

    /// Says "all regions" only if every node has confirmed the version.
    fn arrived(&self, progress: &RolloutProgress, count: &ClientCount) -> String {
        let Self { at, version, .. } = self;
        let is_done = progress.state() == State::Done;
        let done = if is_done { "done: " } else { "" };
        if !count.unconfirmed.is_empty() {
            format!("{done}{at} version {version} is served")
        } else if progress.in_all_regions {
            format!("{done}all regions serve {at} version {version}")
        } else {
            format!("the first stage serves {at} version {version}")
        }
    }

    fn ended(&self, state: State, position: &str) -> CommandError {
        let Self { at, version, .. } = self;
        if state == State::Unspecified {
            let message =
                format!("{at} has had two rollouts since version {version}, so its end is no longer kept");
            return CommandError::local(message).hint("`meridian audit tail` shows it");
        }
        CommandError::new(Kind::RolloutEnded, format!("{at} version {version} was {position}"))
            .reason(&state_name(state))
            .hint(format!("`meridian history {at}` shows what is served now"))
    }

    /// Its hint offers no rollback, because that could undo the change of a colleague, and would not deliver a stop.
    fn rejected(&self, clients: &str) -> CommandError {
        let Self { at, version, .. } = self;
        let hint = format!(
            "the version stays published, so publish a correction; `meridian history {at}` shows its changes"
        );
        CommandError::new(Kind::RolloutEnded, format!("clients reject {at} version {version}: {clients}"))
            .reason("rejected")
            .hint(hint)
    }

    fn wait_again(&self, state: State, drain: Option<&str>) -> String {
        let Self { at, version, goal, .. } = self;
        let mut hint = "the version stays published; ".to_owned();
        if let Some(drain) = drain {
            hint += &format!("{drain}; ");
        }
        if state == State::Paused {
            hint += &format!("`meridian rollout resume {at} --reason TEXT` ends the pause, and ");
        }
        let until = if *goal == Goal::Done { String::new() } else { format!(" --until {goal}") };
        format!("{hint}`meridian rollout wait {at} --version {version}{until}` waits again")
    }
}

fn drain_hint(unreachable_regions: &[String], goal: Goal) -> Option<String> {
    let region = unreachable_regions.first()?;
    let caveat = if goal.is_for_all_clients() {
        ", although its clients hold this wait for the first 15 minutes"
    } else {
        ""
    };
    Some(format!(
        "region {region} is unreachable, and if it stays down, `meridian drain --region {}` lets waits finish without it{caveat}",
        shell_word(region)
    ))
}

/// A line for the rejections that are too few to fail the wait, and one for the clients that have not answered.
fn warnings(additions: &ProgressAdditions, version: u64) -> String {
    let line = |count: u64, what: &str| match count {
        0 => String::new(),
        count => format!("\nwarning: version {version} {what} {}", counted(count as usize, "client")),
    };
    line(additions.rejecting_clients, "is rejected by")
        + &line(additions.awaited_clients, "has no answer yet from")
}

pub(super) fn position_with_hold(rollout: &Rollout) -> String {
    let hold = if rollout.hold.is_empty() { String::new() } else { format!("; held: {}", rollout.hold) };
    position(rollout) + &hold
}

impl Judgement {
    /// Prints the error, if there is one, and then the view. A closed pipe does not hide the exit code.
    pub(crate) fn show_as(&self, view: &impl View, output: Output) -> Result<(), Exit> {
        let failure = self.result.as_ref().err().map(|error| output.error(error));
        let shown = output.show(view);
        failure.map_or(shown, |code| Err(Exit::Code(code)))
    }
}

impl View for Judgement {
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
    use meridian_client::proto::admin::rollout_progress;

    use super::*;
    use crate::view::golden::check;

    fn watch(goal: &str) -> Watch {
        Watch::new(&"shop/live".parse().unwrap(), 42, goal.parse().unwrap())
    }

    fn waited(goal: &str, state: State, in_all_regions: bool, updated_clients: u64) -> Judgement {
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
        watch(goal).judge(Seen { progress, ..Seen::default() })
    }

    #[tokio::test(start_paused = true)]
    async fn default_wait_gives_clients_their_time_and_then_warns() {
        let seen = || {
            let mut additions = ProgressAdditions::default();
            additions.awaited_clients = 1;
            let progress =
                RolloutProgress { state: State::Done.into(), in_all_regions: true, ..Default::default() };
            Seen { progress, additions, ..Seen::default() }
        };
        let mut watch = watch("done");
        assert!(!watch.judge(seen()).is_final);
        tokio::time::advance(REPORT_TIME).await;
        let judged = watch.judge(seen());
        assert!(judged.is_final);
        assert!(judged.result.unwrap().ends_with("warning: version 42 has no answer yet from 1 client"));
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
            r#"{"reached":false,"state":"done","reason":"","clients":1000,"updated_clients":970,"reported_clients":0,"missing_clients":0,"unconfirmed":["node 5 in eu-west does not answer"],"laggards":[{"name":"node 5","region":"eu-west","key":"","version":0,"why":"does not answer"}],"rollout":null}"#,
        );
        assert!(late.result.unwrap_err().text().contains(
            "not in time: version 42 was sent to 970 of 1000 connected clients; node 5 in eu-west does not answer"
        ));
    }

    #[test]
    fn wait_says_all_only_without_a_silent_node() {
        assert_eq!(
            waited("done", State::Done, true, 1_000).result.ok().unwrap(),
            "done: shop/live version 42 is served; version 42 was sent to 1000 of 1000 connected clients; node 5 \
             in eu-west does not answer, so its clients may not have it"
        );
    }

    #[test]
    fn overflowed_registry_or_silent_node_holds_only_the_wait_for_all_clients() {
        let progress =
            RolloutProgress { state: State::Done.into(), in_all_regions: true, ..Default::default() };
        let mut seen = Seen { progress, ..Seen::default() };
        for has_overflowed in [true, false] {
            seen.additions.has_overflowed = has_overflowed;
            seen.additions.has_silent_node = !has_overflowed;
            let reached =
                ["done", "clients:99%", "clients:100%"].map(|goal| seen.reaches(goal.parse().unwrap()));
            assert_eq!(reached, [true, true, false]);
        }
    }
}
