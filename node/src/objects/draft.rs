//! Makes the documents of a change of objects, and describes it. All of this blocks.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use meridian_model::Document;
use meridian_model::formats::{Finding, Options};
use meridian_model::objects::{self, Change, Id, Index, ObjectError, Shown};
use meridian_proto::admin::{Changed, Reached};

/// More than a person reads.
const MAX_DIFF_BYTES: usize = 256 << 10;

/// Unrelated texts take quadratic time, and shared conditions make texts long. The diff ends after this time.
const DIFF_TIMEOUT: Duration = Duration::from_secs(1);

/// One document before and after a change.
pub(crate) struct Edited {
    pub(crate) old: Arc<Index>,
    pub(crate) new: Arc<Index>,
    pub(crate) document: Document,
    warnings: Vec<Finding>,
}

impl Edited {
    pub(crate) fn new(
        old: Arc<Index>,
        changes: &[(Id, Change)],
        options: Options<'_>,
    ) -> Result<Self, ObjectError> {
        let (new, warnings) = objects::check(&old, changes, objects::edit(&old, changes)?, options)?;
        let document = Document::seal(new.format(), new.document().clone());
        Ok(Self { old, new: Arc::new(new), document, warnings })
    }
}

pub(crate) struct Draft {
    pub(crate) newest: Edited,
    /// During a rollout, the document of the regions that it has not reached.
    pub(crate) settled: Option<Edited>,
    /// The objects that differ in either document.
    pub(crate) changed: Vec<Changed>,
    /// The position of each of them in the request.
    pub(crate) positions: Vec<usize>,
    pub(crate) warnings: Vec<Finding>,
    pub(crate) diff: String,
    pub(crate) targets: Vec<Reached>,
}

impl Draft {
    pub(crate) fn new(newest: Edited, settled: Option<Edited>, changes: &[(Id, Change)]) -> Self {
        let (mut changed, mut positions, mut diff, mut left_out) = (Vec::new(), Vec::new(), String::new(), 0);
        let deadline = Instant::now() + DIFF_TIMEOUT;
        for (position, (id, _)) in changes.iter().enumerate() {
            let mut documents = [&newest].into_iter().chain(&settled);
            let Some(Edited { old, new, .. }) = documents.find(|edited| edited.old.differs(&edited.new, id))
            else {
                continue;
            };
            changed.push(Changed { id: id.to_string(), effect: objects::effect(old, new, id) });
            positions.push(position);
            let has_time = diff.is_empty() || Instant::now() < deadline;
            match (left_out == 0 && has_time).then(|| unified(old, new, id, deadline)) {
                Some(part) if diff.len() + part.len() <= MAX_DIFF_BYTES => diff += &part,
                _ => left_out += 1,
            }
        }
        if left_out > 0 {
            let _ = writeln!(diff, "@@ too long to show: {left_out} of {} objects @@", changed.len());
        }
        let others = settled
            .iter()
            .flat_map(|settled| &settled.warnings)
            .filter(|found| !newest.warnings.contains(found));
        let warnings = newest.warnings.iter().chain(others).cloned().collect();
        Self { newest, settled, changed, positions, warnings, diff, targets: Vec::new() }
    }

    pub(crate) fn documents(&self) -> impl Iterator<Item = &Edited> {
        self.settled.iter().chain([&self.newest])
    }
}

fn unified(old: &Index, new: &Index, id: &str, deadline: Instant) -> String {
    let text = |index: &Index| index.get(id).map_or_else(String::new, |object| index.text(object) + "\n");
    let name = Shown(id).to_string();
    similar::TextDiff::configure()
        .deadline(deadline)
        .diff_lines(text(old), text(new))
        .unified_diff()
        .header(&name, &name)
        .to_string()
}
