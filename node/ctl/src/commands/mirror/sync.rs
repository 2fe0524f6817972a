//! One sync of a mirror. The contract calls its status a `Look`.
//!
//! The mirror reads the newest version, then asks the source, and then writes with that version as `expect_version`.
//! Two mirrors therefore need no lease: the slow one gets a conflict, and syncs again.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{
    Document, Effect, Look, MirrorSource, MirrorState, ReportLookRequest, ReportLookResponse, WriteRequest,
    WriteResponse,
};
use meridian_client::{Client, Error};
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;

use super::lists::Lists;
use super::source::{Download, Source, identity};
use crate::error::CommandError;
use crate::findings;
use crate::names::EnvironmentName;

/// The times after which the mirror asks for the whole document, although nothing seems to have changed. A source that
/// was restored says "nothing newer", and some holds end with time.
const RECHECK: Duration = Duration::from_secs(300);
const RECHECK_OF_HOLD: Duration = Duration::from_secs(30);

pub(super) struct Mirror {
    pub(super) client: Client,
    pub(super) at: EnvironmentName,
    pub(super) source: Arc<Source>,
    pub(super) memory: Memory,
    /// No other sync follows, so this one waits for its lists.
    pub(super) once: bool,
}

#[derive(Default)]
pub(super) struct Memory {
    sent: Option<Sent>,
    lists: Lists,
}

/// The last document that the leader has judged.
struct Sent {
    stamp: u64,
    validator: Option<String>,
    digest: [u8; 32],
    at: Instant,
    hold: Option<Look>,
}

/// The environment, with the calls of one sync.
pub(super) struct Target<'a> {
    pub(super) client: &'a Client,
    pub(super) at: &'a EnvironmentName,
    pub(super) source: MirrorSource,
}

#[derive(Default)]
pub(super) struct Outcome {
    pub(super) status: Look,
    /// The newest version afterwards.
    pub(super) version: u64,
    pub(super) has_released: bool,
    /// The objects that were switched ahead of their document.
    pub(super) switched_off: Vec<String>,
    pub(super) switched_on: Vec<String>,
    pub(super) changed_lists: Vec<String>,
    pub(super) warnings: Vec<String>,
    /// Set if the source has given no document.
    pub(super) retry_after: Option<Duration>,
}

impl Mirror {
    /// An error is about the cluster or about a local file. A failure of the source is an outcome.
    pub(super) async fn sync(&mut self) -> Result<Outcome, CommandError> {
        let Self { client, at, source, memory, once } = self;
        let started = Instant::now();
        let key = source.args.key(source.format)?;
        let source_client = source.client(&key)?;
        let target = Target { client, at, source: identity(source.format, &key) };
        let begun = target.report(None).await?;
        let mut outcome = Outcome { version: begun.newest_version, ..Outcome::default() };
        if let Some(pause) = begun.pause {
            memory.sent = None;
            return Ok(Outcome { status: pause, ..outcome });
        }
        memory.sent.take_if(|sent| {
            sent.stamp != begun.stamp
                || sent.at.elapsed() >= if sent.hold.is_some() { RECHECK_OF_HOLD } else { RECHECK }
        });
        let validator = memory.sent.as_ref().and_then(|sent| sent.validator.clone());
        outcome.status = match source_client.fetch(validator.as_deref()).await {
            Ok(download) => memory.copy(&target, source, *once, download, begun.stamp, &mut outcome).await?,
            Err(failure) => {
                outcome.retry_after = Some(failure.retry_after);
                status(failure.state, failure.text)
            }
        };
        // A finding quotes the document, in which a source may repeat the key.
        if !source_client.key.is_empty() {
            for text in outcome.warnings.iter_mut().chain([&mut outcome.status.problem]) {
                *text = text.replace(source_client.key, "…");
            }
        }
        outcome.status.duration_ms = started.elapsed().as_millis() as u64;
        outcome.status.interval_ms = if *once { 0 } else { source.interval.as_millis() as u64 };
        target.report(Some(outcome.status.clone())).await?;
        Ok(outcome)
    }
}

