//! Finds the gaps that make a run inconclusive: missing faults, events or work.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::recording::{FaultOutcome, Recording};

const TOO_SHORT: &str =
    "the run ended before the others; give a longer --duration, or lower `requires.faults`";

/// Something that a run must cover to pass.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Requirement {
    pub(crate) name: String,
    /// `None` if the run covered it.
    pub(crate) shortfall: Option<String>,
}

impl Requirement {
    pub(super) fn new(name: impl Into<String>, shortfall: Option<String>) -> Self {
        Self { name: name.into(), shortfall }
    }
}

pub(super) fn requirements(recording: &Recording) -> Vec<Requirement> {
    let gaps = match recording.end {
        None => Some("the run broke off: its history has no end".to_owned()),
        Some(end) if end.dropped > 0 => {
            Some(format!("{} events are missing in the history: the disk was too slow", end.dropped))
        }
        Some(_) => None,
    };
    let mut requirements = vec![Requirement::new("the history is whole", gaps)];
    requirements.extend(faults(recording));
    let (deliveries, least) = (recording.deliveries.len(), recording.run.requires.min_deliveries);
    if least > 0 {
        let few = format!("watches were given {deliveries} releases, of at least {least}");
        requirements.push(Requirement::new(
            "watches get enough releases",
            ((deliveries as u64) < least).then_some(few),
        ));
    }

    for background in &recording.backgrounds {
        let is_idle = background.changes == 0 || background.loop_reads == 0;
        let idle = format!(
            "the pipeline made {} changes, and the neighbour's loop {} reads",
            background.changes, background.loop_reads
        );
        requirements.push(Requirement::new(
            "a pipeline and a neighbour work beside the stops",
            is_idle.then_some(idle),
        ));
    }
    requirements
}

/// Requires enough proved faults of each class.
fn faults(recording: &Recording) -> Vec<Requirement> {
    #[derive(Default)]
    struct Kind<'a> {
        wanted: u32,
        required: u32,
        installed: u32,
        whys: BTreeSet<&'a str>,
    }
    let mut kinds: BTreeMap<&str, Kind<'_>> = BTreeMap::new();
    for (class, wanted) in &recording.run.requires.faults {
        kinds.entry(class).or_default().wanted = *wanted;
    }
    for fault in &recording.faults {
        let kind = kinds.entry(&fault.class).or_default();
        kind.required += u32::from(fault.required);
        match &fault.outcome {
            FaultOutcome::Installed { .. } => kind.installed += 1,
            FaultOutcome::Skipped { why } | FaultOutcome::Indeterminate { why } if fault.required => {
                kind.whys.insert(why);
            }
            FaultOutcome::Skipped { .. } | FaultOutcome::Indeterminate { .. } => {}
        }
    }
    let requirements = kinds.into_iter().map(|(class, kind)| {
        let name = format!("the faults of the kind {class} are proved");
        let wanted = kind.wanted.max(kind.required);
        if kind.installed >= wanted && kind.whys.is_empty() {
            return Requirement::new(name, None);
        }
        let whys: Vec<&str> = kind.whys.into_iter().collect();
        let because = if whys.is_empty() { TOO_SHORT.to_owned() } else { whys.join("; ") };
        let few = format!(
            "{} of {wanted} faults of the kind {class} were proved to be there: {because}",
            kind.installed
        );
        Requirement::new(name, Some(few))
    });
    requirements.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::cases::{Case, fault};
    use crate::recording::{End, Fault, Requirements, Run};

    #[test]
    fn shortfalls_name_each_coverage_gap() {
        let reported = |recording: &Recording, expected: &[&str]| {
            let shortfalls: Vec<_> =
                requirements(recording).into_iter().filter_map(|it| it.shortfall).collect();
            assert_eq!(shortfalls.len(), expected.len(), "{shortfalls:?}");
            for (shortfall, expected) in shortfalls.iter().zip(expected) {
                assert!(shortfall.contains(expected), "{shortfall}");
            }
        };
        let case = |wanted: u32, faults| {
            let requires = Requirements {
                faults: [("region-loss".to_owned(), wanted)].into(),
                ..Requirements::default()
            };
            Case { run: Run { requires, ..Run::default() }, faults, ..Case::default() }.recording()
        };
        let there = || fault(&[0], 10..20);
        let skipped = |required| Fault {
            required,
            outcome: FaultOutcome::Skipped { why: "no TUN device".to_owned() },
            ..there()
        };
        reported(&case(1, vec![there()]), &[]);
        reported(&case(1, vec![there(), skipped(false)]), &[]);
        reported(&case(2, vec![there()]), &["1 of 2 faults of the kind region-loss"]);
        reported(
            &case(0, vec![there(), skipped(true)]),
            &["1 of 2 faults of the kind region-loss were proved to be there: no TUN"],
        );
        reported(&case(1, vec![]), &["0 of 1"]);
        reported(&Recording { end: None, ..case(0, vec![]) }, &["broke off"]);
        reported(&Recording { end: Some(End { at_us: 1, dropped: 3 }), ..case(0, vec![]) }, &["3 events"]);

        let requires = Requirements { min_deliveries: 1, ..Requirements::default() };
        let silent = Case { run: Run { requires, ..Run::default() }, ..Case::default() };
        reported(&silent.recording(), &["given 0 releases, of at least 1"]);
    }
}
