//! Parses and validates a scenario: regions, links, load, faults, applications and requirements.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use crate::fault::{Class, Expectation, Target};
use crate::network::Quality;
use crate::recording::Requirements;

mod application;
mod document;
mod faults;
mod load;
mod random;
mod settings;
mod stops;

pub(crate) use application::{Application, CommandLine};
use document::DocumentFile;
pub(crate) use document::{COUNTER, Document};
pub(crate) use load::Feed;
use random::RandomFaults;
pub(crate) use settings::Settings;
pub(crate) use stops::{ON_CALL, Sdk, Stops};

/// Each keeps up to 2 MiB of output, and may have an environment of its own.
const MAX_APPLICATIONS: usize = 32;

/// All nodes share one machine.
const MAX_NODES: usize = 9;

/// Per region. Higher client ids belong to readers.
const MAX_WATCHES: u32 = 900;

/// Their publishing delays the first fault by minutes.
const MAX_KEPT_RELEASES: u64 = 100_000;

/// Bounds the size of the history.
const MAX_DURATION: Duration = Duration::from_secs(24 * 60 * 60);

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Scenario {
    /// The file's name, without its ending.
    #[serde(skip)]
    pub(crate) name: String,
    #[serde(skip)]
    text: String,
    /// The scenario whose directory has the files that this one names. A loaded scenario always has it.
    files_of: Option<String>,
    /// The default of `--seed`. TOML has only signed numbers.
    seed: Option<i64>,
    /// The directory to which its paths are relative.
    #[serde(skip)]
    pub(crate) dir: PathBuf,
    /// Keeps the files of a shipped scenario.
    #[serde(skip)]
    _unpacked: Option<Arc<TempDir>>,
    /// The documents to publish.
    #[serde(skip)]
    pub(crate) feeds: Vec<Feed>,
    /// The index in `feeds` of each application.
    #[serde(skip)]
    pub(crate) feed_of: Vec<usize>,
    /// A description in one sentence.
    pub(crate) about: String,
    /// `raft.profile` of all nodes.
    pub(crate) profile: Option<String>,
    /// Further settings of all nodes.
    #[serde(default)]
    pub(crate) settings: Settings,
    /// The nodes have TLS, and DNS names that the run's own name server resolves.
    #[serde(default)]
    pub(crate) names: bool,
    /// The releases that another project has before the first fault.
    #[serde(default)]
    pub(crate) kept_releases: u64,
    pub(crate) stops: Option<Stops>,
    document: Option<DocumentFile>,
    #[serde(default)]
    pub(crate) applications: Vec<Application>,
    /// The nodes begin as the build before the one under test.
    #[serde(default)]
    pub(crate) from_previous: bool,
    /// The length of one pass through the faults. A longer run repeats them.
    pub(crate) round_s: u64,
    pub(crate) regions: Vec<Region>,
    /// Regions without a link have no delay.
    #[serde(default)]
    links: Vec<Link>,
    pub(crate) load: Load,
    faults: Option<Vec<Planned>>,
    /// Takes the place of `faults` until a run draws them.
    pub(crate) random_faults: Option<RandomFaults>,
    #[serde(default)]
    pub(crate) requires: Requirements,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Region {
    pub(crate) name: String,
    pub(crate) nodes: usize,
}

/// A symmetric link between two regions.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Link {
    between: [String; 2],
    /// One way.
    delay_ms: u64,
    #[serde(default)]
    jitter_ms: u64,
    #[serde(default)]
    loss_percent: f64,
    bytes_per_s: Option<u32>,
}

/// Rates are totals over all regions.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Load {
    pub(crate) reads_per_s: u32,
    /// No reader sets a maximum staleness. For faults that stop all commits.
    #[serde(default)]
    pub(crate) tolerates_stale: bool,
    #[serde(default)]
    pub(crate) linearizable_reads_per_s: u32,
    pub(crate) publishes_per_s: u32,
    /// In each region.
    pub(crate) watches: u32,
}

/// A fault, at its time within a round.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Planned {
    /// Counts from the start of the round, or from the proof of the enclosing fault.
    pub(crate) at_s: u64,
    /// Counts from the proof of the fault.
    pub(crate) for_s: u64,
    pub(crate) class: Class,
    #[serde(default)]
    pub(crate) target: Target,
    /// Takes the place of `target`.
    pub(crate) region: Option<String>,
    /// How a rollout must go.
    #[serde(skip_serializing)]
    pub(crate) expect: Option<Expectation>,
    /// Nested faults, which target other nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) meanwhile: Vec<Planned>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field_path}: {problem}")]
