//! Runs the checks of a rollout policy on a new document. Without a policy they only warn.

use meridian_model::checks::{self, Comparison};
use meridian_model::formats::{Finding, Severity};
use meridian_model::objects::{Index, TooManyObjects};
use meridian_model::rollout::Limits;
use meridian_model::{Document, EnvironmentRef, Release};
use tonic::Status;

use super::caller::Caller;
use super::validation::{Queue, run};
use crate::render::cache;
use crate::rollout;

/// Without a policy, a publish compares objects only if the size changes by more than both of these. The
/// comparison reads both documents, which would slow down every small edit for the sake of a warning.
const NOTABLE_PERCENT: u64 = 2;
const NOTABLE_BYTES: u64 = 32;

impl Caller {
    /// `policy` has the limits of the policy that the publish follows.
    pub(super) async fn check_change(
        &self,
        queue: Queue,
        at: &EnvironmentRef,
        old: &Release,
        new: &Document,
        policy: Option<Limits>,
    ) -> Result<Vec<Finding>, Status> {
        let limits = policy.unwrap_or_default();
        let mut findings = Vec::from_iter(checks::size(old.size_bytes, new.size_bytes, &limits));
        let is_notable = old.size_bytes.abs_diff(new.size_bytes)
            > NOTABLE_BYTES.max(old.size_bytes * NOTABLE_PERCENT / 100);
        let is_thorough = policy.is_some() || queue == Queue::DryRuns;
        let mut unchecked = None;
        if old.format == new.format && (is_thorough || is_notable) {
            if queue == Queue::Publishes {
                self.check_leader()?;
            }
            // Boxed, so that it does not enlarge the future of an ordinary publish.
            match Box::pin(self.compare_objects(queue, old, new, limits)).await {
                Ok(Ok(Comparison { findings: found, removed })) => {
                    findings.extend(found);
                    // A silent node delays the answer.
                    if is_thorough && !removed.is_empty() {
                        findings.extend(checks::in_use(
                            &Box::pin(rollout::names_in_use(self.handle(), at, removed)).await,
                        ));
                    }
                }
                Ok(Err(cause)) => unchecked = Some(checks::unchecked(&cause)),
                Err(error) if is_thorough => return Err(error),
                // A publish does not fail for a warning.
                Err(_) => {}
            }
        }
        let has_reason = !self.options.overrides.reason.is_empty();
        for finding in findings.iter_mut().filter(|_| policy.is_some()) {
            finding.severity =
                if has_reason { self.accepted.severity(finding.rule) } else { Severity::Error };
        }
        findings.extend(unchecked);
        Ok(findings)
    }

    /// Makes indexes of its own, so that plans neither delay nor evict the one that a kill switch needs.
    async fn compare_objects(
        &self,
        queue: Queue,
        old: &Release,
        new: &Document,
        limits: Limits,
    ) -> Result<Result<Comparison, TooManyObjects>, Status> {
        let turn = self.turn(queue).await?;
        let (format, old, new) = (old.format, self.plain(old).await?, cache::open(new.clone()).await?);
        let compare =
            move || Ok(checks::objects(&Index::new(format, old)?, &Index::new(format, new)?, &limits));
        run(turn, move || Ok(compare())).await
    }
}
