//! Merges the counts of all nodes, and computes error budgets, burn rates and alerts.

use std::collections::BTreeMap;

use meridian_proto::admin::{BurnRate, GetServiceLevelsResponse, Objective, ServiceLevel};
use meridian_proto::raft::{ServiceCounts, ServiceLevelsResponse};
use meridian_replication::Handle;

use super::series::{Counts, SLO_PERIOD, WINDOWS};
use crate::millis;

/// Multiwindow alerts: burn rate, long and short window as indexes of [`WINDOWS`], and severity. Both windows
/// must reach the rate. The short one ends an alert soon after the errors end.
const ALERTS: [(f64, usize, usize, &str); 3] = [(14.4, 2, 0, PAGE), (6.0, 3, 1, PAGE), (1.0, 4, 3, TICKET)];

const PAGE: &str = "page";
const TICKET: &str = "ticket";

/// Fewer errors raise no alert, because one error is a large share of little traffic.
const MIN_ALERT_ERRORS: u64 = 10;

/// Queries all members.
pub async fn of_cluster(handle: &Handle) -> GetServiceLevelsResponse {
    let answers = handle.service_levels().await;
    let own = answers.iter().find(|(node, _)| *node == handle.node_id());
    let objectives = own.and_then(|(_, own)| own.clone()).unwrap_or_default().objectives;
    let missing = answers.iter().filter(|(_, answer)| answer.is_none());
    GetServiceLevelsResponse {
        cluster_id: handle.cluster_id().to_owned(),
        answered_by: handle.node_id(),
        missing_nodes: missing.map(|(node, _)| *node).collect(),
        levels: levels(&objectives, answers.iter().filter_map(|(_, answer)| answer.as_ref())),
        objectives,
    }
}

/// The counts of one objective in one region and project.
#[derive(Debug, Default)]
struct Sum {
    windows: [Counts; WINDOWS.len()],
    /// The number of events, extrapolated to 30 days.
    expected: f64,
}

/// Sorted by objective, with the sum of all regions before the single regions.
fn levels<'a>(
    objectives: &[Objective],
    answers: impl Iterator<Item = &'a ServiceLevelsResponse>,
) -> Vec<ServiceLevel> {
    let place = |slo: &str| objectives.iter().position(|objective| objective.slo == slo);
    let mut sums = BTreeMap::<(usize, &str, &str), Sum>::new();
    // Lists an objective even before its first event.
    for place in 0..objectives.len() {
        sums.entry((place, "", "")).or_default();
    }
    for answer in answers {
        let share = millis(SLO_PERIOD) as f64 / answer.counted_ms.max(1_000) as f64;
        for counts in &answer.counts {
            // A newer node may have objectives that this one does not know.
            let Some(place) = place(&counts.slo) else { continue };
            let (region, project) = (counts.region.as_str(), counts.project.as_str());
            sums.entry((place, region, project)).or_default().add(counts, share);
            if project.is_empty() {
                sums.entry((place, "", "")).or_default().add(counts, share);
            }
        }
    }
    let level = |((place, region, project), sum): (_, Sum)| sum.level(&objectives[place], region, project);
    sums.into_iter().map(level).collect()
}

impl Sum {
    fn add(&mut self, counts: &ServiceCounts, share: f64) {
        for (sum, (good, bad)) in self.windows.iter_mut().zip(counts.good.iter().zip(&counts.bad)) {
            *sum += Counts { good: *good, bad: *bad };
        }
        let month = |counts: &[u64]| counts.last().copied().unwrap_or_default() as f64;
        self.expected += (month(&counts.good) + month(&counts.bad)) * share;
    }

    fn level(&self, objective: &Objective, region: &str, project: &str) -> ServiceLevel {
        let allowed = f64::from(objective.allowed_per_million.max(1)) / 1e6;
        let rates = self.windows.map(|counts| ratio(counts.bad as f64, counts.all() as f64) / allowed);
        let [.., Counts { good, bad }] = self.windows;
        let burn_rate =
            |(window, rate): (&super::series::Window, _)| BurnRate { window: window.name.to_owned(), rate };
        ServiceLevel {
            slo: objective.slo.clone(),
            region: region.to_owned(),
            project: project.to_owned(),
            good,
            bad,
            budget_left: 1.0 - ratio(bad as f64, self.expected * allowed),
            burn_rates: WINDOWS.iter().zip(rates).map(burn_rate).collect(),
            alert: self.alert(&rates).unwrap_or_default().to_owned(),
        }
    }

