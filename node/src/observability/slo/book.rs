//! One node's series: for its region, its busiest projects, and the regions that it probes.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_proto::admin::Objective;
use meridian_proto::raft::{ServiceCounts, ServiceLevelsResponse};

use super::projects::Projects;
use super::series::{Counts, LONGEST, Series, WINDOWS};
use super::tally::Taken;
use crate::config::{Objectives, Slo};
use crate::millis;

/// The label of all projects without their own series. It is not a valid project name.
pub(super) const OTHERS: &str = "_other";

/// As many as a placement may name. Each probed region takes 8 KB.
pub(super) const REGIONS: usize = 64;

#[derive(Debug)]
pub(super) struct Book {
    region: String,
    objectives: Objectives,
    age: Duration,
    /// The series of the node's own region, indexed by [`Slo`].
    own: [Series; Slo::ALL.len()],
    /// Probe results by region.
    reached: BTreeMap<String, Series>,
    projects: Projects,
}

impl Book {
    pub(super) fn new(region: String, objectives: Objectives) -> Self {
        let (age, own) = (Duration::ZERO, Default::default());
        Self { region, objectives, age, own, reached: BTreeMap::new(), projects: Projects::default() }
    }

    /// Sets the process's uptime, at which further events are counted.
    pub(super) fn turn_to(&mut self, age: Duration) {
        self.age = age;
    }

    pub(super) fn add(&mut self, slo: Slo, counts: Counts) {
        self.own[slo as usize].add(self.age, counts);
    }

    /// Adds responses to readers. Requests rejected for overload count as failed.
    pub(super) fn add_reads(&mut self, taken: Taken, without_room: u64) {
        let mut others = taken.others;
        others.answers += Counts { good: 0, bad: without_room };
        let mut sum = others;
        taken.projects.iter().for_each(|(_, reads)| sum.add(*reads));
        self.add(Slo::Reads, sum.answers);
        self.add(Slo::Latency, sum.latency);
        self.projects.add(self.age, taken.projects, others);
    }

    /// Adds a probe result, unless the region would exceed [`REGIONS`].
    pub(super) fn reached(&mut self, region: String, counts: Counts) {
        if self.reached.len() < REGIONS || self.reached.contains_key(&region) {
            self.reached.entry(region).or_default().add(self.age, counts);
        }
    }

    pub(super) fn keep_regions(&mut self, is_there: impl Fn(&str) -> bool) {
        self.reached.retain(|region, _| is_there(region));
    }

    /// The reads of the last 30 days, and for how long they were counted.
    pub(super) fn reads(&self) -> (Counts, Duration) {
        let [.., month] = self.own[Slo::Reads as usize].windows(self.age);
        (month, self.age.min(LONGEST))
    }

    /// All series but those of projects, with objective and region.
    pub(super) fn series(&self) -> impl Iterator<Item = (Slo, &str, &Series)> {
        let own = Slo::ALL.into_iter().filter(|slo| *slo != Slo::Reachability);
        let own = own.map(|slo| (slo, self.region.as_str(), &self.own[slo as usize]));
        own.chain(self.reached.iter().map(|(region, series)| (Slo::Reachability, region.as_str(), series)))
    }

    pub(super) fn projects(&self) -> &Projects {
        &self.projects
    }

    pub(super) fn objectives(&self) -> &Objectives {
        &self.objectives
    }

    pub(super) fn age(&self) -> Duration {
        self.age
    }

    /// The counts that this node reports to the others.
    pub(super) fn told(&self) -> ServiceLevelsResponse {
        let mut counts: Vec<ServiceCounts> = self
            .series()
            .map(|(slo, region, series)| told(slo, region, "", series.windows(self.age)))
            .collect();
        for slo in [Slo::Reads, Slo::Latency] {
            let mut others = self.own[slo as usize].windows(self.age);
            for (project, apart) in self.projects.apart() {
                let series = if slo == Slo::Reads { &apart.reads } else { &apart.latency };
                let windows = series.windows(self.age);
                others.iter_mut().zip(windows).for_each(|(others, own)| *others = *others - own);
                counts.push(told(slo, &self.region, project.as_str(), windows));
            }
            if others.iter().any(|counts| counts.all() > 0) {
                counts.push(told(slo, &self.region, OTHERS, others));
            }
        }
        ServiceLevelsResponse {
            counted_ms: millis(self.age.min(LONGEST)),
            counts,
            objectives: Slo::ALL.map(|slo| objective(slo, &self.objectives)).into(),
        }
    }
}

