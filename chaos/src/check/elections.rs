//! The nodes that a fault spares keep their leader.

use super::{Finding, seconds};
use crate::recording::{Elections, Recording};

/// Has one finding for each class of faults that the scenario bounds.
pub(super) fn check(recording: &Recording) -> Vec<Finding> {
    let findings = recording.run.requires.elections.iter().map(|(class, most)| {
        let counted: Vec<_> = recording.elections.iter().filter(|it| it.class == *class).collect();
        let excesses = counted.iter().filter(|it| it.count > *most).map(|it| {
            let Elections { count, from_us, until_us, .. } = it;
            format!("{count} elections from {} to {}", seconds(*from_us), seconds(*until_us))
        });
        let promise = format!("the other nodes hold at most {most} elections during {class}");
        let mut finding = Finding::new(promise, counted.len(), excesses.collect());
        if counted.is_empty() {
            finding.undecided.push(format!("no node told its term during {class}"));
        }
        finding
    });
    findings.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::Status;

    #[test]
    fn elections_beyond_the_bound_of_their_class_are_a_violation() {
        for (class, count, status) in
            [("kill", 1, Status::Kept), ("kill", 2, Status::Broken), ("pause", 2, Status::NotTested)]
        {
            let mut recording = Recording::default();
            recording.run.requires.elections.insert("kill".to_owned(), 1);
            recording.elections.push(Elections { class: class.to_owned(), from_us: 0, until_us: 9, count });
            assert_eq!(check(&recording)[0].status(), status, "{count} during {class}");
        }
    }
}
