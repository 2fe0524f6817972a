//! Follows the quotas that operators gave to projects and keys: they are replicated, so each node has the same.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use meridian_model::state::Directory;
use meridian_model::{KeyId, Name, QuotaOverride, QuotaTarget};
use meridian_ratelimit::{Quota, quota};
use meridian_replication::Catalog;
use tokio_util::sync::CancellationToken;

use super::Admission;

/// How soon a quota counts once it is applied here.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);

impl Admission {
    /// From now on the quotas in this state count.
    pub fn apply(&self, directory: &Directory) {
        let (mut projects, mut keys) = (HashMap::<Name, Quota>::new(), HashMap::<KeyId, Quota>::new());
        for (target, given) in directory.quotas() {
            let quota = quota_of(given);
            match target {
                QuotaTarget::Project(project) => _ = projects.insert(project.clone(), quota),
                QuotaTarget::Key(key) => _ = keys.insert(*key, quota),
            }
        }
        self.0.limits.set_project_overrides(projects);
        self.0.limits.set_key_overrides(keys);
    }
}

/// A burst that takes longer than a day to fill is cut to what a day fills.
fn quota_of(given: QuotaOverride) -> Quota {
    let rate_per_s = given.requests_per_second().clamp(*quota::RATE_PER_S.start(), *quota::RATE_PER_S.end());
    // Rounding the interval up can cost one more than the product says.
    let fills = (rate_per_s * quota::MAX_FILL_TIME.as_secs_f64()) as i64 - 1;
    let burst = i64::from(given.burst).min(fills).clamp(*quota::BURST.start(), *quota::BURST.end());
    Quota::new(rate_per_s, burst).expect("rate and burst were brought within their bounds")
}

/// Until cancelled.
pub async fn follow(
    admission: Admission,
    catalog: Arc<Catalog>,
    stopping: CancellationToken,
) -> Result<(), Infallible> {
    let mut ticks = tokio::time::interval(LOOK_INTERVAL);
    let mut seen = None;
    while stopping.run_until_cancelled(ticks.tick()).await.is_some() {
        let view = catalog.view();
        // An idle cluster has a new one each second; there are few quotas in it.
        if seen != Some(view.revision) {
            admission.apply(&view.directory);
            seen = Some(view.revision);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whatever_was_agreed_on_is_kept_as_far_as_it_can_be() {
        for (requests_per_1000_s, burst, expected) in [
            (100_000, 200, "100/s, burst 200"),
            (500, 1, "0.5/s, burst 1"),
            (1_000_000_000, 1_000_000, "1000000/s, burst 1000000"),
            (1, 1_000_000, "0.001/s, burst 85"),
            (3, 1_000_000, "0.003/s, burst 258"),
            (0, 0, "0.001/s, burst 1"),
            (u64::MAX, u32::MAX, "1000000/s, burst 1000000"),
        ] {
            assert_eq!(quota_of(QuotaOverride { requests_per_1000_s, burst }).to_string(), expected);
        }
    }
}
