//! Admin calls for target applications.

use meridian_proto::admin::{
    CreateBoundKeyRequest, CreateKeyRequest, Finding, GetPayloadRequest, KeyTargets, ListKeysRequest, SdkKey,
};
use tonic::{Code, Response, Status};

use super::catalog::request_id;
use crate::change::Effect;
use crate::read::ReadMode;
use crate::response::{Answer, required};
use crate::stubs::Stubs;
use crate::{Client, Config};

impl Client {
    /// Registers an SDK key that reads only the payload of these targets. Returns it with the leader's warnings.
    pub fn create_bound_key(
        &self,
        mut key: CreateKeyRequest,
        targets: Vec<String>,
    ) -> Answer<'_, (SdkKey, Vec<Finding>)> {
        Box::pin(async move {
            let id = request_id(&mut key.request_id);
            let message = CreateBoundKeyRequest { key: Some(key), targets };
            let send = |stubs: Stubs, request| async move {
                stubs.admin().create_bound_key(request).await.map_err(explain)
            };
            let response = self.caller.change(Effect::Change(&id), message, send).await?;
            Ok((required(response.key)?, response.warnings))
        })
    }

    /// Like [`Client::keys`], with the targets of each key. A key without any reads whole documents.
    pub fn keys_with_targets(&self, message: ListKeysRequest) -> Answer<'_, Vec<(SdkKey, Vec<String>)>> {
        Box::pin(async move {
            let send = |stubs: Stubs, request| async move {
                match stubs.admin().list_key_targets(request).await {
                    Err(status) if status.code() == Code::Unimplemented => Ok(Response::new(None)),
                    answer => answer.map(|response| response.map(Some)),
                }
            };
            let Some(listed) = self.caller.read(ReadMode::Plain, message.clone(), send).await? else {
                // A cluster has no bound key as long as one of its members lacks that call.
                return Ok(self.keys(message).await?.into_iter().map(|key| (key, Vec::new())).collect());
            };
            listed.keys.into_iter().map(|KeyTargets { key, targets }| Ok((required(key)?, targets))).collect()
        })
    }

    /// What a key with these targets reads.
    pub fn payload(&self, message: GetPayloadRequest) -> Answer<'_, Config> {
        Box::pin(async move {
            let mode = ReadMode::Hedged { is_consistent: message.demand.is_some() };
            let send = |stubs: Stubs, request| async move {
                stubs.admin().get_payload(request).await.map_err(explain)
            };
            let response = self.caller.read(mode, message, send).await?;
            let (release, freshness) = (required(response.release)?, required(response.freshness)?);
            Ok(Config { release, freshness, document: response.document })
        })
    }
}

/// An older node refuses these calls without a text.
fn explain(status: Status) -> Status {
    if status.code() != Code::Unimplemented {
        return status;
    }
    Status::unimplemented("this node does not know target applications: upgrade it")
}
