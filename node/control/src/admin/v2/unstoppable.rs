//! Counts the flags that cannot be stopped without a value, so that a team learns of them before an incident.

use std::time::Duration;

use meridian_flags::stop_values::needs_value;
use meridian_model::Release;
use meridian_proto::admin_v2::Unstoppable;
use tokio::time::{Instant, timeout_at};

use crate::admin::caller::Caller;
use crate::admin::objects::index;

/// Leaves the rest of a client's attempt to the other parts of the response.
const COUNTING_TIME: Duration = Duration::from_secs(1);

pub(super) async fn count(caller: &Caller) -> Unstoppable {
    let deadline = Instant::now() + COUNTING_TIME;
    let view = caller.handle().catalog().view();
    let directory = &view.directory;
    let visible = directory.environments().filter(|(at, _)| caller.sees_environment(at));
    let newest = visible.filter_map(|(at, environment)| Some((at, directory.release(at, environment.head)?)));
    // Only the booleans of plain JSON can be stopped, and their value is always known.
    let with_flags = newest.filter(|(_, release)| release.format.has_flags());
    let mut all = Unstoppable::default();
    let mut most = 0;
    for (at, release) in with_flags.collect::<Vec<_>>() {
        let counted = if Instant::now() < deadline {
            timeout_at(deadline, in_release(caller, release)).await.ok()
        } else {
            None
        };
        let Some(count) = counted.flatten() else {
            all.unchecked_environment_count += 1;
            continue;
        };
        all.flag_count += count;
        all.environment_count += u32::from(count > 0);
        if count > most {
            (most, all.most_in) = (count, at.to_string());
        }
    }
    all
}

async fn in_release(caller: &Caller, release: &Release) -> Option<u32> {
    let index = index(caller, release).await.ok()?;
    let count = move || index.objects().iter().filter(|object| needs_value(&index, object)).count() as u32;
    caller.access().objects.work(count).await.ok()
}
