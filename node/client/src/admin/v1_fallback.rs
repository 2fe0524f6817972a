//! Makes a write of `meridian.admin.v2` on a node that knows only `v1`.
//!
//! The request id stays the same, so the write happens at most once, even if its attempts reach nodes of both
//! kinds. Only `over` and the origin are dropped, because such a node has no pins.

use meridian_proto::admin::change_rollout_request::Action;
use meridian_proto::admin::{
    ChangeIdListRequest, ChangeObjectsRequest, ChangeRolloutRequest, DeleteIdListRequest,
    ListReleasesRequest, ListRolloutsRequest, PublishRequest, RollbackRequest,
};
use meridian_proto::admin_v2::options::Pace;
use meridian_proto::admin_v2::write_request::What;
use meridian_proto::admin_v2::{
    Abort, Document, Effect, ListChange, Objects, Options, Rollback, Schedule, WhenBusy, WriteRequest,
    WriteResponse,
};
use meridian_proto::documents::Format;
use meridian_proto::reason;
use tonic::metadata::MetadataMap;
use tonic::{Code, Extensions, Request, Status};

use super::publish::rollback_warnings;
use super::send::upgrade_needed;
use super::writes::is_dry_run;
use crate::retry_policy::refusal;
use crate::stubs::Stubs;
use crate::{Accept, PublishOptions, Published};

/// The node that has answered `UNIMPLEMENTED`, with the metadata of that attempt.
pub(super) struct OldNode {
    stubs: Stubs,
    metadata: MetadataMap,
}

/// A write without its subject.
struct Terms {
    project: String,
    environment: String,
    request_id: String,
    options: Options,
    is_dry_run: bool,
}

impl OldNode {
    pub(super) fn new(stubs: Stubs, metadata: &MetadataMap) -> Self {
        Self { stubs, metadata: metadata.clone() }
    }

    pub(super) async fn write(self, message: WriteRequest) -> Result<WriteResponse, Status> {
        let terms = Terms {
            is_dry_run: is_dry_run(&message),
            project: message.project,
            environment: message.environment,
            request_id: message.request_id,
            options: message.options.unwrap_or_default(),
        };
        let what = message.what.ok_or_else(|| Status::invalid_argument("the write has no `what`"))?;
        if let Some(option) = misplaced_option(&what, &terms.options) {
            return Err(Status::invalid_argument(format!(
                "`{option}` does not apply to this write: leave it out"
            )));
        }
        match what {
            _ if terms.options.when_busy() == WhenBusy::Queue => Err(upgrade_needed("the queue")),
            _ if terms.options.mirror.is_some() => Err(upgrade_needed("mirrors")),
            _ if terms.options.keep_pins => Err(upgrade_needed("keeping pins")),
            What::Document(document) => self.publish(terms, document).await,
            What::Objects(objects) if !objects.edits.is_empty() => {
                Err(upgrade_needed("stopping, creating or copying flags"))
            }
            What::Objects(objects) => self.change_objects(terms, objects).await,
            What::List(list) => self.change_list(terms, list).await,
            _ if terms.is_dry_run => Err(upgrade_needed("a dry run of a rollback or an abort")),
            What::Rollback(rollback) => self.rollback(terms, rollback).await,
            What::Abort(abort) => self.abort(terms, abort).await,
            _ => Err(upgrade_needed("this write")),
        }
    }

    fn request<M>(&self, message: M) -> Request<M> {
        Request::from_parts(self.metadata.clone(), Extensions::default(), message)
    }

