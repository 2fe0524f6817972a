//! Plans the release of one document, by reads and dry runs alone.

use std::collections::BTreeSet;

use bytes::Bytes;
use meridian_api::views::format_name;
use meridian_client::proto::admin::ListKeysRequest;
use meridian_client::proto::admin_v2::options::Pace;
use meridian_client::proto::admin_v2::{Effect, Mode, PinEffect, Remedy, WriteResponse};
use meridian_client::proto::rule;
use meridian_client::{Accept, Client, Error};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use uuid::Uuid;

use super::cluster::ClusterState;
use super::diff::unified;
use super::overrides::Overrides;
use super::pins::Stop;
use super::{policies, writes};
use crate::commands::rollout::definition::Policy;
use crate::commands::schemas::SchemaText;
use crate::commands::{history, write};
use crate::error::{CommandError, Kind};
use crate::findings;
use crate::format::DocumentFormat;
use crate::names::EnvironmentName;
use crate::text::clean;

/// An environment that differs from the directory.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct PlannedRelease {
    pub(super) project: String,
    pub(super) environment: String,
    /// The newest version at planning time, or 0. The release is published only on top of it.
    pub(super) expect_version: u64,
    #[serde(with = "crate::format")]
    pub(super) format: DocumentFormat,
    /// The current format, if it changes.
    pub(super) format_now: Option<String>,
    /// The values of `--accept` that this change needs.
    pub(super) needs: Vec<String>,
    /// The policy that the release follows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) stages: Option<String>,
    /// The rollout that has to end first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) waits_for: Option<String>,
    /// The running rollout of an earlier `apply`, if the document has none of its changes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) aborts: Option<PlannedAbort>,
    #[serde(flatten)]
    pub(super) undoes: Undoes,
    /// SHA-256 of the document.
    pub(super) digest: String,
    pub(super) document: String,
    /// Makes a repeated `apply` publish only once.
    pub(super) request_id: String,
    /// Those that have files. The document may match only these.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) schemas: Vec<SchemaText>,
    pub(super) readers: Readers,
    /// Of the changed objects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) descriptions: Vec<String>,
    /// Unified; empty where only the layout or the order of keys differ, or nothing but the format.
    pub(super) diff: String,
    pub(super) warnings: Vec<String>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct PlannedAbort {
    pub(super) version: u64,
    /// The abort brings this document back, so no release follows.
    pub(super) suffices: bool,
}

/// The changes that a document would undo.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Undoes {
    /// Why this document, or a part of it, was taken away before.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) reverted: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) pins: Vec<Stop>,
}

/// The reach of a release.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Readers {
    pub(super) regions: Vec<String>,
    pub(super) sdk_keys: usize,
}

/// The document of a file.
pub(super) struct Candidate<'a> {
    pub(super) at: &'a EnvironmentName,
    pub(super) format: DocumentFormat,
    pub(super) document: Bytes,
    pub(super) path: &'a str,
    /// The ids of the lists that `apply` writes before it.
    pub(super) lists: Vec<String>,
    pub(super) schemas: Vec<SchemaText>,
}

pub(super) enum Planned {
    Release(Box<PlannedRelease>),
    /// The write would make no version. Each pin that keeps a flag from being as in the file has a warning.
    Unchanged {
        stops: Vec<String>,
    },
}

/// The cluster's answer about a candidate.
#[derive(Default)]
pub(super) struct DryRun {
    response: WriteResponse,
    /// The pins that refuse the file, or would without `--over`.
    pub(super) stops: Vec<Stop>,
    /// The stops and the edits that the file lacks, and that stay.
    pub(super) kept: Vec<Stop>,
    /// The log refuses these very bytes without `--again`.
    is_reverted: bool,
}

impl PlannedRelease {
    pub(super) fn name(&self) -> String {
        format!("{}/{}", self.project, self.environment)
    }

    pub(super) fn candidate<'a>(&self, at: &'a EnvironmentName, lists: Vec<String>) -> Candidate<'a> {
        Candidate {
            at,
            format: self.format,
            document: self.document.clone().into(),
            path: "the file",
            lists,
            schemas: self.schemas.clone(),
        }
    }
}

impl DryRun {
    pub(super) fn changes_nothing(&self) -> bool {
        self.response.effect() == Effect::Unchanged
    }

    pub(super) fn reverts_rollout(&self) -> bool {
        self.response.reverts_rollout > 0
    }

