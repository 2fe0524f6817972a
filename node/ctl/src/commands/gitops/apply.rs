//! Applies a plan. It checks all changes before the first is made, because the cluster would refuse only midway.

use meridian_client::proto::admin::{PublishRequest, Role, SetLimitRequest, set_limit_request};
use meridian_client::proto::config::Format;
use meridian_client::{Accept, Client};

use super::by_hand::{self, RECONCILED};
use super::cluster::{ClusterState, retry_hint};
use super::directory::POLICY_FILE;
use super::id_lists;
use super::overrides::Overrides;
use super::report::{ChangedQuota, Plan, PlannedRelease};
use crate::commands::id_lists::changed;
use crate::commands::publish::{Change, ChangeKind};
use crate::commands::quota::QuotaOverride;
use crate::error::{CommandError, Kind};
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::view::line;

/// Matches the cluster's bound.
const MAX_MESSAGE_BYTES: usize = 1_024;

pub(super) async fn run(client: &Client, mut plan: Plan, output: Output) -> Result<(), Exit> {
    let mut state = ClusterState::of(client).await?;
    state.must_be_cluster(&plan.cluster_id)?;
    // Skips changes that an earlier run has applied.
    plan.changes.retain(|change| !is_applied(&state, change));
    plan.limits.retain(|limit| state.limits.get(&limit.project) != Some(&limit.directory));
    let moved = plan.rollouts.retain_pending(&state);
    // Plans from older versions have only `format_now`.
    for change in
        plan.changes.iter_mut().filter(|change| change.format_now.is_some() && change.needs.is_empty())
    {
        change.needs.push(Accept::Format.as_str().to_owned());
    }
    must_suit_rollouts(&state, &plan)?;
    must_be_as_planned(&state, &plan, moved)?;
    must_keep_changes_by_hand(&plan)?;
    must_be_accepted(&plan)?;
    let Plan { message, overrides, changes, lists, limits, rollouts, on_its_way, .. } = plan;
    let accept_removal = overrides.has(Accept::Removed) || overrides.has(Accept::Removal);
    let lists = id_lists::pending(client, lists, accept_removal).await?;
    on_its_way.iter().for_each(|release| output.note(&release.text()));
    if changes.is_empty() && lists.is_empty() && limits.is_empty() && rollouts.count() == 0 {
        let why = if on_its_way.is_empty() { ": the cluster is as it should be" } else { "" };
        output.note(&format!("nothing to do{why}"));
    }
    rollouts.apply(client, &mut state, output).await?;
    // Lists precede documents, because a new rule would take a missing list for an empty one.
    for difference in lists {
        let list = difference.summary.list.clone();
        state.create_environment(client, &list.project, &list.environment).await?;
        output.show(&changed(list, difference.apply(client, &message, accept_removal).await?))?;
    }
    for change in changes {
        state.create_environment(client, &change.project, &change.environment).await?;
        publish(client, change, &message, &overrides, output).await?;
    }
    for ChangedQuota { project, directory, .. } in limits {
        let target = Some(set_limit_request::Target::Project(project));
        let message = SetLimitRequest { target, quota: Some(directory), request_id: String::new() };
        output.show(&QuotaOverride::from(client.set_limit(message).await.map_err(retry_hint)?))?;
    }
    Ok(())
}

/// Drops the policies unless the token may set them, so that the pipeline of a publisher goes on.
pub(super) async fn keep_for_cluster_admin<T>(
    client: &Client,
    policies: &mut Vec<T>,
    output: Output,
) -> Result<(), Exit> {
    if policies.is_empty() {
        return Ok(());
    }
    let operator = client.who_am_i().await?;
    if operator.role() == Role::Admin && operator.projects.is_empty() {
        return Ok(());
    }
    policies.clear();
    output.show(&line(serde_json::json!({ "skipped": POLICY_FILE }), |_, _| {
        format!("skipped {POLICY_FILE}, because only a cluster admin sets policies")
    }))
}

fn is_applied(state: &ClusterState, change: &PlannedRelease) -> bool {
    let name = change.name();
    state.environments.get(&name).is_some_and(|head| {
        let has_document = head.digest == change.digest || state.rolling_out(&name, &change.digest).is_some();
        has_document && head.format() == change.format.into() && head.version != change.expect_version
    })
}