    async fn publish(self, terms: Terms, document: Document) -> Result<WriteResponse, Status> {
        let options = PublishOptions { hint: true, ..publish_options(&terms.options) };
        // A leader without rollouts would ignore the policy, and publish to all regions.
        if !options.policy.is_empty() {
            let request = ListRolloutsRequest {
                project: terms.project.clone(),
                environment: terms.environment.clone(),
                ..Default::default()
            };
            let policies = match self.stubs.clone().admin().list_rollouts(self.request(request)).await {
                Err(status) if status.code() == Code::Unimplemented => Vec::new(),
                answer => answer?.into_inner().policies,
            };
            if policies.is_empty() {
                let text = format!("there is no policy {}", options.policy);
                return Err(refusal(Code::NotFound, reason::UNKNOWN_POLICY, text));
            }
        }
        let mut request = self.request(PublishRequest {
            project: terms.project,
            environment: terms.environment,
            format: format_number(&document.format)?,
            document: document.content,
            expect_version: terms.options.expect_version,
            message: terms.options.message,
            validate_only: terms.is_dry_run,
            request_id: terms.request_id,
        });
        options.add_to(&mut request);
        let old = self.stubs.admin().publish(request).await?.into_inner();
        let mut response = WriteResponse::default();
        response.release = old.release;
        response.revision = old.revision;
        response.warnings = old.warnings;
        Ok(with_warnings_as_fields(response))
    }

    async fn rollback(self, terms: Terms, rollback: Rollback) -> Result<WriteResponse, Status> {
        let options = publish_options(&terms.options);
        let mut request = self.request(RollbackRequest {
            project: terms.project,
            environment: terms.environment,
            to_version: rollback.to_version,
            expect_version: terms.options.expect_version,
            message: terms.options.message,
            request_id: terms.request_id,
        });
        options.add_to(&mut request);
        let (metadata, old, _) = self.stubs.admin().rollback(request).await?.into_parts();
        let mut response = WriteResponse::default();
        response.release = old.release;
        response.revision = old.revision;
        response.warnings = rollback_warnings(&metadata);
        Ok(with_warnings_as_fields(response))
    }

    async fn change_objects(self, terms: Terms, objects: Objects) -> Result<WriteResponse, Status> {
        let options = terms.options;
        let is_now = options.pace == Some(Pace::Now(true));
        if is_now && options.reason.is_empty() {
            return Err(Status::invalid_argument("`now` needs a reason"));
        }
        let request = self.request(ChangeObjectsRequest {
            project: terms.project,
            environment: terms.environment,
            changes: objects.changes,
            based_on_version: options.based_on,
            message: options.message,
            validate_only: terms.is_dry_run,
            request_id: terms.request_id,
            format: if objects.format.is_empty() { 0 } else { format_number(&objects.format)? },
            now_reason: if is_now { options.reason.clone() } else { String::new() },
            accept: options.accept,
            again: options.again,
            reason: options.reason,
        });
        let old = self.stubs.admin().change_objects(request).await?.into_inner();
        let mut response = WriteResponse::default();
        response.set_effect(if old.release.is_some() { Effect::Released } else { Effect::Unchanged });
        if !old.rollout.is_empty() {
            let schedule = response.schedule.insert(Schedule::default());
            // The answer does not name the rollout that a switch joins.
            schedule.version = if old.blocks_for_ms > 0 { old.newest_version } else { 0 };
            schedule.text = old.rollout;
            schedule.everywhere_in_ms = old.everywhere_in_ms;
            schedule.blocks_for_ms = old.blocks_for_ms;
        }
        response.release = old.release;
        response.newest_version = old.newest_version;
        response.revision = old.revision;
        response.warnings = old.warnings;
        response.changed = old.changed;
        response.diff = old.diff;
        response.targets = old.targets;
        Ok(response)
    }

    async fn abort(self, terms: Terms, abort: Abort) -> Result<WriteResponse, Status> {
        let request = self.request(ChangeRolloutRequest {
            project: terms.project.clone(),
            environment: terms.environment.clone(),
            action: Action::Abort.into(),
            reason: terms.options.reason,
            version: abort.version,
            stage: 0,
            request_id: terms.request_id,
        });
        let mut admin = self.stubs.clone().admin();
        let rollout = admin.change_rollout(request).await?.into_inner().rollout.unwrap_or_default();
        let mut response = WriteResponse::default();
        response.set_effect(Effect::Aborted);
        // The abort's release follows the last one of the rollout.
        response.newest_version = rollout.newest_version.saturating_add(1);
        let request = self.request(ListReleasesRequest {
            project: terms.project,
            environment: terms.environment,
            limit: 1,
            before_version: response.newest_version.saturating_add(1),
        });
        // The abort is committed, so a failed look-up must not look like its refusal.
        let page = admin.list_releases(request).await.ok();
        response.release = page.and_then(|page| page.into_inner().releases.pop());
        Ok(response)
    }

