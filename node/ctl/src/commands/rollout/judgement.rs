//! Asks a node whether a version has arrived, and turns its verdict into the result of a wait.

use std::io::{self, Write};
use std::time::Duration;

use meridian_api::rollouts::DescribedRollout;
use meridian_api::views::{ClientCount, Rollout, state_name, verdict_name};
use meridian_client::proto::admin::rollout::State;
use meridian_client::proto::admin::{ListRolloutsRequest, RolloutProgress};
use meridian_client::proto::admin_v2::arrival::Verdict;
use meridian_client::proto::admin_v2::{Arrival, DescribeRolloutsRequest, ProgressAdditions};
use meridian_client::{Client, Error};
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout_at};

use super::goal::Goal;
use super::laggard::Laggard;
use super::results::Results;
use super::status::position;
use crate::error::{CommandError, Kind};
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::text::{clean, counted, shell_word};
use crate::view::View;

/// One look at a version.
#[derive(Default)]
pub(crate) struct Seen {
    pub(super) progress: RolloutProgress,
    additions: ProgressAdditions,
    pub(super) arrival: Arrival,
    pub(super) is_rollout_rejected: bool,
    /// The last rollout of the environment, which may be that of another version.
    pub(super) last_rollout: Option<DescribedRollout>,
    results: Results,
}

impl Seen {
    pub(super) fn count(&self) -> ClientCount {
        ClientCount::new(&self.progress, &self.additions)
    }

    /// The rollout of this version, unless a later one has begun.
    pub(super) fn take_rollout(&mut self, version: u64) -> Option<DescribedRollout> {
        self.last_rollout.take().filter(|rollout| rollout.has_version(version))
    }
}

/// It names the version, and so never takes a later rollout for its own.
pub(super) fn question(at: &EnvironmentName, version: u64) -> DescribeRolloutsRequest {
    let (project, environment) = at.parts();
    let mut request = DescribeRolloutsRequest::default();
    request.base = Some(ListRolloutsRequest { project, environment, running: false, version });
    request
}

/// Asks any member, so a wait outlasts a change of leader.
pub(super) async fn poll(client: &Client, question: DescribeRolloutsRequest) -> Result<Seen, Error> {
    let described = client.arrival(question).await?;
    let results = Results::of(&described);
    let last_rollout = DescribedRollout::all(&described).last();
    let progress =
        described.base.and_then(|it| it.progress).ok_or(Error::Malformed { missing: "progress" })?;
    Ok(Seen {
        progress,
        additions: described.progress.unwrap_or_default(),
        arrival: described.arrival.ok_or(Error::Malformed { missing: "arrival" })?,
        is_rollout_rejected: described.is_rollout_rejected,
        last_rollout,
        results,
    })
}

/// Asks for a few seconds while `asks_again` holds, for a command that does not wait. `None` if no node answers in time.
pub(super) async fn poll_briefly(
    client: &Client,
    question: DescribeRolloutsRequest,
    asks_again: impl Fn(&Seen) -> bool,
) -> Option<Seen> {
    /// Streams have a version within this time, and edges have counted their clients.
    const PATIENCE: Duration = Duration::from_millis(2_500);
    /// The first question often overtakes the version by a few milliseconds.
    const FIRST_PAUSE: Duration = Duration::from_millis(25);
    const MAX_PAUSE: Duration = Duration::from_millis(200);
    let mut pause = FIRST_PAUSE;
    let began = Instant::now();
    let deadline = began + 2 * client.attempt_timeout();
    let mut last = None;
    while let Ok(Ok(seen)) = timeout_at(deadline, poll(client, question.clone())).await {
        if !asks_again(last.insert(seen)) || began.elapsed() >= PATIENCE {
            break;
        }
        sleep(pause).await;
        pause = MAX_PAUSE.min(2 * pause);
    }
    last
}

/// Follows one version toward a goal.
pub(crate) struct Watch {
    at: EnvironmentName,
    pub(crate) version: u64,
    goal: Goal,
}

