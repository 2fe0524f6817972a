//! Admin calls for projects, environments, keys and releases.

use meridian_proto::admin::{
    CreateEnvironmentRequest, CreateKeyRequest, CreateProjectRequest, Environment, Finding,
    GetReleaseRequest, ListKeysRequest, ListProjectsRequest, ListReleasesRequest, ListReleasesResponse,
    Project, PublishRequest, RevokeKeyRequest, RollbackRequest, RotateKeyRequest, SdkKey,
};
use prost::Message as _;
use tonic::Request;
use tonic::metadata::{MetadataMap, MetadataValue};

use super::publish_options::PublishOptions;
use crate::change::Effect;
use crate::read::ReadMode;
use crate::response::{Answer, required};
use crate::stubs::Stubs;
use crate::{Client, Published, StoredRelease};

/// Metadata that keeps a dry run out of the node's byte budget for publishes.
pub(super) const DRY_RUN: &str = "meridian-dry-run";

/// Metadata with a warning of a rollback.
const WARNING: &str = "meridian-warning-bin";

impl Client {
    /// All projects with their environments.
    pub fn projects(&self) -> Answer<'_, Vec<Project>> {
        Box::pin(async move {
            let send = |stubs: Stubs, request| async move { stubs.admin().list_projects(request).await };
            Ok(self.caller.read(ReadMode::Plain, ListProjectsRequest {}, send).await?.projects)
        })
    }

    /// The SDK keys of one environment, or all.
    pub fn keys(&self, message: ListKeysRequest) -> Answer<'_, Vec<SdkKey>> {
        Box::pin(async move {
            let send = |stubs: Stubs, request| async move { stubs.admin().list_keys(request).await };
            Ok(self.caller.read(ReadMode::Plain, message, send).await?.keys)
        })
    }

    /// One page of an environment's history, newest first.
    pub fn releases(&self, message: ListReleasesRequest) -> Answer<'_, ListReleasesResponse> {
        Box::pin(async move {
            let send = |stubs: Stubs, request| async move { stubs.admin().list_releases(request).await };
            self.caller.read(ReadMode::Plain, message, send).await
        })
    }

    /// One release with its document.
    pub fn release(&self, message: GetReleaseRequest) -> Answer<'_, StoredRelease> {
        Box::pin(async move {
            let send = |stubs: Stubs, request| async move { stubs.admin().get_release(request).await };
            self.caller.read(ReadMode::Plain, message, send).await?.try_into()
        })
    }
}

impl Client {
    /// Creates a project.
    pub fn create_project(&self, mut message: CreateProjectRequest) -> Answer<'_, Project> {
        Box::pin(async move {
            let id = request_id(&mut message.request_id);
            let send = |stubs: Stubs, request| async move { stubs.admin().create_project(request).await };
            required(self.caller.change(Effect::Change(&id), message, send).await?.project)
        })
    }

    /// Creates an environment in a project.
    pub fn create_environment(&self, mut message: CreateEnvironmentRequest) -> Answer<'_, Environment> {
        Box::pin(async move {
            let id = request_id(&mut message.request_id);
            let send = |stubs: Stubs, request| async move { stubs.admin().create_environment(request).await };
            required(self.caller.change(Effect::Change(&id), message, send).await?.environment)
        })
    }

    /// Registers an SDK key whose secret the caller made.
    pub fn create_key(&self, mut message: CreateKeyRequest) -> Answer<'_, SdkKey> {
        Box::pin(async move {
            let id = request_id(&mut message.request_id);
            let send = |stubs: Stubs, request| async move { stubs.admin().create_key(request).await };
            required(self.caller.change(Effect::Change(&id), message, send).await?.key)
        })
    }

    /// Revokes an SDK key.
    pub fn revoke_key(&self, mut message: RevokeKeyRequest) -> Answer<'_, SdkKey> {
        Box::pin(async move {
            let id = request_id(&mut message.request_id);
            let send = |stubs: Stubs, request| async move { stubs.admin().revoke_key(request).await };
            required(self.caller.change(Effect::Change(&id), message, send).await?.key)
        })
    }

    /// Replaces a key, and returns the new and the old one. The old one stays valid during the overlap.
    pub fn rotate_key(&self, mut message: RotateKeyRequest) -> Answer<'_, (SdkKey, SdkKey)> {
        Box::pin(async move {
            let id = request_id(&mut message.request_id);
            let send = |stubs: Stubs, request| async move { stubs.admin().rotate_key(request).await };
            let response = self.caller.change(Effect::Change(&id), message, send).await?;
            Ok((required(response.key)?, required(response.old)?))
        })
    }

    /// Publishes a document, or only checks it if `validate_only` is set. An attempt gets a further second for
    /// each megabyte.
    pub fn publish(&self, message: PublishRequest) -> Answer<'_, Published> {
        self.publish_with(message, PublishOptions::default())
    }

    /// Like [`Client::publish`], with options.
    pub fn publish_with(
        &self,
        mut message: PublishRequest,
        options: PublishOptions,
    ) -> Answer<'_, Published> {
        Box::pin(async move {
            let id = request_id(&mut message.request_id);
            let effect = if message.validate_only { Effect::None } else { Effect::Change(&id) };
            let send = move |stubs: Stubs, mut request: Request<PublishRequest>| {
                options.add_to(&mut request);
                if request.get_ref().validate_only {
                    request.metadata_mut().insert(DRY_RUN, MetadataValue::from_static("true"));
                }
                async move { stubs.admin().publish(request).await }
            };
            self.caller.upload(effect, message.document.len(), message, send).await?.try_into()
        })
    }

    /// Publishes the document of an old release again.
    pub fn rollback(&self, message: RollbackRequest) -> Answer<'_, Published> {
        self.rollback_with(message, PublishOptions::default())
    }

    /// Like [`Client::rollback`], with the options `accept`, `reason` and `again`.
    pub fn rollback_with(
        &self,
        mut message: RollbackRequest,
        options: PublishOptions,
    ) -> Answer<'_, Published> {
        Box::pin(async move {
            let id = request_id(&mut message.request_id);
            let send = move |stubs: Stubs, mut request: Request<RollbackRequest>| {
                options.add_to(&mut request);
                async move {
                    let response = stubs.admin().rollback(request).await?;
                    let warnings = rollback_warnings(response.metadata());
                    Ok::<_, tonic::Status>(response.map(|response| (response, warnings)))
                }
            };
            let (response, warnings) = self.caller.change(Effect::Change(&id), message, send).await?;
            Ok(Published { warnings, ..Published::try_from(response)? })
        })
    }
}

pub(super) fn rollback_warnings(metadata: &MetadataMap) -> Vec<Finding> {
    let warnings = metadata.get_all_bin(WARNING).iter();
    warnings.filter_map(|warning| Finding::decode(warning.to_bytes().ok()?).ok()).collect()
}

/// Returns the request id of a change, after generating one if the field is empty.
pub(crate) fn request_id(field: &mut String) -> String {
    if field.is_empty() {
        *field = uuid::Uuid::new_v4().to_string();
    }
    field.clone()
}
