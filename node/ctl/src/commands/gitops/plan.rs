//! Makes a plan, by reads and dry runs alone.

use std::collections::{BTreeMap, BTreeSet};

use meridian_client::Client;
use meridian_client::proto::admin::Quota;
use meridian_client::proto::admin_v2::Mode;
use serde::{Deserialize, Serialize};

use super::agreement::{Agreement, Subject};
use super::bounds;
use super::cluster::ClusterState;
use super::directory::{ConfigFile, Directory, LeftOut, ListFile};
use super::id_lists::{self, Compared, PlannedList};
use super::matched::{Matched, Part};
use super::overrides::Overrides;
use super::pins::{self, OtherPin};
use super::policies::PolicyChanges;
use super::prune::{self, WithoutFile};
use super::release::{self, Candidate, Planned, PlannedRelease, digest};
use super::schemas::{self, PlannedSchemas};
use super::token::{Right, Token};
use super::undone::{Item, Ledger, is_about_one_write};
use crate::commands::rollout::definition::Policy;
use crate::commands::schemas::SchemaText;
use crate::error::{CommandError, Kind};
use crate::input;
use crate::names::EnvironmentName;

/// The JSON form is also the input of `apply --plan`, so it includes the documents.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Plan {
    pub(super) cluster_id: String,
    /// The message for each new release.
    pub(super) message: String,
    #[serde(flatten, skip_deserializing)]
    pub(super) overrides: Overrides,
    pub(super) changes: Vec<PlannedRelease>,
    pub(super) lists: Vec<PlannedList>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) schemas: Vec<PlannedSchemas>,
    /// By environment. They go with its document, because a flag that returns without its schema loses that.
    #[serde(skip)]
    pub(super) equal_schemas: BTreeMap<String, Vec<SchemaText>>,
    pub(super) limits: Vec<ChangedQuota>,
    #[serde(flatten, skip_deserializing)]
    pub(super) rollouts: PolicyChanges,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) on_its_way: Vec<OnItsWay>,
    /// The unchanged files that `apply` sends all the same.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) agreements: Vec<Agreement>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) matched: Vec<Matched>,
    /// By project.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) matched_limits: BTreeMap<String, Quota>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) matched_policies: BTreeMap<String, Policy>,
    /// A warning for each stop that alone keeps an environment from being as its file.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) kept_stops: Vec<String>,
    /// All projects that were compared, also the unchanged ones.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) projects: BTreeSet<String>,
    /// The projects and environments that do not exist yet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) creates: Vec<String>,
    /// They do not count as changes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) without_file: Vec<WithoutFile>,
    /// The deleted projects and environments that have files, each with a sentence for people.
    #[serde(skip_deserializing, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) reserved: BTreeMap<String, String>,
    /// The changes for which the planning token's role is too low, unless it is a reader's.
    #[serde(skip_deserializing, skip_serializing_if = "Vec::is_empty")]
    pub(super) not_allowed: Vec<String>,
    #[serde(skip_deserializing, skip_serializing_if = "Vec::is_empty")]
    pub(super) other_pins: Vec<OtherPin>,
    #[serde(flatten, skip_deserializing)]
    pub(super) left_out: LeftOut,
    /// The number of environments, lists, quotas and policies that match the directory.
    pub(super) unchanged: usize,
}

impl Plan {
    /// Reads each flattened part in a pass of its own. Serde would keep all unknown fields in memory for them, at 30 times
    /// their size.
    pub(super) fn parse(text: &str) -> serde_json::Result<Self> {
        let plan = serde_json::from_str(text)?;
        Ok(Self {
            overrides: serde_json::from_str(text)?,
            rollouts: serde_json::from_str(text)?,
            left_out: serde_json::from_str(text)?,
            ..plan
        })
    }
}

/// An environment whose running rollout has the directory's document.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct OnItsWay {
    pub(super) project: String,
    pub(super) environment: String,
    pub(super) rollout: String,
    /// The version that began the rollout.
    pub(super) version: u64,
    /// Objects were changed in the middle of the rollout, and the file lacks that.
    pub(super) changed_by_hand: bool,
}

/// A project whose quota differs from the directory.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ChangedQuota {
    pub(super) project: String,
    /// `None` if the default quota applies.
    pub(super) now: Option<Quota>,
    pub(super) directory: Quota,
}

