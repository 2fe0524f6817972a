//! The rule that a `publish` does not undo a colleague's. It stores nothing, and reads the history instead.

use std::sync::Arc;

use meridian_api::released_texts::actor_name;
use meridian_flags::merge::undone;
use meridian_model::facts::Origin;
use meridian_model::queue::plan::DAY_MS;
use meridian_model::{Document, Release, Version};

use super::pins::if_indexed;
use super::proposal::Attempt;
use super::{Objection, Write, WriteError};

/// Each one costs up to two indexes.
const MAX_COMPARED: usize = 4;

/// The colleagues' publishes that the author of a file may not have seen, newest first.
pub(super) fn unseen_publishes<'a>(attempt: &Attempt<'a>) -> Vec<&'a Arc<Release>> {
    let Attempt { directory, write: Write { at, options, .. }, .. } = *attempt;
    // Beside git or a mirror, pins protect each publish.
    let has_source = options.source.or(directory.pinning(at).and_then(|it| it.source)).is_some();
    if has_source || options.expect_version.is_some() {
        return Vec::new();
    }
    let unread =
        directory.releases(at, options.based_on.map_or(0, |read| read.saturating_add(1))..Version::MAX);
    since_own_publish(unread.rev(), &attempt.sender.author.name(), attempt.now_ms)
}

fn since_own_publish<'a>(
    newest_first: impl Iterator<Item = &'a Arc<Release>>,
    author: &str,
    now_ms: u64,
) -> Vec<&'a Arc<Release>> {
    let recent = newest_first.take_while(|release| now_ms.saturating_sub(release.time_ms) < DAY_MS);
    let publishes = recent.filter(|release| release.provenance.origin == Some(Origin::Publish));
    publishes
        .take_while(|release| actor_name(&release.author) != actor_name(author))
        .take(MAX_COMPARED)
        .collect()
}

pub(super) async fn objection(
    attempt: &Attempt<'_>,
    unseen: &[&Arc<Release>],
    document: &Document,
) -> Result<Option<Objection>, WriteError> {
    let Attempt { directory, documents, write: Write { at, .. }, .. } = *attempt;
    let head = directory.head(at);
    let authored = async |release: &Release| -> Result<_, WriteError> {
        if release.format != document.format {
            return Ok(None);
        }
        Ok(if_indexed(attempt.pins().forms(release).await)?.map(|forms| forms.authored))
    };
    let Some(current) = authored(&*directory.find_release(at, head)?).await? else { return Ok(None) };
    let sent = match documents.authored(document) {
        Some(authored) => Some(authored),
        None => documents.index(document).await?.ok(),
    };
    let Some(sent) = sent else { return Ok(None) };
    for &release in unseen {
        let Some(replaced) = directory.replaced_by(at, release) else { break };
        let (Some(after), Some(before)) = (authored(release).await?, authored(replaced).await?) else {
            break;
        };
        let (current, sent) = (current.clone(), sent.clone());
        let ids = documents.run(move || Ok(undone([&before, &after], &current, &sent))).await?;
        if !ids.is_empty() {
            return Ok(Some(Objection::Overwrites { at: at.clone(), release: release.clone(), ids, head }));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use meridian_model::facts::Provenance;
    use meridian_model::{Digest, Format};

    use super::*;

    #[test]
    fn only_recent_publishes_of_others_since_ones_own_are_protected() {
        use Origin::{Objects, Publish, Rollback};
        for (newest_first, expected) in [
            (&[(Publish, "ann (0a)", 0)][..], 1),
            (&[(Publish, "ann (0a)", DAY_MS)], 0),
            (&[(Publish, "bob (0c)", 0), (Publish, "ann (0a)", 1)], 0),
            (&[(Objects, "bob (0b)", 0), (Rollback, "ann (0a)", 0), (Publish, "ann (0a)", 1)], 1),
            (&[(Publish, "ann (0a)", 0); 9], MAX_COMPARED),
        ] {
            let release = |(origin, author, age_ms): &(Origin, &str, u64)| Release {
                version: 2,
                digest: Digest::of(b""),
                format: Format::Json,
                size_bytes: 0,
                author: (*author).to_owned(),
                message: String::new(),
                time_ms: 2 * DAY_MS - age_ms,
                rollback_of: None,
                follows: None,
                provenance: Provenance { origin: Some(*origin), ..Provenance::default() },
            };
            let releases: Vec<_> = newest_first.iter().map(release).map(Arc::new).collect();
            assert_eq!(
                since_own_publish(releases.iter(), "bob (0b)", 2 * DAY_MS).len(),
                expected,
                "{newest_first:?}"
            );
        }
    }
}
