//! Validates the faults of a scenario, and tells which of them spare a majority.

use super::{Planned, Scenario, ScenarioError};
use crate::fault::{Class, Target};

impl Scenario {
    /// Whether a majority of the nodes and their links to each other stay sound, whichever node leads.
    pub(crate) fn spares_majority(&self, fault: &Planned) -> bool {
        let nested = fault.meanwhile.iter().map(|nested| self.most_nodes_hit(nested)).max();
        2 * (self.most_nodes_hit(fault) + nested.unwrap_or(0)) < self.nodes()
    }

    fn most_nodes_hit(&self, fault: &Planned) -> usize {
        match fault.class {
            Class::Rollout | Class::BadDocument => 0,
            Class::RollingRestart | Class::Upgrade | Class::Downgrade => 1,
            Class::Bridge => (self.nodes() - 1) / 2,
            _ if fault.target == Target::All => self.nodes(),
            class if class.hits_region() => {
                let regions = self
                    .regions
                    .iter()
                    .filter(|region| fault.region.as_ref().is_none_or(|name| *name == region.name));
                regions.map(|region| region.nodes).max().unwrap_or(0)
            }
            _ => 1,
        }
    }

    /// Validates a sequence of faults, optionally nested in `amid`. Returns the end time of the last one.
    pub(super) fn check_faults(
        &self,
        faults: &[Planned],
        field_path: &str,
        amid: Option<&Planned>,
    ) -> Result<u64, ScenarioError> {
        let mut free_from = 0;
        for (index, fault) in faults.iter().enumerate() {
            let refuse = |field: &str, problem: String| {
                Err(ScenarioError { field_path: format!("{field_path}[{index}].{field}"), problem })
            };
            let &Planned { at_s, for_s, class, target, ref region, ref expect, ref meanwhile } = fault;
            if expect.is_some() != (class == Class::Rollout) {
                return refuse("expect", "a rollout needs it, and no other class takes it".to_owned());
            }
            match (target, region) {
                (Target::Region, None) => {
                    return refuse("target", "write a `target` or a `region`".to_owned());
                }
                (Target::Region, Some(region)) if self.region_index(region).is_none() => {
                    return refuse("region", "name one of the regions".to_owned());
                }
                (Target::Region, Some(_)) | (_, None) => {}
                (_, Some(_)) => return refuse("region", "remove it, or `target`".to_owned()),
            }
            if class.breaks_dns() && !self.names {
                return refuse("class", format!("{class} needs `names = true`"));
            }
            if class == Class::OperatorCut && self.stops.is_none() {
                return refuse("class", format!("{class} needs `stops`, which brings the operator"));
            }
            if !class.takes(target) {
                return refuse("target", format!("{class} takes no such target"));
            }
            if at_s < free_from {
                return refuse(
                    "at_s",
                    "the fault before it is not over: put it into its `meanwhile`".to_owned(),
                );
            }
            free_from = at_s + for_s;
            if let Some(amid) = amid {
                if !meanwhile.is_empty() {
                    return refuse("meanwhile", "two faults at a time are the most".to_owned());
                }
                let overlaps =
                    target == Target::All || target == Target::Leader && amid.target == Target::Leader;
                let overlaps = overlaps || region.is_some() && *region == amid.region;
                if overlaps && amid.class != Class::Rollout {
                    return refuse(
                        "target",
                        "it has to be another node than that of the fault around it".to_owned(),
                    );
                }
            } else if !meanwhile.is_empty() {
                if !class.allows_nesting() || target == Target::All && class != Class::Rollout {
                    return refuse(
                        "meanwhile",
                        format!("nothing else can be done during {class} of {target}"),
                    );
                }
                if self.check_faults(meanwhile, &format!("{field_path}[{index}].meanwhile"), Some(fault))?
                    > for_s
                {
                    return refuse("for_s", "the faults in its `meanwhile` take longer".to_owned());
                }
            }
        }
        Ok(free_from)
    }
}