/// Goes on after an invalid file, so that all are reported and an abort is still found. The ledger lists them, and
/// the plan must not be applied unless that is empty.
pub(super) async fn make_plan(
    client: &Client,
    token: &Token,
    directory: Directory,
    message: String,
    overrides: Overrides,
) -> Result<(Plan, Ledger), CommandError> {
    let state = ClusterState::of(client, &directory.projects).await?;
    let mut plan = Plan { cluster_id: state.cluster_id.clone(), message, overrides, ..Plan::default() };
    let mut invalid = Ledger::default();
    let mut refuse = |item, error: CommandError| {
        if !is_about_one_write(&error) {
            return Err(error);
        }
        invalid.fail(item, error);
        Ok(())
    };
    match PolicyChanges::of(client, &state, &directory).await {
        Ok((rollouts, unchanged)) => {
            plan.rollouts = rollouts;
            plan.unchanged = unchanged;
        }
        Err(error) => refuse(Item::default(), error)?,
    }
    plan.add_matched_settings(&state, &directory);
    let environments = directory.environments();
    let chosen: BTreeSet<_> = directory.choices.iter().map(|(at, _)| at.to_string()).collect();
    let Directory { configs, lists, schemas, limits, left_out, projects, .. } = directory;
    for file in &lists {
        if let Err(error) = plan.add_list(client, &state, file).await {
            let list = &file.list;
            refuse(Item::of(&list.project, &list.environment, id_lists::pin_id(&list.name)), error)?;
        }
    }
    let item = |at: &EnvironmentName, part: &str| {
        Item::of(at.project.as_str(), at.environment.as_str(), part.to_owned())
    };
    for files in schemas.chunk_by(|a, b| a.environment == b.environment) {
        match schemas::compare(client, files).await {
            Ok(schemas::Compared { differing, equal }) => {
                plan.unchanged += usize::from(differing.is_none());
                plan.schemas.extend(differing);
                plan.equal_schemas.insert(files[0].environment.to_string(), equal);
            }
            Err(error) => refuse(item(&files[0].environment, "schemas"), error)?,
        }
    }
    let mut refused = BTreeSet::new();
    for file in &configs {
        if let Err(error) = plan.add_document(client, &state, file).await {
            refused.insert(file.environment.to_string());
            refuse(item(&file.environment, "document"), error)?;
        }
    }
    // The dry run of a document has checked those of its environment.
    let is_alone =
        |name: &String| !refused.contains(name) && plan.changes.iter().all(|it| it.name() != *name);
    for differing in plan.schemas.iter().filter(|it| is_alone(&it.name())) {
        let at = parse(&differing.name())?;
        if let Err(error) = differing.send(client, &at, Mode::Plan).await {
            refuse(item(&at, "schemas"), error)?;
        }
    }
    plan.unchanged += limits.len();
    plan.limits = ChangedQuota::between(&state.limits, limits);
    plan.unchanged -= plan.limits.len();
    for limit in plan.limits.iter().filter(|limit| !state.projects.contains(&limit.project)) {
        // Only the cluster knows which names are valid, and this call checks the name first.
        if let Err(error) = id_lists::of_environment(client, &format!("{}/live", limit.project)).await {
            refuse(Item::limit(&limit.project), error.about(&format!("{}/project.toml", limit.project)))?;
        }
    }
    if let Err(error) = plan.check_bounds(client, &state).await {
        refuse(Item::default(), error)?;
    }
    plan.left_out = left_out;
    plan.projects = projects;
    plan.without_file = WithoutFile::all(&state, &plan.projects, &environments, &chosen);
    plan.reserved = prune::reserved(client, &state, &plan).await?;
    let new_names = plan.new_projects(&state).into_iter().chain(plan.new_environments(&state));
    plan.creates = new_names.filter(|name| !plan.reserved.contains_key(name)).collect();
    plan.not_allowed = plan.missing_rights(&state, token);
    let stopping = plan.stopping_pins();
    plan.other_pins = state.other_pins(client, &environments, &stopping).await?;
    Ok((plan, invalid))
}

impl Plan {
    pub(super) fn count(&self) -> usize {
        self.changes.len() + self.lists.len() + self.schemas.len() + self.limits.len() + self.rollouts.count()
    }

    pub(super) async fn check_bounds(
        &self,
        client: &Client,
        state: &ClusterState,
    ) -> Result<(), CommandError> {
        if !self.changes.is_empty() || !self.lists.is_empty() {
            bounds::check_message(&self.message)?;
        }
        bounds::check(client, state, self).await
    }

    pub(super) fn new_projects(&self, state: &ClusterState) -> BTreeSet<String> {
        let mut projects = self.changed_projects();
        projects.retain(|project| !state.projects.contains(project));
        projects
    }

