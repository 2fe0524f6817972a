//! One node's series: for its region, its busiest projects, and the regions that it probes.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_model::Name;
use meridian_model::state::Directory;
use meridian_proto::admin::Objective;
use meridian_proto::raft::{ServiceCounts, ServiceLevelsResponse};
use prost::Message as _;

use super::series::{Counts, SLO_PERIOD, Series, WINDOWS};
use super::tally::TallyCounts;
use super::top_projects::TopProjects;
use crate::config::{Objectives, Slo};
use crate::counters::{Generation, Table};
use crate::millis;

/// The label of all projects without their own series. It is not a valid project name.
pub(super) const OTHER_PROJECTS: &str = "_other";

/// As many as a placement may name. Each probed region takes 8 KB.
pub(super) const MAX_REGIONS: usize = 64;

/// The key of the row with the time of the last save. It sorts first, so it is restored before the series.
const SAVED_AT: &str = "@time";

/// The longest time that a restart counts as, because a wrong clock at the start would otherwise erase the
/// month. It is the longest window of an alert.
const MAX_DOWNTIME_S: i64 = 3 * 86_400;

#[derive(Debug)]
pub(super) struct Ledger {
    region: String,
    pub(super) objectives: Objectives,
    /// The Unix time of the start. Slots are numbered from 1970, so that they keep their meaning on disk.
    started: Duration,
    uptime: Duration,
    /// For how long earlier runs counted within the last 30 days.
    earlier: Duration,
    /// The part of the time since the last save that does not count as downtime.
    shift_s: i64,
    /// The series of the node's own region, indexed by [`Slo`].
    own: [Series; Slo::ALL.len()],
    /// Probe results by region.
    reached: BTreeMap<String, Series>,
    pub(super) projects: TopProjects,
}

impl Ledger {
    pub(super) fn new(region: String, objectives: Objectives, started: Duration) -> Self {
        let (uptime, earlier, own, reached, projects) = Default::default();
        Self { region, objectives, started, uptime, earlier, shift_s: 0, own, reached, projects }
    }

    /// Sets the process's uptime, at which further events are counted.
    pub(super) fn set_uptime(&mut self, uptime: Duration) {
        self.uptime = uptime;
    }

    pub(super) fn add(&mut self, slo: Slo, counts: Counts) {
        let now = self.now();
        self.own[slo as usize].add(now, counts);
    }

    /// Adds responses to readers. Requests rejected for overload count as failed.
    pub(super) fn add_reads(&mut self, taken: TallyCounts, overloaded: u64) {
        let mut others = taken.others;
        others.answers += Counts { good: 0, bad: overloaded };
        let mut sum = others;
        taken.projects.iter().for_each(|(_, reads)| sum.add(*reads));
        self.add(Slo::Reads, sum.answers);
        self.add(Slo::Latency, sum.latency);
        self.projects.add(self.now(), taken.projects, others);
    }

    /// Adds a probe result, unless the region would exceed [`MAX_REGIONS`].
    pub(super) fn reached(&mut self, region: String, counts: Counts) {
        let now = self.now();
        if let Some(series) = self.probed(region) {
            series.add(now, counts);
        }
    }

    pub(super) fn retain_regions(&mut self, is_there: impl Fn(&str) -> bool) {
        self.reached.retain(|region, _| is_there(region));
    }

    /// The reads of the last 30 days, and for how long they were counted.
    pub(super) fn reads(&self) -> (Counts, Duration) {
        let [.., month] = self.own[Slo::Reads as usize].windows(self.now());
        (month, self.counted())
    }

    /// All series but those of projects, with objective and region.
    pub(super) fn series(&self) -> impl Iterator<Item = (Slo, &str, &Series)> {
        let own = Slo::ALL.into_iter().filter(|slo| *slo != Slo::Reachability);
        let own = own.map(|slo| (slo, self.region.as_str(), &self.own[slo as usize]));
        own.chain(self.reached.iter().map(|(region, series)| (Slo::Reachability, region.as_str(), series)))
    }

    pub(super) fn now(&self) -> Duration {
        self.started + self.uptime
    }

    fn counted(&self) -> Duration {
        (self.earlier + self.uptime).min(SLO_PERIOD)
    }