pub(crate) struct ScenarioError {
    field_path: String,
    problem: String,
}

impl Scenario {
    pub(crate) fn parse(text: &str) -> anyhow::Result<Self> {
        if let Some(key) = misplaced_key(text) {
            anyhow::bail!("move `{key}` above `[requires]`, because TOML puts later keys into that table");
        }
        // The parser's own errors show line and column.
        let mut scenario: Self = toml::from_str(text)?;
        text.clone_into(&mut scenario.text);
        let mut numbers = BTreeMap::<String, u32>::new();
        for application in scenario.applications.iter_mut().filter(|application| application.name.is_empty())
        {
            let number = numbers.entry(application.region.clone()).or_default();
            *number += 1;
            application.name = format!("{}-{number}", application.region);
        }
        scenario.check()?;
        scenario.check_random()?;
        scenario.check_settings()?;
        scenario.check_applications()?;
        scenario.check_stops()?;
        Ok(scenario)
    }

    fn check(&self) -> Result<(), ScenarioError> {
        let refuse = |field_path: String, problem: &str| {
            Err(ScenarioError { field_path, problem: problem.to_owned() })
        };
        let mut regions = BTreeSet::new();
        for (index, region) in self.regions.iter().enumerate() {
            if !is_name(&region.name) {
                return refuse(format!("regions[{index}].name"), "write letters, digits and hyphens");
            }
            if !regions.insert(&*region.name) {
                return refuse(format!("regions[{index}].name"), "another region has this name");
            }
            if region.nodes == 0 {
                return refuse(format!("regions[{index}].nodes"), "a region has at least one node");
            }
        }
        if !(3..=MAX_NODES).contains(&self.nodes()) {
            return refuse("regions".to_owned(), "a scenario needs 3 to 9 nodes");
        }
        for (index, link) in self.links.iter().enumerate() {
            if link.between[0] == link.between[1]
                || !link.between.iter().all(|name| regions.contains(&**name))
            {
                return refuse(format!("links[{index}].between"), "name two of the regions");
            }
            if !(0.0..=100.0).contains(&link.loss_percent) {
                return refuse(format!("links[{index}].loss_percent"), "write a number from 0 to 100");
            }
            if link.bytes_per_s == Some(0) {
                return refuse(
                    format!("links[{index}].bytes_per_s"),
                    "a link that carries nothing is a fault",
                );
            }
        }
        if self.load.reads_per_s == 0 || self.load.publishes_per_s == 0 {
            return refuse("load".to_owned(), "without reads and publishes a fault has no visible effect");
        }
        if self.load.watches > MAX_WATCHES {
            return refuse("load.watches".to_owned(), "a region has at most 900");
        }
        if self.kept_releases > MAX_KEPT_RELEASES {
            return refuse("kept_releases".to_owned(), &format!("write at most {MAX_KEPT_RELEASES}"));
        }
        let free_from = self.check_faults(self.faults(), "faults", None)?;
        if self.round_s < free_from || self.round_s == 0 {
            return refuse("round_s".to_owned(), "the last fault ends after the round");
        }
        Ok(())
    }

    fn check_settings(&self) -> Result<(), ScenarioError> {
        if let Some((key, reason)) = self.settings.first_owned() {
            let problem = format!("remove it, because {reason}");
            return Err(ScenarioError { field_path: format!("settings.{key}"), problem });
        }
        if self.profile.is_some() && self.settings.has("raft.profile") {
            let problem = "remove it, or `settings.raft.profile`, because both set the same".to_owned();
            return Err(ScenarioError { field_path: "profile".to_owned(), problem });
        }
        Ok(())
    }