    pub(super) fn new_environments(&self, state: &ClusterState) -> BTreeSet<String> {
        let lists = self.lists.iter().map(PlannedList::environment);
        let names = self.changes.iter().map(PlannedRelease::name).chain(lists);
        names.filter(|name| !state.environments.contains_key(name)).collect()
    }

    /// Drops the projects and environments that are not the token's, so that each team's pipeline can apply its part of one plan.
    pub(super) fn keep_projects_of(&mut self, token: &Token) -> Result<(), CommandError> {
        let mut named = self.changed_projects();
        named.extend(self.projects.iter().cloned());
        let others = token.other_projects(named)?;
        self.changes.retain(|it| !others.contains(&it.project));
        self.lists.retain(|it| !others.contains(&it.name().project));
        self.schemas.retain(|it| !others.contains(&it.project));
        self.limits.retain(|it| !others.contains(&it.project));
        self.rollouts.policy_choices.retain(|it| !others.contains(&it.project));
        self.on_its_way.retain(|it| !others.contains(&it.project));
        self.agreements.retain(|it| !others.contains(&it.project));
        self.matched.retain(|it| !others.contains(&it.project));
        self.matched_limits.retain(|project, _| !others.contains(project));
        self.without_file.retain(|it| !others.contains(&it.project));
        self.left_out.skipped_projects.extend(others);
        let skipped = &mut self.left_out.skipped_in_projects;
        let mut keeps = |project: &str, name: &str| token.keeps(format!("{project}/{name}"), skipped);
        self.changes.retain(|it| keeps(&it.project, &it.environment));
        self.lists.retain(|it| keeps(&it.name().project, &it.name().environment));
        self.schemas.retain(|it| keeps(&it.project, &it.environment));
        self.limits.retain(|it| keeps(&it.project, super::directory::PROJECT_FILE));
        self.rollouts.policy_choices.retain(|it| keeps(&it.project, &it.environment));
        self.on_its_way.retain(|it| keeps(&it.project, &it.environment));
        self.agreements.retain(|it| keeps(&it.project, &it.environment));
        self.matched.retain(|it| keeps(&it.project, &it.environment));
        self.matched_limits.retain(|project, _| keeps(project, super::directory::PROJECT_FILE));
        self.without_file.retain(|it| keeps(&it.project, &it.environment));
        Ok(())
    }

    /// The names in `--over` that lift nothing.
    pub(super) fn unused_over(&self) -> Vec<String> {
        self.overrides
            .unused_over(&pins::undone_ids(&self.changes, &self.lists).map(str::to_owned).collect::<Vec<_>>())
    }

    async fn add_list(
        &mut self,
        client: &Client,
        state: &ClusterState,
        file: &ListFile,
    ) -> Result<(), CommandError> {
        let name = file.environment();
        match id_lists::compare(client, state, file, &self.overrides).await? {
            Compared::Kept => self.unchanged += 1,
            Compared::Different(mut list) => {
                list.skips_stages =
                    self.rollouts.policy_of(state, &name).is_some_and(|(_, it)| !it.stages.is_empty());
                self.lists.push(*list);
            }
            Compared::Equal { checksum } => {
                self.unchanged += 1;
                self.agree(
                    state,
                    &name,
                    Subject::List { list: file.list.name.clone(), checksum: checksum.to_string() },
                );
            }
        }
        Ok(())
    }

    async fn add_document(
        &mut self,
        client: &Client,
        state: &ClusterState,
        file: &ConfigFile,
    ) -> Result<(), CommandError> {
        let path = file.path.to_string_lossy();
        let document = input::document(&path, file.format)?;
        let name = file.environment.to_string();
        let head = state.head(&name);
        let digest = digest(&document);
        let has_format = head.format == file.format.number();
        let is_newest = head.digest == digest && has_format;
        let agreed = |document| Subject::Document { version: head.version, document };
        if has_format
            && let Some(rollout) = state.rolling_out(&name, &digest)
            && let Some(version) = state.running_version(&name)
        {
            let (project, environment) = file.environment.parts();
            self.on_its_way.push(OnItsWay {
                project,
                environment,
                rollout,
                version,
                changed_by_hand: !is_newest,
            });
            if is_newest {
                self.agree(state, &name, agreed(None));
            } else {
                self.add_matched(&name, Part::File(agreed(None)));
            }
            return Ok(());
        }
        let mut planned = Planned::Unchanged { stops: Vec::new() };
        // After a restore, clients may hold a lost version until the environment's next publish.
        if !is_newest || state.was_restored {
            let candidate = Candidate {
                at: &file.environment,
                format: file.format,
                document: document.clone(),
                path: &path,
                lists: self
                    .lists
                    .iter()
                    .filter(|list| list.environment() == name)
                    .map(PlannedList::id)
                    .collect(),
                schemas: self
                    .schemas
                    .iter()
                    .filter(|it| it.name() == name)
                    .flat_map(|it| it.schemas.clone())
                    .chain(self.equal_schemas.get(&name).cloned().unwrap_or_default())
                    .collect(),
            };
            let policy = self.rollouts.policy_of(state, &name);
            match release::plan(client, state, candidate, policy, &self.overrides).await {
                Err(problem) if is_newest && problem.code == Kind::DocumentRefused => {}
                result => planned = result?,
            }
        }
        let change = match planned {
            Planned::Release(change) => *change,
            Planned::Unchanged { stops } => {
                self.unchanged += 1;
                let document = (!stops.is_empty()).then(|| String::from_utf8_lossy(&document).into_owned());
                self.agree(state, &name, agreed(document));
                self.kept_stops.extend(stops);
                return Ok(());
            }
        };
        self.changes.push(change);
        Ok(())
    }