impl Memory {
    async fn copy(
        &mut self,
        target: &Target<'_>,
        source: &Arc<Source>,
        awaits_lists: bool,
        download: Option<Download>,
        stamp: u64,
        outcome: &mut Outcome,
    ) -> Result<Look, CommandError> {
        let digest: [u8; 32] =
            download.as_ref().map(|new| Sha256::digest(&new.content).into()).unwrap_or_default();
        let was_sent = self.sent.as_ref().is_some_and(|sent| sent.digest == digest);
        let news = if was_sent { None } else { download };
        let mut hold = self.sent.as_ref().and_then(|sent| sent.hold.clone());
        let has_lists = source.vendor.fetch_lists.is_some();
        // The document goes before the lists, so that a long download delays none of its switches.
        if let Some(new) = &news {
            self.sent = None;
            outcome.warnings.extend(new.warning.clone());
            hold = target.offer(&new.content, has_lists, outcome).await?;
        }
        let waits =
            |hold: &Option<Look>| hold.as_ref().is_some_and(|hold| hold.state() == MirrorState::Waiting);
        let mut is_judged = true;
        if has_lists {
            let newest = self.sent.as_ref().map_or(digest, |sent| sent.digest);
            self.lists.begin_if_due(target, source, newest, news.is_some() && waits(&hold));
            let copied =
                self.lists.finish(awaits_lists, outcome).await?.filter(|copied| copied.document == newest);
            if let Some(new) = &news
                && waits(&hold)
            {
                match copied {
                    Some(copied) => hold = target.offer(&new.content, !copied.is_complete, outcome).await?,
                    // The next sync asks for the document again, and may find its lists.
                    None => is_judged = false,
                }
            }
        }
        if is_judged && let Some(new) = news {
            self.sent = Some(Sent {
                stamp,
                validator: new.validator,
                digest,
                at: Instant::now(),
                hold: hold.clone(),
            });
        }
        Ok(match self.lists.failure.clone() {
            Some(failure) if hold.is_none() || waits(&hold) => status(failure.state, failure.text),
            _ => hold.unwrap_or_else(|| status(MirrorState::Current, String::new())),
        })
    }
}

impl Target<'_> {
    pub(super) async fn write(
        &self,
        what: What,
        expect_version: Option<u64>,
        lists_pending: bool,
    ) -> Result<WriteResponse, Error> {
        let mut request = WriteRequest::default();
        (request.project, request.environment) = self.at.parts();
        request.what = Some(what);
        let options = request.options.get_or_insert_default();
        options.message = format!("from {}", self.source.format);
        options.expect_version = expect_version;
        let mirror = options.mirror.get_or_insert_default();
        mirror.source = Some(self.source.clone());
        mirror.lists_pending = lists_pending;
        self.client.write(request).await
    }

    /// Sends a document, and again if its switches have gone ahead. Returns why the leader has not taken it.
    async fn offer(
        &self,
        content: &Bytes,
        lists_pending: bool,
        outcome: &mut Outcome,
    ) -> Result<Option<Look>, Error> {
        let mut document = Document::default();
        document.format.clone_from(&self.source.format);
        document.content = content.clone();
        let mut may_repeat = true;
        loop {
            let answer =
                self.write(What::Document(document.clone()), Some(outcome.version), lists_pending).await?;
            let has_released = answer.effect() == Effect::Released;
            outcome.version = answer.newest_version;
            outcome.has_released |= has_released;
            for (changed, consequence) in answer.changed.into_iter().zip(answer.consequences) {
                let switched = if consequence.change == "on" {
                    &mut outcome.switched_on
                } else {
                    &mut outcome.switched_off
                };
                switched.push(changed.id);
            }
            outcome
                .warnings
                .extend(answer.warnings.into_iter().map(|finding| findings::line(&finding.into())));
            if !has_released || answer.hold.is_none() || !std::mem::take(&mut may_repeat) {
                return Ok(answer.hold);
            }
        }
    }

    async fn report(&self, status: Option<Look>) -> Result<ReportLookResponse, Error> {
        let mut request = ReportLookRequest::default();
        (request.project, request.environment) = self.at.parts();
        request.source = Some(self.source.clone());
        request.look = status;
        self.client.report_look(request).await
    }
}

fn status(state: MirrorState, problem: String) -> Look {
    let mut status = Look::default();
    status.set_state(state);
    status.problem = problem;
    status
}
