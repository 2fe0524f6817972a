//! Applies the replicated quotas that operators set for projects and keys.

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

/// The longest delay until an applied quota takes effect.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

impl Admission {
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

/// Clamps the burst to the amount that refills in a day.
fn quota_of(given: QuotaOverride) -> Quota {
    let rate_per_s = given.requests_per_second().clamp(*quota::RATE_PER_S.start(), *quota::RATE_PER_S.end());
    // Subtracts one, because the refill interval is rounded up.
    let fills = (rate_per_s * quota::MAX_FILL_TIME.as_secs_f64()) as i64 - 1;
    let burst = i64::from(given.burst).min(fills).clamp(*quota::BURST.start(), *quota::BURST.end());
    Quota::new(rate_per_s, burst).expect("rate and burst were brought within their bounds")
}

pub async fn follow(
    admission: Admission,
    catalog: Arc<Catalog>,
    stopping: CancellationToken,
) -> Result<(), Infallible> {
    let mut ticks = tokio::time::interval(POLL_INTERVAL);
    let mut seen = None;
    while stopping.run_until_cancelled(ticks.tick()).await.is_some() {
        let view = catalog.view();
        // The revision changes each second even in an idle cluster, but there are few quotas.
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
    fn replicated_quota_is_clamped_to_bounds() {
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
