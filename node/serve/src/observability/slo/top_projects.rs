//! Separate series for the busiest projects. All other projects share one count.
//!
//! A project enters when a place is free, or when it had more than twice the reads of an incumbent within a
//! minute, so that similar projects do not keep replacing each other. The counts of a replaced project stay
//! in its region's sum.

use std::collections::HashMap;
use std::mem;
use std::time::Duration;

use foldhash::quality::RandomState;
use meridian_model::Name;
use meridian_model::state::Directory;

use super::series::Series;
use super::tally::Reads;
use crate::counters::Generation;

/// Each takes 16 KB and some lines in `/metrics`.
pub(super) const MAX_TOP_PROJECTS: usize = 20;

const RANK_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct TopProjects {
    top: HashMap<Name, ProjectSeries, RandomState>,
    /// Reads of each project since the last ranking.
    recent_reads: HashMap<Name, u64, RandomState>,
    ranked_at: Duration,
    /// Reads of all other projects since the process started.
    others: Reads,
}

#[derive(Debug, Default)]
pub(super) struct ProjectSeries {
    generation: Generation,
    pub(super) reads: Series,
    pub(super) latency: Series,
}

impl TopProjects {
    pub(super) fn add(&mut self, now: Duration, projects: Vec<(Name, Reads)>, others: Reads) {
        if now.saturating_sub(self.ranked_at) >= RANK_INTERVAL {
            self.ranked_at = now;
            self.rank();
        }
        self.others.add(others);
        for (project, reads) in projects {
            match self.entry(&project) {
                Some(top) => {
                    top.reads.add(now, reads.answers);
                    top.latency.add(now, reads.latency);
                }
                None => self.others.add(reads),
            }
            *self.recent_reads.entry(project).or_default() += reads.answers.all();
        }
    }

    /// Sorted by name.
    pub(super) fn top(&self) -> impl Iterator<Item = (&Name, &ProjectSeries)> {
        let mut top: Vec<_> = self.top.iter().collect();
        top.sort_unstable_by_key(|(project, _)| *project);
        top.into_iter()
    }

    /// The project's series, which are created if a place is free.
    fn entry(&mut self, project: &Name) -> Option<&mut ProjectSeries> {
        if self.top.len() < MAX_TOP_PROJECTS {
            self.top.entry(project.clone()).or_default();
        }
        self.top.get_mut(project)
    }

    /// The series to which a saved row adds, unless a later project has taken its name.
    pub(super) fn entry_for_row(
        &mut self,
        project: &Name,
        generation: Generation,
    ) -> Option<&mut ProjectSeries> {
        let top = self.entry(project).filter(|top| !generation.precedes(top.generation))?;
        if top.generation.advance(generation) {
            *top = ProjectSeries { generation, ..ProjectSeries::default() };
        }
        Some(top)
    }

    pub(super) fn generation(&self, project: &Name) -> Option<Generation> {
        self.top.get(project).map(|top| top.generation)
    }

    /// Drops the series of each project whose name a later one has taken.
    pub(super) fn advance(&mut self, directory: &Directory) {
        self.top.retain(|project, top| !top.generation.advance(Generation::of(project, directory)));
    }

    pub(super) fn remove(&mut self, project: &Name) {
        self.top.remove(project);
    }

    pub(super) fn others(&self) -> Reads {
        self.others
    }

    fn rank(&mut self) {
        let recent_reads = mem::take(&mut self.recent_reads);
        let count = |project: &Name| recent_reads.get(project).copied().unwrap_or_default();
        let mut quiet: Vec<(u64, Name)> = self.top.keys().map(|name| (count(name), name.clone())).collect();
        quiet.sort_unstable();
        let outside = recent_reads.iter().filter(|(project, _)| !self.top.contains_key(*project));
        let mut busy: Vec<(u64, &Name)> = outside.map(|(project, count)| (*count, project)).collect();
        // The name breaks ties, so that the result does not depend on the map's order.
        busy.sort_unstable_by(|(one, name), (other, other_name)| other.cmp(one).then(name.cmp(other_name)));
        for ((quiet, gone), (busy, project)) in quiet.into_iter().zip(busy) {
            if busy <= quiet.saturating_mul(2) {
                break;
            }
            self.top.remove(&gone);
            self.top.insert(project.clone(), ProjectSeries::default());
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::super::series::Counts;
    use super::*;

    fn read(number: usize, good: u64) -> (Name, Reads) {
        let answers = Counts { good, bad: 0 };
        (format!("p{number:05}").parse().unwrap(), Reads { answers, latency: answers })
    }

    #[test]
    fn top_projects_finds_busiest_of_ten_thousand() {
        let mut projects = TopProjects::default();
        let mut total = 0;
        for minute in 0..3 {
            // The last ones are read most.
            let reads: Vec<_> = (0..10_000).map(|number| read(number, 1 + number as u64)).collect();
            total += reads.iter().map(|(_, reads)| reads.answers.good).sum::<u64>();
            projects.add(RANK_INTERVAL * minute, reads, Reads::default());
            assert_eq!(projects.top.len(), MAX_TOP_PROJECTS);
        }
        let names: Vec<_> = projects.top().map(|(name, _)| name.to_string()).collect();
        assert_eq!((names[0].as_str(), names[MAX_TOP_PROJECTS - 1].as_str()), ("p09980", "p09999"));
        let top: u64 = projects.top().map(|(_, top)| top.reads.total().good).sum();
        let first: u64 = (1..=MAX_TOP_PROJECTS as u64).sum();
        assert_eq!(top + projects.others().answers.good + first, total, "but for those who had to go");
    }

    #[test]
    fn top_projects_keeps_incumbent_on_tie() {
        let mut projects = TopProjects::default();
        projects.add(
            Duration::ZERO,
            (0..MAX_TOP_PROJECTS).map(|number| read(number, 10)).collect(),
            Reads::default(),
        );
        for (more, comes_in) in [(20, false), (21, true)] {
            projects.add(Duration::ZERO, vec![read(MAX_TOP_PROJECTS, more)], Reads::default());
            projects.rank();
            let newcomer = read(MAX_TOP_PROJECTS, 0).0;
            assert_eq!(projects.top.contains_key(&newcomer), comes_in, "{more}");
            projects.add(
                Duration::ZERO,
                (0..MAX_TOP_PROJECTS).map(|number| read(number, 10)).collect(),
                Reads::default(),
            );
        }
    }
}
