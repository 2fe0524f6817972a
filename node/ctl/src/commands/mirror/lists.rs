//! Copies a source's ID lists beside the syncs, so that a slow download delays no kill switch.
//!
//! The leader leaves out what is pinned, and deletes only lists that no rule names.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meridian_client::proto::admin::{GetIdListRequest, ListIdListsRequest};
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{Effect, ListChange, MirrorState};
use meridian_client::proto::reason;
use meridian_client::{Error, IdSet};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::formats::Vendor;
use super::source::{Failure, Source, SourceClient};
use super::sync::{Outcome, Target};
use crate::error::CommandError;

/// The interval of the source's own SDKs.
const INTERVAL: Duration = Duration::from_secs(60);

/// Most copies end within this time, so that a document need not wait an interval for its lists.
const PATIENCE: Duration = Duration::from_millis(500);

/// The digest of a source's document.
type DocumentId = [u8; 32];

#[derive(Default)]
pub(super) struct Lists {
    /// The running copy has them.
    files: Files,
    /// Has at most one copy, and ends it on drop.
    running: JoinSet<(Files, Result<Copied, CommandError>)>,
    /// When the last copy has ended, and for which document it had begun.
    last: Option<(Instant, DocumentId)>,
    pub(super) failure: Option<Failure>,
}

/// The source's lists by name.
pub(super) type Files = BTreeMap<String, File>;

/// What the mirror has read of a list's file.
#[derive(Default)]
pub(super) struct File {
    /// `None` before the first download.
    pub(super) id: Option<String>,
    pub(super) created_ms: u64,
    pub(super) size_bytes: usize,
    pub(super) ids: IdSet,
    /// Why the last download has failed.
    pub(super) failure: Option<Failure>,
    /// The checksum with which the leader has last heard that both sides agree.
    pub(super) agreed: Option<u64>,
}

#[derive(Default)]
pub(super) struct Copied {
    /// The newest document when the copy began. A later one may name other lists.
    pub(super) document: DocumentId,
    changed: Vec<String>,
    /// The environment has each list of the source.
    pub(super) is_complete: bool,
    /// The first one.
    failure: Option<Failure>,
}

impl Lists {
    pub(super) fn begin_if_due(
        &mut self,
        target: &Target<'_>,
        source: &Arc<Source>,
        document: DocumentId,
        is_awaited: bool,
    ) {
        let is_current =
            self.last.is_some_and(|(at, copied_for)| copied_for == document && at.elapsed() < INTERVAL);
        if !self.running.is_empty() || is_current && !is_awaited {
            return;
        }
        let (client, at, identity) = (target.client.clone(), target.at.clone(), target.source.clone());
        let source = source.clone();
        let mut files = std::mem::take(&mut self.files);
        self.running.spawn(async move {
            let copied = async {
                let key = source.args.key(source.format)?;
                let target = Target { client: &client, at: &at, source: identity };
                let copied = copy(&target, source.vendor, &source.client(&key)?, &mut files).await?;
                Ok(Copied { document, ..copied })
            };
            let copied = copied.await;
            (files, copied)
        });
    }

    /// `None` if no copy has ended.
    pub(super) async fn finish(
        &mut self,
        waits: bool,
        outcome: &mut Outcome,
    ) -> Result<Option<Copied>, CommandError> {
        let patience = if waits { Duration::MAX } else { PATIENCE };
        let Ok(Some(ended)) = timeout(patience, self.running.join_next()).await else { return Ok(None) };
        let (files, copied) =
            ended.map_err(|error| CommandError::local(format!("copying the lists failed: {error}")))?;
        self.files = files;
        let mut copied = copied?;
        self.last = Some((Instant::now(), copied.document));
        self.failure = copied.failure.take();
        outcome.changed_lists = std::mem::take(&mut copied.changed);
        Ok(Some(copied))
    }
}

