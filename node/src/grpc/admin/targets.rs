//! Target applications: bound keys, their payloads, and what a new document means for them.

use std::collections::BTreeSet;

use meridian_model::bounds::{MAX_OBJECTS, MAX_REFERENCES};
use meridian_model::formats::Finding;
use meridian_model::objects::{Index, payload};
use meridian_model::state::Directory;
use meridian_model::{Document, EnvironmentRef, Format, Refusal, Targets};
use meridian_proto::admin::{CreateBoundKeyRequest, CreateBoundKeyResponse, GetPayloadRequest, Reached};
use meridian_proto::config::GetConfigResponse;
use tonic::{Code, Status};

use super::caller::Caller;
use super::validation::{Queue, run};
use crate::grpc::{lookup, reason, status, wire};
use crate::objects;
use crate::objects::draft::Draft;
use crate::reads::consistency::Consistency;
use crate::reads::payloads::{Audience, PayloadError};

impl Caller {
    pub(super) async fn create_bound_key(
        &self,
        request: CreateBoundKeyRequest,
    ) -> Result<CreateBoundKeyResponse, Status> {
        let (key, targets) = (request.key.unwrap_or_default(), parse(request.targets)?);
        let at = lookup::environment_name(&key.project, &key.environment)?;
        // Without the barrier, a new leader may not know the environment. A proposal that the log refuses would
        // raise the state version in vain.
        self.outcome(self.change(&key.request_id)?.id).await?;
        let directory = &self.view()?.directory;
        let head = lookup::environment(directory, &at).map_err(|unknown| status::refusal(&unknown))?.head;
        let mut warnings = Vec::new();
        // During a rollout the key needs a payload of both releases. The warnings are those of the newest.
        for release in [directory.settled(&at), directory.release(&at, head)].into_iter().flatten() {
            let index = self.index(release).await?;
            warnings = payload::empty_targets(&index, &targets.names().iter().cloned().collect());
        }
        let key = self.create_key(key, Some(targets)).await?.key;
        Ok(CreateBoundKeyResponse { key, warnings: warnings.iter().map(wire::finding).collect() })
    }

    pub(super) async fn get_payload(&self, request: GetPayloadRequest) -> Result<GetConfigResponse, Status> {
        let access = &self.shared.access;
        let at = lookup::environment_name(&request.project, &request.environment)?;
        let audience = Audience { environment: at.clone(), targets: parse(request.targets)? };
        let consistency = Consistency::from_message(request.demand.as_ref(), &Default::default())?;
        access.ready()?;
        access.checker.check(&consistency, &at).await.map_err(|error| status::inconsistent(&error))?;
        let (view, stamp) = access.stamper.look();
        lookup::environment(&view.directory, &at).map_err(|unknown| status::refusal(&unknown))?;
        let payload = match request.version {
            0 => {
                let served = view.served(&at).ok_or_else(|| status::nothing_published(&at))?;
                access.payloads.of_served(&audience, served).await.map_err(no_payload)?
            }
            version => {
                let unknown =
                    || status::refusal(&Refusal::UnknownVersion { environment: at.to_string(), version });
                let release = view.directory.release(&at, version).ok_or_else(unknown)?;
                access.payloads.of_kept(&audience, release).await.map_err(no_payload)?.ok_or_else(unknown)?
            }
        };
        Ok(GetConfigResponse {
            release: Some(wire::release(&payload.served.release)),
            freshness: Some(stamp.freshness()),
            document: access.renderings.plain(&payload.served).await?,
            ..GetConfigResponse::default()
        })
    }

    pub(super) fn has_bound_keys(&self, at: &EnvironmentRef) -> bool {
        self.handle().catalog().view().directory.key_targets(at).next().is_some()
    }

    /// The warnings about a whole document. Refuses one of which bound keys would get no payload.
    pub(super) async fn review_targets(
        &self,
        queue: Queue,
        at: &EnvironmentRef,
        document: &Document,
    ) -> Result<Vec<Finding>, Status> {
        let turn = self.turn(queue).await?;
        let directory = &self.handle().catalog().view().directory;
        let (keys, objects, document) =
            (Keys::of(directory, at), self.shared.access.objects.clone(), document.clone());
        let old = match directory.environment(at).and_then(|found| directory.release(at, found.head)) {
            // A release that cannot be read or indexed must not block its own replacement.
            Some(newest) => self.stored_document(newest).await.ok(),
            None => None,
        };
        run(turn, move || match objects.index_now(&document) {
            Ok(new) => Ok(keys.warnings(old.and_then(|old| objects.index_now(&old).ok()).as_deref(), &new)),
            Err(objects::Error::TooMany(_)) if keys.bound.is_empty() => Ok(Vec::new()),
            Err(objects::Error::TooMany(_)) => {
                let text = format!(
                    "this environment has keys with targets, which need a document of at most {MAX_OBJECTS} \
                     objects and {MAX_REFERENCES} references: split it, or revoke these keys"
                );
                Err(status::because(Code::FailedPrecondition, reason::TOO_MANY_OBJECTS, text))
            }
            Err(error) => Err(error.into()),
        })
        .await
    }
}

/// Whether a document is reviewed although no key is bound. An index would slow down the publish of a large one.
pub(super) fn is_worth_review(queue: Queue, format: Format, document: &[u8]) -> bool {
    const MAX_BYTES: usize = 16 << 10;
    (queue == Queue::DryRuns || document.len() <= MAX_BYTES) && payload::may_name_targets(format, document)
}

/// The SDK keys of an environment.
pub(super) struct Keys {
    bound: Vec<Targets>,
    /// The targets that have a key.
    targets: BTreeSet<String>,
    unbound: u32,
}

impl Keys {
    pub(super) fn of(directory: &Directory, at: &EnvironmentRef) -> Self {
        let bound: Vec<Targets> = directory.key_targets(at).cloned().collect();
        let targets = bound.iter().flat_map(Targets::names).cloned().collect();
        let all = directory.environment(at).map_or(0, |found| found.key_count);
        Self { unbound: all.saturating_sub(bound.len() as u32), bound, targets }
    }

    /// Adds the warnings about targets to a change of objects, and the keys that it reaches. Blocks.
    pub(super) fn review(&self, draft: &mut Draft) {
        let reached =
            draft.documents().flat_map(|edited| payload::reached(&edited.old, &edited.new, &self.targets));
        let reached = BTreeSet::from_iter(reached).into_iter().map(|name| {
            let keys = self.bound.iter().filter(|targets| targets.contains(&name)).count() as u32;
            Reached { name, keys }
        });
        let whole = (self.unbound > 0).then(|| Reached { name: String::new(), keys: self.unbound });
        draft.targets = reached.chain(whole).collect();
        draft.warnings.extend(self.warnings(Some(&draft.newest.old), &draft.newest.new));
    }

    fn warnings(&self, old: Option<&Index>, new: &Index) -> Vec<Finding> {
        [payload::empty_targets(new, &self.targets), payload::pulled_in(old, new, &self.targets)].concat()
    }
}

fn parse(names: Vec<String>) -> Result<Targets, Status> {
    Targets::new(names).map_err(|error| Status::invalid_argument(error.to_string()))
}

fn no_payload(error: PayloadError) -> Status {
    match error {
        PayloadError::TooManyObjects => {
            status::because(Code::FailedPrecondition, reason::TOO_MANY_OBJECTS, error.to_string())
        }
        PayloadError::Index(error) => error.into(),
        PayloadError::Read(error) => status::read(&error),
    }
}
