//! Admin calls for keys with targets or a kind.

use std::collections::BTreeMap;

use meridian_proto::admin::{
    CreateBoundKeyRequest, CreateKeyRequest, Finding, GetPayloadRequest, KeyTargets, ListKeysRequest, SdkKey,
};
use meridian_proto::admin_v2::{
    IssueKeyRequest, IssueKeyResponse, KeyKind, ListKeyKindsRequest, ListKeyKindsResponse,
};

use super::send::{NEEDS, request_id, rpc};
use crate::change::Effect;
use crate::read::ReadMode;
use crate::response::{Answer, required};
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
            let send = rpc!(admin.create_bound_key);
            let response = self.caller.change(Effect::Change(&id), message, send).await?;
            Ok((required(response.key)?, response.warnings))
        })
    }

    /// Registers an SDK key of a kind, with or without targets.
    pub fn issue_key(
        &self,
        key: CreateKeyRequest,
        targets: Vec<String>,
        kind: KeyKind,
    ) -> Answer<'_, (SdkKey, Vec<Finding>)> {
        let mut message = IssueKeyRequest::default();
        message.base = Some(key);
        message.targets = targets;
        message.set_kind(kind);
        Box::pin(async move {
            let response = self.issue_key_with(message).await?;
            Ok((required(response.key)?, response.warnings))
        })
    }

    /// Like [`Client::issue_key`], with all options. The response has the rights that the key has got.
    pub fn issue_key_with(&self, mut message: IssueKeyRequest) -> Answer<'_, IssueKeyResponse> {
        Box::pin(async move {
            let id = request_id(&mut message.base.get_or_insert_default().request_id);
            message.needs = message.needs.max(NEEDS);
            self.caller.change(Effect::Change(&id), message, rpc!(admin_v2.issue_key)).await
        })
    }

    /// The kind of each key that is not a service's, by id.
    pub fn key_kinds(&self, base: ListKeysRequest) -> Answer<'_, BTreeMap<String, KeyKind>> {
        Box::pin(async move {
            let kinds = self.list_key_kinds(base).await?.kinds.into_iter();
            Ok(kinds.filter_map(|(id, kind)| Some((id, KeyKind::try_from(kind).ok()?))).collect())
        })
    }

    /// Like [`Client::key_kinds`], with the keys that read no history and those that stand in web pages.
    pub fn list_key_kinds(&self, base: ListKeysRequest) -> Answer<'_, ListKeyKindsResponse> {
        Box::pin(async move {
            let mut message = ListKeyKindsRequest::default();
            message.needs = NEEDS;
            message.base = Some(base);
            let send = rpc!(admin_v2.list_key_kinds);
            self.caller.read_current(ReadMode::Plain, message, send).await
        })
    }

    /// Like [`Client::keys`], with the targets of each key. A key without any reads whole documents.
    pub fn keys_with_targets(&self, message: ListKeysRequest) -> Answer<'_, Vec<(SdkKey, Vec<String>)>> {
        Box::pin(async move {
            let send = rpc!(admin.list_key_targets);
            let listed = self.caller.read_current(ReadMode::Plain, message, send).await?;
            listed.keys.into_iter().map(|KeyTargets { key, targets }| Ok((required(key)?, targets))).collect()
        })
    }

    /// What a key with these targets reads.
    pub fn payload(&self, message: GetPayloadRequest) -> Answer<'_, Config> {
        Box::pin(async move {
            let mode = ReadMode::Hedged { demand: message.demand };
            let send = rpc!(admin.get_payload);
            let response = self.caller.read(mode, message, send).await?;
            let (release, freshness) = (required(response.release)?, required(response.freshness)?);
            Ok(Config { release, freshness, document: response.document })
        })
    }
}