/// What a wait reports if it ends after this look.
#[derive(Serialize)]
pub(crate) struct Judgement {
    #[serde(skip)]
    pub(crate) result: Result<String, CommandError>,
    /// False while a longer wait can still change the result.
    #[serde(skip)]
    pub(crate) is_final: bool,
    #[serde(skip)]
    pub(crate) is_rejected: bool,
    /// What holds the wait, if that is unlikely to pass by itself.
    #[serde(skip)]
    pub(crate) obstacle: Option<String>,
    #[serde(skip)]
    pub(super) longest_time: Option<Duration>,
    verdict: String,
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
        Self { at: at.clone(), version, goal }
    }

    pub(crate) async fn look(&self, client: &Client) -> Result<Judgement, Error> {
        let mut question = question(&self.at, self.version);
        self.goal.add_to(&mut question);
        Ok(self.judge(poll(client, question).await?))
    }

    /// The error of a wait whose time ran out while no node answered. Exit code 7 would say that nothing was published.
    pub(crate) fn unknown(&self, why: &str) -> CommandError {
        let message = format!("not in time: the progress of version {} is unknown: {why}", self.version);
        CommandError::new(Kind::NotInTime, message).hint(self.wait_again(State::Unspecified, None))
    }

    fn judge(&self, mut seen: Seen) -> Judgement {
        let count = seen.count();
        let rollout = seen.take_rollout(self.version);
        let Seen { progress, additions, arrival, results, .. } = seen;
        let longest_time = rollout.as_ref().map(DescribedRollout::longest_time);
        let rollout = rollout.map(Rollout::from);
        let (state, verdict) = (progress.state(), arrival.verdict());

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
        let awaits_answers = self.goal == Goal::Done && state == State::Done && progress.in_all_regions;
        let result = match verdict {
            Verdict::Ended => Err(self.ended(state, &position)),
            Verdict::Rejected => Err(self.rejected(&clients)),
            Verdict::Reached => {
                let warnings =
                    if self.goal == Goal::Done { self.warnings(&additions, &arrival) } else { String::new() };
                Ok(results.after(format!("{}; {clients}{warnings}", self.arrived(&progress, &count))))
            }
            _ => {
                let why = match state {
                    State::Baking => format!("; the rollout continues: {position}"),
                    State::Paused => format!("; the rollout waits: {position}"),
                    _ if awaits_answers => format!("; {}", unanswered(&arrival)),
                    _ if progress.in_all_regions => String::new(),
                    _ => format!("; not all regions are known to serve version {}", self.version),
                };
                let error = CommandError::new(Kind::NotInTime, format!("not in time: {clients}{why}"));
                Err(error.hint(self.wait_again(state, drain.as_deref())))
            }
        };
        // A client is missing only for some time, so the last line may no longer name it.
        let misses_clients = matches!(self.goal, Goal::Clients { .. })
            && (additions.missing_clients > 0 || additions.has_silent_node);
        let obstacle = match verdict {
            Verdict::Pending if awaits_answers && !arrival.is_counting => Some(unanswered(&arrival)),
            Verdict::Pending => drain.or(misses_clients.then_some(clients)),
            _ => None,
        };
        Judgement {
            result,
            is_final: verdict == Verdict::Ended || (verdict != Verdict::Pending && !arrival.is_counting),
            is_rejected: verdict == Verdict::Rejected,
            obstacle,
            longest_time,
            verdict: verdict_name(verdict),
            reached: verdict == Verdict::Reached,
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

    /// A line for the rejections, and one for the missing answers. Both are too few to change the verdict.
    fn warnings(&self, additions: &ProgressAdditions, arrival: &Arrival) -> String {
        let line = |count: u64, what: &str| match count {
            0 => String::new(),
            count => {
                format!("\nwarning: version {} {what} {}", self.version, counted(count as usize, "client"))
            }
        };
        line(additions.rejecting_clients, "is rejected by")
            + &line(arrival.unanswered_clients, "has no answer yet from")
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

fn unanswered(arrival: &Arrival) -> String {
    format!(
        "no answer yet from {} that can reject it",
        counted(arrival.unanswered_clients as usize, "client")
    )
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

    fn waited(goal: &str, verdict: Verdict, state: State, updated_clients: u64) -> Judgement {
        let progress = RolloutProgress {
            state: state.into(),
            reason: String::new(),
            in_first_stage: true,
            in_all_regions: true,
            clients: 1_000,
            updated_clients,
            laggards: vec![rollout_progress::Laggard {
                name: "node 5".into(),
                region: "eu-west".into(),
                why: "does not answer".into(),
                ..Default::default()
            }],
        };
        let mut arrival = Arrival::default();
        arrival.set_verdict(verdict);
        let watch = Watch::new(&"shop/live".parse().unwrap(), 42, goal.parse().unwrap());
        watch.judge(Seen { progress, arrival, ..Seen::default() })
    }

    #[test]
    fn exit_code_follows_the_verdict() {
        for (verdict, state, expected) in [
            (Verdict::Reached, State::Done, 0),
            (Verdict::Pending, State::Done, 11),
            (Verdict::Rejected, State::Done, 13),
            (Verdict::Ended, State::Aborted, 13),
            (Verdict::Ended, State::Unspecified, 1),
        ] {
            let result = waited("done", verdict, state, 0).result;
            assert_eq!(result.err().map_or(0, |error| error.exit_code()), expected, "{verdict:?}, {state:?}");
        }
    }

    #[test]
    fn late_wait_matches_golden() {
        let late = waited("clients:99%", Verdict::Pending, State::Done, 970);
        check(
            &late,
            "LAGGARD  REGION   KEY  HAS  WHY\nnode 5   eu-west       -    does not answer\n",
            r#"{"verdict":"pending","reached":false,"state":"done","reason":"","clients":1000,"updated_clients":970,"reported_clients":0,"missing_clients":0,"unconfirmed":["node 5 in eu-west does not answer"],"laggards":[{"name":"node 5","region":"eu-west","key":"","version":0,"why":"does not answer"}],"rollout":null}"#,
        );
        assert!(late.result.unwrap_err().text().contains(
            "not in time: version 42 was sent to 970 of 1000 connected clients; node 5 in eu-west does not answer"
        ));
    }

    #[test]
    fn wait_says_all_only_without_a_silent_node() {
        assert_eq!(
            waited("done", Verdict::Reached, State::Done, 1_000).result.ok().unwrap(),
            "done: shop/live version 42 is served; version 42 was sent to 1000 of 1000 connected clients; node 5 \
             in eu-west does not answer, so its clients may not have it"
        );
    }
}
