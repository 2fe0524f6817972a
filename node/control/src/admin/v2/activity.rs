//! Searches the releases of a project, newest first. It describes only those that it returns, as `meridian history` does.

use std::cmp::Reverse;
use std::ops::RangeInclusive;

use meridian_flags::description::Values;
use meridian_model::facts::{ChangedId, Origin};
use meridian_model::{EnvironmentRef, Name, Release, Version};
use meridian_proto::admin_v2::HistoryEntry;
use tonic::Status;

use super::changes::Changes;
use super::history::{Budget, MAX_DESCRIPTIONS, entry};
use crate::admin::caller::Caller;

const PAGE_SIZE: usize = 25;

/// For a search that names one version.
const MAX_DESCRIPTIONS_OF_VERSION: usize = 100;

/// Each text is in lower case, and matches if the release's has it as a part.
pub(crate) struct Search {
    pub(crate) environment: Option<Name>,
    pub(crate) version: Option<Version>,
    pub(crate) flag: String,
    pub(crate) author: String,
    pub(crate) message: String,
    pub(crate) times_ms: RangeInclusive<u64>,
    /// Where an earlier page has ended.
    pub(crate) from: Option<Position>,
}

/// The time, the environment and the version of a release, which order all releases of a project.
pub(crate) type Position = (u64, String, Version);

pub(crate) struct Row {
    pub(crate) environment: Name,
    pub(crate) entry: HistoryEntry,
    /// The objects that `entry` describes.
    pub(crate) objects: Vec<ChangedId>,
}

/// A page also ends when it has compared enough documents, so it can be empty and still have a next one.
pub(crate) struct Page {
    pub(crate) rows: Vec<Row>,
    pub(crate) next: Option<Position>,
}

pub(crate) async fn search(caller: &Caller, project: &Name, search: &Search) -> Result<Page, Status> {
    let directory = &caller.view()?.directory;
    let environments = directory.environments_of(project).map(|(at, _)| at).filter(|at| {
        caller.sees_environment(at) && search.environment.as_ref().is_none_or(|name| *name == at.environment)
    });
    let from = search.from.as_ref().map(|(time_ms, name, version)| (*time_ms, name.as_str(), *version));
    let mut releases: Vec<_> = environments
        .flat_map(|at| directory.releases(at, 0..Version::MAX).map(move |release| (at, &**release)))
        .filter(|(at, release)| from.is_none_or(|from| position(at, release) <= from) && search.fits(release))
        .collect();
    releases.sort_unstable_by_key(|(at, release)| Reverse(position(at, release)));

    let mut page = Page { rows: Vec::new(), next: None };
    let mut budget = Budget::default();
    for (at, release) in releases {
        let changes = Changes::of(caller, directory, at, release);
        let listed = match page.rows.len() {
            PAGE_SIZE => Listed::NextPage,
            _ => row(at, &changes, search, &mut budget).await?,
        };
        match listed {
            Listed::Row(row) => page.rows.push(*row),
            Listed::OtherFlags => {}
            Listed::NextPage => {
                page.next = Some((release.time_ms, at.environment.to_string(), release.version));
                break;
            }
        }
    }
    Ok(page)
}

fn position<'a>(at: &'a EnvironmentRef, release: &Release) -> (u64, &'a str, Version) {
    (release.time_ms, at.environment.as_str(), release.version)
}

fn has(text: &str, part: &str) -> bool {
    part.is_empty() || text.to_lowercase().contains(part)
}

impl Search {
    /// Judges all but the flag, which may need a comparison of documents.
    fn fits(&self, release: &Release) -> bool {
        let Release { version, time_ms, author, message, provenance, .. } = release;
        // The lower release of a switch during a rollout stands for both.
        let is_upper_twin = provenance.twin.is_some_and(|twin| twin < *version);
        // The queue is the author of its releases, and names the people in the message.
        let people = if provenance.origin == Some(Origin::Queue) { message } else { author };
        self.version.map_or(!is_upper_twin, |asked| asked == *version)
            && self.times_ms.contains(time_ms)
            && has(people, &self.author)
            && (has(message, &self.message) || has(&provenance.reason, &self.message))
    }
}

enum Listed {
    Row(Box<Row>),
    OtherFlags,
    NextPage,
}

async fn row(
    at: &EnvironmentRef,
    changes: &Changes<'_>,
    search: &Search,
    budget: &mut Budget,
) -> Result<Listed, Status> {
    let release = changes.release;
    let all = match changes.known() {
        None if !budget.take(release) => return Ok(Listed::NextPage),
        None => changes.all().await?.or_else(|| release.provenance.changed.clone()),
        known => known,
    };
    let limit = if search.version.is_some() { MAX_DESCRIPTIONS_OF_VERSION } else { MAX_DESCRIPTIONS };
    let changed = all.iter().flat_map(|all| &all.first).map(|changed| changes.narrowed(changed));
    let objects: Vec<_> = changed.filter(|changed| has(&changed.id, &search.flag)).take(limit).collect();
    if objects.is_empty() && !search.flag.is_empty() {
        return Ok(Listed::OtherFlags);
    }
    let mut entry = entry(release);
    entry.changed_total = all.map(|all| all.total);
    entry.previous_version = changes.old.map_or(0, |old| old.version);
    for changed in &objects {
        entry.descriptions.push(match changes.known_description(&changed.id, Values::Shown) {
            Some(known) => known,
            None if budget.take(release) => changes.description(changed, Values::Shown).await,
            None => return Ok(Listed::NextPage),
        });
    }
    Ok(Listed::Row(Box::new(Row { environment: at.environment.clone(), entry, objects })))
}
