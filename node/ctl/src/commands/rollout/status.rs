//! `meridian rollout status`.

use std::io::{self, Write};

use meridian_api::rollouts::DescribedRollout;
use meridian_api::views::{ClientCount, Rollout, Stage, is_running};
use meridian_client::Client;
use meridian_client::proto::admin::rollout::State;
use meridian_client::proto::admin::{self, ListRolloutsRequest};
use serde::Serialize;

use super::judgement::{Seen, poll_briefly, question};
use super::time_unit::time_unit;
use crate::commands::environments::{self, Environment};
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::table::Table;
use crate::text::{clean, or_unknown};
use crate::view::View;

pub(super) async fn run(client: &Client, at: Option<EnvironmentName>, output: Output) -> Result<(), Exit> {
    let (project, environment) = at.as_ref().map(EnvironmentName::parts).unwrap_or_default();
    let described = client
        .describe_rollouts(ListRolloutsRequest { project, environment, running: at.is_none(), version: 0 })
        .await?;
    let mut rollouts: Vec<_> = DescribedRollout::all(&described).map(Rollout::from).collect();
    let listed = described.base.unwrap_or_default();
    if listed.may_be_stale {
        output.note("note: the node cannot reach a leader, so this may be out of date; without a leader, rollouts stand still and holds are unknown");
    }
    let policy = at.as_ref().map(|_| next_policy(&listed).to_owned());
    let environment = match &at {
        Some(at) => environments::glance(client, Some(at)).await.and_then(|mut all| all.pop()),
        None => None,
    };
    let mut served = None;
    if let Some((version, mut seen)) = look_at_newest(client, at.as_ref(), &listed).await {
        rollouts = seen.last_rollout.take().into_iter().map(Rollout::from).collect();
        let count = seen.count();
        let sentence = count.sentence_with_share(&format!("version {version}"));
        served = sentence.map(|sentence| Served { sentence, version, count });
    }
    output.show(&Status { at, rollouts, policy, may_be_stale: listed.may_be_stale, served, environment })
}

/// Asks the nodes about the newest version. `None` while a rollout runs, because its stages have their answers already.
async fn look_at_newest(
    client: &Client,
    at: Option<&EnvironmentName>,
    listed: &admin::ListRolloutsResponse,
) -> Option<(u64, Seen)> {
    let (at, row) = at.zip(listed.environments.first())?;
    let version = row.newest_version;
    if listed.may_be_stale || version == 0 || row.rollout.as_ref().is_some_and(|it| is_running(it.state())) {
        return None;
    }
    let is_counting = |seen: &Seen| seen.arrival.is_counting;
    Some((version, poll_briefly(client, question(at, version), is_counting).await?))
}

/// Completes the answer to a step with what the nodes report. The step is committed, so a failed look-up is ignored.
pub(super) async fn complete(client: &Client, at: &EnvironmentName, answer: admin::Rollout) -> Rollout {
    let is_same = |last: &DescribedRollout| {
        (last.base.version, last.base.state, last.base.stage) == (answer.version, answer.state, answer.stage)
    };
    match last_rollout(client, at).await {
        Some(last) if is_same(&last) => last.into(),
        last => {
            let mut additions =
                last.filter(|last| last.base.version == answer.version).map(|last| last.additions);
            additions.iter_mut().for_each(|additions| additions.answers.clear());
            DescribedRollout::new(answer, additions).into()
        }
    }
}

/// `None` also if the look-up fails.
pub(crate) async fn last_rollout(client: &Client, at: &EnvironmentName) -> Option<DescribedRollout> {
    let (project, environment) = at.parts();
    let asked = ListRolloutsRequest { project, environment, ..Default::default() };
    DescribedRollout::all(&client.describe_rollouts(asked).await.ok()?).last()
}

/// The policy that the next publish to the one listed environment follows.
pub(crate) fn next_policy(listed: &admin::ListRolloutsResponse) -> &str {
    let mut policies = listed.policies.iter().filter_map(|status| status.policy.as_ref());
    match listed.environments.first() {
        Some(environment) if !environment.policy.is_empty() => &environment.policy,
        _ if policies.any(|policy| policy.name == "default") => "default",
        _ => "now",
    }
}

#[derive(Serialize)]
struct Status {
    #[serde(skip)]
    at: Option<EnvironmentName>,
    rollouts: Vec<Rollout>,
    /// The policy of the named environment.
    policy: Option<String>,
    may_be_stale: bool,
    #[serde(rename = "client_count", skip_serializing_if = "Option::is_none")]
    served: Option<Served>,
    /// The pins and the queue of the named environment.
    #[serde(skip_serializing_if = "Option::is_none")]
    environment: Option<Environment>,
}

/// The clients of the version that all regions serve.
#[derive(Serialize)]
struct Served {
    #[serde(skip)]
    sentence: String,
    version: u64,
    #[serde(flatten)]
    count: ClientCount,
}

impl View for Status {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        self.write_rollouts(now_ms, to)?;
        self.served.iter().try_for_each(|served| writeln!(to, "{}", clean(&served.sentence)))?;
        self.environment.iter().try_for_each(|environment| environment.write_briefly(to))
    }
}

impl Status {
    fn write_rollouts(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let Some((first, others)) = self.rollouts.split_first() else {
            return match self.at.as_ref().zip(self.policy.as_ref()) {
                Some((at, policy)) => {
                    writeln!(to, "{at} has had no rollout; its policy is {}", clean(policy))
                }
                None => writeln!(to, "no rollout is running"),
            };
        };
        first.text(now_ms, to)?;
        others.iter().try_for_each(|rollout| writeln!(to).and_then(|()| rollout.text(now_ms, to)))
    }
}