    /// All series by their keys on disk: `objective/region/` or `objective/region/project`.
    fn rows(&self) -> impl Iterator<Item = (String, &Series)> {
        let of_projects = self.projects.top().flat_map(|(project, top)| {
            [(Slo::Reads, &top.reads), (Slo::Latency, &top.latency)]
                .map(|(slo, series)| (format!("{}/{}/{project}", slo.name(), self.region), series))
        });
        self.series()
            .map(|(slo, region, series)| (format!("{}/{region}/", slo.name()), series))
            .chain(of_projects)
    }

    fn probed(&mut self, region: String) -> Option<&mut Series> {
        let has_capacity = self.reached.len() < MAX_REGIONS || self.reached.contains_key(&region);
        has_capacity.then(|| self.reached.entry(region).or_default())
    }

    /// The counts that this node reports to the others.
    pub(super) fn report(&self) -> ServiceLevelsResponse {
        let mut counts: Vec<ServiceCounts> = self
            .series()
            .map(|(slo, region, series)| report(slo, region, "", series.windows(self.now())))
            .collect();
        for slo in [Slo::Reads, Slo::Latency] {
            let mut others = self.own[slo as usize].windows(self.now());
            for (project, top) in self.projects.top() {
                let series = if slo == Slo::Reads { &top.reads } else { &top.latency };
                let windows = series.windows(self.now());
                others.iter_mut().zip(windows).for_each(|(others, own)| *others = *others - own);
                counts.push(report(slo, &self.region, project.as_str(), windows));
            }
            if others.iter().any(|counts| counts.all() > 0) {
                counts.push(report(slo, &self.region, OTHER_PROJECTS, others));
            }
        }
        ServiceLevelsResponse {
            counted_ms: millis(self.counted()),
            counts,
            objectives: Slo::ALL.map(|slo| objective(slo, &self.objectives)).into(),
        }
    }
}

impl Table for super::ServiceLevels {
    fn name(&self) -> &'static str {
        "slo"
    }

    fn revisions(&self) -> Vec<(String, u64)> {
        let ledger = self.ledger();
        let series = ledger.rows().map(|(key, series)| (key, series.total().all()));
        [(SAVED_AT.to_owned(), ledger.uptime.as_secs())].into_iter().chain(series).collect()
    }

    fn encode(&self, key: &str) -> Option<Vec<u8>> {
        if key == SAVED_AT {
            return Some(self.ledger().now().as_secs().to_be_bytes().into());
        }
        let ledger = self.ledger();
        let (_, series) = ledger.rows().find(|(row, _)| row == key)?;
        let generation = project_of(key).and_then(|project| ledger.projects.generation(&project));
        Some(generation.unwrap_or_default().stamp(series.encode()))
    }

    fn restore(&self, key: &str, value: &[u8]) -> Option<()> {
        let mut ledger = self.ledger();
        let (now, shift_s) = (ledger.now(), ledger.shift_s);
        if key == SAVED_AT {
            let since_s = now.as_secs().checked_signed_diff(u64::from_be_bytes(value.try_into().ok()?))?;
            ledger.shift_s = since_s - since_s.clamp(0, MAX_DOWNTIME_S);
            return Some(());
        }
        let (name, scope) = key.split_once('/')?;
        let (region, project) = scope.rsplit_once('/')?;
        let slo = Slo::ALL.into_iter().find(|slo| slo.name() == name)?;
        let series = match (slo, project) {
            (Slo::Reachability, _) => ledger.probed(region.to_owned())?,
            (_, "") => &mut ledger.own[slo as usize],
            _ => {
                let generation = Generation::decode(value).ok()?;
                let top = ledger.projects.entry_for_row(&project.parse().ok()?, generation)?;
                if slo == Slo::Reads { &mut top.reads } else { &mut top.latency }
            }
        };
        series.restore(now, shift_s, value)?;
        if slo == Slo::Freshness {
            // This series has one event for each second in service.
            let [.., month] = series.windows(now);
            ledger.earlier = Duration::from_secs((month - series.total()).all());
        }
        Some(())
    }

    fn prune(&self, key: &str, directory: &Directory) -> bool {
        let gone = project_of(key).filter(|project| directory.project(project).is_none());
        gone.inspect(|project| self.ledger().projects.remove(project)).is_some()
    }
}

