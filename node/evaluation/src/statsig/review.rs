//! Finds the flags that browsers and phones may not get.

use meridian_flags::json::path::Path;

use super::condition::Test;
use super::flaw::Flaw;
use super::project::{Project, SpecId};
use crate::Unreadable;
use crate::explain::judge::short;
use crate::review::Fault;

/// A flaw, and where it lies.
#[derive(Clone, Copy)]
enum Cause<'a> {
    Spec(SpecId, &'a Flaw),
    Condition(&'a str, &'a Flaw),
}

#[derive(Default)]
pub(crate) struct Known {
    project: Project,
    document_bytes: usize,
}

impl Known {
    pub(crate) fn review(
        &mut self,
        document: &[u8],
        earlier: &Self,
        knows_countries: bool,
    ) -> Result<Vec<Fault>, Unreadable> {
        *self = Self { project: earlier.project.edited(document)?, document_bytes: document.len() };
        Ok(faults(&self.project, knows_countries))
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.project.memory_bytes(self.document_bytes)
    }
}

fn faults(project: &Project, knows_countries: bool) -> Vec<Fault> {
    let own_cause = |id: SpecId| {
        let in_condition = || {
            project.conditions_of(id).find_map(|condition| match &condition.test {
                Test::Flawed(flaw) => Some(Cause::Condition(&condition.key, flaw)),
                _ if !knows_countries && condition.reads_country() => {
                    Some(Cause::Condition(&condition.key, &Flaw::Country))
                }
                _ => None,
            })
        };
        project.specs[id].flaw.as_ref().map(|flaw| Cause::Spec(id, flaw)).or_else(in_condition)
    };
    let mut causes: Vec<_> = (0..project.specs.len()).map(own_cause).collect();
    for &id in &project.order {
        causes[id] = causes[id].or_else(|| project.dependencies(id).find_map(|other| causes[other]));
    }
    let flags = project.specs.iter().zip(causes).filter(|(spec, _)| spec.is_flag());
    let faults = flags.filter_map(|(spec, cause)| {
        let (path, flaw) = match cause? {
            Cause::Condition(key, flaw) => (condition_path(key), flaw),
            Cause::Spec(id, flaw) => {
                let spec = &project.specs[id];
                (
                    Path::Root.key(spec.of_type.map().unwrap_or_default()).key(&spec.name.plain).to_string(),
                    flaw,
                )
            }
        };
        let id = spec.id();
        let message =
            format!("browsers and phones may not get {}, because {flaw}: {}", short(&id), flaw.way_out());
        Some(Fault { id, path, message, is_enabled: spec.facts.enabled })
    });
    faults.collect()
}

fn condition_path(key: &str) -> String {
    Path::Root.key("condition_map").key(key).to_string()
}