fn told(slo: Slo, region: &str, project: &str, windows: [Counts; WINDOWS.len()]) -> ServiceCounts {
    ServiceCounts {
        slo: slo.name().to_owned(),
        region: region.to_owned(),
        project: project.to_owned(),
        good: windows.map(|counts| counts.good).into(),
        bad: windows.map(|counts| counts.bad).into(),
    }
}

fn objective(slo: Slo, objectives: &Objectives) -> Objective {
    let (plane, good, within) = match slo {
        Slo::Reads => ("data", "answers to readers that did not fail", None),
        Slo::Latency => ("data", "single reads that were answered in time", Some(objectives.latency)),
        Slo::Freshness => ("data", "seconds in which a node was known to miss nothing old", None),
        Slo::Propagation => {
            ("data", "releases that readers in the region saw in time", Some(objectives.propagation))
        }
        Slo::Reachability => ("data", "reads from other regions that were answered", None),
        Slo::Changes => (
            "control",
            "seconds in which changes could be made, and answers to operators that did not fail",
            None,
        ),
    };
    Objective {
        slo: slo.name().to_owned(),
        plane: plane.to_owned(),
        good: good.to_owned(),
        allowed_per_million: objectives.allowed_per_million(slo),
        within_ms: within.map(millis),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::super::tally::Reads;
    use super::*;

    fn reads(good: u64, bad: u64) -> Reads {
        Reads { answers: Counts { good, bad }, latency: Counts { good, bad: 0 } }
    }

    #[test]
    fn ledger_region_sums_projects_and_rejections() {
        let mut book = Book::new("here".to_owned(), Objectives::default());
        book.turn_to(Duration::from_secs(100));
        let projects = vec![("blog".parse().unwrap(), reads(3, 0)), ("shop".parse().unwrap(), reads(10, 1))];
        book.add_reads(Taken { projects, others: reads(2, 0), operators: Counts::default() }, 4);
        book.reached("there".to_owned(), Counts { good: 9, bad: 1 });
        assert_eq!(book.reads(), (Counts { good: 15, bad: 5 }, Duration::from_secs(100)));
        let told = book.told();
        let of = |slo: &str, region: &str, project: &str| {
            let found = told.counts.iter().find(|counts| {
                (counts.slo.as_str(), counts.region.as_str(), counts.project.as_str())
                    == (slo, region, project)
            });
            found.map(|counts| (counts.good[0], counts.bad[5]))
        };
        for (slo, region, project, expected) in [
            ("reads", "here", "", Some((15, 5))),
            ("reads", "here", "shop", Some((10, 1))),
            ("reads", "here", "blog", Some((3, 0))),
            ("reads", "here", OTHERS, Some((2, 4))),
            ("latency", "here", "shop", Some((10, 0))),
            ("reachability", "there", "", Some((9, 1))),
            ("reachability", "here", "", None),
            ("changes", "here", "", Some((0, 0))),
        ] {
            assert_eq!(of(slo, region, project), expected, "{slo} {region} {project}");
        }
        book.keep_regions(|region| region == "here");
        assert_eq!(book.series().count(), 5, "regions that went are forgotten");
    }

    #[test]
    fn ledger_bounds_probed_regions() {
        let mut book = Book::new("here".to_owned(), Objectives::default());
        (0..1_000).for_each(|region| book.reached(region.to_string(), Counts::one(true)));
        assert_eq!(book.reached.len(), REGIONS);
    }
}
