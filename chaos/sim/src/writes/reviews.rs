//! The law of a review: after a write, each region serves what the dry run of that write has said for it.

use anyhow::{Result, ensure};
use meridian_client::Config;
use meridian_client::proto::admin_v2::WriteResponse;
use meridian_flags::formats;
use meridian_model::Format;
use meridian_serve::objects::words;

/// `before` and `after` are what the regions serve, in the order of the stages. A rollout has reached the first region.
pub(super) fn check(
    format: Format,
    review: &WriteResponse,
    before: &[Config],
    after: &[Config],
) -> Result<()> {
    let index = |config: &Config| formats::index(format, config.document.clone());
    for (stage, (old, new)) in (1..).zip(before.iter().zip(after)) {
        let is_reached = old.release.version == before[0].release.version;
        for (changed, said) in review.changed.iter().zip(&review.consequences) {
            let said = match &said.elsewhere {
                Some(elsewhere) if !is_reached => [&elsewhere.before, &elsewhere.after],
                _ => [&said.before, &said.after],
            };
            let found = words::before_and_after(&index(old)?, &index(new)?, &changed.id);
            ensure!(
                found.each_ref() == said,
                "the review of {} says {said:?}, and the region of stage {stage} has {found:?}",
                changed.id
            );
        }
    }
    Ok(())
}