async fn copy(
    target: &Target<'_>,
    vendor: &Vendor,
    source_client: &SourceClient<'_>,
    files: &mut Files,
) -> Result<Copied, Error> {
    let mut copied = Copied::default();
    let Some(fetch) = vendor.fetch_lists else { return Ok(copied) };
    // The checksums are read before the source is asked, so that a slow mirror cannot undo the change of a fast one.
    let (project, environment) = target.at.parts();
    let own = target.client.id_lists(ListIdListsRequest { project, environment }).await?;
    let own: BTreeMap<_, _> = own.into_iter().map(|list| (list.name, list.checksum)).collect();
    match fetch(source_client, files).await {
        Ok(true) => copied.is_complete = true,
        Ok(false) => return Ok(copied),
        Err(failure) => return Ok(Copied { failure: Some(about("the ID lists", failure)), ..copied }),
    }
    for (name, file) in files.iter_mut() {
        let sent = match &file.failure {
            Some(failure) => Err(failure.clone()),
            None => match send(target, name, file, own.get(name).copied()).await {
                Ok(has_changed) => Ok(has_changed),
                Err(error) => Err(refusal(target, error)?),
            },
        };
        match sent {
            Ok(has_changed) => copied.changed.extend(has_changed.then(|| name.clone())),
            Err(failure) => {
                copied.is_complete = false;
                copied.failure.get_or_insert(about(&format!("list {name:.128}"), failure));
            }
        }
    }
    for name in own.into_keys().filter(|name| !files.contains_key(name)) {
        let mut change = ListChange::default();
        change.name.clone_from(&name);
        change.delete = true;
        match target.write(What::List(change), None, false).await {
            Ok(answer) => copied.changed.extend((answer.effect() == Effect::ListChanged).then_some(name)),
            // Another mirror was faster.
            Err(Error::NotFound { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(copied)
}

/// Returns whether the list has changed. An agreement is sent once too, because it ends a pin.
async fn send(
    target: &Target<'_>,
    name: &str,
    file: &mut File,
    own_checksum: Option<u64>,
) -> Result<bool, Error> {
    let checksum = Some(file.ids.checksum());
    if file.id.is_none() || own_checksum == checksum && file.agreed == checksum {
        return Ok(false);
    }
    let mut change = ListChange::default();
    change.name = name.to_owned();
    change.expect_checksum = Some(own_checksum.unwrap_or(0));
    if own_checksum != checksum {
        let (project, environment) = target.at.parts();
        let own = match own_checksum {
            Some(_) => {
                target
                    .client
                    .id_list(GetIdListRequest { project, environment, name: name.to_owned() })
                    .await?
            }
            None => IdSet::default(),
        };
        change.added = file.ids.without(&own).to_bytes();
        change.removed = own.without(&file.ids).to_bytes();
    }
    let answer = target.write(What::List(change), None, false).await?;
    file.agreed = if own_checksum == checksum { checksum } else { None };
    Ok(answer.effect() == Effect::ListChanged)
}

/// Turns the refusal of one list into a hold, so that the others go on.
fn refusal(target: &Target<'_>, error: Error) -> Result<Failure, Error> {
    let text = match &error {
        Error::Refused { reason, .. } if reason == reason::ID_LIST_CONFLICT => return Err(error),
        Error::Refused { reason, .. } if reason == reason::MASS_REMOVAL => {
            let command = format!("meridian mirror resume {} --accept removed", target.at);
            format!("more than half of its ids are gone at the source: if that is intended, run `{command}`")
        }
        // A full disk gives no time for a retry.
        Error::Refused { .. } | Error::Invalid { .. } | Error::Busy { retry_after: None, .. } => {
            error.to_string()
        }
        _ => return Err(error),
    };
    Ok(Failure { state: MirrorState::Held, ..Failure::new(text) })
}

fn about(subject: &str, failure: Failure) -> Failure {
    Failure { text: format!("{subject}: {}", failure.text), ..failure }
}
