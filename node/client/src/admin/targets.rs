//! Admin calls for target applications.

use meridian_proto::admin::{CreateBoundKeyRequest, CreateKeyRequest, Finding, GetPayloadRequest, SdkKey};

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
            let send = |stubs: Stubs, request| async move { stubs.admin().create_bound_key(request).await };
            let response = self.caller.change(Effect::Change(&id), message, send).await?;
            Ok((required(response.key)?, response.warnings))
        })
    }

    /// What a key with these targets reads.
    pub fn payload(&self, message: GetPayloadRequest) -> Answer<'_, Config> {
        Box::pin(async move {
            let mode = ReadMode::Hedged { is_consistent: message.demand.is_some() };
            let send = |stubs: Stubs, request| async move { stubs.admin().get_payload(request).await };
            let response = self.caller.read(mode, message, send).await?;
            let (release, freshness) = (required(response.release)?, required(response.freshness)?);
            Ok(Config { release, freshness, document: response.document })
        })
    }
}
