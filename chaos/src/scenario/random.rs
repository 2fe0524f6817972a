//! Draws the faults of a scenario from a seed, and writes them as an ordinary scenario.

use serde::Deserialize;
use toml::{Table, Value};

use super::{Planned, Scenario, ScenarioError};
use crate::fault::{Class, Target};
use crate::random::Random;

/// The classes that last for any time, and need nothing of the scenario.
const CLASSES: [Class; 19] = [
    Class::Kill,
    Class::Pause,
    Class::PowerLoss,
    Class::RegionLoss,
    Class::RegionIsolation,
    Class::MajorityLoss,
    Class::OneWayCut,
    Class::BrokenLink,
    Class::Bridge,
    Class::Flapping,
    Class::SlowLink,
    Class::Loss,
    Class::LargePacketLoss,
    Class::InboundCut,
    Class::ThinLink,
    Class::FullDisk,
    Class::SlowSync,
    Class::CpuSqueeze,
    Class::Descriptors,
];

/// The cluster, the routes and the clients have the low streams.
const STREAM: u64 = u64::MAX;

const FIRST_AT_S: u64 = 5;

/// Between two faults. The proof and the healing take a part of it.
const PAUSE_S: std::ops::Range<u64> = 5..20;

/// The bounds of what a run draws.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RandomFaults {
    min_s: u32,
    max_s: u32,
    #[serde(default = "all_classes")]
    pub(crate) classes: Vec<Class>,
}

fn all_classes() -> Vec<Class> {
    CLASSES.into()
}

impl Scenario {
    pub(super) fn check_random(&self) -> Result<(), ScenarioError> {
        let refuse = |field_path: &str, problem: &str| {
            Err(ScenarioError { field_path: field_path.to_owned(), problem: problem.to_owned() })
        };
        let bounds = match (&self.faults, &self.random_faults) {
            (Some(_), None) => return Ok(()),
            (None, Some(bounds)) => bounds,
            (None, None) | (Some(_), Some(_)) => {
                return refuse("faults", "write either `faults` or `random_faults`");
            }
        };
        if !(1..=bounds.max_s).contains(&bounds.min_s) {
            return refuse("random_faults.min_s", "write a number from 1 to `max_s`");
        }
        if bounds.classes.is_empty() || bounds.classes.iter().any(|class| !CLASSES.contains(class)) {
            let known = CLASSES.map(|class| class.to_string()).join(", ");
            return refuse("random_faults.classes", &format!("write some of {known}"));
        }
        Ok(())
    }

    /// Draws one round of this length, and returns the text of a scenario that has it. `None` if the faults are fixed.
    pub(crate) fn draw(&mut self, seed: u64, round_s: u64) -> anyhow::Result<Option<String>> {
        let Some(bounds) = self.random_faults.take() else { return Ok(None) };
        let faults = self.draw_faults(&bounds, &mut Random::new(seed, STREAM), round_s);
        anyhow::ensure!(!faults.is_empty(), "no fault fits into {round_s} s: give a longer --duration");
        let mut plan: Table = self.text.parse()?;
        plan.remove("random_faults");
        plan.insert("faults".to_owned(), Value::try_from(&faults)?);
        plan.insert("round_s".to_owned(), Value::try_from(round_s)?);
        plan.insert("seed".to_owned(), seed.cast_signed().into());
        plan.insert("files_of".to_owned(), Value::try_from(&self.files_of)?);
        self.faults = Some(faults);
        self.round_s = round_s;
        Ok(Some(toml::to_string(&plan)?))
    }

    fn draw_faults(&self, bounds: &RandomFaults, random: &mut Random, round_s: u64) -> Vec<Planned> {
        let min_s = u64::from(bounds.min_s);
        let mut faults = Vec::new();
        // No class comes twice before each has come once, because a run has time for few faults.
        let mut deck = Vec::new();
        let mut at_s = FIRST_AT_S;
        while at_s + min_s <= round_s {
            if deck.is_empty() {
                deck.clone_from(&bounds.classes);
                random.shuffle(&mut deck);
            }
            let class = deck.pop().expect("the scenario was validated");
            let for_s = random.within(min_s..u64::from(bounds.max_s) + 1).min(round_s - at_s);
            let target = draw_target(class, random);
            let region = (target == Target::Region).then(|| self.draw_region(random));
            let mut fault =
                Planned { at_s, for_s, class, target, region, expect: None, meanwhile: Vec::new() };
            if class.allows_nesting() && random.one_in(2) {
                fault.meanwhile.extend(draw_nested(&fault, bounds, random));
                if !self.spares_majority(&fault) {
                    fault.meanwhile.clear();
                }
            }
            faults.push(fault);
            at_s += for_s + random.within(PAUSE_S);
        }
        faults
    }

