//! Parses and validates the files in `chaos/scenarios`: regions, links, load, faults and requirements.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use serde::Deserialize;

use crate::fault::{Class, Expectation, Target};
use crate::network::Quality;
use crate::recording::Requirements;

/// All nodes share one machine.
const MAX_NODES: usize = 9;

/// Per region. Higher client ids belong to readers.
const MAX_WATCHES: u32 = 900;

/// Bounds the size of the history.
const MAX_DURATION: Duration = Duration::from_secs(24 * 60 * 60);

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Scenario {
    /// The file's name, without its ending.
    #[serde(skip)]
    pub(crate) name: String,
    /// A description in one sentence.
    pub(crate) about: String,
    /// `raft.profile` of all nodes.
    pub(crate) profile: Option<String>,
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
    faults: Vec<Planned>,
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
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Planned {
    /// Counts from the start of the round, or from the proof of the enclosing fault.
    pub(crate) at_s: u64,
    /// Counts from the proof of the fault.
    pub(crate) for_s: u64,
    pub(crate) class: Class,
    pub(crate) target: Target,
    /// How a rollout must go.
    pub(crate) expect: Option<Expectation>,
    /// Nested faults, which target other nodes.
    #[serde(default)]
    pub(crate) meanwhile: Vec<Planned>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field_path}: {problem}")]
pub(crate) struct ScenarioError {
    field_path: String,
    problem: String,
}

impl Scenario {
    /// Reads `chaos/scenarios/NAME.toml`, or the file itself if the name ends with `.toml`.
    pub(crate) fn load(name: &str) -> anyhow::Result<Self> {
        let path = match Path::new(name).extension() {
            Some(ending) if ending == "toml" => PathBuf::from(name),
            _ => Path::new("chaos/scenarios").join(format!("{name}.toml")),
        };
        let text =
            std::fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let mut scenario =
            Self::parse(&text).with_context(|| format!("{} is not a valid scenario", path.display()))?;
        scenario.name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        Ok(scenario)
    }

    fn parse(text: &str) -> anyhow::Result<Self> {
        // The parser's own errors show line and column.
        let scenario: Self = toml::from_str(text)?;
        scenario.check()?;
        Ok(scenario)
    }

    fn check(&self) -> Result<(), ScenarioError> {
        let refuse = |field_path: String, problem: &str| {
            Err(ScenarioError { field_path, problem: problem.to_owned() })
        };
        let mut regions = BTreeSet::new();
        for (index, region) in self.regions.iter().enumerate() {
            let is_name = |name: &str| {
                name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') && !name.is_empty()
            };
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
        let free_from = check_faults(&self.faults, "faults", None)?;
        if self.round_s < free_from || self.round_s == 0 {
            return refuse("round_s".to_owned(), "the last fault ends after the round");
        }
        Ok(())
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
            is_cut: false,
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
            self.faults.iter().map(move |fault| Planned { at_s: round + fault.at_s, ..fault.clone() })
        });
        faults.filter(|fault| fault.at_s + fault.for_s <= duration.as_secs()).collect()
    }

    pub(crate) fn needs_tls(&self) -> bool {
        self.faults.iter().any(|fault| fault.class == Class::ExpiredCertificates)
    }

    pub(crate) fn needs_previous(&self) -> bool {
        self.from_previous || self.faults.iter().any(|fault| fault.class.needs_previous())
    }

    /// Returns the file's requirements, plus each planned fault.
    pub(crate) fn requirements(&self, plan: &[Planned]) -> Requirements {
        let mut requires = self.requires.clone();
        let mut planned = BTreeMap::<String, u32>::new();
        for fault in plan.iter().flat_map(|fault| [fault].into_iter().chain(&fault.meanwhile)) {
            *planned.entry(fault.class.to_string()).or_default() += 1;
        }
        for (class, count) in planned {
            requires.faults.entry(class).or_insert(count);
        }
        requires
    }
}