    fn alert(&self, rates: &[f64; WINDOWS.len()]) -> Option<&'static str> {
        let is_on = |(factor, long, short, _): &&(f64, usize, usize, _)| {
            self.windows[*long].bad >= MIN_ALERT_ERRORS && rates[*long] >= *factor && rates[*short] >= *factor
        };
        ALERTS.iter().find(is_on).map(|(.., severity)| *severity)
    }
}

fn ratio(part: f64, whole: f64) -> f64 {
    if whole > 0.0 { part / whole } else { 0.0 }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const DAY_MS: u64 = 86_400_000;

    fn objective() -> Objective {
        Objective { slo: "reads".to_owned(), allowed_per_million: 1_000, ..Objective::default() }
    }

    fn answer(region: &str, project: &str, days: u64, windows: [(u64, u64); 6]) -> ServiceLevelsResponse {
        let counts = ServiceCounts {
            slo: "reads".to_owned(),
            region: region.to_owned(),
            project: project.to_owned(),
            good: windows.map(|(good, _)| good).into(),
            bad: windows.map(|(_, bad)| bad).into(),
        };
        ServiceLevelsResponse { counted_ms: days * DAY_MS, counts: vec![counts], objectives: Vec::new() }
    }

    fn check(answers: &[ServiceLevelsResponse]) -> Vec<ServiceLevel> {
        levels(&[objective()], answers.iter())
    }

    #[test]
    fn report_sums_nodes_by_region_and_overall() {
        let steady = [(999, 1); 6];
        let unknown = ServiceCounts { slo: "of-tomorrow".to_owned(), ..ServiceCounts::default() };
        let newer = ServiceLevelsResponse { counts: vec![unknown], ..ServiceLevelsResponse::default() };
        let report = check(&[
            answer("a", "", 30, steady),
            answer("a", "", 30, steady),
            answer("b", "", 30, [(1_000, 0); 6]),
            answer("b", "shop", 30, [(1_000, 0); 6]),
            newer,
        ]);
        let shown: Vec<_> = report
            .iter()
            .map(|level| {
                let rate = (level.burn_rates[0].rate * 1_000.0).round();
                (level.region.as_str(), level.project.as_str(), level.good, level.bad, rate)
            })
            .collect();
        assert_eq!(
            shown,
            [
                ("", "", 2_998, 2, 667.0),
                ("a", "", 1_998, 2, 1_000.0),
                ("b", "", 1_000, 0, 0.0),
                ("b", "shop", 1_000, 0, 0.0),
            ]
        );
        assert!(report[1].budget_left.abs() < 1e-9, "exactly what is allowed: {}", report[1].budget_left);
        assert_eq!(check(&[]).len(), 1, "a promise is shown before anything was counted");
    }

    #[test]
    fn budget_of_young_node_is_extrapolated_to_30_days() {
        let [_, level] = <[_; 2]>::try_from(check(&[answer("a", "", 3, [(990, 10); 6])])).unwrap();
        // Ten times as fast as allowed, for a tenth of the time.
        assert!(level.budget_left.abs() < 1e-9, "{}", level.budget_left);
    }

    #[test]
    fn alert_needs_both_windows_and_enough_errors() {
        let all = 100_000;
        let windows = |per_mille: [u64; 6]| per_mille.map(|bad| (all - bad * all / 1_000, bad * all / 1_000));
        for (windows, expected) in [
            (windows([0; 6]), ""),
            (windows([15, 15, 15, 3, 0, 0]), PAGE),
            (windows([0, 15, 15, 3, 0, 0]), ""),
            (windows([15, 7, 7, 7, 0, 0]), PAGE),
            (windows([1, 1, 1, 1, 1, 1]), TICKET),
            (windows([1, 1, 1, 1, 0, 0]), ""),
            ([(0, 9); 6], ""),
            ([(0, 10); 6], PAGE),
        ] {
            let [_, level] = <[_; 2]>::try_from(check(&[answer("a", "", 30, windows)])).unwrap();
            assert_eq!(level.alert, expected, "{windows:?}");
        }
    }
}