    fn check_applications(&self) -> Result<(), ScenarioError> {
        let mut names = BTreeSet::new();
        for (index, application) in self.applications.iter().enumerate() {
            let refuse = |field: &str, problem: &str| {
                let field_path = format!("applications[{index}]{field}");
                Err(ScenarioError { field_path, problem: problem.to_owned() })
            };
            if index == MAX_APPLICATIONS {
                return refuse("", &format!("a scenario has at most {MAX_APPLICATIONS} applications"));
            }
            if self.region_index(&application.region).is_none() {
                let regions: Vec<&str> = self.regions.iter().map(|region| &*region.name).collect();
                return refuse(".region", &format!("write one of {}", regions.join(", ")));
            }
            if !is_name(&application.name) {
                return refuse(".name", "write letters, digits and hyphens");
            }
            if !names.insert(&application.name) {
                return refuse(".name", "another application has this name");
            }
            if application.command.is_empty() {
                return refuse(".command", "write the command that starts it");
            }
            if application.precheck.as_ref().is_some_and(CommandLine::is_empty) {
                return refuse(".precheck", "write a command, or remove it");
            }
            if application.max_wait_ms.is_some() && !application.observes {
                return refuse(".max_wait_ms", "it needs `observes = true`");
            }
        }
        Ok(())
    }

    fn faults(&self) -> &[Planned] {
        self.faults.as_deref().unwrap_or_default()
    }

    pub(crate) fn seed(&self) -> Option<u64> {
        self.seed.map(i64::cast_unsigned)
    }

    pub(crate) fn region_index(&self, name: &str) -> Option<usize> {
        self.regions.iter().position(|region| region.name == name)
    }

    pub(crate) fn nodes(&self) -> usize {
        self.regions.iter().map(|region| region.nodes).sum()
    }

    pub(crate) fn quality(&self, from: usize, to: usize) -> Quality {
        let names = [&self.regions[from].name, &self.regions[to].name];
        let is_between = |link: &&Link| names.iter().all(|name| link.between.contains(name)) && from != to;
        self.links.iter().find(is_between).map_or_else(Quality::default, |link| Quality {
            delay: Duration::from_millis(link.delay_ms),
            jitter: Duration::from_millis(link.jitter_ms),
            loss: link.loss_percent / 100.0,
            bytes_per_s: link.bytes_per_s,
            ..Quality::default()
        })
    }

    /// Defaults to one round.
    pub(crate) fn duration(&self, asked_s: Option<u64>) -> Duration {
        Duration::from_secs(asked_s.unwrap_or(self.round_s)).min(MAX_DURATION)
    }

    /// Repeats the rounds, omitting faults that would end after the run.
    pub(crate) fn plan(&self, duration: Duration) -> Vec<Planned> {
        let rounds = (0..duration.as_secs()).step_by(usize::try_from(self.round_s).unwrap_or(usize::MAX));
        let faults = rounds.flat_map(|round| {
            self.faults().iter().map(move |fault| Planned { at_s: round + fault.at_s, ..fault.clone() })
        });
        faults.filter(|fault| fault.at_s + fault.for_s <= duration.as_secs()).collect()
    }

    pub(crate) fn needs_tls(&self) -> bool {
        self.names || self.expires_certificates()
    }

    pub(crate) fn expires_certificates(&self) -> bool {
        self.faults().iter().any(|fault| fault.class == Class::ExpiredCertificates)
    }

    pub(crate) fn needs_previous(&self) -> bool {
        self.from_previous || self.faults().iter().any(|fault| fault.class.needs_previous())
    }

    /// Returns the file's requirements, plus each planned fault. A class that the plan lacks is required once,
    /// because a run that is too short for it has not tested the scenario.
    pub(crate) fn requirements(&self, plan: &[Planned]) -> Requirements {
        let mut requires = self.requires.clone();
        let mut planned = BTreeMap::<String, u32>::new();
        for fault in with_nested(plan) {
            *planned.entry(fault.class.to_string()).or_default() += 1;
        }
        for class in with_nested(self.faults()).map(|fault| fault.class.to_string()) {
            let count = planned.get(&class).copied().unwrap_or(1);
            requires.faults.entry(class).or_insert(count);
        }
        requires
    }
}

pub(crate) fn with_nested(faults: &[Planned]) -> impl Iterator<Item = &Planned> {
    faults.iter().flat_map(|fault| [fault].into_iter().chain(&fault.meanwhile))
}

/// Finds a key that a user has appended to a copied scenario, whose last table is `[requires]`.
fn misplaced_key(text: &str) -> Option<&'static str> {
    let table: toml::Table = text.parse().ok()?;
    let requires = table.get("requires")?;
    ["settings", "names", "kept_releases", "stops", "document", "applications", "random_faults", "seed"]
        .into_iter()
        .find(|key| requires.get(key).is_some())
}

fn is_name(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') && !name.is_empty()
}

#[cfg(test)]
mod tests;
