//! `meridian drift`: what was changed outside the directory.

use std::collections::BTreeSet;
use std::io::{self, Write};

use meridian_api::views::Release;
use meridian_client::proto::bounds::MAX_RELEASES;
use meridian_client::proto::config;
use meridian_client::{Client, Error};
use serde::{Serialize, Serializer};

use super::DriftArgs;
use super::cluster::ClusterState;
use super::directory::{ConfigFile, LeftOut};
use super::id_lists::{self, Compared};
use super::overrides::Overrides;
use super::pins::{OtherPin, Stop};
use super::plan::ChangedQuota;
use super::policies::PolicyChanges;
use super::prune::WithoutFile;
use super::release::{self, Candidate, DryRun, Undoes, digest};
use super::schemas::{self, PlannedSchemas};
use crate::commands::history;
use crate::commands::id_lists::difference::Summary;
use crate::error::CommandError;
use crate::format::DocumentFormat;
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::text::clean;
use crate::view::View;
use crate::{exit, input};

pub(crate) async fn drift(client: &Client, args: DriftArgs, output: Output) -> Result<(), Exit> {
    let (_, directory) = super::read(client, &args.configs.directory, super::Purpose::Compare).await?;
    let state = ClusterState::of(client, &directory.projects).await?;
    let (rollouts, unchanged) = PolicyChanges::of(client, &state, &directory).await?;
    let mut drift = Drift { rollouts, unchanged, ..Drift::default() };
    let mut overrides = Overrides::default();
    overrides.keep_pins = args.keep_pins;
    let mut stopping = BTreeSet::new();
    for file in &directory.configs {
        let Some(drifted) = Drifted::of(client, &state, file, &overrides).await? else { continue };
        stopping.extend(drifted.undoes.pins.iter().map(|pin| (file.environment.to_string(), pin.id.clone())));
        drift.environments.push(drifted);
    }
    for file in &directory.lists {
        let Compared::Different(list) = id_lists::compare(client, &state, file, &overrides).await? else {
            continue;
        };
        stopping.extend(list.pins.iter().map(|pin| (file.environment(), pin.id.clone())));
        drift.lists.push(DriftedList { summary: list.difference.summary, pins: list.pins });
    }
    for files in directory.schemas.chunk_by(|a, b| a.environment == b.environment) {
        match schemas::compare(client, files).await?.differing {
            Some(differing) => drift.schemas.push(differing),
            None => drift.unchanged += 1,
        }
    }
    let environments = directory.environments();
    let chosen = directory.choices.iter().map(|(environment, _)| environment.to_string()).collect();
    drift.without_file = WithoutFile::all(&state, &directory.projects, &environments, &chosen);
    drift.other_pins = state.other_pins(client, &environments, &stopping).await?;
    drift.unchanged += directory.configs.len() + directory.lists.len() + directory.limits.len();
    drift.limits = ChangedQuota::between(&state.limits, directory.limits);
    drift.unchanged -= drift.environments.len() + drift.lists.len() + drift.limits.len();
    drift.left_out = directory.left_out;
    output.show(&drift)?;
    if drift.count() == 0 { Ok(()) } else { Err(Exit::Code(exit::DIFFERENT)) }
}

#[derive(Default, Serialize)]
struct Drift {
    environments: Vec<Drifted>,
    lists: Vec<DriftedList>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    schemas: Vec<PlannedSchemas>,
    limits: Vec<ChangedQuota>,
    #[serde(flatten)]
    rollouts: PolicyChanges,
    /// They do not count as drift, because an environment may be managed by hand.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    without_file: Vec<WithoutFile>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    other_pins: Vec<OtherPin>,
    #[serde(flatten)]
    left_out: LeftOut,
    unchanged: usize,
}

#[derive(Serialize)]
struct Drifted {
    project: String,
    environment: String,
    #[serde(rename = "directory_version")]
    published: Published,
    /// The later releases, newest first.
    since: Vec<Release>,
    #[serde(flatten)]
    undoes: Undoes,
}

/// Where the history has the directory's document. JSON has the version, or `null`.
#[derive(PartialEq)]
enum Published {
    /// The newest version that matches the directory.
    AsVersion(u64),
    /// No version matches, but the newest is the directory's document with the stops in force.
    WithStops,
    /// The same with edits by hand.
    WithEdits,
    Never,
}

impl Serialize for Published {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::AsVersion(version) => serializer.serialize_u64(*version),
            Self::WithStops | Self::WithEdits | Self::Never => serializer.serialize_none(),
        }
    }
}

#[derive(Serialize)]
struct DriftedList {
    #[serde(flatten)]
    summary: Summary,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pins: Vec<Stop>,
}

impl Drift {
    fn count(&self) -> usize {
        self.environments.len()
            + self.lists.len()
            + self.schemas.len()
            + self.limits.len()
            + self.rollouts.count()
    }
}

