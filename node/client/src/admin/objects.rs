//! Admin calls for the objects in documents, such as gates and flags.

use std::time::Duration;

use meridian_proto::admin::{
    ChangeObjectsRequest, ChangeObjectsResponse, GetObjectsRequest, GetObjectsResponse, ListObjectsRequest,
    ListObjectsResponse, ListReferencesRequest, ListReferencesResponse,
};
use meridian_proto::admin_v2::{
    CompareObjectsRequest, CompareObjectsResponse, DescribeObjectsRequest, DescribeObjectsResponse,
    TryUserRequest, TryUserResponse,
};
use meridian_proto::reason;
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;
use tonic::Request;
use tonic::metadata::MetadataValue;

use super::catalog::{DRY_RUN, request_id};
use super::writes::{NEEDS, if_old};
use crate::call::{AnyRequest, AnyResponse, any_request, downcast};
use crate::change::Effect;
use crate::read::ReadMode;
use crate::response::Answer;
use crate::stubs::Stubs;
use crate::{Client, Error};

/// Only a steady stream of whole publishes overtakes a change more often.
const MAX_REPEATS: usize = 5;

/// Added to each attempt, because the change waits for those before it. A new attempt would lose its place.
const TURN_TIME: Duration = Duration::from_secs(3);

impl Client {
    /// One page of the objects of an environment, by id and without their texts.
    pub fn objects(&self, message: ListObjectsRequest) -> Answer<'_, ListObjectsResponse> {
        let send = |stubs: Stubs, request| async move { stubs.admin().list_objects(request).await };
        Box::pin(self.caller.read(ReadMode::Plain, message, send))
    }

    /// Like [`Client::objects`], with who gets what and the last changes. An older node refuses it as `upgrade-needed`.
    pub fn describe_objects(
        &self,
        mut message: DescribeObjectsRequest,
    ) -> Answer<'_, DescribeObjectsResponse> {
        message.needs = message.needs.max(NEEDS);
        let send = |stubs: Stubs, request| async move {
            stubs
                .admin_v2()
                .describe_objects(request)
                .await
                .map_err(|status| if_old(status, "the rules of flags"))
        };
        Box::pin(self.caller.read(ReadMode::Patient, message, send))
    }

    /// Compares two environments, and prepares a copy. An older node refuses it as `upgrade-needed`.
    pub fn compare_objects(&self, mut message: CompareObjectsRequest) -> Answer<'_, CompareObjectsResponse> {
        message.needs = message.needs.max(NEEDS);
        let send = |stubs: Stubs, request| async move {
            stubs.admin_v2().compare_objects(request).await.map_err(|status| if_old(status, "copying flags"))
        };
        Box::pin(self.caller.read(ReadMode::Patient, message, send))
    }

    /// What one user gets from a flag, and why. An older node refuses it as `upgrade-needed`.
    pub fn try_user(&self, mut message: TryUserRequest) -> Answer<'_, TryUserResponse> {
        message.needs = message.needs.max(NEEDS);
        let send = |stubs: Stubs, request| async move {
            stubs.admin_v2().try_user(request).await.map_err(|status| if_old(status, "trying a user"))
        };
        Box::pin(self.caller.read(ReadMode::Patient, message, send))
    }

    /// Objects with their texts.
    pub fn get_objects(&self, message: GetObjectsRequest) -> Answer<'_, GetObjectsResponse> {
        let send = |stubs: Stubs, request| async move { stubs.admin().get_objects(request).await };
        Box::pin(self.caller.read(ReadMode::Plain, message, send))
    }

    /// The references to an object, and those from it.
    pub fn references(&self, message: ListReferencesRequest) -> Answer<'_, ListReferencesResponse> {
        let send = |stubs: Stubs, request| async move { stubs.admin().list_references(request).await };
        Box::pin(self.caller.read(ReadMode::Plain, message, send))
    }

    /// Changes objects in one release, or only checks the change if `validate_only` is set.
    ///
    /// If a whole publish or the end of a rollout overtakes the change, the client asks again with a new request
    /// id. That id follows from the one before, so a repeated call with the first id is still done at most once.
    pub fn change_objects(&self, mut message: ChangeObjectsRequest) -> Answer<'_, ChangeObjectsResponse> {
        let send = |stubs: Stubs, mut request: Request<ChangeObjectsRequest>| async move {
            if request.get_ref().validate_only {
                request.metadata_mut().insert(DRY_RUN, MetadataValue::from_static("true"));
            }
            stubs.admin().change_objects(request).await
        };
        Box::pin(async move {
            let id = request_id(&mut message.request_id);
            let with_id =
                |request_id| any_request(ChangeObjectsRequest { request_id, ..message.clone() }, send);
            self.repeat_if_overtaken(id, message.validate_only, with_id).await.map(downcast)
        })
    }

    /// Sends a change of objects, and sends it again with the next request id if another write overtakes it.
    pub(super) async fn repeat_if_overtaken(
        &self,
        mut id: String,
        is_dry_run: bool,
        with_id: impl Fn(String) -> AnyRequest,
    ) -> Result<AnyResponse, Error> {
        let started = Instant::now();
        let mut repeats = 0..MAX_REPEATS;
        let time_left = || self.caller.deadline.saturating_sub(started.elapsed());
        loop {
            let effect = if is_dry_run { Effect::None } else { Effect::Change(&id) };
            match self.caller.follow_leader(effect, time_left(), TURN_TIME, with_id(id.clone())).await {
                Err(Error::Refused { reason, .. })
                    if matches!(&*reason, reason::VERSION_CONFLICT | reason::ROLLOUT_MOVED)
                        && repeats.next().is_some()
                        && !time_left().is_zero() =>
                {
                    id = next_request_id(&id);
                }
                answer => return answer,
            }
        }
    }
}

fn next_request_id(id: &str) -> String {
    // The node has parsed the id, or it would not have reached the log.
    let digest = Sha256::digest(uuid::Uuid::try_parse(id).unwrap_or_default());
    uuid::Builder::from_random_bytes(*digest.first_chunk().expect("SHA-256 has 32 bytes"))
        .into_uuid()
        .to_string()
}
