//! Makes a plan, by reads and dry runs alone.

use std::collections::BTreeSet;

use bytes::Bytes;
use meridian_client::proto::admin::{Environment, ListKeysRequest, PublishRequest, RolloutPolicy};
use meridian_client::proto::config::Format;
use meridian_client::{Accept, Client, Error, PublishOptions, Published};
use sha2::{Digest as _, Sha256};
use uuid::Uuid;

use super::by_hand::{self, MAX_HISTORY};
use super::cluster::ClusterState;
use super::directory::{ConfigFile, Directory};
use super::id_lists;
use super::overrides::Overrides;
use super::policies::{self, PolicyChanges};
use super::report::{ChangedQuota, OnItsWay, Plan, PlannedRelease, Readers};
use crate::commands::history::{self, unified};
use crate::error::{CommandError, FindingView, Kind};
use crate::format::format_name;
use crate::input;
use crate::output::{Exit, Output};

/// Reports every invalid document, not only the first.
pub(super) async fn make_plan(
    client: &Client,
    directory: Directory,
    message: String,
    overrides: Overrides,
    output: Output,
) -> Result<Plan, Exit> {
    let state = ClusterState::of(client).await?;
    let (rollouts, mut unchanged) = PolicyChanges::of(client, &state, &directory).await?;
    let Directory { configs, lists, limits, .. } = directory;
    let (lists, same) = id_lists::compare(client, &lists).await?;
    let (mut changes, mut on_its_way, mut refused) = (Vec::new(), Vec::new(), None);
    for file in configs {
        let document = input::document(&file.path.to_string_lossy(), file.format)?;
        let head = state.head(&file.environment);
        let (name, digest) = (file.environment.to_string(), digest(&document));
        let has_format = head.format() == Format::from(file.format);
        if let Some(rollout) = state.rolling_out(&name, &digest).filter(|_| has_format) {
            let (project, environment) = file.environment.parts();
            on_its_way.push(OnItsWay {
                project,
                environment,
                rollout,
                changed_by_hand: head.digest != digest,
            });
            continue;
        }
        let is_served = head.digest == digest && has_format;
        // After a restore, clients may hold a lost version until the environment's next publish.
        if is_served && !state.was_restored {
            unchanged += 1;
            continue;
        }
        let policy = rollouts.policy_of(&state, &name).filter(|_| head.version > 0);
        match plan_release(client, &state, file, document, &head, policy, &overrides).await {
            Ok(None) => unchanged += 1,
            Err(problem) if is_served && problem.code == Kind::DocumentRefused => unchanged += 1,
            Ok(Some(change)) => changes.push(id_lists::without_settled_warnings(change, &lists)),
            Err(problem) => {
                if let Some(earlier) = refused.replace(problem) {
                    output.error(&earlier);
                }
            }
        }
    }
    if let Some(problem) = refused {
        return Err(problem.into());
    }
    let (limits, kept) = ChangedQuota::between(&state.limits, limits);
    Ok(Plan {
        cluster_id: state.cluster_id,
        message,
        overrides,
        rollouts,
        on_its_way,
        changes,
        lists,
        limits,
        unchanged: unchanged + same + kept,
    })
}

/// `None` if the publish would make no version.
async fn plan_release(
    client: &Client,
    state: &ClusterState,
    ConfigFile { environment, format, path }: ConfigFile,
    document: Bytes,
    head: &Environment,
    policy: Option<RolloutPolicy>,
    overrides: &Overrides,
) -> Result<Option<PlannedRelease>, CommandError> {
    let path = path.display().to_string();
    let about = |error: Error| CommandError::from(error).about(&path);
    let (project, name) = environment.parts();
    let dry_run = PublishRequest {
        project: project.clone(),
        environment: name.clone(),
        format: Format::from(format).into(),
        document: document.clone(),
        expect_version: Some(head.version),
        validate_only: true,
        ..PublishRequest::default()
    };
    let is_there = state.environments.contains_key(&environment.to_string());
    let options = dry_run_options(state, policy.as_ref(), overrides);
    let mut warnings = match client.publish_with(dry_run, options).await {
        Ok(published) => published.warnings,
        // Nodes validate first, so the document is valid. `apply` creates the environment.
        Err(Error::NotFound { .. }) if !is_there => Vec::new(),
        Err(error) => return Err(about(error)),
    };
    if warnings.iter().any(|finding| finding.rule == Published::UNCHANGED) {
        return Ok(None);
    }
    // The plan may change the policy, so it names the stages itself.
    warnings.retain(|finding| finding.rule != Published::SCHEDULE);
    let needs = warnings.iter().filter_map(|finding| Accept::of_rule(&finding.rule));
    let needs: BTreeSet<_> =
        needs.filter(|accept| policy.is_some() || !accept.is_policy_check()).map(Accept::as_str).collect();
    let keys = match is_there {
        true => {
            let message = ListKeysRequest { project: project.clone(), environment: name.clone() };
            client.keys(message).await.map_err(about)?.len()
        }
        false => 0,
    };
    let (mut before, mut history, mut changed_by_hand) = (Bytes::new(), Vec::new(), None);
    if head.version > 0 {
        before = history::release(client, &environment, head.version).await.map_err(about)?.document;
        history = history::releases(client, &environment, MAX_HISTORY).await.map_err(about)?;
        // A lagging node may lack a kill switch.
        if history.first().map(|newest| newest.version) != Some(head.version) {
            let message = format!("{environment} changed while the plan was made");
            return Err(CommandError::new(Kind::VersionConflict, message).hint("repeat the command"));
        }
        changed_by_hand =
            by_hand::undone_by(client, &environment, &history, format.into(), &document).await?;
    }
    let shown = format!("{environment} version {}", head.version);
    let diff = unified((&shown, &before), (&path, &document));
    let digest = digest(&document);
    let document = String::from_utf8(document.into())
        .map_err(|_| CommandError::local("is not UTF-8, which JSON has to be").about(&path))?;
    Ok(Some(PlannedRelease {
        project,
        environment: name,
        expect_version: head.version,
        format,
        format_now: (head.version > 0 && head.format() != format.into())
            .then(|| format_name(head.format).to_owned()),
        needs: needs.into_iter().map(str::to_owned).collect(),
        stages: policy.as_ref().map(policies::describe),
        waits_for: state.running(&environment.to_string()),
        reverted: state.reverted(&environment.to_string(), &digest, &history),
        changed_by_hand,
        digest,
        document,
        request_id: Uuid::new_v4().to_string(),
        readers: Readers { regions: state.regions.clone(), sdk_keys: keys },
        diff,
        warnings: warnings.into_iter().map(|finding| FindingView::from(finding).text()).collect(),
    }))
}

/// Overrides all that the plan reports instead of failing on it.
fn dry_run_options(
    state: &ClusterState,
    policy: Option<&RolloutPolicy>,
    overrides: &Overrides,
) -> PublishOptions {
    let mut options = PublishOptions::accepting(Accept::ALL);
    options.accept.retain(|accept| *accept != Accept::UnknownEvaluator || overrides.has(*accept));
    (options.reason, options.again, options.replace) = ("plan".to_owned(), true, true);
    if let Some(policy) = policy.filter(|policy| state.policies.contains_key(&policy.name)) {
        options.policy.clone_from(&policy.name);
    }
    options
}

pub(super) fn digest(document: &[u8]) -> String {
    hex::encode(Sha256::digest(document))
}
