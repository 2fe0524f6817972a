//! Lists policies and rollouts, with what the nodes report of their clients. Any member answers.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_api::released_texts::stage_verdict;
use meridian_model::rollout::{Rollout, Rollouts};
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, Name};
use meridian_proto::admin::rollout::Stage;
use meridian_proto::admin::{EnvironmentRollout, ListRolloutsRequest, ListRolloutsResponse};
use meridian_proto::admin_v2::{DescribeRolloutsRequest, DescribeRolloutsResponse};
use meridian_serve::grpc::lookup;
use tonic::Status;

use super::policy::{self, policy_users};
use super::wire;
use crate::admin::caller::Caller;
use crate::rollout::Survey;
use crate::rollout::arrival::{Goal, own_rollout, successor};
use crate::status;

/// Several round trips to a far leader. With the survey it stays below the timeout of a client's attempt.
const BARRIER_TIMEOUT: Duration = Duration::from_millis(800);

pub(in crate::admin) async fn describe_rollouts(
    caller: &Caller,
    request: DescribeRolloutsRequest,
) -> Result<DescribeRolloutsResponse, Status> {
    let goal = Goal { kind: request.goal(), clients_per_million: request.clients_per_million };
    list_rollouts(caller, &request.base.unwrap_or_default(), goal).await
}

/// Answers without a leader too, except for the progress of a version, on which pipelines rely.
pub(in crate::admin) async fn list_rollouts(
    caller: &Caller,
    request: &ListRolloutsRequest,
    goal: Goal,
) -> Result<DescribeRolloutsResponse, Status> {
    match caller.handle().barrier(caller.time_left().min(BARRIER_TIMEOUT)).await {
        Err(error) if request.version > 0 => Err(status::barrier(&error)),
        barrier => {
            let mut response = rollouts(caller, request, goal).await?;
            response.base.get_or_insert_default().may_be_stale = barrier.is_err();
            Ok(response)
        }
    }
}

/// Like [`list_rollouts`], without a read barrier.
pub(crate) async fn rollouts(
    caller: &Caller,
    request: &ListRolloutsRequest,
    goal: Goal,
) -> Result<DescribeRolloutsResponse, Status> {
    let directory = &caller.view()?.directory;
    let rows = select(caller, directory, request)?;
    let with_reach = request.project.is_empty() && directory.policies().next().is_some();
    Ok(describe_rows(caller, directory, rows, request, goal, with_reach).await)
}

/// The policies, without their reach, and the rollouts of these projects.
pub(in crate::admin) async fn rollouts_of(
    caller: &Caller,
    directory: &Directory,
    projects: &[Name],
) -> DescribeRolloutsResponse {
    let rows = projects.iter().flat_map(|project| rows_of(caller, directory, project)).collect();
    describe_rows(caller, directory, rows, &ListRolloutsRequest::default(), Goal::default(), false).await
}

/// The rollouts of these environments. It asks no member if there is none.
pub(crate) async fn running_rollouts(
    caller: &Caller,
    directory: &Directory,
    environments: Vec<EnvironmentRef>,
) -> DescribeRolloutsResponse {
    let rows =
        environments.into_iter().filter_map(|at| Some((at.clone(), directory.rollouts_at(&at)?.clone())));
    describe_rows(caller, directory, rows.collect(), &ListRolloutsRequest::default(), Goal::default(), false)
        .await
}

