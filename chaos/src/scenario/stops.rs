//! The part of a scenario in which an operator stops flags, and the hosts that it takes.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::{Application, Planned, Scenario, ScenarioError};
use crate::drill::Family;
use crate::drill::balancer;
use crate::recording::Way;

/// The host of the operator who stops flags. It is in the first region.
pub(crate) const ON_CALL: &str = "on-call";

/// gRPC's SDKs take documents of about 4 MB.
const MAX_DOCUMENT_KB: usize = 4_000;

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Stops {
    /// The size of each family's document.
    pub(crate) document_kb: usize,
    /// The operator lets shorter faults pass, because a fault with a stop stays until each SDK has the stop.
    #[serde(default)]
    min_fault_s: u64,
}

/// How an application reads the flags that the operator stops.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Sdk {
    pub(crate) family: Family,
    pub(crate) through: Way,
    /// The interval of an SDK that polls.
    pub(crate) poll_ms: Option<u64>,
    /// The pause of an SDK whose stream has ended.
    pub(crate) reconnect_ms: Option<u64>,
}

impl Stops {
    /// Whether the fault has a flag of its own.
    pub(crate) fn covers(self, fault: &Planned) -> bool {
        fault.for_s >= self.min_fault_s
    }
}

impl Application {
    /// Returns the name of its own host, on which the harness counts its connections.
    pub(crate) fn site(&self) -> String {
        format!("application-{}", self.name)
    }

    /// Returns the name of the host that it reads from. A region has one edge and one balancer.
    pub(crate) fn way_site(&self, way: Way) -> String {
        match way {
            Way::Agent => format!("{way}-{}", self.name),
            Way::Edge | Way::Balancer => format!("{way}-{}", self.region),
        }
    }
}

impl Scenario {
    pub(crate) fn sdks(&self) -> impl Iterator<Item = (&Application, Sdk)> {
        self.applications.iter().filter_map(|application| Some((application, application.sdk?)))
    }

    /// Returns the region of each further host, by the host's name.
    pub(crate) fn sites(&self) -> BTreeMap<String, usize> {
        let mut sites = BTreeMap::new();
        sites.extend(self.stops.map(|_| (ON_CALL.to_owned(), 0)));
        for (application, sdk) in self.sdks() {
            let region = self.region_index(&application.region).expect("the scenario was validated");
            sites.insert(application.site(), region);
            let way = application.way_site(sdk.through);
            if sdk.through == Way::Balancer {
                sites.extend(balancer::edges(&way).map(|edge| (edge, region)));
            }
            sites.insert(way, region);
        }
        sites
    }

    /// Returns the host of the balancer, for each application that has one.
    pub(crate) fn balancers(&self) -> impl Iterator<Item = String> {
        let behind = self.sdks().filter(|(_, sdk)| sdk.through == Way::Balancer);
        behind.map(|(application, sdk)| application.way_site(sdk.through))
    }

    pub(super) fn check_stops(&self) -> Result<(), ScenarioError> {
        let refuse = |field_path: &str, problem: &str| {
            Err(ScenarioError { field_path: field_path.to_owned(), problem: problem.to_owned() })
        };
        if let Some(stops) = self.stops {
            if !self.names {
                return refuse("stops", "it needs `names = true`");
            }
            if stops.document_kb > MAX_DOCUMENT_KB {
                return refuse("stops.document_kb", &format!("write at most {MAX_DOCUMENT_KB}"));
            }
        }
        for (index, application) in self.applications.iter().enumerate() {
            let Some(sdk) = application.sdk else { continue };
            let field_path = format!("applications[{index}].sdk");
            if self.stops.is_none() {
                return refuse(&field_path, "it needs `stops`");
            }
            if application.observes || application.document.is_some() {
                return refuse(
                    &field_path,
                    "remove `observes` and `document`, because `stops` brings the document",
                );
            }
            if sdk.poll_ms.is_some() == sdk.reconnect_ms.is_some() {
                return refuse(&field_path, "write `poll_ms` for an SDK that polls, or else `reconnect_ms`");
            }
        }
        Ok(())
    }
}