    pub(super) fn keeps_edits(&self) -> bool {
        self.kept.iter().any(|pin| !pin.is_kill_switch)
    }

    /// Whether the file has off what each stop keeps off. The two can still differ in their form.
    pub(super) fn agrees_with_stops(&self) -> bool {
        let mut kept = self.response.pins.iter().filter(|met| met.effect() == PinEffect::Kept);
        kept.all(|met| {
            met.pin.as_ref().is_some_and(|pin| pin.gives.is_empty() || met.is_off && pin.gives == "false")
        })
    }

    /// The values of `--accept` that the write needs.
    pub(super) fn needs(&self, has_policy: bool) -> Vec<String> {
        let needs = self.response.warnings.iter().filter_map(|finding| Accept::of_rule(&finding.rule));
        let needs = needs.filter(|accept| has_policy || !accept.is_ordinary_work());
        needs.map(Accept::as_str).collect::<BTreeSet<_>>().into_iter().map(str::to_owned).collect()
    }
}

impl Undoes {
    /// Why the document was taken away, unless a pin says that.
    pub(super) fn unpinned_revert(&self) -> Option<&String> {
        if self.pins.iter().any(|pin| pin.taken_back) { None } else { self.reverted.as_ref() }
    }

    pub(super) fn of(state: &ClusterState, candidate: &Candidate<'_>, dry_run: &DryRun) -> Self {
        let taken_back = dry_run.stops.iter().find(|pin| pin.taken_back);
        let reverted = if dry_run.is_reverted {
            state
                .reverted(&candidate.at.to_string(), &digest(&candidate.document))
                .or(Some("reverted".to_owned()))
        } else {
            taken_back.map(|pin| format!("rolled back in part: {}", pin.text))
        };
        Self { reverted, pins: dry_run.stops.clone() }
    }
}

/// `policy` is that of the environment after the plan.
pub(super) async fn plan(
    client: &Client,
    state: &ClusterState,
    candidate: Candidate<'_>,
    policy: Option<(String, Policy)>,
    overrides: &Overrides,
) -> Result<Planned, CommandError> {
    let Candidate { at, format, path, .. } = candidate;
    let about = |error: Error| writes::failed(error).about(path);
    let name = at.to_string();
    let (project, environment) = at.parts();
    let head = state.head(&name);
    let policy = if head.version > 0 { policy } else { None };
    let dry_run =
        dry_run(client, state, &candidate, policy.as_ref().map(|(name, _)| &**name), overrides).await;
    let dry_run = dry_run.map_err(|error| {
        about(error)
            .hint_if_not_json(format, &format!("name it {environment}.text or {environment}.text.jsonc"))
    })?;
    let response = &dry_run.response;
    let aborts = dry_run
        .reverts_rollout()
        .then_some(PlannedAbort { version: response.reverts_rollout, suffices: response.abort_suffices });
    if response.effect() == Effect::Unchanged && aborts.is_none() && dry_run.stops.is_empty() {
        let kept = response.warnings.iter().filter(|it| it.rule == rule::PIN_KEPT);
        let stops = kept.map(|finding| format!("{at}: {}", findings::line(&finding.clone().into())));
        return Ok(Planned::Unchanged { stops: stops.collect() });
    }
    let mut sdk_keys = 0;
    if state.environments.contains_key(&name) {
        let message = ListKeysRequest { project: project.clone(), environment: environment.clone() };
        sdk_keys = client.keys(message).await.map_err(about)?.len();
    }
    let mut before = Bytes::new();
    if head.version > 0 {
        before = history::release(client, at, head.version).await.map_err(about)?.document;
        let history = history::releases(client, at, 1).await.map_err(about)?;
        // A lagging node may lack a kill switch.
        if history.first().map(|newest| newest.version) != Some(head.version) {
            let message = format!("{at} changed while the plan was made");
            return Err(CommandError::new(Kind::VersionConflict, message).hint("repeat the command"));
        }
    }
    let is_abort_alone = aborts.is_some_and(|abort| abort.suffices);
    let undoes = if is_abort_alone { Undoes::default() } else { Undoes::of(state, &candidate, &dry_run) };
    let shown = format!("{at} version {}", head.version);
    let kept: BTreeSet<_> = dry_run.kept.iter().map(|pin| clean(&pin.id)).collect();
    let stays = if dry_run.keeps_edits() { "the pinned changes stay" } else { "stopped" };
    let file = match &Vec::from_iter(kept)[..] {
        [] => path.to_owned(),
        ids => format!("{path} ({stays} whatever these lines say: {})", ids.join(", ")),
    };
    Ok(Planned::Release(Box::new(PlannedRelease {
        project,
        environment,
        expect_version: head.version,
        format,
        format_now: (head.version > 0 && head.format != format.number())
            .then(|| format_name(head.format).to_owned()),
        needs: dry_run.needs(policy.is_some()),
        stages: if is_abort_alone {
            None
        } else {
            policy.as_ref().map(|(name, it)| policies::describe(name, it))
        },
        waits_for: if aborts.is_none() { state.running(&name) } else { None },
        aborts,
        undoes,
        digest: digest(&candidate.document),
        descriptions: response.descriptions.clone(),
        diff: unified(Some(format), (&shown, &before), (&file, &candidate.document)),
        document: String::from_utf8(candidate.document.into())
            .map_err(|_| CommandError::local("is not UTF-8").about(path))?,
        request_id: Uuid::new_v4().to_string(),
        schemas: candidate.schemas,
        readers: Readers { regions: state.regions.clone(), sdk_keys },
        warnings: response.warnings.iter().map(|finding| findings::line(&finding.clone().into())).collect(),
    })))
}

