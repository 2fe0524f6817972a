//! Applies a plan: first its aborts, then the checks of all else, then policies, environments, limits and deletions.

use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::time::Duration;

use meridian_client::Client;
use meridian_client::proto::admin::{SetLimitRequest, set_limit_request};
use meridian_client::proto::admin_v2::Abort;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::reason;
use serde_json::json;

use super::agreement::Subject;
use super::cluster::ClusterState;
use super::directory::POLICY_FILE;
use super::matched::Part;
use super::overrides::Overrides;
use super::plan::{ChangedQuota, Plan};
use super::policies::ChangedPolicy;
use super::prune::{self, WithoutFile};
use super::release::{PlannedAbort, PlannedRelease};
use super::token::Right;
use super::token::Token;
use super::undone::{Cause, Item, Ledger, is_about_one_write};
use super::wait::Awaited;
use super::work::Work;
use super::{bounds, check, matched, pins, report, wait, writes};
use crate::commands::quota::QuotaOverride;
use crate::commands::rollout::take_back::TakeBack;
use crate::commands::write;
use crate::error::CommandError;
use crate::output::{Exit, Output};
use crate::view::{View, line};

/// What a refused environment does to the others.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OnRefusal {
    Stop,
    Skip,
    /// Like `Skip`, but an environment with a running rollout is applied after that.
    Wait {
        limit: Option<Duration>,
    },
}

pub(super) struct Run<'a> {
    pub(super) client: &'a Client,
    pub(super) token: Token,
    pub(super) output: Output,
    pub(super) on_refusal: OnRefusal,
    /// The plan was approved as it is, so no part of it is planned again.
    pub(super) is_saved: bool,
    /// The environments to delete.
    pub(super) prunes: Vec<String>,
}

pub(super) struct Applier<'a> {
    pub(super) run: Run<'a>,
    pub(super) state: ClusterState,
    pub(super) message: String,
    pub(super) overrides: Overrides,
    pub(super) ledger: Ledger,
    /// What `--wait` waits for.
    pub(super) awaited: Vec<Awaited>,
    /// See [`Plan::reserved`].
    pub(super) reserved: BTreeMap<String, String>,
    /// The policies that differ from their file, and that the token may not set.
    pub(super) skipped_policies: Vec<String>,
    /// Set if stdout failed. That does not stop the changes.
    unwritten: Option<CommandError>,
}

/// The changes that are neither made nor in the ledger.
#[derive(Default)]
struct Rest {
    policies: VecDeque<ChangedPolicy>,
    free: VecDeque<Work>,
    limits: VecDeque<ChangedQuota>,
    waiting: Vec<Work>,
    deletions: VecDeque<WithoutFile>,
}

/// The run ends early. The ledger has the cause.
pub(super) struct Stopped;

/// `invalid` has the files that could not be planned. They stop all but aborts.
pub(super) async fn run(run: Run<'_>, mut plan: Plan, invalid: Ledger) -> Result<(), Exit> {
    let state = ClusterState::of(run.client, &plan.projects).await?;
    state.must_be_cluster(&plan.cluster_id)?;
    let output = run.output;
    plan.left_out.lines().iter().for_each(|line| output.note(line));
    plan.on_its_way.iter().for_each(|release| output.note(&release.text()));
    plan.kept_stops.iter().for_each(|warning| output.note(warning));
    // An earlier run of the same plan may have deleted some.
    plan.without_file.retain(|it| state.environments.contains_key(&it.name()));
    let mut applier = Applier {
        run,
        state,
        message: plan.message.clone(),
        overrides: mem::take(&mut plan.overrides),
        ledger: invalid,
        awaited: Vec::new(),
        reserved: BTreeMap::new(),
        skipped_policies: Vec::new(),
        unwritten: None,
    };
    if !output.is_text() && !plan.left_out.skipped_projects.is_empty() {
        applier
            .show(&line(json!({ "skipped_projects": plan.left_out.skipped_projects }), |_, _| String::new()));
    }
    // A way back must not fail, so no refusal of something else precedes it.
    applier.abort_reverted(&mut plan).await;
    if let Err(error) = applier.prepare(&mut plan).await {
        applier.ledger.fail(Item::default(), error);
    }
    plan.without_file.retain(WithoutFile::is_pruned);
    for unnamed in
        plan.without_file.extract_if(.., |environment| !applier.run.prunes.contains(&environment.name()))
    {
        output.note(&unnamed.text());
    }
    let mut rest = Rest {
        free: Work::take_all(&mut plan)?.into(),
        policies: plan.rollouts.policies.into(),
        limits: plan.limits.into(),
        waiting: Vec::new(),
        deletions: plan.without_file.into(),
    };
    if applier.apply(&mut rest).await.is_err() {
        rest.list_in(&mut applier.ledger);
    } else if !applier.ledger.has_changed && applier.ledger.is_empty() {
        // A saved plan does not know of later stops.
        let why = if !applier.run.is_saved && applier.awaited.is_empty() && plan.kept_stops.is_empty() {
            ": the cluster is as it should be"
        } else {
            ""
        };
        output.note(&format!("nothing to do{why}"));
    }
    applier.ledger.finish(output)?;
    applier.unwritten.map_or(Ok(()), |error| Err(error.into()))
}