    /// Each application makes its region more likely.
    fn draw_region(&self, random: &mut Random) -> String {
        let names = self.regions.iter().map(|region| &region.name);
        let names: Vec<_> =
            names.chain(self.applications.iter().map(|application| &application.region)).collect();
        names[random.below(names.len())].clone()
    }
}

fn draw_target(class: Class, random: &mut Random) -> Target {
    let mut targets = [Target::Leader, Target::Leader, Target::Region, Target::Region, Target::Follower];
    random.shuffle(&mut targets);
    targets.into_iter().find(|target| class.takes(*target)).unwrap_or(Target::All)
}

fn draw_nested(outer: &Planned, bounds: &RandomFaults, random: &mut Random) -> Option<Planned> {
    let mut classes = bounds.classes.clone();
    random.shuffle(&mut classes);
    let class = classes.into_iter().find(|class| class.allows_nesting() && !class.hits_region())?;
    // Any other outer fault may have hit a leader that rightly keeps the lead.
    let target = if outer.target == Target::Follower { Target::Leader } else { Target::Follower };
    let at_s = random.within(0..outer.for_s.div_ceil(2));
    let for_s = random.within(1..outer.for_s - at_s + 1);
    Some(Planned { at_s, for_s, class, target, region: None, expect: None, meanwhile: Vec::new() })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::fs;

    use super::*;
    use crate::shipped::Shipped;

    #[test]
    fn plan_is_a_valid_scenario_that_repeats_the_run() {
        let random = Scenario::load("random").unwrap();
        let mut all = Vec::new();
        for seed in (0..100).chain([u64::MAX]) {
            let mut drawn = random.clone();
            let text = drawn.draw(seed, 900).unwrap().unwrap();
            assert_eq!(random.clone().draw(seed, 900).unwrap().unwrap(), text);
            let plan = Scenario::parse(&text).unwrap();
            assert_eq!(plan.seed(), Some(seed));
            assert_eq!(plan.plan(plan.duration(None)), drawn.faults());
            all.extend_from_slice(plan.faults());
        }
        assert!(
            all.iter().all(|fault| random.spares_majority(fault) == (fault.class != Class::MajorityLoss))
        );
        for class in CLASSES.into_iter().filter(|class| *class != Class::MajorityLoss) {
            let hits_sdks =
                |fault: &Planned| fault.class == class && fault.region.as_deref() == Some("us-east");
            assert!(all.iter().any(hits_sdks), "{class}");
        }
        assert!(all.iter().any(|fault| !fault.meanwhile.is_empty()));
    }

    #[test]
    fn plan_finds_the_files_of_its_scenario_from_another_directory() {
        let own = tempfile::tempdir().unwrap();
        let copy = Shipped::named("random").unwrap().write(own.path()).unwrap();
        let report = tempfile::tempdir().unwrap();
        let file = report.path().join("plan.toml");
        for asked in ["random", copy.to_str().unwrap()] {
            fs::write(&file, Scenario::load(asked).unwrap().draw(1, 60).unwrap().unwrap()).unwrap();
            let plan = Scenario::load(file.to_str().unwrap()).unwrap();
            assert!(plan.dir.join("sdks/outage.py").exists(), "{asked}");
        }
    }

    #[test]
    fn wrong_bounds_are_refused() {
        let text = Shipped::named("random").unwrap().text;
        for (right, wrong, said) in [
            ("min_s = 2", "min_s = 0", "from 1 to `max_s`"),
            ("min_s = 2", "min_s = 99", "from 1 to `max_s`"),
            ("min_s = 2", "min_s = 2, classes = []", "write some of kill, "),
            ("min_s = 2", "min_s = 2, classes = ['upgrade']", "write some of kill, "),
            ("random_faults =", "faults = []\nrandom_faults =", "write either"),
            ("random_faults =", "#", "write either"),
        ] {
            let error = Scenario::parse(&text.replace(right, wrong)).unwrap_err();
            assert!(error.to_string().contains(said), "{wrong}: {error}");
        }
        let error = Scenario::load("random").unwrap().draw(1, 6).unwrap_err();
        assert!(error.to_string().contains("--duration"), "{error}");
    }
}
