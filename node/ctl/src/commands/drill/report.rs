//! The report of a drill.

use std::fmt;
use std::io::{self, Write};

use serde::Serialize;

use crate::table::{Column, write_table};
use crate::text::{clean, span};
use crate::view::View;

/// The longest acceptable gap between publishes. It covers an election with a failed first round at the
/// slowest timing, and the client's move to the new leader.
const MAX_GAP_MS: u64 = 5_000;

#[derive(Serialize)]
pub(crate) struct DrillReport {
    pub(crate) drill: String,
    pub(crate) fault: &'static str,
    pub(crate) purpose: String,
    pub(crate) began_at_ms: u64,
    pub(crate) ended_at_ms: u64,
    pub(crate) ending: Ending,
    pub(crate) leader_before: u64,
    pub(crate) leader_after: Option<u64>,
    /// Measured from the start of healing.
    pub(crate) well_after_ms: Option<u64>,
    /// The remaining problem, if recovery timed out.
    pub(crate) not_well: Option<String>,
    /// The error budget before the drill.
    pub(crate) budget: String,
    /// The objections that `--force` overrode.
    pub(crate) overridden: Vec<String>,
    /// See [`DrillReport::judged`].
    pub(crate) broken: Vec<String>,
    #[serde(flatten)]
    pub(crate) observed: Observed,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Ending {
    AsPlanned,
    Aborted(String),
}

impl fmt::Display for Ending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AsPlanned => f.write_str("ended as planned"),
            Self::Aborted(why) => write!(f, "ended early: {}", clean(why)),
        }
    }
}

/// The results of the probes.
#[derive(Default, Serialize)]
pub(crate) struct Observed {
    pub(crate) reads: Vec<Reads>,
    /// `None` without `--publish`.
    pub(crate) publishes: Option<Publishes>,
}

/// Reads of one region in one phase.
#[derive(Default, Serialize)]
pub(crate) struct Reads {
    pub(crate) region: String,
    /// `before`, `during` or `after` the fault.
    pub(crate) phase: &'static str,
    pub(crate) good: u64,
    pub(crate) failed: u64,
    pub(crate) slowest_ms: u64,
    pub(crate) last_failure: Option<String>,
}

#[derive(Serialize)]
pub(crate) struct Publishes {
    pub(crate) environment: String,
    pub(crate) good: u64,
    pub(crate) failed: u64,
    pub(crate) slowest_ms: u64,
    /// The longest time between two acknowledged publishes.
    pub(crate) longest_gap_ms: u64,
    pub(crate) last_failure: Option<String>,
}

impl Publishes {
    pub(crate) fn new(environment: String) -> Self {
        Self { environment, good: 0, failed: 0, slowest_ms: 0, longest_gap_ms: 0, last_failure: None }
    }
}

impl DrillReport {
    /// Fills `broken` with the violated objectives.
    pub(crate) fn judged(self) -> Self {
        Self { broken: self.judge(), ..self }
    }

    /// Whether the drill ran to its end without a violation.
    pub(crate) fn is_kept(&self) -> bool {
        self.broken.is_empty() && self.ending == Ending::AsPlanned
    }

    fn judge(&self) -> Vec<String> {
        let mut broken = Vec::new();
        for Reads { region, phase, failed, last_failure, .. } in &self.observed.reads {
            if let Some(last) = last_failure {
                broken.push(format!(
                    "{failed} reads failed in {region} {phase} the fault, the last one: {last}"
                ));
            }
        }
        if let Some(publishes) = &self.observed.publishes {
            if let Some(last) = &publishes.last_failure {
                broken.push(format!("{} publishes failed, the last one: {last}", publishes.failed));
            }
            if publishes.longest_gap_ms > MAX_GAP_MS {
                let (gap, most) = (span(publishes.longest_gap_ms), span(MAX_GAP_MS));
                broken.push(format!("nothing could be published for {gap}, and {most} is the most"));
            }
        }
        broken.extend(self.not_well.iter().map(|why| format!("the cluster is not as well as before: {why}")));
        broken
    }
}