impl Applier<'_> {
    /// Prints a change that was made.
    pub(super) fn made(&mut self, view: &impl View) {
        self.ledger.has_changed = true;
        self.show(view);
    }

    pub(super) fn show(&mut self, view: &impl View) {
        if let Err(Exit::Error(error)) = self.run.output.show(view) {
            self.unwritten = Some(error);
        }
    }

    /// Records a failed change. Fails unless the run goes on with the others.
    pub(super) fn failed(&mut self, item: Item, error: CommandError) -> Result<(), Stopped> {
        let goes_on = self.run.on_refusal != OnRefusal::Stop && is_about_one_write(&error);
        self.ledger.fail(item, error);
        if goes_on { Ok(()) } else { Err(Stopped) }
    }

    /// Aborts the rollouts whose changes the files no longer have. A rollout that has ended since the plan needs no
    /// abort, and its document is published as any other.
    async fn abort_reverted(&mut self, plan: &mut Plan) {
        for mut change in mem::take(&mut plan.changes) {
            let running = self.state.running_version(&change.name());
            let is_done = match change.aborts.filter(|abort| Some(abort.version) == running) {
                None => false,
                Some(abort) => self.abort(&mut change, abort).await.unwrap_or_else(|error| {
                    let item =
                        Item::of(&change.project, &change.environment, format!("abort/{}", abort.version));
                    self.ledger.fail(item, error.about(&change.name()));
                    abort.suffices
                }),
            };
            plan.changes.extend((!is_done).then_some(change));
        }
    }

    /// Returns whether the environment now has the file's document.
    async fn abort(
        &mut self,
        change: &mut PlannedRelease,
        planned: PlannedAbort,
    ) -> Result<bool, CommandError> {
        const REASON: &str = "the file no longer has the changes of this rollout";
        let name = change.name();
        let mut abort = Abort::default();
        abort.version = planned.version;
        let mut options = writes::from_source();
        options.reason = match &self.overrides.reason {
            Some(reason) => reason.clone(),
            None if self.message.trim().is_empty() || bounds::check_message(&self.message).is_err() => {
                REASON.to_owned()
            }
            None => self.message.clone(),
        };
        let request = write::request_to(&change.project, &change.environment, What::Abort(abort), options);
        let version = match self.run.client.write(request).await {
            Ok(response) => response.newest_version,
            Err(error) if writes::is_refused_as(&error, &[reason::ROLLOUT_MOVED, reason::NO_ROLLOUT]) => {
                return Ok(false);
            }
            Err(error) => return Err(writes::failed(error)),
        };
        let arrival = TakeBack::of_version(self.run.client, &super::plan::parse(&name)?, version).await;
        let aborted = json!({
            "project": change.project, "environment": change.environment,
            "aborted_version": planned.version, "version": version, "arrival": arrival,
        });
        self.made(&line(aborted, |_, _| {
            format!(
                "aborted the rollout of {name} version {}; all regions get version {version}",
                planned.version
            )
        }));
        arrival.note(self.run.output);
        // After a switch since the plan, the document is out of date.
        if self.state.head(&name).version != change.expect_version {
            return Ok(false);
        }
        change.expect_version = version;
        if planned.suffices {
            self.awaited.push(Awaited { at: super::plan::parse(&name)?, version, is_quiet: false });
        }
        Ok(planned.suffices)
    }

    /// Drops what an earlier run has applied, and checks the plan as a whole.
    async fn prepare(&mut self, plan: &mut Plan) -> Result<(), CommandError> {
        if plan.changes.iter().any(|change| change.aborts.is_some()) || self.ledger.has_changed {
            self.state = ClusterState::of(self.run.client, &self.state.scope).await?;
        }
        let state = &self.state;
        for release in &plan.on_its_way {
            let name = format!("{}/{}", release.project, release.environment);
            self.awaited.push(Awaited {
                at: super::plan::parse(&name)?,
                version: release.version,
                is_quiet: false,
            });
        }
        for applied in plan.changes.extract_if(.., |change| is_applied(state, change)) {
            let name = applied.name();
            let rolling_out = state.rolling_out(&name, &applied.digest).and(state.running_version(&name));
            let version = rolling_out.unwrap_or(state.head(&name).version);
            self.awaited.push(Awaited {
                at: super::plan::parse(&name)?,
                version,
                is_quiet: rolling_out.is_none(),
            });
        }
        // A job that runs again after a failed wait has nothing left to publish, and must not pass for that reason.
        let waits = matches!(self.run.on_refusal, OnRefusal::Wait { .. });
        if waits && plan.changes.is_empty() && self.awaited.is_empty() {
            for file in
                plan.matched.iter().filter(|it| matches!(it.part, Part::File(Subject::Document { .. })))
            {
                let name = format!("{}/{}", file.project, file.environment);
                let version = state.head(&name).version;
                self.awaited.push(Awaited { at: super::plan::parse(&name)?, version, is_quiet: true });
            }
        }
        plan.limits.retain(|limit| state.limits.get(&limit.project) != Some(&limit.directory));
        plan.rollouts.retain_pending(state);
        plan.rollouts.must_know_choices(state)?;
        if !plan.rollouts.policies.is_empty() && !self.run.token.has(Right::ClusterAdmin) {
            self.skipped_policies = plan.rollouts.policies.drain(..).map(|policy| policy.name).collect();
            self.show(&line(json!({ "skipped": POLICY_FILE }), |_, _| {
                format!("skipped {POLICY_FILE}, because only a cluster admin sets policies")
            }));
        }
        let state = &self.state;
        if self.run.is_saved {
            plan.check_bounds(self.run.client, state).await?;
            plan.reserved = prune::reserved(self.run.client, state, plan).await?;
            matched::check(self, plan).await?;
        }
        self.reserved = mem::take(&mut plan.reserved);
        prune::check(self, &plan.without_file)
    }

    async fn apply(&mut self, rest: &mut Rest) -> Result<(), Stopped> {
        if !self.ledger.is_empty() {
            return Err(Stopped);
        }
        self.check(rest).await?;
        while let Some(policy) = rest.policies.pop_front() {
            match policy.apply(self.run.client, self.run.output).await {
                Ok(view) => self.made(&view),
                // Without its policy, a document may reach all regions at once.
                Err(error) => return self.failed(Item::policy(&policy.name), error).and(Err(Stopped)),
            }
        }
        while let Some(mut work) = rest.free.pop_front() {
            let Err(error) = work.apply(self).await else { continue };
            if wait::may_retry(self, &mut work, &error) {
                rest.waiting.push(work);
            } else {
                self.failed(work.item(), error.about(&work.at.to_string()))?;
            }
        }
        while let Some(limit) = rest.limits.pop_front() {
            if let Err(error) = self.set_limit(&limit).await {
                self.failed(Item::limit(&limit.project), error)?;
            }
        }
        if let OnRefusal::Wait { limit } = self.run.on_refusal {
            wait::run(self, mem::take(&mut rest.waiting), limit).await?;
        }
        while let Some(deletion) = rest.deletions.pop_front() {
            // The failed change may be the other half of a rename.
            if self.ledger.has_undone_in(&deletion.project) {
                self.ledger.add(deletion.item(), Vec::new());
                continue;
            }
            match deletion.delete(self, false).await {
                Ok(view) => self.made(&view),
                Err(error) => self.failed(deletion.item(), error)?,
            }
        }
        Ok(())
    }

    /// Moves what is refused into the ledger, and what has to wait into `waiting`.
    async fn check(&mut self, rest: &mut Rest) -> Result<(), Stopped> {
        let waits = matches!(self.run.on_refusal, OnRefusal::Wait { .. });
        let mut is_outdated = false;
        for policy in mem::take(&mut rest.policies) {
            if policy.is_outdated(&self.state) {
                is_outdated = true;
                let problem = check::outdated(format!("policy {} was changed", policy.name));
                self.ledger.add(Item::policy(&policy.name), vec![problem]);
            } else {
                rest.policies.push_back(policy);
            }
        }
        let mut undone_ids = Vec::new();
        for _ in 0..rest.free.len() {
            let Some(mut work) = rest.free.pop_front() else { break };
            let mut problems = match check::problems(self, &mut work).await {
                Ok(problems) => problems,
                Err(error) => {
                    self.failed(work.item(), error)?;
                    continue;
                }
            };
            undone_ids.extend(pins::undone_ids(&work.release, &work.lists).map(str::to_owned));
            let is_busy =
                waits && problems.extract_if(.., |it| it.cause == Cause::RolloutRunning).count() > 0;
            is_outdated |= problems.iter().any(|it| it.cause == Cause::Outdated);
            match (problems.is_empty(), is_busy) {
                (false, _) => self.ledger.add(work.item(), problems),
                (true, true) => rest.waiting.push(work),
                (true, false) => rest.free.push_back(work),
            }
        }
        for name in self.overrides.unused_over(&undone_ids) {
            self.run.output.note(&report::unused_over(&name));
        }
        for limit in mem::take(&mut rest.limits) {
            let mut problems = Vec::from_iter(limit.lacks(&self.run.token).map(check::not_allowed));
            problems.extend(check::reserved(self, &limit.project));
            if self.state.limits.get(&limit.project) != limit.now.as_ref() {
                is_outdated = true;
                problems.push(check::outdated(format!("the limit of {} was changed", limit.project)));
            }
            if problems.is_empty() {
                rest.limits.push_back(limit)
            } else {
                self.ledger.add(Item::limit(&limit.project), problems)
            }
        }
        for _ in 0..rest.deletions.len() {
            let Some(deletion) = rest.deletions.pop_front() else { break };
            match deletion.delete(self, true).await {
                Ok(_) => rest.deletions.push_back(deletion),
                Err(error) if is_about_one_write(&error) => self.ledger.fail(deletion.item(), error),
                Err(error) => self.failed(deletion.item(), error)?,
            }
        }
        let stops = is_outdated || self.run.on_refusal == OnRefusal::Stop && !self.ledger.is_empty();
        if stops { Err(Stopped) } else { Ok(()) }
    }

    async fn set_limit(&mut self, limit: &ChangedQuota) -> Result<(), CommandError> {
        self.state.create_project(self.run.client, &limit.project).await?;
        let target = Some(set_limit_request::Target::Project(limit.project.clone()));
        let message = SetLimitRequest { target, quota: Some(limit.directory), request_id: String::new() };
        self.made(&QuotaOverride::from(self.run.client.set_limit(message).await.map_err(writes::failed)?));
        Ok(())
    }
}

impl Rest {
    fn list_in(self, ledger: &mut Ledger) {
        let policies = self.policies.iter().map(|policy| Item::policy(&policy.name));
        let environments = self.free.iter().chain(&self.waiting).map(Work::item);
        let limits = self.limits.iter().map(|limit| Item::limit(&limit.project));
        let deletions = self.deletions.iter().map(WithoutFile::item);
        policies
            .chain(environments)
            .chain(limits)
            .chain(deletions)
            .for_each(|item| ledger.add(item, Vec::new()));
    }
}

fn is_applied(state: &ClusterState, change: &PlannedRelease) -> bool {
    let name = change.name();
    state.environments.get(&name).is_some_and(|head| {
        let has_document = head.digest == change.digest || state.rolling_out(&name, &change.digest).is_some();
        has_document && head.format == change.format.number() && head.version != change.expect_version
    })
}
