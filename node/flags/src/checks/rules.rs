//! Runs all checks of a change, and decides which findings refuse it.

use std::collections::BTreeSet;

use meridian_model::id_list::IdListName;
use meridian_model::rollout::Limits;

use super::breakage::{as_fault, missing_lists, new_faults};
use super::{Comparison, objects, payloads};
use crate::findings::{Finding, Severity, rule};
use crate::formats::change::{Accepted, changed_types};
use crate::objects::Index;
use crate::stops::removed_safe_values;

/// How the new document came about. Stops, switches and whole rollbacks are not checked at all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Maker {
    File,
    Edit,
    /// Single objects go back to earlier versions.
    Rollback,
    /// It copies what its source already serves.
    Mirror,
}

impl Maker {
    /// Whether the document is somebody's new work, and not one that has been served before.
    pub fn is_author(self) -> bool {
        matches!(self, Self::File | Self::Edit)
    }
}

#[derive(Clone, Debug)]
pub struct Rules {
    pub maker: Maker,
    /// The limits of the policy that the write follows.
    pub policy: Option<Limits>,
    pub accepted: Accepted,
    /// A policy accepts a finding only with a reason.
    pub has_reason: bool,
    /// The targets of the environment's keys.
    pub targets: BTreeSet<String>,
    pub id_lists: Vec<IdListName>,
    /// False if the validation of the new document has found no fault.
    pub has_faults: bool,
}

#[derive(Default)]
pub struct Checked {
    /// Those that refuse the write are errors.
    pub findings: Vec<Finding>,
    /// The ids of the objects that are gone.
    pub removed: Vec<String>,
}

impl Rules {
    /// Compares two documents of one format.
    pub fn check(&self, old: &Index, new: &Index) -> Checked {
        let limits = self.policy.unwrap_or_default();
        let Comparison { mut findings, removed, of_most } = objects(old, new, &limits);
        findings.extend(payloads(old, new, &self.targets, &limits));
        // A rule that the whole document breaks says nothing new about a payload.
        let mut rules = BTreeSet::new();
        findings.retain(|finding| rules.insert(finding.rule));
        if self.policy.is_none() {
            findings.retain(|finding| match finding.rule {
                rule::CHANGE_REMOVED | rule::CHANGE_BLANK => {
                    self.maker != Maker::File || of_most.contains(&finding.rule)
                }
                // One override is enough for one missing evaluator.
                rule::CHANGE_REFERENCE => !self.accepted.has(rule::FLAGD_UNKNOWN_EVALUATOR),
                _ => true,
            });
        }
        let types = changed_types(old, new);
        if new.format().has_flags() && self.maker.is_author() {
            findings.extend(missing_lists(old, new, &self.id_lists));
            // Typed SDKs give the application's default for a value of another type.
            findings.extend(types.iter().map(as_fault));
            if self.has_faults {
                findings.extend(new_faults(old, new));
            }
        } else {
            findings.extend(types);
        }
        findings.extend(removed_safe_values(old, new));
        Checked { findings: findings.into_iter().map(|finding| self.judge(finding)).collect(), removed }
    }

    /// The first version in a format may have faults, because it imports what a vendor serves. But these two give users
    /// the wrong value without any error in an SDK.
    pub fn check_first(&self, warnings: &[Finding]) -> Vec<Finding> {
        const SILENT: [&str; 2] = [rule::FLAGD_NUMBER_AS_ID, rule::UNLEASH_UNKNOWN_OPERATOR];
        let faults = warnings.iter().filter(|it| self.maker.is_author() && SILENT.contains(&it.rule));
        faults.map(|fault| self.judge(as_fault(fault))).collect()
    }

    /// Gives a finding its severity.
    pub fn judge(&self, finding: Finding) -> Finding {
        let always_refuses = match finding.rule {
            rule::CHANGE_TYPE | rule::STOP_SAFE_VALUE => return finding,
            rule::CHANGE_FAULT | rule::CHANGE_IN_USE => true,
            rule::CHANGE_REFERENCE => self.maker != Maker::Mirror,
            rule::CHANGE_REMOVED | rule::CHANGE_BLANK => self.maker == Maker::File,
            _ => false,
        };
        let severity = match self.policy {
            Some(_) if !self.has_reason => Severity::Error,
            None if !always_refuses => Severity::Warning,
            _ => self.accepted.severity(finding.rule),
        };
        Finding { severity, ..finding }
    }
}
