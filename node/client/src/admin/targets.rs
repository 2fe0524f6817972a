//! Admin calls for keys with targets or a kind.

use std::collections::BTreeMap;

use meridian_proto::admin::{
    CreateBoundKeyRequest, CreateKeyRequest, Finding, GetPayloadRequest, KeyTargets, ListKeysRequest, SdkKey,
};
use meridian_proto::admin_v2::{IssueKeyRequest, KeyKind, ListKeyKindsRequest, ListKeyKindsResponse};
use tonic::{Code, Status};

use super::send::{NEEDS, if_implemented, request_id, rpc};
use crate::change::Effect;
use crate::read::ReadMode;
use crate::response::{Answer, required};
use crate::stubs::Stubs;
use crate::{Client, Config};

/// An older node would ignore the field, and make a key that reads the history.
const NO_HISTORY_NEEDS: u32 = 4;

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

    /// Registers an SDK key of a kind, with or without targets. An older node refuses it as `upgrade-needed`.
    pub fn issue_key(
        &self,
        key: CreateKeyRequest,
        targets: Vec<String>,
        kind: KeyKind,
    ) -> Answer<'_, (SdkKey, Vec<Finding>)> {
        self.issue(key, targets, kind, false)
    }

    /// Like [`Client::issue_key`], for a key that reads no release that has been replaced.
    pub fn issue_key_without_history(
        &self,
        key: CreateKeyRequest,
        targets: Vec<String>,
        kind: KeyKind,
    ) -> Answer<'_, (SdkKey, Vec<Finding>)> {
        self.issue(key, targets, kind, true)
    }

    fn issue(
        &self,
        mut key: CreateKeyRequest,
        targets: Vec<String>,
        kind: KeyKind,
        no_history: bool,
    ) -> Answer<'_, (SdkKey, Vec<Finding>)> {
        Box::pin(async move {
            let id = request_id(&mut key.request_id);
            let mut message = IssueKeyRequest::default();
            message.needs = if no_history { NO_HISTORY_NEEDS } else { NEEDS };
            message.no_history = no_history;
            message.base = Some(key);
            message.targets = targets;
            message.set_kind(kind);
            let send = rpc!(admin_v2.issue_key for "canary keys, public keys and keys of jobs");
            let response = self.caller.change(Effect::Change(&id), message, send).await?;
            Ok((required(response.key)?, response.warnings))
        })
    }

    /// The kind of each key that is not a service's, by id. An older node has none.
    pub fn key_kinds(&self, base: ListKeysRequest) -> Answer<'_, BTreeMap<String, KeyKind>> {
        Box::pin(async move {
            let kinds = self.list_key_kinds(base).await?.kinds.into_iter();
            Ok(kinds.filter_map(|(id, kind)| Some((id, KeyKind::try_from(kind).ok()?))).collect())
        })
    }

    /// The ids of the keys from [`Client::issue_key_without_history`], and of their successors.
    pub fn keys_without_history(&self, base: ListKeysRequest) -> Answer<'_, Vec<String>> {
        Box::pin(async move { Ok(self.list_key_kinds(base).await?.without_history) })
    }

    fn list_key_kinds(&self, base: ListKeysRequest) -> Answer<'_, ListKeyKindsResponse> {
        Box::pin(async move {
            let mut message = ListKeyKindsRequest::default();
            message.needs = NEEDS;
            message.base = Some(base);
            let send = |stubs: Stubs, request| async move {
                if_implemented(stubs.admin_v2().list_key_kinds(request).await)
            };
            Ok(self.caller.read_current(ReadMode::Plain, message, send).await?.unwrap_or_default())
        })
    }

    /// Like [`Client::keys`], with the targets of each key. A key without any reads whole documents.
    pub fn keys_with_targets(&self, message: ListKeysRequest) -> Answer<'_, Vec<(SdkKey, Vec<String>)>> {
        Box::pin(async move {
            let send = |stubs: Stubs, request| async move {
                if_implemented(stubs.admin().list_key_targets(request).await)
            };
            let Some(listed) = self.caller.read_current(ReadMode::Plain, message.clone(), send).await? else {
                // A cluster has no bound key as long as one of its members lacks that call.
                return Ok(self.keys(message).await?.into_iter().map(|key| (key, Vec::new())).collect());
            };
            listed.keys.into_iter().map(|KeyTargets { key, targets }| Ok((required(key)?, targets))).collect()
        })
    }

    /// What a key with these targets reads.
    pub fn payload(&self, message: GetPayloadRequest) -> Answer<'_, Config> {
        Box::pin(async move {
            let mode = ReadMode::Hedged { demand: message.demand };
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
