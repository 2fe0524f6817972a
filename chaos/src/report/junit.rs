//! The report as JUnit XML, with one case for each promise and each requirement.
//!
//! A broken promise is a failure and a missed requirement an error, so only a run that passes is green.

use std::fmt::Write as _;

use super::Report;
use super::html::escape;
use crate::check::Status;

struct Case<'a> {
    group: &'static str,
    name: &'a str,
    /// `None` for a green case.
    problem: Option<Problem>,
}

struct Problem {
    element: &'static str,
    text: String,
}

const FAILURE: &str = "failure";
const ERROR: &str = "error";
const SKIPPED: &str = "skipped";

pub(super) fn of(report: &Report) -> String {
    let promises = report.findings.iter().map(|finding| {
        let problem = match finding.status() {
            Status::Kept => None,
            Status::Broken => Some(Problem { element: FAILURE, text: finding.details().join("\n") }),
            open @ (Status::NotTested | Status::Undecided) => {
                Some(Problem { element: SKIPPED, text: open.word().to_owned() })
            }
        };
        Case { group: "promises", name: &finding.check.promise, problem }
    });
    let requirements = report.requirements.iter().map(|requirement| {
        let problem = requirement.shortfall.clone().map(|text| Problem { element: ERROR, text });
        Case { group: "requirements", name: &requirement.name, problem }
    });
    suite(&report.scenario, report.duration_s, &promises.chain(requirements).collect::<Vec<_>>())
}

pub(super) fn of_unjudged(scenario: &str, why: &str) -> String {
    let problem = Some(Problem { element: ERROR, text: why.to_owned() });
    suite(scenario, 0.0, &[Case { group: "requirements", name: "the run reaches a verdict", problem }])
}

fn suite(scenario: &str, duration_s: f64, cases: &[Case<'_>]) -> String {
    let problems = || cases.iter().filter_map(|case| case.problem.as_ref());
    let [failures, errors, skipped] = [FAILURE, ERROR, SKIPPED]
        .map(|element| problems().filter(|problem| problem.element == element).count());
    let totals = format!(
        r#"tests="{}" failures="{failures}" errors="{errors}" skipped="{skipped}" time="{duration_s:.3}""#,
        cases.len()
    );
    let suite = format!("chaos.{}", escape(scenario));
    let mut xml = format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites name=\"meridian-chaos\" {totals}>\n\
         <testsuite name=\"{suite}\" {totals}>\n"
    );
    for Case { group, name, problem } in cases {
        let _ = write!(xml, r#"<testcase classname="{suite}.{group}" name="{}">"#, escape(name));
        if let Some(Problem { element, text }) = problem {
            let message = escape(text.lines().next().unwrap_or_default());
            let _ = write!(xml, r#"<{element} message="{message}">{}</{element}>"#, escape(text));
        }
        xml.push_str("</testcase>\n");
    }
    xml + "</testsuite>\n</testsuites>\n"
}