    /// The changed policies must be in the plan already.
    fn add_matched_settings(&mut self, state: &ClusterState, directory: &Directory) {
        for (at, policy) in &directory.choices {
            let name = at.to_string();
            if state.choice(&name) == policy {
                self.add_matched(&name, Part::Choice { policy: policy.clone() });
            }
        }
        for (project, quota) in &directory.limits {
            if state.limits.get(project) == Some(quota) {
                self.matched_limits.insert(project.clone(), *quota);
            }
        }
        for name in directory.policies.keys() {
            let is_changed = self.rollouts.policies.iter().any(|policy| policy.name == *name);
            if !is_changed && let Some(policy) = state.policies.get(name) {
                self.matched_policies.insert(name.clone(), policy.clone());
            }
        }
    }

    fn add_matched(&mut self, name: &str, part: Part) {
        if let Some((project, environment)) = name.split_once('/') {
            self.matched.push(Matched {
                project: project.to_owned(),
                environment: environment.to_owned(),
                part,
            });
        }
    }

    fn agree(&mut self, state: &ClusterState, name: &str, on: Subject) {
        self.add_matched(name, Part::File(on.clone()));
        if state.needs_agreement(name)
            && let Some((project, environment)) = name.split_once('/')
        {
            self.agreements.push(Agreement {
                project: project.to_owned(),
                environment: environment.to_owned(),
                on,
            });
        }
    }

    fn changed_projects(&self) -> BTreeSet<String> {
        let projects = self.changes.iter().map(|it| &it.project);
        let projects = projects.chain(self.lists.iter().map(|it| &it.name().project));
        let projects = projects.chain(self.limits.iter().map(|it| &it.project));
        projects.chain(self.rollouts.policy_choices.iter().map(|it| &it.project)).cloned().collect()
    }

    /// A reader's token only ever plans, so it lacks nothing.
    fn missing_rights(&self, state: &ClusterState, token: &Token) -> Vec<String> {
        if !token.has(Right::Publisher) {
            return Vec::new();
        }
        let created = self.new_environments(state);
        let created = created.iter().filter_map(|name| state.lacks_to_create(token, name));
        let chosen = self.rollouts.policy_choices.iter().filter_map(|choice| choice.lacks(token));
        created.chain(chosen).chain(self.limits.iter().filter_map(|limit| limit.lacks(token))).collect()
    }

    /// Each as its environment and its id.
    fn stopping_pins(&self) -> BTreeSet<(String, String)> {
        let of_documents = self.changes.iter().map(|it| (it.name(), &it.undoes.pins));
        let all = of_documents.chain(self.lists.iter().map(|it| (it.environment(), &it.pins)));
        all.flat_map(|(name, pins)| pins.iter().map(move |pin| (name.clone(), pin.id.clone()))).collect()
    }
}

/// Parses the name of an environment in a plan.
pub(super) fn parse(name: &str) -> Result<EnvironmentName, CommandError> {
    name.parse().map_err(|error| CommandError::local(format!("the plan is damaged: {error}")))
}

impl ChangedQuota {
    /// The quotas that differ from the directory.
    pub(super) fn between(cluster: &BTreeMap<String, Quota>, limits: Vec<(String, Quota)>) -> Vec<Self> {
        let changed = limits.into_iter().filter_map(|(project, directory)| {
            let now = cluster.get(&project).copied();
            (now != Some(directory)).then_some(Self { project, now, directory })
        });
        changed.collect()
    }

    pub(super) fn lacks(&self, token: &Token) -> Option<String> {
        token.lacks(Right::ClusterAdmin, &format!("setting the limit of {}", self.project))
    }
}