    async fn change_list(self, terms: Terms, list: ListChange) -> Result<WriteResponse, Status> {
        let mut response = WriteResponse::default();
        response.set_effect(Effect::ListChanged);
        // The dry run of a list checks only pins.
        if terms.is_dry_run {
            return Ok(response);
        }
        let Terms { project, environment, request_id, options, .. } = terms;
        let accept_removal = options.accept.iter().any(|name| name == "removal" || name == "removed");
        let mut admin = self.stubs.clone().admin();
        let changed = if list.delete {
            let request =
                DeleteIdListRequest { project, environment, name: list.name, accept_removal, request_id };
            admin.delete_id_list(self.request(request)).await?.into_inner()
        } else {
            let request = ChangeIdListRequest {
                project,
                environment,
                name: list.name,
                added: list.added,
                removed: list.removed,
                replace: list.replace,
                expect_checksum: list.expect_checksum,
                accept_removal,
                message: options.message,
                request_id,
            };
            admin.change_id_list(self.request(request)).await?.into_inner()
        };
        response.revision = changed.revision;
        response.list = Some(changed);
        Ok(response)
    }
}

/// An option that the `v1` call has no place for. Dropping it would make another write than the caller means.
fn misplaced_option(what: &What, options: &Options) -> Option<&'static str> {
    let is_document = matches!(what, What::Document(_));
    if options.expect_version.is_some() && !is_document && !matches!(what, What::Rollback(_)) {
        Some("expect_version")
    } else if matches!(options.pace, Some(Pace::Policy(_))) && !is_document {
        Some("policy")
    } else if options.when_busy() == WhenBusy::Replace && !is_document {
        Some("when_busy")
    } else {
        None
    }
}

fn publish_options(options: &Options) -> PublishOptions {
    PublishOptions {
        accept: options.accept.iter().filter_map(|name| Accept::of_rule(name)).collect(),
        reason: options.reason.clone(),
        policy: match &options.pace {
            Some(Pace::Policy(name)) => name.clone(),
            _ => String::new(),
        },
        now: options.pace == Some(Pace::Now(true)),
        again: options.again,
        replace: options.when_busy() == WhenBusy::Replace,
        hint: false,
    }
}

fn format_number(name: &str) -> Result<i32, Status> {
    let format = Format::from_name(name).ok_or_else(|| {
        let known = Vec::from_iter(Format::KNOWN.iter().map(|format| format.as_str())).join(", ");
        Status::invalid_argument(format!("format {name:?} is unknown to this node: use one of {known}"))
    })?;
    match format.state_version() {
        1 => Ok(format.number()),
        _ => Err(upgrade_needed(&format!("the format {format}"))),
    }
}

/// Moves the facts that `v1` gives as warnings into their fields.
fn with_warnings_as_fields(mut response: WriteResponse) -> WriteResponse {
    let mut take = |rule: &str| response.warnings.extract_if(.., |warning| warning.rule == rule).last();
    let unchanged = take(Published::UNCHANGED);
    let no_policy = take(Published::NO_POLICY);
    let planned = take(Published::SCHEDULE);
    response.set_effect(if unchanged.is_some() { Effect::Unchanged } else { Effect::Released });
    response.has_no_policy = no_policy.is_some();
    response.newest_version = response.release.as_ref().map_or(0, |release| release.version);
    if let Some(planned) = planned {
        let schedule = response.schedule.insert(Schedule::default());
        schedule.version = response.newest_version;
        schedule.text = planned.message;
    }
    response
}