async fn describe_rows(
    caller: &Caller,
    directory: &Directory,
    mut rows: Vec<(EnvironmentRef, Rollouts)>,
    request: &ListRolloutsRequest,
    goal: Goal,
    with_reach: bool,
) -> DescribeRolloutsResponse {
    let awaited = if request.version > 0 { rows.first().map(|(at, _)| at.clone()) } else { None };
    rows.retain(|(at, _)| !request.running || directory.running_rollout(at).is_some());

    let running = rows.iter().filter_map(|(at, _)| Some((at.clone(), directory.running_rollout(at)?.newest)));
    let mut asked: Vec<_> = running.collect();
    asked.extend(awaited.iter().map(|at| (at.clone(), successor(directory, at, request.version))));
    asked.dedup();
    let survey =
        if with_reach || !asked.is_empty() { Some(Survey::take(caller.handle(), asked).await) } else { None };
    let survey = survey.as_ref();

    let (regions, users) = match survey {
        Some(survey) if with_reach => (survey.regions(), policy_users(caller, directory)),
        _ => (BTreeMap::new(), BTreeMap::new()),
    };
    let mut response = DescribeRolloutsResponse::default();
    for (name, policy) in
        directory.policies().filter(|(_, policy)| policy.has_additions() || policy.stops_now)
    {
        response.policies.insert(name.to_string(), wire::policy_additions(policy));
    }
    let known = survey.map(Survey::regions).unwrap_or_default();
    for (at, row) in &rows {
        let Some(last) = &row.last else { continue };
        let mut additions = wire::rollout_additions(directory, last, &known);
        if let Some(survey) = survey
            && (last.is_running() || awaited.is_some())
        {
            let stages = 1..=last.policy.stage_count();
            additions.answers = stages.map(|stage| survey.stage_answers(at, last, stage)).collect();
        }
        response.rollouts.insert(at.to_string(), additions);
    }
    if let Some(rollout) = awaited.as_ref().and_then(|at| own_rollout(directory, at, request.version)) {
        let results = rollout.stages.iter().map(|stage| stage.result.clone());
        response.results = results.take_while(|result| !result.is_empty()).collect();
        response.verdicts = response.results.iter().map(|result| stage_verdict(result).into()).collect();
    }
    let mut progress = None;
    if let Some((at, survey)) = awaited.zip(survey) {
        let judged = survey.arrival(directory, &at, request.version, goal);
        response.arrival = Some(judged.arrival);
        response.progress = Some(judged.additions);
        response.is_rollout_rejected = judged.is_rollout_rejected;
        progress = Some(judged.progress);
    }
    response.base = Some(ListRolloutsResponse {
        policies: directory
            .policies()
            .map(|(name, it)| policy::describe(name, it, &regions, &users))
            .collect(),
        environments: rows.iter().map(|(at, row)| environment(directory, at, row, survey)).collect(),
        progress,
        may_be_stale: false,
    });
    response
}

/// The rows that the request names and the caller may read.
fn select(
    caller: &Caller,
    directory: &Directory,
    request: &ListRolloutsRequest,
) -> Result<Vec<(EnvironmentRef, Rollouts)>, Status> {
    let ListRolloutsRequest { project, environment, version, .. } = request;
    if environment.is_empty() && *version == 0 {
        if !project.is_empty() {
            return Ok(project
                .parse()
                .map(|project| rows_of(caller, directory, &project))
                .unwrap_or_default());
        }
        let rows = directory.rollouts().filter(|(at, _)| caller.sees_environment(at));
        return Ok(rows.map(|(at, row)| (at.clone(), row.clone())).collect());
    }
    let at = lookup::environment_name(project, environment)?;
    directory.find_environment(&at).map_err(|unknown| status::refusal(&unknown))?;
    if *version > 0 && directory.rollout_of(&at, *version).is_none() {
        directory.find_release(&at, *version).map_err(|unknown| status::refusal(&unknown))?;
    }
    let row = directory.rollouts_at(&at).cloned();
    Ok(vec![(at, row.unwrap_or_default())])
}

fn rows_of(caller: &Caller, directory: &Directory, project: &Name) -> Vec<(EnvironmentRef, Rollouts)> {
    let rows = directory.rollouts_of(project).filter(|(at, _)| caller.sees_environment(at));
    rows.map(|(at, row)| (at.clone(), row.clone())).collect()
}

fn environment(
    directory: &Directory,
    at: &EnvironmentRef,
    row: &Rollouts,
    survey: Option<&Survey>,
) -> EnvironmentRollout {
    let describe = |last: &Rollout| {
        let mut rollout = wire::rollout(directory, at, last);
        if let Some(survey) = survey
            && last.is_running()
        {
            rollout.stages = (1..=last.policy.stage_count())
                .map(|stage| Stage {
                    regions: wire::regions(&last.policy, stage),
                    ..survey.stage(at, last, stage)
                })
                .collect();
            rollout.hold = survey.hold(at, last).unwrap_or_default().to_owned();
        }
        rollout
    };
    let reverted = row.reverted.as_deref();
    EnvironmentRollout {
        project: at.project.to_string(),
        environment: at.environment.to_string(),
        policy: row.policy.as_ref().map(ToString::to_string).unwrap_or_default(),
        rollout: row.last.as_deref().map(describe),
        reverted_digests: reverted.map(|reverted| wire::texts(&reverted.digests)).unwrap_or_default(),
        reverted_reason: reverted.map(|reverted| reverted.reason.clone()).unwrap_or_default(),
        newest_version: directory.head(at),
    }
}