/// Looks at the cluster, because rollouts begin and end while a saved plan waits for its approval.
fn must_suit_rollouts(state: &ClusterState, plan: &Plan) -> Result<(), CommandError> {
    let reverted = plan.changes.iter().filter(|_| !plan.overrides.again).filter_map(|change| {
        let why = state.reverted(&change.name(), &change.digest, &[]).or(change.reverted.clone())?;
        Some(format!("the document for {} was {why}", change.name()))
    });
    let hint = "change the file, or publish it once more with `--again`";
    refuse(Kind::DocumentRefused, "reverted-before", reverted, hint)?;
    let running = plan.changes.iter().filter_map(|change| {
        Some(format!("{} has a running rollout of {}", change.name(), state.running(&change.name())?))
    });
    let hint = "use `meridian rollout wait` or `meridian rollout abort`, then plan again";
    refuse(Kind::VersionConflict, "rollout-running", running, hint)
}

fn must_be_as_planned(state: &ClusterState, plan: &Plan, mut moved: Vec<String>) -> Result<(), CommandError> {
    moved.extend(plan.changes.iter().filter_map(|change| {
        let (name, expected) = (change.name(), change.expect_version);
        let version = state.environments.get(&name).map_or(0, |head| head.version);
        (version != expected).then(|| format!("{name} is at version {version}, no longer at {expected}"))
    }));
    let limits = plan.limits.iter().filter(|limit| state.limits.get(&limit.project) != limit.now.as_ref());
    moved.extend(limits.map(|limit| format!("the limit of {} was changed", limit.project)));
    let hint = "the plan is out of date: look at it with `meridian drift`, then plan again";
    refuse(Kind::VersionConflict, "", moved.into_iter(), hint)
}

/// A change by hand after the plan makes a version, so the plan is then out of date.
fn must_keep_changes_by_hand(plan: &Plan) -> Result<(), CommandError> {
    let undone = plan.changes.iter().flat_map(|change| {
        let objects =
            change.changed_by_hand.iter().flatten().filter(|object| !object.is_in(&plan.overrides.over));
        objects.map(move |object| format!("in {}, {object}", change.name()))
    });
    let hint = "make the same change in the file, or undo it with `--over OBJECT`";
    refuse(Kind::VersionConflict, "object-conflict", undone, hint)
}

fn must_be_accepted(Plan { changes, overrides, .. }: &Plan) -> Result<(), CommandError> {
    let refused = changes.iter().filter_map(|change| {
        Some(format!("{} needs `{}`", change.name(), overrides.missing(&change.needs)?))
    });
    if !overrides.has(Accept::Format) && changes.iter().any(|change| change.format_now.is_some()) {
        let hint = "the ending of a file is its format, as in production.statsig.json";
        return refuse(Kind::Failed, "format-change", refused, hint);
    }
    refuse(Kind::DocumentRefused, "unaccepted-change", refused, "`meridian plan` shows why")
}

/// Fails if there is a cause.
fn refuse(
    kind: Kind,
    reason: &str,
    causes: impl Iterator<Item = String>,
    hint: &str,
) -> Result<(), CommandError> {
    match Vec::from_iter(causes).join("; ").as_str() {
        "" => Ok(()),
        causes => Err(CommandError::new(kind, format!("nothing was changed, because {causes}"))
            .reason(reason)
            .hint(hint)),
    }
}

async fn publish(
    client: &Client,
    change: PlannedRelease,
    message: &str,
    overrides: &Overrides,
    output: Output,
) -> Result<(), Exit> {
    let name: EnvironmentName = change
        .name()
        .parse()
        .map_err(|error| CommandError::local(format!("the plan is damaged: {error}")))?;
    let mut message = message.to_owned();
    // The mark also keeps a commit's subject from passing for a change of objects.
    if change.changed_by_hand.is_some() || by_hand::is_change_of_objects(&message) {
        message = format!("{RECONCILED} {message}").trim_end().to_owned();
        message.truncate(message.floor_char_boundary(MAX_MESSAGE_BYTES));
    }
    let PlannedRelease { project, environment, expect_version, format, document, request_id, .. } = change;
    let message = PublishRequest {
        project,
        environment,
        format: Format::from(format).into(),
        document: document.into(),
        expect_version: Some(expect_version),
        message,
        validate_only: false,
        request_id,
    };
    let published = client.publish_with(message, overrides.options()).await.map_err(retry_hint)?;
    output.show(&Change::new(ChangeKind::Publish, &name, published))
}
