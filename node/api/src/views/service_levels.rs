//! Service levels and their objectives.

use std::collections::BTreeMap;

use meridian_proto::admin::{self, GetServiceLevelsResponse};
use serde::Serialize;

#[derive(Serialize)]
pub struct ServiceLevels {
    pub cluster_id: String,
    pub answered_by: u64,
    /// Nodes that did not respond. Their counts are missing.
    pub missing_nodes: Vec<u64>,
    pub objectives: Vec<Objective>,
    pub levels: Vec<Level>,
    #[serde(skip)]
    pub with_projects: bool,
}

#[derive(Serialize)]
pub struct Objective {
    pub slo: String,
    pub plane: String,
    /// Share that must be good.
    pub target: f64,
    pub within_ms: Option<u64>,
    /// Describes a good event.
    pub good: String,
}

#[derive(Serialize)]
pub struct Level {
    pub slo: String,
    pub plane: String,
    /// Absent: all regions.
    pub region: Option<String>,
    /// Absent: all projects.
    pub project: Option<String>,
    pub good: u64,
    pub bad: u64,
    /// Absent where nothing was counted.
    pub good_ratio: Option<f64>,
    pub budget_left: f64,
    /// By window, the shortest first.
    #[serde(serialize_with = "in_order")]
    pub burn_rates: Vec<(String, f64)>,
    /// `page` or `ticket`.
    pub alert: Option<String>,
}

fn in_order<S: serde::Serializer>(rates: &[(String, f64)], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(rates.iter().map(|(window, rate)| (window, rate)))
}

impl ServiceLevels {
    pub fn new(response: GetServiceLevelsResponse, with_projects: bool) -> Self {
        let GetServiceLevelsResponse { cluster_id, answered_by, missing_nodes, objectives, levels } =
            response;
        let planes: BTreeMap<_, _> = objectives.iter().map(|it| (it.slo.clone(), it.plane.clone())).collect();
        let plane = |slo: &str| planes.get(slo).cloned().unwrap_or_default();
        Self {
            cluster_id,
            answered_by,
            missing_nodes,
            levels: levels.into_iter().map(|level| Level::new(plane(&level.slo), level)).collect(),
            objectives: objectives.into_iter().map(Objective::from).collect(),
            with_projects,
        }
    }
}

impl From<admin::Objective> for Objective {
    fn from(objective: admin::Objective) -> Self {
        let admin::Objective { slo, plane, good, allowed_per_million, within_ms } = objective;
        let target = f64::from(1_000_000_u32.saturating_sub(allowed_per_million)) / 1e6;
        Self { slo, plane, target, within_ms, good }
    }
}

impl Level {
    fn new(plane: String, level: admin::ServiceLevel) -> Self {
        let admin::ServiceLevel { slo, region, project, good, bad, budget_left, burn_rates, alert } = level;
        let some = |text: String| Some(text).filter(|text| !text.is_empty());
        let all = good.saturating_add(bad);
        Self {
            slo,
            plane,
            region: some(region),
            project: some(project),
            good,
            bad,
            good_ratio: (all > 0).then(|| good as f64 / all as f64),
            budget_left,
            burn_rates: burn_rates.into_iter().map(|it| (it.window, it.rate)).collect(),
            alert: some(alert),
        }
    }
}