impl View for DrillReport {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        self.broken.iter().try_for_each(|why| writeln!(to, "BROKEN: {}", clean(why)))?;
        match &self.ending {
            Ending::AsPlanned if self.broken.is_empty() => writeln!(to, "KEPT: no client noticed")?,
            Ending::AsPlanned => {}
            Ending::Aborted(_) => writeln!(to, "NO VERDICT: {}", self.ending)?,
        }
        let lasted = span(self.ended_at_ms.saturating_sub(self.began_at_ms));
        writeln!(to, "{}; {lasted} in all", clean(&self.purpose))?;
        const COLUMNS: &[Column<Reads>] = &[
            ("REGION", |reads, _| reads.region.clone()),
            ("PHASE", |reads, _| reads.phase.into()),
            ("READS", |reads, _| (reads.good + reads.failed).to_string()),
            ("FAILED", |reads, _| reads.failed.to_string()),
            ("SLOWEST", |reads, _| format!("{} ms", reads.slowest_ms)),
        ];
        write_table(COLUMNS, &self.observed.reads, now_ms, to)?;
        match &self.observed.publishes {
            None => writeln!(to, "publishing was not watched: name an environment for it with --publish")?,
            Some(Publishes { environment, good, failed, slowest_ms, longest_gap_ms, .. }) => writeln!(
                to,
                "{} publishes to {environment}, {failed} failed, slowest {slowest_ms} ms, longest time without one \
                 {longest_gap_ms} ms",
                good + failed
            )?,
        }
        if let (Some(leader), Some(well_after_ms)) = (self.leader_after, self.well_after_ms) {
            let before = self.leader_before;
            writeln!(
                to,
                "node {before} led before, node {leader} after; well {} after the end",
                span(well_after_ms)
            )?;
        }
        for why in &self.overridden {
            writeln!(to, "overridden with --force: {}", clean(why))?;
        }
        writeln!(to, "before it, {}", self.budget)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::OutputFormat;
    use crate::view::golden::{check, written};

    fn report() -> DrillReport {
        let reads =
            |phase, good| Reads { region: "a".into(), phase, good, slowest_ms: 4, ..Reads::default() };
        let publishes =
            Publishes { good: 9, slowest_ms: 310, longest_gap_ms: 512, ..Publishes::new("d/e".into()) };
        DrillReport {
            drill: "id".into(),
            fault: "leader-transfer",
            purpose: "leader-transfer: node 1 hands over to node 2".into(),
            began_at_ms: 1_000,
            ended_at_ms: 8_500,
            ending: Ending::AsPlanned,
            leader_before: 1,
            leader_after: Some(2),
            well_after_ms: Some(40),
            not_well: None,
            budget: "error budget: 98 % left".into(),
            overridden: Vec::new(),
            broken: Vec::new(),
            observed: Observed {
                reads: vec![reads("before", 10), reads("during", 15)],
                publishes: Some(publishes),
            },
        }
    }

    #[test]
    fn drill_report_matches_golden() {
        check(
            &report().judged(),
            "KEPT: no client noticed\n\
             leader-transfer: node 1 hands over to node 2; 7.5s in all\n\
             REGION  PHASE   READS  FAILED  SLOWEST\n\
             a       before  10     0       4 ms\n\
             a       during  15     0       4 ms\n\
             9 publishes to d/e, 0 failed, slowest 310 ms, longest time without one 512 ms\n\
             node 1 led before, node 2 after; well 0.0s after the end\n\
             before it, error budget: 98 % left\n",
            r#"{"drill":"id","fault":"leader-transfer","purpose":"leader-transfer: node 1 hands over to node 2","began_at_ms":1000,"ended_at_ms":8500,"ending":"as_planned","leader_before":1,"leader_after":2,"well_after_ms":40,"not_well":null,"budget":"error budget: 98 % left","overridden":[],"broken":[],"reads":[{"region":"a","phase":"before","good":10,"failed":0,"slowest_ms":4,"last_failure":null},{"region":"a","phase":"during","good":15,"failed":0,"slowest_ms":4,"last_failure":null}],"publishes":{"environment":"d/e","good":9,"failed":0,"slowest_ms":310,"longest_gap_ms":512,"last_failure":null}}"#,
        );
    }

    #[test]
    fn drill_aborted_has_no_verdict() {
        let report = DrillReport { ending: Ending::Aborted("interrupted".into()), ..report() }.judged();
        assert!(report.broken.is_empty() && !report.is_kept());
        let text = written(&report, OutputFormat::Text);
        assert!(text.starts_with("NO VERDICT: ended early: interrupted\n"), "{text}");
    }

    #[test]
    fn drill_report_names_each_violation() {
        let check = |change: fn(&mut DrillReport), expected: Option<&str>| {
            let mut report = report();
            change(&mut report);
            let broken = report.judged().broken;
            match expected {
                None => assert_eq!(broken, [""; 0]),
                Some(text) => assert!(broken.len() == 1 && broken[0].contains(text), "{broken:?}"),
            }
        };
        check(|_| {}, None);
        check(|report| report.observed.publishes = None, None);
        check(
            |report| {
                let reads = &mut report.observed.reads[1];
                (reads.failed, reads.last_failure) = (2, Some("no node answers".into()));
            },
            Some("2 reads failed in a during the fault, the last one: no node answers"),
        );
        fn publishes(report: &mut DrillReport) -> &mut Publishes {
            report.observed.publishes.get_or_insert_with(|| Publishes::new(String::new()))
        }
        check(|report| publishes(report).longest_gap_ms = 5_000, None);
        check(|report| publishes(report).longest_gap_ms = 5_001, Some("for 5.0s"));
        check(|report| publishes(report).last_failure = Some("refused".into()), Some("refused"));
        check(|report| report.not_well = Some("node 2 is not well".into()), Some("node 2"));
    }
}