impl Drifted {
    /// `None` if the file has the newest document.
    async fn of(
        client: &Client,
        state: &ClusterState,
        file: &ConfigFile,
        overrides: &Overrides,
    ) -> Result<Option<Self>, CommandError> {
        let ConfigFile { environment: at, format, path } = file;
        let path = path.to_string_lossy();
        let candidate = Candidate {
            at,
            format: *format,
            document: input::document(&path, *format)?,
            path: &path,
            lists: Vec::new(),
            schemas: Vec::new(),
        };
        let name = at.to_string();
        let digest = digest(&candidate.document);
        let head = state.head(&name);
        if head.digest == digest && head.format == format.number() {
            return Ok(None);
        }
        let history = match history::releases(client, at, MAX_RELEASES as u32).await {
            Err(Error::NotFound { .. }) => Vec::new(),
            history => history?,
        };
        let mut dry_run = DryRun::default();
        if state.has_source(&name) || state.has_pins(&name) {
            match release::dry_run(client, state, &candidate, None, overrides).await {
                Ok(answer) => dry_run = answer,
                // An invalid file differs too. `plan` reports its faults.
                Err(Error::Refused { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        if overrides.keep_pins {
            dry_run.kept.retain(|pin| pin.is_kill_switch);
        }
        let is_applied = dry_run.changes_nothing() && dry_run.stops.is_empty();
        let merged = if !is_applied || dry_run.kept.is_empty() {
            Published::Never
        } else if dry_run.keeps_edits() {
            Published::WithEdits
        } else {
            Published::WithStops
        };
        if is_applied
            && dry_run.agrees_with_stops()
            && (merged == Published::WithStops || overrides.keep_pins)
        {
            return Ok(None);
        }
        dry_run.stops.append(&mut dry_run.kept);
        let undoes = Undoes::of(state, &candidate, &dry_run);
        let mut drifted = Self { undoes, ..Self::new(at, &digest, *format, history) };
        if drifted.published == Published::Never {
            drifted.published = merged;
        }
        Ok(Some(drifted))
    }

    /// Finds the directory's document in a history that is sorted newest first.
    fn new(
        named: &EnvironmentName,
        digest: &str,
        format: DocumentFormat,
        history: Vec<config::Release>,
    ) -> Self {
        let place =
            history.iter().position(|release| release.digest == digest && release.format == format.number());
        let published = place.map_or(Published::Never, |place| Published::AsVersion(history[place].version));
        let since = history.into_iter().take(place.unwrap_or(0)).map(Release::from).collect();
        let (project, environment) = named.parts();
        Self { project, environment, published, since, undoes: Undoes::default() }
    }
}

impl View for Drift {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        self.left_out.lines().iter().try_for_each(|line| writeln!(to, "{line}"))?;
        for Drifted { project, environment, published, since, undoes, .. } in &self.environments {
            match published {
                Published::WithStops => {
                    writeln!(to, "{project}/{environment}: only stopped flags differ from the directory")?
                }
                Published::WithEdits => {
                    writeln!(to, "{project}/{environment}: only these changes differ from the directory")?
                }
                Published::Never => {
                    writeln!(to, "{project}/{environment}: what the directory has was never published")?
                }
                Published::AsVersion(version) => {
                    writeln!(to, "{project}/{environment}: the directory has version {version}; since then")?;
                }
            }
            since.iter().try_for_each(|release| writeln!(to, "  {}", history::line(release, now_ms)))?;
            if let Some(why) = undoes.unpinned_revert() {
                writeln!(to, "  the directory's document was {}", clean(why))?;
            }
            Stop::lines(&undoes.pins, now_ms).try_for_each(|(line, _)| writeln!(to, "  {line}"))?;
        }
        for limit in &self.limits {
            writeln!(to, "{}", limit.text())?;
        }
        for DriftedList { summary, pins } in &self.lists {
            writeln!(to, "{summary}")?;
            Stop::lines(pins, now_ms).try_for_each(|(line, _)| writeln!(to, "  {line}"))?;
        }
        self.schemas.iter().try_for_each(|it| it.text(to))?;
        self.rollouts.text(to)?;
        self.without_file.iter().try_for_each(|it| writeln!(to, "{}", it.text()))?;
        OtherPin::write_all(&self.other_pins, now_ms, to)?;
        writeln!(to, "{} changed, {} as they should be", self.count(), self.unchanged)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_client::proto::admin::Quota;

    use super::*;
    use crate::view::golden::{NOW_MS, check};

    fn quota(requests_per_second: u32) -> Quota {
        Quota { requests_per_second: requests_per_second.into(), burst: 9 }
    }

    #[test]
    fn drift_lists_later_releases() {
        let release = |version, digest: &str| config::Release {
            version,
            digest: digest.into(),
            format: config::Format::Json.into(),
            size_bytes: 2,
            author: "ann".into(),
            message: "by hand".into(),
            time_ms: NOW_MS - 5_000,
            rollback_of: 0,
        };
        let history = || vec![release(3, "cc"), release(2, "bb"), release(1, "aa"), release(0, "bb")];
        let drifted =
            |name: &str, digest, format| Drifted::new(&name.parse().unwrap(), digest, format, history());
        let drift = Drift {
            environments: vec![
                drifted("shop/live", "bb", DocumentFormat::Json),
                drifted("shop/test", "cc", DocumentFormat::Flagd),
            ],
            limits: vec![ChangedQuota { project: "shop".into(), now: Some(quota(6)), directory: quota(5) }],
            unchanged: 1,
            ..Drift::default()
        };
        check(
            &drift,
            "shop/live: the directory has version 2; since then\n  \
               version 3 (json, 2 B, cc), published 2024-10-03 23:59:55 UTC (5s ago) by ann: by hand\n\
             shop/test: what the directory has was never published\n\
             limit of shop: 5 requests a second, bursts of 9, on each node; now 6 requests a second, bursts of 9, on each node\n\
             3 changed, 1 as they should be\n",
            r#"{"environments":[{"project":"shop","environment":"live","directory_version":2,"since":[{"version":3,"digest":"cc","format":"json","size_bytes":2,"author":"ann","message":"by hand","time_ms":1727999995000,"rollback_of":0}]},{"project":"shop","environment":"test","directory_version":null,"since":[]}],"lists":[],"limits":[{"project":"shop","now":{"requests_per_second":6.0,"burst":9},"directory":{"requests_per_second":5.0,"burst":9}}],"unchanged":1}"#,
        );
    }
}
