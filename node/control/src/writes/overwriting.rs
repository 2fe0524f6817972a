//! The rule that a `publish` does not undo a colleague's. It stores nothing, and so looks only at the newest version.

use std::sync::Arc;

use meridian_api::released_texts::actor_name;
use meridian_flags::merge::undone;
use meridian_model::facts::Origin;
use meridian_model::queue::plan::DAY_MS;
use meridian_model::{Document, Release};

use super::pins::if_indexed;
use super::proposal::Attempt;
use super::{Objection, Write, WriteError};

/// The colleague's publish that the author of a file may not have seen.
pub(super) fn unseen_publish<'a>(attempt: &Attempt<'a>) -> Option<&'a Arc<Release>> {
    let Attempt { directory, write: Write { at, options, .. }, .. } = *attempt;
    let newest = directory.release(at, directory.head(at))?;
    // Beside git or a mirror, pins protect each publish.
    let has_source = options.source.or(directory.pinning(at).and_then(|it| it.source)).is_some();
    let is_seen = options.expect_version.is_some() || options.based_on >= Some(newest.version);
    (!has_source
        && !is_seen
        && is_recent_publish_of_another(newest, &attempt.sender.author.name(), attempt.now_ms))
    .then_some(newest)
}

fn is_recent_publish_of_another(release: &Release, author: &str, now_ms: u64) -> bool {
    release.provenance.origin == Some(Origin::Publish)
        && now_ms.saturating_sub(release.time_ms) < DAY_MS
        && actor_name(&release.author) != actor_name(author)
}

pub(super) async fn objection(
    attempt: &Attempt<'_>,
    release: &Arc<Release>,
    document: &Document,
) -> Result<Option<Objection>, WriteError> {
    let Attempt { directory, documents, write, .. } = *attempt;
    let Some(replaced) = directory.replaced_by(&write.at, release) else { return Ok(None) };
    if [replaced.format, document.format] != [release.format; 2] {
        return Ok(None);
    }
    let current = if_indexed(attempt.pins().forms(release).await)?;
    let then = if_indexed(attempt.pins().forms(replaced).await)?;
    let sent = match documents.authored(document) {
        Some(authored) => Some(authored),
        None => documents.index(document).await?.ok(),
    };
    let (Some(then), Some(current), Some(sent)) = (then, current, sent) else { return Ok(None) };
    let ids = documents.run(move || Ok(undone(&then.authored, &current.authored, &sent))).await?;
    Ok((!ids.is_empty()).then(|| Objection::Overwrites {
        at: write.at.clone(),
        release: release.clone(),
        ids,
    }))
}

#[cfg(test)]
mod tests {
    use meridian_model::facts::Provenance;
    use meridian_model::{Digest, Format};

    use super::*;

    #[test]
    fn only_a_recent_publish_of_another_person_is_protected() {
        for (origin, author, age_ms, expected) in [
            (Origin::Publish, "ann (0a)", 0, true),
            (Origin::Publish, "ann (0a)", DAY_MS, false),
            (Origin::Publish, "bob (0b)", 0, false),
            (Origin::Publish, "bob (0c)", 0, false),
            (Origin::Objects, "ann (0a)", 0, false),
            (Origin::Rollback, "ann (0a)", 0, false),
        ] {
            let release = Release {
                version: 2,
                digest: Digest::of(b""),
                format: Format::Json,
                size_bytes: 0,
                author: author.to_owned(),
                message: String::new(),
                time_ms: 1,
                rollback_of: None,
                follows: None,
                provenance: Provenance { origin: Some(origin), ..Provenance::default() },
            };
            let found = is_recent_publish_of_another(&release, "bob (0b)", 1 + age_ms);
            assert_eq!(found, expected, "{origin:?} by {author}, {age_ms} ms ago");
        }
    }
}