/// Accepts all findings, because the plan reports them instead of failing on them.
pub(super) async fn dry_run(
    client: &Client,
    state: &ClusterState,
    candidate: &Candidate<'_>,
    policy: Option<&str>,
    overrides: &Overrides,
) -> Result<DryRun, Error> {
    let name = candidate.at.to_string();
    let (project, environment) = candidate.at.parts();
    let mut over = Vec::new();
    if overrides.has_over() {
        let pins = state.pins(client, &name).await?.into_iter().filter(|pin| pin.gives.is_empty());
        over.extend(pins.map(|pin| pin.id).filter(|id| overrides.is_over(id)).collect::<BTreeSet<_>>());
    }
    let mut options = writes::from_source();
    options.set_mode(Mode::Objections);
    options.expect_version = Some(state.head(&name).version);
    options.reason = "plan".to_owned();
    options.keep_pins = overrides.keep_pins;
    options.over = over;
    options.with_descriptions = true;
    options.schemas = candidate.schemas.iter().cloned().map(Into::into).collect();
    options.allow_new_environment = !state.environments.contains_key(&name);
    let accepted =
        Accept::ALL.iter().filter(|accept| **accept != Accept::UnknownEvaluator || overrides.has(**accept));
    options.accept = accepted.map(|accept| accept.as_str().to_owned()).collect();
    let known = policy.filter(|name| state.policies.contains_key(*name));
    options.pace = known.map(|name| Pace::Policy(name.to_owned()));
    let what = write::document(candidate.format, candidate.document.clone());
    let mut response = client.write(write::request_to(&project, &environment, what, options)).await?;
    // The same plan writes these lists first. A finding about a missing list has only the path of the condition.
    for id in &candidate.lists {
        let quoted = format!("{:?}", id.trim_start_matches("list/"));
        response.warnings.retain(|it| match it.rule.as_str() {
            rule::STATSIG_UNKNOWN_ID_LIST => !it.message.contains(&quoted),
            _ => it.path != *id,
        });
    }
    let mut stops = Stop::all_of(&response, PinEffect::Stops);
    stops.extend(
        Stop::all_of(&response, PinEffect::Undone).into_iter().filter(|pin| overrides.is_over(&pin.id)),
    );
    // The objection of a pin offers to correct the file too.
    let is_reverted = response.objections.iter().any(|objection| objection.remedies().eq([Remedy::Again]));
    Ok(DryRun { kept: Stop::all_of(&response, PinEffect::Kept), stops, response, is_reverted })
}

pub(super) fn digest(document: &[u8]) -> String {
    hex::encode(Sha256::digest(document))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(crate) fn release(environment: &str, expect_version: u64) -> PlannedRelease {
        PlannedRelease {
            project: "shop".into(),
            environment: environment.into(),
            expect_version,
            format: DocumentFormat::Json,
            format_now: None,
            needs: Vec::new(),
            stages: None,
            waits_for: None,
            aborts: None,
            undoes: Undoes::default(),
            digest: "9f86".into(),
            document: "[ ]".into(),
            request_id: "r".into(),
            schemas: Vec::new(),
            readers: Readers { regions: vec!["a".into(), "b".into()], sdk_keys: 1 },
            descriptions: Vec::new(),
            diff: String::new(),
            warnings: vec!["warning: $: odd".into()],
        }
    }
}