pub(crate) fn headline(rollout: &Rollout) -> String {
    let Rollout { project, environment, version, newest_version, author, message, .. } = rollout;
    let switched = if newest_version == version { String::new() } else { format!(" (now {newest_version})") };
    let message = if message.is_empty() { String::new() } else { format!(", \"{message}\"") };
    format!("{project}/{environment} version {version}{switched}{message} by {author}: {}", position(rollout))
}

/// Where the rollout is, or how it ended.
pub(super) fn position(rollout: &Rollout) -> String {
    let Rollout { operator, reason, from_version, .. } = rollout;
    let stage = format!("stage {} of {}", rollout.stage, rollout.stages.len());
    let (unit_ms, unit) = time_unit(rollout.bake_ms);
    let baked =
        format!("{stage}, {} of {} {unit} baked", rollout.baked_ms / unit_ms, rollout.bake_ms / unit_ms);
    let reason = if reason.is_empty() { String::new() } else { format!(": {reason}") };
    let restored = format!("the document of version {from_version} was restored");
    match rollout.state {
        State::Baking if rollout.confirm => format!("{baked}; waits for `meridian rollout advance`"),
        State::Baking | State::Unspecified => baked,
        State::Paused => format!("{baked}; paused by {operator}{reason}"),
        State::Done => "done".to_owned(),
        State::Reverted => format!("reverted in {stage}{reason}; {restored}"),
        State::Aborted => format!("aborted in {stage} by {operator}{reason}; {restored}"),
        State::Superseded => format!("superseded in {stage} by {operator}{reason}"),
    }
}

impl View for Rollout {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        writeln!(to, "{}", clean(&headline(self)))?;
        let mut table = Table::new(["STAGE", "REGIONS", "TARGET", "SERVES", "CLIENTS", "RESULT"]);
        for (Stage { regions, target, serves, nodes, clients, updated_clients, result, .. }, number) in
            self.stages.iter().zip(1u32..)
        {
            table.row([
                number.to_string(),
                if regions.is_empty() { "all others".to_owned() } else { regions.join("+") },
                target.to_string(),
                if *nodes == Some(0) { "-".to_owned() } else { or_unknown(*serves) },
                if is_running(self.state) {
                    or_unknown(
                        updated_clients.zip(*clients).map(|(updated, all)| format!("{updated} of {all}")),
                    )
                } else {
                    "-".to_owned()
                },
                result.clone(),
            ]);
        }
        table.write(to)?;
        if is_running(self.state) {
            for name in &self.required_checks {
                let command =
                    format!("meridian rollout check {}/{} {name} --run CMD", self.project, self.environment);
                let state = if self.missing_checks.contains(name) {
                    format!("not passed yet; `{command}` runs it")
                } else {
                    "passed".to_owned()
                };
                writeln!(to, "{}", clean(&format!("check {name} in stage {}: {state}", self.stage)))?;
            }
        }
        if self.dry_run.is_empty() { Ok(()) } else { writeln!(to, "{}", clean(&self.dry_run)) }
    }
}

#[cfg(test)]
mod tests {
    use meridian_client::proto::admin_v2::{RolloutAdditions, StageAnswers};

    use super::*;
    use crate::view::golden::check;

    #[test]
    fn held_rollout_matches_golden() {
        let stage =
            |region: Option<&str>, serves, updated_clients, clients, result: &str| admin::rollout::Stage {
                regions: Vec::from_iter(region.map(str::to_owned)),
                serves,
                clients,
                updated_clients,
                result: result.to_owned(),
            };
        let rollout = admin::Rollout {
            project: "shop".into(),
            environment: "live".into(),
            version: 42,
            newest_version: 42,
            from_version: 41,
            author: "ann".into(),
            message: "new\nprices".into(),
            policy: "default".into(),
            state: State::Baking.into(),
            stage: 2,
            stages: vec![
                stage(Some("canary"), 42, 14, 14, "good"),
                stage(Some("eu-west"), 42, 209, 212, "held: node 5 is silent"),
                stage(None, 41, 0, 640, ""),
            ],
            bake_ms: 600_000,
            baked_ms: 250_000,
            hold: "node 5 is silent".into(),
            ..Default::default()
        };
        let mut additions = RolloutAdditions::default();
        for (asked, answered, serves) in [(1, 1, Some(42)), (2, 1, None), (1, 0, None)] {
            let mut answers = StageAnswers::default();
            (answers.asked, answers.answered, answers.serves) = (asked, answered, serves);
            additions.answers.push(answers);
        }
        check(
            &Rollout::from(DescribedRollout::new(rollout, Some(additions))),
            "shop/live version 42, \"new\\nprices\" by ann: stage 2 of 3, 4 of 10 min baked\n\
             STAGE  REGIONS     TARGET  SERVES   CLIENTS     RESULT\n\
             1      canary      42      42       14 of 14    good\n\
             2      eu-west     42      unknown  209 of 212  held: node 5 is silent\n\
             3      all others  41      unknown  unknown\n",
            r#"{"project":"shop","environment":"live","version":42,"newest_version":42,"from_version":41,"author":"ann","message":"new\nprices","policy":"default","state":"baking","stage":2,"stages":[{"regions":["canary"],"target":42,"serves":42,"nodes":1,"clients":14,"updated_clients":14,"result":"good","bake_ms":600000},{"regions":["eu-west"],"target":42,"serves":null,"nodes":2,"clients":212,"updated_clients":209,"result":"held: node 5 is silent","bake_ms":600000},{"regions":[],"target":41,"serves":null,"nodes":1,"clients":null,"updated_clients":null,"result":"","bake_ms":600000}],"bake_ms":600000,"baked_ms":250000,"left_ms":950000,"confirm":false,"reason":"","operator":"","hold":"node 5 is silent","dry_run":""}"#,
        );
    }
}
