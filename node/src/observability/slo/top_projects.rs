//! Separate series for the busiest projects. All other projects share one count.
//!
//! A project enters when there is room, or when it had more than twice the reads of an incumbent within a
//! minute, so that similar projects do not keep replacing each other. The counts of a replaced project stay
//! in its region's sum.

use std::collections::HashMap;
use std::mem;
use std::time::Duration;

use foldhash::quality::RandomState;
use meridian_model::Name;

use super::series::Series;
use super::tally::Reads;

/// Each takes 16 KB and some lines in `/metrics`.
pub(super) const APART: usize = 20;

const RANKED_EVERY: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Projects {
    apart: HashMap<Name, Apart, RandomState>,
    /// Reads of each project since the last ranking.
    lately: HashMap<Name, u64, RandomState>,
    ranked_at: Duration,
    /// Reads of all other projects since the process started.
    others: Reads,
}

#[derive(Debug, Default)]
pub(super) struct Apart {
    pub(super) reads: Series,
    pub(super) latency: Series,
}

impl Projects {
    pub(super) fn add(&mut self, now: Duration, projects: Vec<(Name, Reads)>, others: Reads) {
        if now.saturating_sub(self.ranked_at) >= RANKED_EVERY {
            self.ranked_at = now;
            self.rank();
        }
        self.others.add(others);
        for (project, reads) in projects {
            match self.entry(&project) {
                Some(apart) => {
                    apart.reads.add(now, reads.answers);
                    apart.latency.add(now, reads.latency);
                }
                None => self.others.add(reads),
            }
            *self.lately.entry(project).or_default() += reads.answers.all();
        }
    }

    /// Sorted by name.
    pub(super) fn apart(&self) -> impl Iterator<Item = (&Name, &Apart)> {
        let mut apart: Vec<_> = self.apart.iter().collect();
        apart.sort_unstable_by_key(|(project, _)| *project);
        apart.into_iter()
    }

    /// The project's series, which are created if there is room.
    pub(super) fn entry(&mut self, project: &Name) -> Option<&mut Apart> {
        if self.apart.len() < APART {
            self.apart.entry(project.clone()).or_default();
        }
        self.apart.get_mut(project)
    }

    pub(super) fn remove(&mut self, project: &Name) {
        self.apart.remove(project);
    }

    pub(super) fn others(&self) -> Reads {
        self.others
    }

    fn rank(&mut self) {
        let lately = mem::take(&mut self.lately);
        let count = |project: &Name| lately.get(project).copied().unwrap_or_default();
        let mut quiet: Vec<(u64, Name)> = self.apart.keys().map(|name| (count(name), name.clone())).collect();
        quiet.sort_unstable();
        let outside = lately.iter().filter(|(project, _)| !self.apart.contains_key(*project));
        let mut busy: Vec<(u64, &Name)> = outside.map(|(project, count)| (*count, project)).collect();
        // The name breaks ties, so that the result does not depend on the map's order.
        busy.sort_unstable_by(|(one, name), (other, other_name)| other.cmp(one).then(name.cmp(other_name)));
        for ((quiet, gone), (busy, project)) in quiet.into_iter().zip(busy) {
            if busy <= quiet.saturating_mul(2) {
                break;
            }
            self.apart.remove(&gone);
            self.apart.insert(project.clone(), Apart::default());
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
        let mut projects = Projects::default();
        let mut total = 0;
        for minute in 0..3 {
            // The last ones are read most.
            let reads: Vec<_> = (0..10_000).map(|number| read(number, 1 + number as u64)).collect();
            total += reads.iter().map(|(_, reads)| reads.answers.good).sum::<u64>();
            projects.add(RANKED_EVERY * minute, reads, Reads::default());
            assert_eq!(projects.apart.len(), APART);
        }
        let names: Vec<_> = projects.apart().map(|(name, _)| name.to_string()).collect();
        assert_eq!((names[0].as_str(), names[APART - 1].as_str()), ("p09980", "p09999"));
        let apart: u64 = projects.apart().map(|(_, apart)| apart.reads.total().good).sum();
        let first: u64 = (1..=APART as u64).sum();
        assert_eq!(apart + projects.others().answers.good + first, total, "but for those who had to go");
    }

    #[test]
    fn top_projects_keeps_incumbent_on_tie() {
        let mut projects = Projects::default();
        projects.add(Duration::ZERO, (0..APART).map(|number| read(number, 10)).collect(), Reads::default());
        for (more, comes_in) in [(20, false), (21, true)] {
            projects.add(Duration::ZERO, vec![read(APART, more)], Reads::default());
            projects.rank();
            let newcomer = read(APART, 0).0;
            assert_eq!(projects.apart.contains_key(&newcomer), comes_in, "{more}");
            projects.add(
                Duration::ZERO,
                (0..APART).map(|number| read(number, 10)).collect(),
                Reads::default(),
            );
        }
    }
}
