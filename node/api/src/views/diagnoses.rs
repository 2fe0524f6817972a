//! The diagnoses of a cluster or a host.

use meridian_proto::admin::Diagnosis as Message;
use meridian_proto::admin::diagnosis::Severity;
use serde::Serialize;

#[derive(Serialize)]
pub struct Diagnoses {
    pub need_a_human: usize,
    pub warnings: usize,
    /// The most pressing first.
    pub diagnoses: Vec<Diagnosis>,
}

impl Diagnoses {
    /// Adds a warning, or a line that a subject is fine.
    pub fn add(&mut self, diagnosis: Message) {
        if diagnosis.severity() == Severity::Ok {
            return self.diagnoses.push(diagnosis.into());
        }
        self.diagnoses.insert(self.need_a_human + self.warnings, diagnosis.into());
        self.warnings += 1;
    }
}

#[derive(Serialize)]
pub struct Diagnosis {
    pub subject: String,
    /// `needs_human`, `warning` or `ok`.
    pub severity: &'static str,
    pub seen: String,
    /// Empty where nothing is to be done.
    pub advice: String,
    /// Below `docs/operations` or `docs/tasks`; may be empty.
    pub runbook: String,
    /// The members that have the problem.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<u64>,
}

impl From<Vec<Message>> for Diagnoses {
    fn from(diagnoses: Vec<Message>) -> Self {
        let count = |severity| diagnoses.iter().filter(|it| it.severity() == severity).count();
        Self {
            need_a_human: count(Severity::NeedsHuman),
            warnings: count(Severity::Warning),
            diagnoses: diagnoses.into_iter().map(Diagnosis::from).collect(),
        }
    }
}

impl From<Message> for Diagnosis {
    fn from(diagnosis: Message) -> Self {
        let severity = match diagnosis.severity() {
            Severity::NeedsHuman => "needs_human",
            Severity::Warning => "warning",
            Severity::Ok | Severity::Unspecified => "ok",
        };
        let Message { subject, severity: _, seen, advice, runbook, nodes } = diagnosis;
        Self { subject, severity, seen, advice, runbook, nodes }
    }
}