/// Validates a sequence of faults, optionally nested in `amid`. Returns the end time of the last one.
fn check_faults(faults: &[Planned], field_path: &str, amid: Option<&Planned>) -> Result<u64, ScenarioError> {
    let mut free_from = 0;
    for (index, fault) in faults.iter().enumerate() {
        let refuse = |field: &str, problem: String| {
            Err(ScenarioError { field_path: format!("{field_path}[{index}].{field}"), problem })
        };
        let &Planned { at_s, for_s, class, target, ref expect, ref meanwhile } = fault;
        if expect.is_some() != (class == Class::Rollout) {
            return refuse("expect", "a rollout needs it, and no other class takes it".to_owned());
        }
        if !class.takes(target) {
            return refuse("target", format!("{class} takes no such target"));
        }
        if at_s < free_from {
            return refuse("at_s", "the fault before it is not over: put it into its `meanwhile`".to_owned());
        }
        free_from = at_s + for_s;
        if let Some(amid) = amid {
            if !meanwhile.is_empty() {
                return refuse("meanwhile", "two faults at a time are the most".to_owned());
            }
            let overlaps = target == Target::All || target == Target::Leader && amid.target == Target::Leader;
            if overlaps && amid.class != Class::Rollout {
                return refuse(
                    "target",
                    "it has to be another node than that of the fault around it".to_owned(),
                );
            }
        } else if !meanwhile.is_empty() {
            if !class.allows_nesting() || target == Target::All && class != Class::Rollout {
                return refuse("meanwhile", format!("nothing else can be done during {class} of {target}"));
            }
            if check_faults(meanwhile, &format!("{field_path}[{index}].meanwhile"), Some(fault))? > for_s {
                return refuse("for_s", "the faults in its `meanwhile` take longer".to_owned());
            }
        }
    }
    Ok(free_from)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const VALID: &str = r#"
about = "two regions"
round_s = 30
regions = [{ name = "east", nodes = 2 }, { name = "west", nodes = 1 }]
links = [{ between = ["west", "east"], delay_ms = 40, loss_percent = 0.5 }]
load = { reads_per_s = 10, publishes_per_s = 1, watches = 1 }
faults = [
    { at_s = 5, for_s = 5, class = "kill", target = "leader" },
    { at_s = 15, for_s = 10, class = "pause", target = "follower" },
]
"#;

    const FIRST: &str = r#"class = "kill", target = "leader""#;

    /// Replaces [`FIRST`] with a fault that encloses another.
    fn amid(class: &str, other: &str) -> String {
        format!(r#"class = "{class}", target = "leader", meanwhile = [{{ {other} }}]"#)
    }

    #[test]
    fn nested_faults_are_required() {
        let other = amid("kill", r#"at_s = 1, for_s = 2, class = "kill", target = "follower""#);
        let scenario = Scenario::parse(&VALID.replace(FIRST, &other)).unwrap();
        let requires = scenario.requirements(&scenario.plan(Duration::from_secs(30)));
        assert_eq!(requires.faults["kill"], 2);
    }

    #[test]
    fn plan_repeats_rounds_and_omits_unfinished_faults() {
        let scenario = Scenario::parse(VALID).unwrap();
        let starts = |seconds| {
            let plan = scenario.plan(Duration::from_secs(seconds));
            plan.iter().map(|fault| fault.at_s).collect::<Vec<_>>()
        };
        assert_eq!(starts(30), [5, 15]);
        assert_eq!(starts(24), [5]);
        assert_eq!(starts(70), [5, 15, 35, 45, 65]);
        let requires = scenario.requirements(&scenario.plan(Duration::from_secs(70)));
        assert_eq!(requires.faults, BTreeMap::from([("kill".to_owned(), 3), ("pause".to_owned(), 2)]));
    }

    #[test]
    fn links_are_symmetric() {
        let scenario = Scenario::parse(VALID).unwrap();
        assert_eq!(scenario.quality(0, 1), scenario.quality(1, 0));
        assert_eq!(scenario.quality(0, 1).delay, Duration::from_millis(40));
        assert_eq!(scenario.quality(0, 0), Quality::default());
    }

    #[test]
    fn invalid_scenario_error_names_field() {
        for (from, to, reported) in [
            ("about", "abuot", "line 2, column 1"),
            ("\"kill\"", "\"kil\"", "line 8"),
            ("nodes = 2", "nodes = 0", "regions[0].nodes: a region has"),
            ("nodes = 2", "nodes = 1", "regions: a scenario needs"),
            ("\"west\", nodes", "\"east\", nodes", "regions[1].name: another region"),
            ("\"west\", \"east\"", "\"west\", \"moon\"", "links[0].between: name two"),
            ("watches = 1", "watches = 901", "load.watches: a region has"),
            ("at_s = 15", "at_s = 9", "faults[1].at_s: the fault before"),
            (
                FIRST,
                &amid("kill", "at_s = 1, for_s = 1, class = \"pause\", target = \"leader\""),
                "meanwhile[0].target: it has",
            ),
            (
                FIRST,
                &amid("kill", "at_s = 1, for_s = 9, class = \"pause\", target = \"follower\""),
                "faults[0].for_s: the faults",
            ),
            (
                FIRST,
                &amid("flapping", "at_s = 1, for_s = 1, class = \"kill\", target = \"follower\""),
                "meanwhile: nothing else",
            ),
            ("\"follower\"", "\"all\"", "faults[1].target: pause takes no such"),
            ("round_s = 30", "round_s = 20", "round_s: the last fault"),
            ("reads_per_s = 10", "reads_per_s = 0", "load: without reads"),
        ] {
            let error = Scenario::parse(&VALID.replace(from, to)).unwrap_err().to_string();
            assert!(error.contains(reported), "{error:?} lacks {reported:?}");
        }
    }

    #[test]
    fn bundled_scenarios_are_valid() {
        let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/scenarios")).unwrap();
        let mut count = 0;
        for file in files {
            Scenario::load(file.unwrap().path().to_str().unwrap()).unwrap();
            count += 1;
        }
        assert!(count >= 3);
    }
}