fn project_of(key: &str) -> Option<Name> {
    key.rsplit('/').next()?.parse().ok()
}

fn report(slo: Slo, region: &str, project: &str, windows: [Counts; WINDOWS.len()]) -> ServiceCounts {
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
            ("data", "versions that readers in the region saw in time", Some(objectives.propagation))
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
        let mut ledger = Ledger::new("here".to_owned(), Objectives::default(), Duration::ZERO);
        ledger.set_uptime(Duration::from_secs(100));
        let projects = vec![("blog".parse().unwrap(), reads(3, 0)), ("shop".parse().unwrap(), reads(10, 1))];
        ledger.add_reads(TallyCounts { projects, others: reads(2, 0), operators: Counts::default() }, 4);
        ledger.reached("there".to_owned(), Counts { good: 9, bad: 1 });
        assert_eq!(ledger.reads(), (Counts { good: 15, bad: 5 }, Duration::from_secs(100)));
        let report = ledger.report();
        let of = |slo: &str, region: &str, project: &str| {
            let found = report.counts.iter().find(|counts| {
                (counts.slo.as_str(), counts.region.as_str(), counts.project.as_str())
                    == (slo, region, project)
            });
            found.map(|counts| (counts.good[0], counts.bad[5]))
        };
        for (slo, region, project, expected) in [
            ("reads", "here", "", Some((15, 5))),
            ("reads", "here", "shop", Some((10, 1))),
            ("reads", "here", "blog", Some((3, 0))),
            ("reads", "here", OTHER_PROJECTS, Some((2, 4))),
            ("latency", "here", "shop", Some((10, 0))),
            ("reachability", "there", "", Some((9, 1))),
            ("reachability", "here", "", None),
            ("changes", "here", "", Some((0, 0))),
        ] {
            assert_eq!(of(slo, region, project), expected, "{slo} {region} {project}");
        }
        ledger.retain_regions(|region| region == "here");
        assert_eq!(ledger.series().count(), 5, "regions that went are forgotten");
    }

    #[test]
    fn restored_ledger_expires_downtime_and_restarts_totals() {
        let run = |hour: u64| {
            let mut ledger =
                Ledger::new("here".to_owned(), Objectives::default(), Duration::from_secs(hour * 3_600));
            ledger.add_reads(
                TallyCounts {
                    projects: vec![("shop".parse().unwrap(), reads(9, 1))],
                    ..TallyCounts::default()
                },
                0,
            );
            ledger.add(Slo::Freshness, Counts { good: 60, bad: 0 });
            ledger.reached("there".to_owned(), Counts::one(false));
            let levels = super::super::ServiceLevels::new(String::new(), Objectives::default());
            *levels.ledger() = ledger;
            levels
        };
        let before = run(100);
        // At once, two hours later, and with a clock that is far ahead or behind.
        for (hour, bad, counted_s) in [
            (100, [2; 6], 60),
            (102, [1, 1, 1, 2, 2, 2], 60),
            (9_000, [1, 1, 1, 1, 2, 2], 60),
            (50, [2; 6], 60),
        ] {
            let after = run(hour);
            for (key, _) in before.revisions() {
                after.restore(&key, &before.encode(&key).unwrap()).unwrap();
            }
            assert_eq!(after.revisions(), before.revisions());
            let report = after.ledger().report();
            let failing = report.counts.iter().filter(|counts| counts.bad == bad).count();
            assert_eq!((failing, report.counted_ms), (3, counted_s * 1_000), "hour {hour}");
        }
        let pruned = ["reads/here/", "reads/here/shop"].map(|key| before.prune(key, &Directory::default()));
        assert_eq!((pruned, before.encode("latency/here/shop")), ([false, true], None));
    }

    #[test]
    fn ledger_bounds_probed_regions() {
        let mut ledger = Ledger::new("here".to_owned(), Objectives::default(), Duration::ZERO);
        (0..1_000).for_each(|region| ledger.reached(region.to_string(), Counts::one(true)));
        assert_eq!(ledger.reached.len(), MAX_REGIONS);
    }
}
